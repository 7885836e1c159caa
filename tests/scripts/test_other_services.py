"""dead_letter_consumer.py and the board, on the dead letters of services outside the kit."""

import json
from collections import Counter
from dataclasses import replace

import pika
import pytest

from common import exchange
from common.consuming.subscriber import Subscriber
from common.errors import PermanentError
from common.settings import Settings
from ecomarket import CONSUMERS
from terminal.config import KitError
from tests.support.dead_letters import DLQ, SCRIPT, dead_letter, objects
from tests.support.desk import Desk
from tests.support.refusals import assert_refused
from tests.support.waiting import wait_until
from tests.support.watched_broker import watched
from tools.trace.log.entries import DEAD, GONE, QUEUED

QUEUE, OWN = "orders.billing", "billing.dead"
ORDER = b'{"id": 7, "total": 10}'
ACTIONS = [
    ["--idle-timeout", "1"],
    ["--summary"],
    ["--export", "x.jsonl"],
    ["--replay"],
    ["--discard", "--yes"],
]


def service(kit, queue: str = QUEUE, **more) -> Settings:
    """Declare the queues of a service, and return its settings."""
    settings = Settings(
        urls=(kit.url,),
        retry_delays=(60,),
        exchange="orders",
        queues=(queue,),
        queue_type=kit.queue_type,
        **more,
    )
    with kit.channel() as channel:
        exchange.declare(channel, settings)
    return settings


def fail(kit, settings: Settings, name: str = "billing", body: bytes = ORDER) -> None:
    """Let a real consumer make a dead letter."""
    [queue] = settings.queues
    kit.publish(body, queue=queue, properties=pika.BasicProperties(message_id="m1", type="Pedido"))
    with Subscriber(name, replace(settings, urls=(kit.url,)), None, limit=1) as consumer:
        for delivery in consumer.basic_consume(queue):
            consumer.dead_letter(delivery, PermanentError("sin cliente"))


def bury(
    kit,
    body: bytes = ORDER,
    source: object = QUEUE,
    queue: str = DLQ,
    message_id: str | None = None,
    **headers: object,
) -> None:
    """Publish a dead letter with these x- headers."""
    named = {f"x-{name}": value for name, value in headers.items()}
    kit.publish(
        body,
        queue=queue,
        properties=pika.BasicProperties(
            message_id=message_id, headers={"x-source-queue": source} | named
        ),
    )


def bodies(kit, queue: str) -> list[bytes]:
    return sorted(body for _, body in kit.messages(queue))


def assert_missing(kit, queue: str) -> None:
    with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="404"), kit.channel() as asked:
        asked.queue_declare(queue, passive=True)


def exported(kit) -> list[dict]:
    kit.call_ok(SCRIPT, "--export", "all.jsonl")
    return list(map(json.loads, (kit.state.parent / "all.jsonl").read_bytes().splitlines()))


def replay_from(kit, *lines: dict):
    (kit.state.parent / "edited.json").write_text(json.dumps(lines))
    return kit.call(SCRIPT, "--replay", "--from", "edited.json")


# ---------------------------------------------------------------- names


@pytest.mark.any_broker
def test_a_dead_letter_is_named_counted_replayed_and_discarded_by_its_consumer(kit):
    fail(kit, service(kit))
    fail(kit, service(kit, "orders.stock"), "stock")
    dead_letter(kit)
    shown = kit.call_ok(SCRIPT, "--consumer", "billing", "--id", "m1", "--limit", "1").stdout
    assert "· billing · Pedido · id 7" in shown and ORDER.decode() in shown
    assert objects(kit.call_ok(SCRIPT, "--summary", "--json", "--consumer", QUEUE)) == [
        {"error": "PermanentError", "consumer": "billing", "count": 1}
    ]
    kit.call_ok(SCRIPT, "--replay", "--consumer", "billing")
    kit.call_ok(SCRIPT, "--discard", "--consumer", "stock", typed="s\n")
    assert (bodies(kit, QUEUE), bodies(kit, "orders.stock")) == ([ORDER], [])
    assert [properties.headers["x-consumer"] for properties, _ in kit.messages(DLQ)] == ["email"]


def test_a_dead_letter_of_the_broker_is_named_after_its_queue(kit):
    service(kit, "billing_queue")
    assert "total: 0" in kit.call_ok(SCRIPT, "--summary", "--consumer", "billing").stdout
    kit.publish(ORDER, queue="billing_queue")
    with kit.channel() as channel:
        channel.basic_reject(channel.basic_get("billing_queue")[0].delivery_tag, requeue=False)
        kit.wait_for_depth(DLQ, 1)
    assert "· billing ·" in kit.call_ok(SCRIPT, "--replay", "--consumer", "billing").stdout
    assert bodies(kit, "billing_queue") == [ORDER]


