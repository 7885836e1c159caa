"""The kit beside simple scripts, which publish flat JSON and declare queues without arguments."""

import json

import pika
import pytest

from terminal.urls import BrokerUrl
from tests.support.dead_letters import DLQ, objects
from tests.support.refusals import DEAD, PUBLISHER, SETUP, SIMULATOR, USER
from tools.system.ports import free_port

LOYALTY, QUEUE = "loyalty_consumer_simple.py", "loyalty_queue"
ANA = {"nombre": "Ana", "email": "ana@eco.com"}
TYPED = {"event_type": "UsuarioCreado", **ANA}
FORMS = [
    TYPED | {"event_id": 1, "user_id": "u-1", "timestamp": "2026-10-21T10:00:00.123456"},
    TYPED | {"id": 1},
    ANA | {"user_id": 2},
]
FAILS_ONCE = {"x-simulate": {"consumer": "all", "mode": "flaky", "number": 1}}


def publish(kit, fields: dict, queue: str | None = QUEUE, **properties) -> None:
    body = json.dumps(fields).encode()
    kit.publish(body, queue=queue, properties=pika.BasicProperties(**properties))


def consume(kit, count: int, script: str = LOYALTY) -> list[str]:
    """Return the outcomes of so many deliveries."""
    return [
        line["outcome"] for line in objects(kit.call_ok(script, "--json", "--limit", str(count)))
    ]


# ---------------------------------------------------------------- their events


@pytest.mark.any_broker
def test_each_consumer_does_each_form_once_though_it_arrives_twice(kit):
    kit.declare()
    for fields in FORMS * 2:
        publish(kit, fields, queue=None)
    scripts = ("email_consumer_simple.py", LOYALTY, "analytics_consumer.py")
    for script in scripts:
        assert consume(kit, 6, script) == ["done"] * 3 + ["duplicate"] * 3
    emails, loyalty, analytics = map(kit.report, scripts)
    assert (emails, loyalty) == ({"emails": 3}, {"accounts": 3, "points": 300})
    assert analytics["events"] == 3 and kit.depth(DLQ) == 0


@pytest.mark.any_broker
def test_a_user_without_a_name_is_greeted_by_the_address(kit):
    kit.declare()
    publish(kit, {"user_id": 1, "email": "uno@eco.com"}, queue="email_queue")
    assert consume(kit, 1, "email_consumer_simple.py") == ["done"]
    assert "Hola, uno@eco.com:" in kit.call_ok("email_consumer_simple.py", "--report").stdout


@pytest.mark.any_broker
def test_two_spellings_that_disagree_make_a_dead_letter_that_names_both(kit):
    kit.declare()
    publish(kit, FORMS[0] | {"eventId": 2})
    assert consume(kit, 1) == ["dead"]
    [(properties, _)] = kit.messages(DLQ)
    assert "event_id es 1 y eventId es 2" in properties.headers["x-error-message"]
    assert kit.report(LOYALTY)["accounts"] == 0


@pytest.mark.any_broker
@pytest.mark.parametrize("message_id", [None, "4f8e2c1a-0b5d-4c3e-9a7f-1d2e3f4a5b6c"])
def test_an_event_is_the_same_one_after_its_retry(kit, message_id):
    kit.declare()
    publish(kit, FORMS[1], headers=FAILS_ONCE, message_id=message_id)
    assert consume(kit, 2) == ["retry", "done"]
    publish(kit, FORMS[1], message_id=message_id)
    assert consume(kit, 1) == ["duplicate"]
    assert kit.report(LOYALTY) == {"accounts": 1, "points": 100}


def test_an_event_that_the_broker_gave_up_on_is_the_same_one_after_its_replay(kit):
    kit.declare()
    publish(kit, FORMS[2])
    with kit.channel() as channel:
        method, _, _ = channel.basic_get(QUEUE)
        channel.basic_reject(method.delivery_tag, requeue=False)
        kit.wait_for_depth(DLQ, 1)
    kit.call_ok(DEAD, "--replay")
    publish(kit, FORMS[2])
    assert consume(kit, 2) == ["done", "duplicate"]


@pytest.mark.any_broker
@pytest.mark.parametrize(
    "wrong, words",
    [({"email": "ana"}, "correo no vale"), ({"user_id": None}, "no trae ningún id")],
)
@pytest.mark.slow
def test_a_dead_letter_fails_again_until_it_is_mended_and_is_then_done_once(
    kit, tmp_path, wrong, words
):
    kit.declare()
    publish(kit, FORMS[2] | wrong)
    assert consume(kit, 1) == ["dead"]
    kit.call_ok(DEAD, "--replay")
    [printed] = objects(kit.call_ok(LOYALTY, "--json", "--limit", "1"))
    file = tmp_path / "fallidos.jsonl"
    kit.call_ok(DEAD, "--export", str(file))
    line = json.loads(file.read_text(encoding="utf-8"))
    assert words in line["error_message"] and line["id"] == printed["event_id"]
    file.write_text(json.dumps(line | {"body_json": FORMS[2]}), encoding="utf-8")
    kit.call_ok(DEAD, "--replay", "--from", str(file))
    publish(kit, FORMS[2])
    assert consume(kit, 2) == ["done", "duplicate"] and kit.depth(DLQ) == 0


