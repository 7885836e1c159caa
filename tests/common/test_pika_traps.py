"""What pika.Connection does that would lose events or hang a script, on a real broker.

Other files have the rest: headers that nest too deep (test_hostile_messages.py, test_patches.py), a
queue deleted under its consumer, retries in an alarm (test_restarts.py), a binding removed between
two events (tests/faults/test_queue_faults.py).
"""

from contextlib import contextmanager

import pika
import pytest

from common import ACK
from common.exchange import DEAD_LETTER_QUEUE, EXCHANGE
from common.publishing.channel import ConfirmedChannel
from ecomarket import CONSUMERS, events
from tests.support.fault_proxy import Proxy
from tests.support.paths import ROOT
from tests.support.waiting import wait_until
from tools.brokers.control.sync_channel import Returned

PUBLISHER, LOYALTY = "events_publisher_levels.py", "loyalty_consumer_simple.py"
SETUP = "setup_queues.py"
BEFORE_PIKA_GIVES_UP_S = 8  # by itself, a wait of pika's ends after 10 s
SCRIPTED = "tests/support/scripted_consumer.py"  # its heartbeats are 2 s apart
QUEUE = CONSUMERS["loyalty"]
USER = ("--nombre", "Juan", "--email", "juan@eco.com")
DEAD_LETTERS = ("dead_letter_consumer.py", "--summary")
LEVEL_1, LEVEL_3 = ((PUBLISHER, "--level", level, *USER, "--count") for level in "13")

# ---------------------------------------------------------------- Ctrl-C while pika waits

# The bytes with which each begins (https://www.rabbitmq.com/amqp-0-9-1-reference).
MOMENTS = {
    "connect": b"AMQP\x00\x00\x09\x01",
    "declare exchange": b"\x00\x28\x00\x0a",
    "declare queue": b"\x00\x32\x00\x0a",
    "publish": b"\x00\x3c\x00\x28",
    "close": b"\x00\x0a\x00\x32",
}
FAILS = {"x-simulate": {"consumer": "loyalty", "mode": "permanent", "number": 0}}


def name_of(parameter) -> str:
    return parameter if isinstance(parameter, str) else " ".join(parameter[:3])


@contextmanager
def held_at(kit, moment: str, script: str, *flags: str):
    """Yield the script, for which the broker is silent from this moment on."""
    proxy = Proxy(kit.node.port)
    proxy.hold_at = MOMENTS[moment]
    running = kit.using(url=kit.url.replace(f":{kit.node.port}/", f":{proxy.port}/")).start(
        script, *flags
    )
    wait_until(lambda: proxy.held, "the moment", running.text)
    yield running
    assert "Traceback" not in running.text()
    proxy.close()


@pytest.mark.heavy(reason="its cases take many seconds together")
@pytest.mark.slow
@pytest.mark.parametrize(
    "moment, command",
    [
        ("connect", (*LEVEL_1, "1")),
        ("connect", (*LEVEL_3, "1")),
        ("connect", (LOYALTY,)),
        ("declare exchange", (*LEVEL_1, "1")),
        ("declare exchange", (*LEVEL_3, "1")),
        ("declare exchange", (LOYALTY,)),
        ("declare queue", (SETUP,)),
        ("declare queue", DEAD_LETTERS),
        ("publish", (*LEVEL_3, "1")),
        ("close", (*LEVEL_1, "1")),
        ("close", (SETUP,)),
    ],
    ids=name_of,
)
@pytest.mark.windows(reason="Ctrl-C ends fewer waits there")
def test_ctrl_c_ends_a_wait_for_a_silent_broker(kit, moment, command):
    with held_at(kit, moment, *command) as running:
        assert running.interrupt(timeout=BEFORE_PIKA_GIVES_UP_S) == (
            0 if command == (LOYALTY,) else 130
        )


def test_ctrl_c_is_heard_while_join_logs_in(kit, tmp_path):
    script = tmp_path / "log_in.py"
    script.write_text(
        f"import sys\nsys.path[0] = {str(ROOT)!a}\n"
        "from terminal import cli, config\nfrom tools.commands import join\n"
        "found = config.load()\ncli.run(lambda: join.log_in(found, *found.urls))\n"
    )
    with held_at(kit, "connect", str(script)) as running:
        assert running.interrupt(timeout=BEFORE_PIKA_GIVES_UP_S) == 130


@pytest.mark.slow
def test_ctrl_c_ends_a_publish_that_the_broker_takes_no_more(kit):
    """Without confirms, basic_publish() waits once some megabytes are not sent."""
    with held_at(kit, "publish", *LEVEL_1, "1000000", "--json") as running:
        counts = [-1]

        def stands_still() -> bool:
            counts.append(len(running.out))
            return counts[-1] == counts[-2] > 0

        wait_until(stands_still, "it to wait", lambda: str(counts))
        assert running.interrupt(timeout=BEFORE_PIKA_GIVES_UP_S) == 130
        assert len(running.out) < 1_000_000


@pytest.mark.slow
@pytest.mark.parametrize(
    "moment, command", [("publish", (LOYALTY,)), ("close", DEAD_LETTERS)], ids=name_of
)
@pytest.mark.windows(reason="Ctrl-C ends fewer waits there")
def test_a_stop_that_takes_longer_says_so_and_a_second_ctrl_c_ends_it(kit, moment, command):
    """It waits for the confirm of a copy, or for the end of a look."""
    kit.declare()
    kit.publish_event(queue=QUEUE, headers=FAILS)
    with held_at(kit, moment, *command) as running:
        running.ctrl_c()
        running.wait_for("Otro Ctrl-C lo corta")
        assert running.interrupt(timeout=BEFORE_PIKA_GIVES_UP_S) == 130
    kit.wait_for_depth(QUEUE, 1)