@pytest.mark.any_broker
def test_a_mistyped_consumer_exits_with_2_and_the_right_names(kit):
    fail(kit, service(kit))
    for action in ACTIONS:
        assert_refused(
            kit.call(SCRIPT, *action, "--consumer", "nadie"),
            2,
            "Error de uso: ",
            f"elige entre {', '.join(CONSUMERS)}, billing",
        )
    assert bodies(kit, DLQ) == [ORDER] and not (kit.state.parent / "x.jsonl").exists()


@pytest.mark.any_broker
def test_a_name_with_control_characters_is_printed_as_text(kit):
    fail(kit, service(kit), "a\x1b[2J\nb")
    for flags in "--limit 1", "--limit 1 --full", "--summary", "--consumer x", "--replay":
        result = kit.call(SCRIPT, *flags.split())
        shown = result.stdout + result.stderr
        assert "a\ufffd[2J\ufffdb" in shown and "\x1b" not in shown


# ---------------------------------------------------------------- replaying


def test_of_two_services_with_one_event_only_the_one_without_its_queue_keeps_its_dead_letters(kit):
    service(kit)
    for source in [QUEUE, "gone"] * 5:
        bury(kit, source=source, message_id="m1")
    result = kit.call(SCRIPT, "--replay")
    assert result.returncode == 3 and "setup_queues" not in result.stdout
    assert "su cola falta (la crea su servicio) o está llena: 5" in result.stdout
    assert [found.headers["x-source-queue"] for found, _ in kit.messages(DLQ)] == ["gone"] * 5
    assert bodies(kit, QUEUE) == [ORDER] * 5
    assert_missing(kit, "gone")
    dead_letter(kit)
    assert "su cola falta (setup_queues.py)" in kit.call(SCRIPT, "--replay").stdout


@pytest.mark.parametrize("queue", [DLQ, OWN])
def test_a_dead_letter_whose_source_cannot_be_a_queue_of_work_stays(kit, queue):
    service(kit, dead_letter_queue=queue)
    wrong = ["", "ñ" * 128, 7, b"\xff", [QUEUE], queue, f"{queue}.turn", "amq.rabbitmq.reply-to.x"]
    for source in [*wrong, QUEUE]:
        bury(kit, source=source, queue=queue)
    result = kit.call(SCRIPT, "--replay", "--json", "--queue", queue)
    assert result.returncode == 3
    assert Counter(one["outcome"] for one in objects(result)) == {
        "unknown_queue": len(wrong),
        "replayed": 1,
    }
    assert (bodies(kit, queue), bodies(kit, QUEUE)) == ([ORDER] * len(wrong), [ORDER])


def test_the_headers_of_a_publisher_do_not_send_a_replay_to_another_service(kit):
    service(kit)
    service(kit, "orders.stock")
    kit.publish(
        ORDER,
        queue=QUEUE,
        properties=pika.BasicProperties(
            expiration="0", headers={"x-source-queue": "orders.stock", "x-consumer": "stock"}
        ),
    )
    kit.wait_for_depth(DLQ, 1)
    assert f"· {QUEUE} ·" in kit.call_ok(SCRIPT, "--replay").stdout
    assert (bodies(kit, QUEUE), bodies(kit, "orders.stock")) == ([ORDER], [])


@pytest.mark.any_broker
def test_different_messages_with_one_id_are_all_replayed(kit):
    service(kit)
    refund = b'{"id": 7, "total": -10}'
    bury(kit, message_id="7")
    bury(kit, refund, message_id="7", replays=1)
    bury(kit, message_id="8", replays=1)
    kit.call_ok(SCRIPT, "--replay")
    assert (bodies(kit, QUEUE), bodies(kit, DLQ)) == ([refund, ORDER, ORDER], [])


@pytest.mark.any_broker
@pytest.mark.parametrize(
    "earlier",
    [{}, {"consumer": "desconocido", "source_queue": ""}],
    ids=["this version", "a released version"],
)
def test_an_edited_export_is_replayed_unless_the_edit_broke_its_json(kit, earlier):
    fail(kit, service(kit))
    line = exported(kit)[0] | earlier
    assert_refused(replay_from(kit, line | {"body": '{"id": 7,'}), 65, "era un objeto JSON")
    assert replay_from(kit, line | {"body_json": {"id": 8}}).returncode == 0
    assert (bodies(kit, QUEUE), bodies(kit, DLQ)) == ([b'{"id": 8}'], [])


@pytest.mark.any_broker
def test_a_line_of_an_export_replaces_only_its_own_message_whatever_the_format(kit):
    service(kit)
    for body in b"stays", ORDER, b"wrong", b"\xff", b"\0\xef\xbf\xbd", b'{"id": 7}':
        bury(kit, body)
    _, _, wrong, *others = exported(kit)
    assert replay_from(kit, wrong | {"body": "right"}, *others).returncode == 0
    assert bodies(kit, QUEUE) == [b"\0\xef\xbf\xbd", b"right", b'{"id": 7}', b"\xff"]
    assert bodies(kit, DLQ) == [b"stays", ORDER]


