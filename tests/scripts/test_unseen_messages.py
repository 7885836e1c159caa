"""On a broker that is kept for weeks, the kit shows every message, and deletes none unseen."""

import json
from datetime import datetime, timedelta
from types import SimpleNamespace

import pika
import pytest

from admin.queues import status, transit
from admin.queues.inspection import list_queues
from admin.queues.other_queues import OtherQueue
from admin.queues.queue_statistics import Management
from common import ConfirmedChannel, PermanentError, Settings, Subscriber, connect, exchange
from common.dead_letters import DeadLetters
from common.errors import BrokerUnavailable
from terminal.management import ManagementClient
from tests.support.dead_letters import DLQ, SCRIPT, dead_letter
from tests.support.edited_kit import EditedKit
from tests.support.kit import failed_headers
from tests.support.refusals import SETUP
from tests.support.smoke import smoke
from tests.support.waiting import wait_until
from tools.brokers import demo_queues
from tools.brokers.control.sync_channel import Refused
from tools.classroom.accounts import Student
from tools.classroom.status import fetch_student_statuses
from tools.trace.polls.listing import fetch_topology

RETRY = "loyalty_queue.retry.300ms"
OLD = "points_queue"  # It has left CONSUMERS.


@pytest.fixture
def shop(kit):
    kit.declare()
    return kit.with_api()


def shown(kit) -> dict:
    return json.loads(kit.call_ok(SETUP, "--show", "json").stdout)


def in_transit(kit) -> int | None:
    return next(queue["in_transit"] for queue in shown(kit)["queues"] if queue["name"] == RETRY)


def switch_off_statistics(monkeypatch) -> None:
    """With this parameter, the broker answers as it does with management.disable_stats."""
    request = ManagementClient.request

    def without_statistics(client, method, path, *more):
        if method == "GET" and "disable_stats" not in path:
            path += f"{'&' if '?' in path else '?'}disable_stats=true"
        return request(client, method, path, *more)

    monkeypatch.setattr(ManagementClient, "request", without_statistics)


def limit(kit, queue: str, definition: dict) -> None:
    policy = {"pattern": f"^{queue}$", "definition": definition}
    kit.node.management.request("PUT", f"policies/{kit.vhost}/limit", policy)


def wait_for_api_count(kit, queue: str, ready: int) -> None:
    def count() -> int:
        return list_queues(kit.node.management, kit.vhost)[queue].get("messages_ready")

    wait_until(lambda: count() == ready, "the broker's next count")


# ---------------------------------------------------------------- a retry that has not moved


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.slow
@pytest.mark.also_on_rabbitmq("3.10", reason="each version counts in its own way")
def test_an_expired_retry_that_has_not_moved_is_counted_everywhere(shop, monkeypatch):
    """Its target is missing at first, and the broker tries again only after three minutes."""
    with shop.channel() as channel:
        channel.queue_delete("loyalty_queue")
    shop.publish_event(queue=RETRY)
    wait_until(lambda: in_transit(shop) == 1, "the count of the expired retry")

    [row] = [line for line in shop.call_ok(SETUP).stdout.splitlines() if RETRY in line]
    assert "listos: 0" in row and row.endswith("en tránsito: 1") and len(row) <= 80
    shop.start(SETUP, "--watch").wait_for(f"{RETRY} 0 (1 en tránsito)")
    for flags in ("--reset", "--yes"), ("--free",):
        refused = shop.call(SETUP, *flags)
        assert refused.returncode == 1 and "en tránsito: 1" in refused.stdout

    wait_until(lambda: shop.call(SETUP, "--check").returncode == 1, "a failed check")
    checked = shop.call(SETUP, "--check")
    assert f"✘ {RETRY} tiene reintentos atascados (1)" in checked.stdout
    assert "✔" not in checked.stdout and "--reset" not in checked.stderr
    assert checked.stderr.startswith("Repite la comprobación") and "reinicia" in checked.stderr

    monkeypatch.setenv("RABBITMQ_MANAGEMENT_URL", shop.management)
    monkeypatch.setattr(demo_queues, "EXIT_TIMEOUT_S", 0)
    with connect(shop.settings) as connection:
        assert demo_queues.is_used_by_others(connection, shop.settings)
    assert fetch_topology(shop.settings, 0).queues[RETRY].overdue == 1
    [student] = fetch_student_statuses(shop.node.management, [Student("Ana", shop.vhost, "")])
    assert student.waiting == 1

    with shop.channel() as channel:
        channel.queue_delete("loyalty_queue")
    advice = shop.call(SETUP, "--check").stderr
    assert "Falta loyalty_queue." in advice and "reinicia" not in advice
    with shop.channel() as channel:  # The broker refuses to count it, but it is not missing.
        channel.queue_declare("loyalty_queue", exclusive=True)
        checked = shop.call(SETUP, "--check")
        channel.queue_delete("loyalty_queue")
    assert "atascados (1)" in checked.stdout and "Falta loyalty_queue" not in checked.stderr
    shop.declare()
    switch_off_statistics(monkeypatch)
    unchecked = shop.call(SETUP, "--check")
    assert unchecked.returncode == 3 and f"atascados los reintentos de {RETRY}" in unchecked.stdout

    assert in_transit(shop) == 1
    assert "mensajes: 1." in shop.call_ok(SETUP, "--reset", "--yes", "--force").stdout