# ---------------------------------------------------------------- their consumers


@pytest.mark.any_broker
@pytest.mark.slow
def test_a_simple_consumer_reads_the_flat_format_of_each_publisher_and_of_resume(kit):
    kit.declare()
    flat = ("--format", "flat")
    offline = kit.using(url=BrokerUrl(kit.url).with_address("127.0.0.1", free_port()))
    assert offline.call(PUBLISHER, "--level", "3", *USER, *flat, "--timeout", "1").returncode == 69
    commands = [
        (PUBLISHER, "--resume", f"--url={kit.url},{offline.url}"),
        *((PUBLISHER, "--level", level, *USER, *flat) for level in "123"),
        (SIMULATOR, "--mode", "flaky", *flat),
    ]
    printed = {objects(kit.call_ok(*command, "--json"))[0]["id"] for command in commands}
    kit.wait_for_depth(QUEUE, 5)
    received = kit.messages(QUEUE)
    for properties, body in received:
        assert json.loads(body).keys() == FORMS[0].keys()
        assert properties.content_type == "application/json"
    assert {json.loads(body)["event_id"] for _, body in received} == printed
    assert "No queda nada" in kit.call_ok(PUBLISHER, "--resume").stdout


@pytest.mark.any_broker
@pytest.mark.parametrize("command", [(PUBLISHER, "--level", "3", *USER), (SIMULATOR,)])
def test_event_format_does_what_its_flag_does_and_the_flag_takes_precedence(kit, command):
    kit.call_ok(*command, EVENT_FORMAT="flat")
    kit.call_ok(*command, "--format", "cloudevents", EVENT_FORMAT="flat")
    mistyped = kit.call(*command, EVENT_FORMAT="plano")
    assert mistyped.returncode == 78 and "EVENT_FORMAT no vale" in mistyped.stderr
    is_flat = ["event_type" in json.loads(body) for _, body in kit.messages(QUEUE)]
    assert is_flat == [True, False]


# ---------------------------------------------------------------- their exchange


def declare_with_alternate_exchange(kit) -> None:
    with kit.channel() as channel:
        arguments = {"alternate-exchange": "amq.fanout"}
        channel.exchange_declare("user_events", "fanout", durable=True, arguments=arguments)


@pytest.mark.slow
def test_an_alternate_exchange_is_named_with_a_way_out_that_works(kit):
    declare_with_alternate_exchange(kit)
    words = "con alternate-exchange = 'amq.fanout'", "quita alternate-exchange", "--reset"
    publishers = [(PUBLISHER, "--level", level, *USER) for level in "13"]
    for command in (LOYALTY,), (SETUP,), ("users_service.py", "--port", "0"), *publishers:
        refused = kit.call(*command)
        assert refused.returncode == 78 and all(word in refused.stderr for word in words)
    for command in (SETUP, "--check"), ("kit.py", "doctor"):
        checked = kit.run(*command)
        printed = checked.stdout + checked.stderr
        assert checked.returncode == 1 and all(word in printed for word in words)
    kit.call_ok(SETUP, "--reset", "--yes")
    kit.call_ok(PUBLISHER, "--resume")
    assert kit.depth(QUEUE) == 1


@pytest.mark.slow
def test_doctor_names_the_alternate_exchange_also_if_the_kit_came_first(kit):
    kit.declare()
    with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="406.*alternate-exchange"):
        declare_with_alternate_exchange(kit)
    assert "sin alternate-exchange" in kit.with_api().run_ok("kit.py", "doctor").stdout


# ---------------------------------------------------------------- other libraries' dead letters


@pytest.mark.any_broker
@pytest.mark.parametrize("fields", [FORMS[0], {"event_type": "Pedido", "event_id": "p-1"}])
def test_full_and_export_show_the_error_headers_of_another_library(kit, tmp_path, fields):
    kit.declare()
    trace = "java.lang.IllegalStateException\n" + "\tat com.example.Listener\n" * 3000
    errors = {
        "x-exception-stacktrace": trace,
        "x-exception-message": "sin saldo\x1b[2J",
        "x-original-exchange": "user_events",
        "MT-Fault-Message": b"sin red\xff",
    }
    publish(kit, fields, DLQ, headers=errors | {"default-locale": "es"})
    shown = kit.call_ok(DEAD, "--full", "--limit", "1").stdout
    assert "x-exception-message: sin saldo" in shown and "MT-Fault-Message: sin red" in shown
    assert "\x1b" not in shown and "--export lo copia entero" in shown
    assert ('"p-1"' in shown) == ("nombre" not in fields)  # the body of what is no UsuarioCreado
    file = tmp_path / "fallidos.jsonl"
    kit.call_ok(DEAD, "--export", str(file))
    exported = json.loads(file.read_text(encoding="utf-8"))["error_headers"]
    assert exported == errors | {"MT-Fault-Message": "sin red\ufffd"}