# ---------------------------------------------------------------- an alarm


@pytest.fixture
def alarm(own_kit):
    """A broker without memory: it reads nothing from a connection that publishes."""
    own_kit.declare()
    own_kit.node.ctl("set_vm_memory_high_watermark", "0.0001")
    yield
    own_kit.node.ctl("set_vm_memory_high_watermark", "0.6")


@pytest.mark.heavy(reason="it takes many seconds")
def test_publishing_with_confirms_never_waits_in_an_alarm_and_goes_on_after_it(own_kit, alarm):
    count, body = 10_000, b"x" * 600
    with ConfirmedChannel(own_kit.settings, timeout_s=60) as channel:
        for number in range(count):
            channel.basic_publish(
                "", QUEUE, body, pika.BasicProperties(message_id=str(number)), mandatory=True
            )
        assert len(channel.unanswered) == count
        own_kit.node.ctl("set_vm_memory_high_watermark", "0.6")
        answers = [(message.id, answer) for message, answer in channel.answers(0)]
    assert answers == [(str(number), ACK) for number in range(count)]
    own_kit.wait_for_depth(QUEUE, count)


# ---------------------------------------------------------------- slow and failing work


@pytest.fixture
def impatient(own_kit):
    """A broker that wants an ack within two seconds (docs/facts.md, broker 16)."""

    def set_limits(timeout_ms: int, look_ms: int) -> None:
        own_kit.node.ctl(
            "eval",
            f"application:set_env(rabbit, consumer_timeout, {timeout_ms}),"
            f" application:set_env(rabbit, channel_tick_interval, {look_ms}).",
        )

    set_limits(2000, 500)
    yield
    set_limits(1_800_000, 60_000)


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.also_on_rabbitmq("3.10", reason="3.10 closes the channel instead of cancelling")
def test_an_event_that_takes_longer_than_the_consumer_timeout_is_done_once(own_kit, impatient):
    """3.10 closes the channel, 4.3 cancels the consumer; pika tells neither to who waits."""
    own_kit.declare()
    publish(own_kit, "sleep-6", "normal 1", "normal 2")
    consumer = own_kit.start(SCRIPTED)
    consumer.wait_for("Sin conexión con el broker: el broker c")  # cerró, canceló
    consumer.wait_for("Conectado de nuevo")
    consumer.wait_for("duplicado, ya procesado")  # it was committed, and could not be acked
    publish(own_kit, "normal 3")
    consumer.wait_for("done normal", count=3)
    assert consumer.interrupt() == 0, consumer.text()
    assert consumer.text().count("done sleep-6") == 1
    assert own_kit.depth(QUEUE) == own_kit.depth(DEAD_LETTER_QUEUE) == 0


@pytest.mark.slow
def test_thousands_of_events_behind_a_slow_one_cost_neither_heartbeat_nor_stop(kit):
    """They are more than pika holds for a worker of its own."""
    kit.declare()
    publish(kit, "sleep-6", *(f"normal {number}" for number in range(3000)))
    consumer = kit.start(SCRIPTED, "--prefetch", "10000")
    consumer.wait_for("done normal")
    assert consumer.interrupt(timeout=BEFORE_PIKA_GIVES_UP_S) == 0
    assert "Sin conexión" not in consumer.text()
    kit.wait_for_depth(QUEUE, 3001 - consumer.text().count("· id "))


def test_a_binding_removed_during_a_long_handler_is_back_after_it(kit):
    consumer = kit.start(SCRIPTED)
    consumer.wait_for("escucha")
    publish(kit, "wait")
    kit.wait_for_depth(QUEUE, 0)
    with kit.channel() as channel:
        channel.queue_unbind(QUEUE, EXCHANGE, routing_key="")

    def reaches_a_queue() -> bool:
        try:
            kit.publish_event(events.user_created("normal", "juan@eco.com"))
            return True
        except Returned:
            return False

    assert not reaches_a_queue()
    (kit.state.parent / "go").touch()
    wait_until(reaches_a_queue, "the binding", consumer.text)
    consumer.wait_for("done normal")
    assert consumer.interrupt() == 0


@pytest.mark.windows(reason="Windows wakes pika's thread in its own way")
def test_an_error_while_a_message_is_read_is_raised_and_the_message_returns(kit, monkeypatch):
    """In a callback of pika's it would only be logged, and the message stay unacked."""
    kit.declare()
    kit.publish_event(queue=QUEUE)
    monkeypatch.setattr("common.consuming.receiver.Delivery", lambda *_, **__: 1 / 0)
    with pytest.raises(ZeroDivisionError):
        kit.call(LOYALTY)
    kit.wait_for_depth(QUEUE, 1)


def publish(kit, *names: str) -> None:
    """An event of each name to the queue; the scripted consumer does what its name says."""
    with ConfirmedChannel(kit.settings, timeout_s=30, declare=lambda _: None) as channel:
        for event in [events.user_created(name, "juan@eco.com") for name in names]:
            channel.basic_publish(
                "", QUEUE, events.encode(event), events.properties(event, 2), mandatory=True
            )
        assert {answer for _, answer in channel.answers(0)} == {ACK}
