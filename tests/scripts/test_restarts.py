"""The guarantees hold when the broker is killed, frozen, full or changed under the scripts."""

import json
import time
from contextlib import closing
from pathlib import Path

import pytest

from common import connection
from common.errors import BrokerUnavailable
from common.exchange import DEAD_LETTER_QUEUE, retry_queue
from ecomarket import CONSUMERS
from terminal.sentences.problems import sentence
from tests.faults import account
from tests.support.accounts import own_user, set_password
from tests.support.fault_proxy import Proxy
from tests.support.kit import Kit
from tests.support.waiting import STOP_S, wait_until
from tools.brokers.vhosts import isolated_url
from tools.commands import demo, demo_runner

PUBLISHER = "events_publisher_levels.py"
USER = ("--nombre", "Juan", "--email", "juan@eco.com")


def publisher(kit, level: int, count: int, *flags: str):
    """Start publishing `count` events. The stdout is JSON."""
    return kit.start(PUBLISHER, "--level", str(level), *USER, "--count", str(count),
                     "--json", *flags)


def ids(running, outcome: str) -> set[str]:
    """Return the ids of the events with this outcome."""
    return {answer["id"] for answer in map(json.loads, running.out) if answer["outcome"] == outcome}


def queued(kit, queue: str) -> list[str]:
    """Consume all messages of a queue and return their event ids, sorted."""
    return sorted(properties.message_id for properties, _ in kit.messages(queue))