@pytest.mark.slow
@pytest.mark.any_broker
def test_a_retry_that_has_expired_since_the_last_count_is_not_deleted(kit):
    """A negative acknowledgement sends it on its way at a known time, as its expiry would."""
    shop, retry = kit.with_api().using(delays="600"), "loyalty_queue.retry.600s"
    shop.declare()
    shop.publish_event(queue=retry)
    with shop.channel() as channel:
        channel.queue_delete("loyalty_queue")
        wait_for_api_count(shop, retry, 1)
        channel.basic_nack(channel.basic_get(retry)[0].delivery_tag, requeue=False)
    refused = shop.call(SETUP, "--reset", "--yes")
    assert refused.returncode == 1 and "en tránsito: 1" in refused.stdout


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.slow
@pytest.mark.any_broker
def test_a_queue_that_was_emptied_since_the_last_count_is_reset_without_force(shop):
    shop.publish_event(queue="email_queue")
    wait_for_api_count(shop, "email_queue", 1)
    with shop.channel() as channel:
        channel.queue_purge("email_queue")
    assert "mensajes: 0." in shop.call_ok(SETUP, "--reset", "--yes").stdout


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.slow
@pytest.mark.any_broker
def test_retries_that_wait_for_a_full_queue_get_no_advice_to_restart(shop):
    limit(shop, "loyalty_queue", {"max-length": 1})

    def is_refused() -> bool:
        try:
            shop.publish_event(queue="loyalty_queue")
        except Refused:
            return True
        return False

    wait_until(is_refused, "a full queue")
    shop.publish_event(queue=RETRY)
    wait_until(lambda: "atascados (1)" in shop.call(SETUP, "--check").stdout, "an overdue retry")
    advice = shop.call(SETUP, "--check").stderr
    assert "loyalty_queue está llena." in advice and "reinicia" not in advice


def test_without_statistics_a_limit_in_bytes_is_said_to_be_unchecked(shop, monkeypatch):
    limit(shop, "email_queue", {"max-length-bytes": 10})
    switch_off_statistics(monkeypatch)
    assert shop.call(SETUP, "--check").returncode == 0  # An empty queue is not full.
    shop.publish_event(queue="email_queue")
    shop.wait_for_depth("email_queue", 1)
    checked = shop.call(SETUP, "--check")
    assert checked.returncode == 3 and "no se sabe si email_queue está llena" in checked.stdout


@pytest.mark.parametrize(
    "oldest_first, overdue",
    [
        ([(0, 2), (0, 2), (0, 2)], 2),
        ([(200, 300), (200, 1300), (200, 2300)], 300),
        ([(2, 2), (2, 2), (5, 2)], 2),
        ([(0, 0), (0, 2), (0, 2)], 0),
        ([(400, 2), (398, 2), (401, 3)], 0),
        ([(0, 900), (0, 500), (0, 100)], 0),
    ],
    ids=["stalled", "stalled under load", "others wait", "just expired", "busy", "draining"],
)
def test_only_messages_that_stay_in_transit_are_overdue(oldest_first, overdue):
    """Each sample has the ready messages and those in transit."""
    rows = [(ready + moving, ready, 0) for ready, moving in reversed(oldest_first)]
    history = {
        f"{name}_details": {"samples": [{"sample": count} for count in counts]}
        for name, counts in zip(transit.COUNTS, zip(*rows))
    }
    client = SimpleNamespace(request=lambda *_: history)
    queue = {"name": "loyalty_queue.retry.30s", **dict(zip(transit.COUNTS, rows[0]))}
    assert transit.count_overdue(client, "shop", queue) == overdue


def test_without_the_management_api_stalled_retries_are_said_to_be_unchecked(kit):
    kit.declare()
    assert in_transit(kit) is None and shown(kit)["other_queues"] is None
    for flags in ("--show", "text"), ("--free",):
        assert "no se ha comprobado si hay reintentos" in kit.call_ok(SETUP, *flags).stdout
    assert "reintentos" not in kit.with_api().call_ok(SETUP).stdout
    assert shown(kit.with_api())["other_queues"] == []