def test_a_replay_without_write_permission_ends_at_once_and_keeps_the_dead_letters(kit):
    service(kit)
    for _ in range(3):
        bury(kit)
    kit.node.management.request(
        "PUT",
        f"permissions/{kit.url.rpartition('/')[2]}/guest",
        {"configure": ".*", "write": "^orders", "read": ".*"},
    )
    result = kit.call(SCRIPT, "--replay", timeout=8)  # before it would give up on a confirm
    assert result.returncode == 78 and "amq.default" in result.stderr
    with pytest.raises(KitError, match=r"amq\.default"):
        Desk(kit).do({"do": "replay"})
    assert (bodies(kit, DLQ), bodies(kit, QUEUE)) == ([ORDER] * 3, [])


@pytest.mark.slow
@pytest.mark.only_on_rabbitmq("3.10", reason="RabbitMQ 4 refuses a message over 16 MiB")
def test_a_dead_letter_of_70_mb_does_not_hide_those_behind_it(kit):
    overview = kit.node.management.request("GET", "overview")
    if not overview["rabbitmq_version"].startswith("3."):
        pytest.skip("RabbitMQ 4 refuses a message over 16 MiB")
    service(kit)
    bury(kit, b"x" * 70_000_000, consumer="large")
    bury(kit, consumer="small")
    shown = kit.call_ok(SCRIPT, "--limit", "2").stdout
    assert " large " in shown and " small " in shown
    kit.call_ok(SCRIPT, "--replay", "--consumer", "small")
    assert bodies(kit, QUEUE) == [ORDER]
    kit.wait_for_depth(DLQ, 1)


# ---------------------------------------------------------------- a dead letter queue of its own


@pytest.mark.parametrize("queue_type", ["quorum", "classic"])
def test_a_dead_letter_queue_of_its_own_is_shown_exported_and_replayed(kit, queue_type):
    kit = kit.using(queue_type=queue_type)
    fail(kit, service(kit, dead_letter_queue=OWN))
    shown = kit.call_ok(SCRIPT, "--queue", OWN, "--limit", "1").stdout
    assert f"Mirando {OWN}." in shown and "sin cliente" in shown
    assert f"1; siguen en {OWN}." in kit.call_ok(SCRIPT, "--queue", OWN, "--export", "x").stdout
    kit.call_ok(SCRIPT, "--queue", OWN, "--replay", "--from", "x")
    assert (bodies(kit, QUEUE), bodies(kit, OWN)) == ([ORDER], [])
    assert_missing(kit, DLQ)


def test_a_mistyped_queue_is_refused_and_not_created(kit):
    for action in ACTIONS:
        assert_refused(kit.call(SCRIPT, *action, "--queue", OWN), 78, f"{OWN} no existe")
    assert_missing(kit, OWN)


@pytest.mark.slow
@pytest.mark.parametrize("queue_type", ["quorum", "classic"])
def test_a_queue_that_is_no_dead_letter_queue_is_refused_and_keeps_its_messages(kit, queue_type):
    kit = kit.using(queue_type=queue_type)
    service(kit)
    with kit.channel() as channel:
        for kind in "quorum", "classic":
            channel.queue_declare(kind, durable=True, arguments={"x-queue-type": kind})
    for queue in QUEUE, f"{QUEUE}.retry.60s", "quorum", "classic":
        kit.publish(ORDER, queue=queue)
        for action in ACTIONS:
            result = kit.call(SCRIPT, *action, "--queue", queue)
            assert result.returncode == 78 and "--reset" not in result.stderr, (queue, action)
            assert f"{queue} no es una cola de mensajes fallidos" in result.stderr
        assert bodies(kit, queue) == [ORDER]


# ---------------------------------------------------------------- the board


@pytest.mark.any_broker
def test_the_button_of_the_board_replays_a_dead_letter_of_another_service(kit):
    fail(kit, service(kit))
    assert Desk(kit).do({"do": "replay"}) == "Un mensaje fallido: su cola lo tiene otra vez."
    assert bodies(kit, QUEUE) == [ORDER]


@pytest.mark.slow
@pytest.mark.any_broker
@pytest.mark.parametrize("queue", [DLQ, OWN])
def test_the_board_tells_whose_dead_letter_it_is_and_follows_its_replay(kit, queue):
    settings = service(kit, dead_letter_queue=queue)
    with watched(kit) as board:
        wait_until(lambda: board.entries and board.snapshot().queues, "the queues")
        fail(board.kit, settings, "bill\u202eing")
        [dead] = board.wait_for(state=DEAD, place=f"queue:{queue}")
        assert dead.why.startswith("bill\ufffding falló: sin cliente. No hay más reintentos")
        board.kit.call_ok(SCRIPT, "--replay", "--queue", queue)
        assert board.wait_for(state=QUEUED, replays=1)[0].origin == dead.copy
        assert board.wait_for(state=GONE)[0].copy == dead.copy
        assert "no es un evento" not in board.text()
        assert f"{queue}.turn" not in str(board.entries)