def cpu_s(running) -> float:
    """Return the CPU time of a process in seconds."""
    fields = Path(f"/proc/{running.process.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / 100


def stop(running, within_s: float = STOP_S) -> None:
    """Send Ctrl-C and assert that the script exits with 0 in time."""
    assert running.interrupt(timeout=within_s) == 0, running.text()
    assert "Traceback" not in running.text()


def test_classic_queues_keep_level_2_and_quorum_queues_both_levels_after_a_crash(own_kit, tmp_path):
    kits = {kind: Kit(own_kit.node.url.replace("%2F", kind), tmp_path / kind / "state",
                      queue_type=kind, node=own_kit.node)
            for kind in ("classic", "quorum")}
    sent = {}
    for kind, kit in kits.items():
        kit.state.mkdir(parents=True)
        own_kit.node.management.create_vhost(kind)
        kit.declare()
        # The last event is confirmed: then a classic queue has written all earlier ones, too.
        for level in (1, 2, 3):
            running = publisher(kit, level, 1 if level == 3 else 25)
            assert running.end() == 0
            sent[kind, level] = ids(running, "confirmed" if level == 3 else "sent")
    for queue in CONSUMERS.values():
        for kit in kits.values():
            kit.wait_for_depth(queue, 51)
    own_kit.node.kill()
    own_kit.node.start()
    for queue in CONSUMERS.values():
        kits["quorum"].wait_for_depth(queue, 51)
        assert queued(kits["classic"], queue) == sorted(sent["classic", 2] | sent["classic", 3])
        level_1, level_2, level_3 = (sent["quorum", level] for level in (1, 2, 3))
        assert queued(kits["quorum"], queue) == sorted(level_1 | level_2 | level_3)


@pytest.mark.heavy(reason="it takes many seconds")
def test_a_frozen_broker_blocks_no_shutdown(own_kit):
    """Scripts that wait until it thaws are tested in tests/faults/test_broker_faults.py."""
    kit = own_kit
    loyalty, view = kit.start_consumer("loyalty"), kit.start("dead_letter_consumer.py")
    view.wait_for("Mirando")
    publishers = {level: publisher(kit, level, 9999, "--rate", "50") for level in (1, 2, 3)}
    for running in publishers.values():
        running.wait_for('"outcome"', count=20)
    kit.node.freeze()
    late = publisher(kit, 1, 1)
    for running in publishers.values():
        assert running.interrupt(timeout=STOP_S) == 130
    stop(loyalty)
    stop(view)
    assert late.end(timeout=15) == 69  # frozen before the handshake
    assert "Traceback" not in "".join(script.text() for script in kit.started)
    kit.node.thaw()
    confirmed = ids(publishers[3], "confirmed")
    assert len(confirmed) >= 20
    loyalty = kit.start_consumer("loyalty")
    wait_until(lambda: account.ledger(kit, "loyalty") >= confirmed, "its events", loyalty.text)


@pytest.mark.heavy(reason="it takes many seconds")
def test_when_the_broker_dies_consumers_and_views_wait_and_publishers_give_up(own_kit):
    """Level 3 after its timeout; levels 1 and 2 at once, and they report an unknown outcome."""
    kit = own_kit
    kit.declare()  # new queues may take longer than the publisher's timeout
    view = kit.start("setup_queues.py", "--watch")
    email = kit.start_consumer("email")
    without_confirms = [publisher(kit, level, 100_000, "--rate", "500") for level in (1, 2)]
    for script in without_confirms:
        script.wait_for('"sent"', count=50)
    running = publisher(kit, 3, 100_000, "--rate", "200", "--timeout", "5")
    running.wait_for('"confirmed"', count=100)
    kit.node.kill()
    for script in without_confirms:
        assert script.end(timeout=10) == 3 and len(script.out) < 100_000
        assert "Traceback" not in script.text()
        assert len([line for line in script.err
                    if "el nivel 3 lo habría enviado de nuevo" in line]) == 1
    view.wait_for("Se sigue intentando")
    email.wait_for("Sin conexión con el broker")
    loyalty = kit.start("loyalty_consumer_simple.py")
    loyalty.wait_for("Sin conexión con el broker")
    assert running.end() == 3
    counts = [len(ids(running, outcome)) for outcome in ("confirmed", "unconfirmed")]
    assert sum(counts) == len(running.out) < 100_000  # it makes no events any more
    assert [line for line in running.err if "El broker no confirmó nada durante 5 s" in line]
    email.wait_for("La pausa ya no crece")
    used, lines = cpu_s(email), len(email.out)
    time.sleep(3)  # it may do almost nothing in this time
    assert cpu_s(email) - used < 0.3
    assert len(email.out) - lines <= 2
    kit.node.start()
    confirmed = ids(running, "confirmed")
    for consumer, name in ((email, "email"), (loyalty, "loyalty")):
        consumer.wait_for("Conectado de nuevo")
        wait_until(lambda: account.ledger(kit, name) >= confirmed, f"{name} to be done")
        stop(consumer)
    view.wait_for("Conectado de nuevo")
    kit.publish(b"x", queue=DEAD_LETTER_QUEUE)
    view.wait_for(f"{DEAD_LETTER_QUEUE} 1")
    stop(view)


@pytest.mark.guarantee
def test_level_3_and_retries_wait_out_a_memory_alarm(own_kit):
    kit = own_kit.using(delays="1")
    kit.declare()
    made = []
    for number in range(10):  # five of these events fail once; before each other, a batch ends
        mode, times = ("flaky", 1) if number % 2 else ("slow", 0)
        made.append(kit.publish_event(headers={
            "x-simulate": {"consumer": "all", "mode": mode, "number": times}}).id)
    kit.node.ctl("set_vm_memory_high_watermark", "0.0001")
    running = publisher(kit, 3, 20)
    email, loyalty = kit.start_consumer("email"), kit.start_consumer("loyalty")
    for script in (running, email, loyalty):
        script.wait_for("alarma de memoria")
    stop(loyalty)  # it waits for the confirm of a copy
    # Copies could not be sent, so the originals are still in the queue.
    done = account.ledger(kit, "loyalty")
    assert made[0] in done and not done & set(made[1::2])
    kit.wait_for_depth("loyalty_queue", 10 - len(done))
    kit.node.ctl("set_vm_memory_high_watermark", "0.6")
    assert running.end() == 0
    assert len(ids(running, "confirmed")) == 20
    wait_until(lambda: len(account.ledger(kit, "email")) == 30, "30 emails", email.text)
    email.wait_for("admite mensajes otra vez")
    stop(email)
    assert kit.report("email_consumer_simple.py") == {"emails": 30}
    assert kit.depth(DEAD_LETTER_QUEUE) == 0


def test_a_url_at_which_nothing_answers_is_passed_over(kit, monkeypatch):
    monkeypatch.setattr(connection.random, "sample", lambda urls, count: sorted(urls)[:count])
    both = kit.using(url=f"amqp://127.0.0.1:1/%2F,{kit.url}")
    both.call_ok("setup_queues.py")
    both.call_ok(PUBLISHER, "--level", "3", *USER)


@pytest.mark.slow
def test_a_password_changed_during_an_outage_exits_with_78(kit, shared_node):
    with own_user(kit, "first") as own:
        consumer = own.start("email_consumer_simple.py")
        consumer.wait_for("escucha email_queue")
        set_password(kit, "second")
        shared_node.ctl("close_all_connections", "-p", kit.vhost, "a test")
        assert consumer.end() == 78
    assert [line for line in consumer.err
            if "no acepta el usuario o la contraseña" in line] == consumer.err


@pytest.mark.guarantee
def test_a_consumer_reports_its_deleted_queue_and_continues(kit):
    consumer = kit.start_consumer("email")
    for round_ in (1, 2):
        with kit.channel() as channel:
            channel.queue_delete("email_queue")
        consumer.wait_for("se borró la cola", count=round_)
        wait_until(lambda: kit.consumers("email_queue") == 1, "the consumer to reconnect",
                   consumer.text)
        kit.publish_event()
        consumer.wait_for("correo enviado", count=round_)
    stop(consumer)


@pytest.mark.slow
@pytest.mark.parametrize("level, code, words", [
    (1, 3, "'): corrige lo que dice y repite el comando. De lo enviado puede haberse perdido algo"),
    (3, 0, "Sin conexión con el broker: el broker cerró el canal: NOT_FOUND - no exchange")])
def test_a_publisher_whose_exchange_is_deleted_does_not_go_on_as_if_it_was_there(
        kit, level, code, words):
    kit.declare()
    with closing(Proxy(kit.node.port)) as proxy, kit.channel() as channel:
        running = publisher(kit.using(url=proxy.url_for(kit.url)), level, 150, "--rate", "50")
        wait_until(lambda: running.out, "the first event", running.text)
        # The broker may return an event that arrives during a deletion (docs/facts.md, broker 52).
        proxy.held = {"up"}
        channel.exchange_delete("user_events")
        proxy.held = set()
        assert running.end() == code, running.text()
    assert words in running.text()


@pytest.mark.slow
def test_ctrl_c_with_pending_retry_copies_loses_nothing(kit):
    kit = kit.using(delays="600")
    kit.declare()
    kit.call_ok("simulate_fail_publisher.py", "--count", "500", "--json")
    consumer = kit.start("email_consumer_simple.py")
    consumer.wait_for("intento 1")
    stop(consumer)
    wait_until(lambda: kit.consumers("email_queue") == 0, "the consumer to disconnect")
    left, retried = queued(kit, "email_queue"), queued(kit, retry_queue("email_queue", 600))
    assert len(retried) > 0
    assert {*left, *retried} == set(queued(kit, "loyalty_queue"))
    assert len({*left, *retried}) == 500


@pytest.mark.slow
def test_an_ephemeral_consumer_declares_a_new_queue_after_a_reconnect(kit, shared_node):
    consumer = kit.start("email_consumer_simple.py", "--ephemeral")
    vhost = kit.url.rpartition("/")[2]

    def own_queues() -> list[str]:
        return shared_node.ctl("-q", "list_queues", "-p", vhost, "--no-table-headers",
                               "name", "consumers").split("\n")
    wait_until(lambda: any(line.endswith("\t1") for line in own_queues()), "the ephemeral queue")
    kit.publish_event(headers={"x-simulate": {"consumer": "email", "mode": "transient"}})
    consumer.wait_for("falló → dead_letter_queue")
    shared_node.ctl("close_all_connections", "-p", vhost, "a test")
    consumer.wait_for("Conectado de nuevo")
    kit.publish_event()
    consumer.wait_for("correo enviado")
    stop(consumer)


def test_a_broker_that_dies_in_the_demo_is_one_sentence(own_kit, monkeypatch, capsys):
    def die(*_):
        own_kit.node.kill()
        monkeypatch.setattr(demo_runner, "CHECK_TIMEOUT_S", 1)

    monkeypatch.setattr(demo.discovery, "stop_it_on_signals", lambda: None)
    monkeypatch.setattr(demo, "retries", die)  # instead of the second act
    monkeypatch.setattr(demo_runner, "CHECK_TIMEOUT_S", 120)  # for the first act
    monkeypatch.setattr(demo.discovery, "find_or_start", lambda *_: isolated_url(
        own_kit.node.url, own_kit.node.management_url, demo.DELAYS))
    with pytest.raises(BrokerUnavailable) as raised:
        demo.main(yes=True, full=False)
    assert sentence(raised.value).startswith(("Se perdió", "No hay broker"))
    assert "Quizá queda el vhost kit-demo-" in capsys.readouterr().out