def test_the_retry_queues_of_earlier_delays_pass_the_check(shop):
    shop.using(delays="1,2,4").declare()
    assert shop.call_ok(SETUP, "--check").stdout.startswith("✔")


# ---------------------------------------------------------------- a queue outside CONSUMERS


@pytest.fixture
def with_old_queue(shop):
    with shop.channel() as channel:
        exchange.declare(channel, shop.settings, OLD)
    return shop


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.slow
def test_a_bound_queue_outside_consumers_is_named_with_its_count(with_old_queue):
    shop = with_old_queue
    shop.publish_event()
    counted = [{"name": OLD, "messages": 1, "consumers": 0}]
    wait_until(lambda: shown(shop)["other_queues"] == counted, "the broker's statistics")
    sentence = f"{OLD} está enlazada, fuera de CONSUMERS (mensajes: 1)"
    for flags in (), ("--dry-run",), ("--check",):
        assert sentence in shop.call_ok(SETUP, *flags).stdout
    shop.start(SETUP, "--watch").wait_for(sentence)
    assert f"! {sentence}" in shop.run_ok("kit.py", "doctor").stdout
    report = smoke(shop)
    assert report.code == 0 and sentence in [step["detail"] for step in report.having("warning")]

    shop.call_ok(SETUP, "--reset", "--yes", "--force")
    assert shop.depth(OLD) == 1
    assert f"--remove {OLD}" in shop.call_ok(SETUP, "--check").stderr
    shop.call_ok(SETUP, "--remove", OLD, "--yes", "--force")
    assert OLD not in shop.call_ok(SETUP, "--check").stdout


@pytest.mark.slow
def test_the_advice_to_remove_a_queue_is_a_command_that_works(shop):
    with shop.channel() as channel:
        channel.queue_declare("mi cola", durable=True)
        for queue in "mi cola", channel.queue_declare("", exclusive=True).method.queue:
            channel.queue_bind(queue, shop.settings.exchange)
        wait_until(
            lambda: [queue["consumers"] for queue in shown(shop)["other_queues"]] == [0, 0],
            "the broker's statistics",
        )
        advice = shop.call_ok(SETUP, "--check").stderr
    assert "Nadie lee ahora de mi cola." in advice
    assert advice.count("--remove") == 1 and '--remove "mi cola"' in " ".join(advice.split())
    shop.call_ok(SETUP, "--remove", "mi cola", "--yes")
    assert "mi cola" not in shop.call_ok(SETUP, "--check").stdout


@pytest.mark.parametrize(
    "name", ["pago$HOME", 'la "otra"', "a`b`", "%PATH%", "-cola", "a\nb", "vieja.retry.5s"]
)
def test_no_command_is_advised_that_would_not_remove_that_queue(name):
    assert OtherQueue(name, 0, 0).as_finding().advice.endswith("en la página de gestión.")


def test_a_replay_says_that_nobody_reads_a_queue_outside_consumers(with_old_queue):
    shop = with_old_queue
    headers = failed_headers(None, OSError("sin red"), None) | {"x-source-queue": OLD}
    shop.publish_event(queue=DLQ, headers=headers)
    dead_letter(shop)
    warnings = shop.call_ok(SCRIPT, "--replay").stderr
    assert f"nadie lee ahora de {OLD} (listos: 1)" in warnings and "email_queue" not in warnings
    assert (shop.depth(OLD), shop.depth(DLQ)) == (1, 0)


@pytest.mark.slow
@pytest.mark.any_broker
def test_the_keys_of_a_queue_go_below_it_if_the_tree_would_pass_80_columns(kit, tmp_path):
    edited = EditedKit(kit.with_api(), tmp_path)
    keys = [f"UsuarioCreado.{country}" for country in ("mx", "ar", "es", "co", "cl")]
    edited.edit(
        "ecomarket/__init__.py",
        *('TYPE = "fanout"', 'TYPE = "topic"'),
        *('"loyalty": "loyalty_queue"', f'"loyalty": QueueName("loyalty_queue", key={keys})'),
    )
    tree = edited.run(SETUP)
    assert max(map(len, tree.splitlines())) <= 80
    assert all(f'"{key}"' in tree for key in keys) and 'email_queue · clave ""' in tree


# ---------------------------------------------------------------- dead letters


def fail_in_another_service(kit) -> None:
    def fail(_):
        raise PermanentError("a bug")

    settings = Settings((kit.url,), exchange="invoices", queues=("invoices_queue",))
    with ConfirmedChannel(settings) as channel:
        channel.publish(b"{}", "1")
    Subscriber("invoices", settings, limit=1).run("invoices_queue", fail)


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.slow
def test_before_a_deletion_the_kit_counts_the_dead_letters_and_names_the_summary(shop):
    fail_in_another_service(shop)
    dead_letter(shop)
    dead_letter(shop)
    sentence = "Mensajes fallidos: 3. Puede haberlos de otros servicios"
    assert "python dead_letter_consumer.py --summary" in shop.call(SETUP, "--reset").stdout
    assert "invoices" in shop.call_ok(SCRIPT, "--summary").stdout
    shop.wait_for_depth(DLQ, 3)
    declined = shop.call(SETUP, "--reset", "--force", typed="n\n")
    assert declined.returncode == 1 and sentence in declined.stdout.partition("¿Borrarlo")[0]
    assert shop.depth(DLQ) == 3
    deleted = shop.call_ok(SETUP, "--reset", "--force", "--yes").stdout
    assert sentence in deleted.partition("Colas borradas")[0]


@pytest.mark.slow
def test_dead_letters_that_were_looked_at_a_moment_ago_are_counted_once(shop, monkeypatch):
    monkeypatch.setenv("RABBITMQ_MANAGEMENT_URL", shop.management)
    dead_letter(shop)
    management = Management(shop.settings)
    with shop.channel() as channel:
        channel.basic_get(DLQ)
        wait_until(lambda: management.queues().get(DLQ) == 1, "the count of the unacked")
        with connect(shop.settings) as connection:
            assert status.look(connection, shop.settings, management)[0].messages == 1
    shop.wait_for_depth(DLQ, 1)
    with connect(shop.settings) as connection:
        assert status.look(connection, shop.settings, management)[0].messages == 1


@pytest.mark.parametrize("answer", ["n\n", "\n", ""], ids=["no", "Enter", "end of input"])
@pytest.mark.parametrize("flags", [["--reset", "--force"], ["--reset"], ["--free"]], ids=" ".join)
def test_a_deletion_that_is_not_agreed_to_reads_no_dead_letter(shop, flags, answer):
    dead_letter(shop)
    declined = shop.call(SETUP, *flags, typed=answer)
    assert declined.returncode == 1 and "Mensajes fallidos: 1." in declined.stdout
    with shop.channel() as channel:
        assert channel.basic_get(DLQ)[0].redelivered is False


def test_a_dead_letter_of_another_day_has_its_date(kit):
    kit.declare()
    earlier = (datetime.now() - timedelta(days=3)).astimezone()
    for failed_at in earlier.isoformat(), "not a time":
        headers = failed_headers(None, OSError("sin red"), None, failed_at=failed_at)
        kit.publish_event(queue=DLQ, headers=headers)
    listed = kit.call_ok(SCRIPT, "--limit", "2").stdout.splitlines()
    assert {line.split()[0] for line in listed[2:4]} == {f"{earlier:%d/%m/%y}", "--:--:--"}
    whole = kit.call_ok(SCRIPT, "--limit", "2", "--full").stdout.splitlines()
    assert [line for line in whole if "fecha" in line] == [
        f"  fecha     {earlier:%d/%m/%Y %H:%M:%S}"
    ]


@pytest.mark.parametrize("queue_type", ["quorum", "classic"])
def test_a_reader_ends_and_frees_its_lock_when_its_queue_is_deleted(kit, queue_type):
    kit = kit.using(queue_type=queue_type)
    kit.declare()
    dead_letter(kit)

    def delete_and_replay():
        with (
            connect(kit.settings) as connection,
            DeadLetters(connection, kit.settings) as reader,
            kit.channel() as channel,
        ):
            for found in reader:
                channel.queue_delete(DLQ)
                assert reader.replay(found)

    with pytest.raises(BrokerUnavailable) as raised:
        delete_and_replay()
    assert raised.value.__cause__.code == "cancelled" and kit.depth("email_queue") == 1
    with kit.channel() as channel:
        channel.queue_declare(f"{DLQ}.turn", exclusive=True)
        with pytest.raises(pika.exceptions.ChannelClosedByBroker):
            channel.queue_declare(DLQ, passive=True)


@pytest.mark.slow
@pytest.mark.also_on_rabbitmq("3.10", reason="each version cancels in its own way")
def test_a_replay_whose_queue_is_deleted_says_why_it_ends(kit):
    kit.declare()
    for _ in range(3):
        dead_letter(kit)
    replay = kit.start(SCRIPT, "--replay", "--rate", "0.5")
    replay.wait_for("reenviado")
    with kit.channel() as channel:
        channel.queue_delete(DLQ)
    assert replay.end() == 69 and "quizá se borró la cola" in replay.text()
    assert "broker status" not in replay.text()
