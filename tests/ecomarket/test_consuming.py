"""The Consumer class in this process, when the broker closes its connection."""

import gc
import signal
import sqlite3
import time
import weakref
from contextlib import closing, contextmanager
from functools import partial

import pika
import pytest

from terminal import cli
from common import Subscriber, exchange
from common.consuming import crash_loop, subscriber
from common.publishing import channel as publishing
from ecomarket import events
from ecomarket.consumer import Consumer
from ecomarket.state.ledger import Ledger
from terminal.config import KitError
from terminal.sentences.listening import listen
from terminal.sentences.problems import sentence
from tests.support.waiting import wait_until

QUEUE, EVENTS = "loyalty_queue", 50


@contextmanager
def consuming(kit, headers: dict | None = None):
    """Yield a Consumer, its loop and the first event, which is under way in it.

    headers: those of all other events."""
    handlers = {number: signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM)}
    options = cli.consumer_options("", ["--url", kit.url, "--state-dir", str(kit.state)])
    with kit.channel() as channel:
        declare(channel, options.settings, QUEUE)
        channel.confirm_delivery()
        for number in range(EVENTS):
            event = events.user_created("Juan", "juan@eco.com")
            channel.basic_publish(
                "",
                QUEUE,
                events.encode(event),
                events.properties(event, 2, headers if number else None),
            )
    try:
        with Consumer("loyalty", options, declare=partial(declare, queue=QUEUE)) as consumer:
            loop = consumer.basic_consume(QUEUE, prefetch_count=EVENTS)
            yield consumer, loop, next(loop)
            loop.close()
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)


@contextmanager
def after_a_loss(kit, node):
    """The same, on a connection that is gone: the broker has all events again."""
    with consuming(kit) as (consumer, loop, begun):
        wait_for_all()
        lose(kit, node, begun)
        yield consumer, loop, begun


def wait_for_all() -> None:
    wait_until(
        lambda: len(in_memory()) >= EVENTS - 1,
        "all events to be prefetched",
        lambda: f"{len(in_memory())} are",
    )


def lose(kit, node, begun) -> None:
    """Have the broker close the connections."""
    node.ctl("close_all_connections", "-p", kit.url.rpartition("/")[2], "a test")
    wait_until(lambda: not begun.channel.is_open, "the connection to be lost")
    wait_until(lambda: kit.depth(QUEUE) >= EVENTS - 1, "the events to return")


def in_memory() -> list[weakref.ref]:
    """What pika has handed over and no loop has taken."""
    gc.collect()
    return [
        weakref.ref(one) for one in gc.get_objects() if isinstance(one, pika.spec.Basic.Deliver)
    ]


@pytest.mark.slow
def test_events_prefetched_on_a_lost_connection_leave_the_memory(kit, shared_node):
    with consuming(kit) as (consumer, loop, begun):
        wait_for_all()
        prefetched = in_memory()
        lose(kit, shared_node, begun)
        consumer.basic_ack(begun, consumer.once(begun, done))
        next(loop)
        del begun  # its channel keeps what was read last
        gc.collect()
        assert not [one for one in prefetched if one()]


def test_events_that_waited_too_long_return_in_order_and_leave_the_memory(kit, monkeypatch):
    monkeypatch.setattr(subscriber, "BATCH_S", -1)
    with consuming(kit) as (consumer, loop, begun):
        wait_for_all()
        prefetched = in_memory()
        consumer.basic_ack(begun, consumer.once(begun, done))
        with monkeypatch.context() as patch:
            patch.setattr(subscriber, "WAITS_AT_MOST_S", 0)
            again = [next(loop)]
        assert not [one for one in prefetched if one()]
        while len(again) < EVENTS - 1:
            consumer.basic_ack(again[-1], consumer.once(again[-1], done))
            again.append(next(loop))
        consumer.basic_ack(again[-1], consumer.once(again[-1], done))
        consumer.finish()
        made_at = [delivery.event_id[:13] for delivery in again]  # milliseconds, of a UUIDv7
        assert made_at == sorted(made_at)
    kit.wait_for_depth(QUEUE, 0)


@pytest.mark.slow
def test_an_ack_for_a_lost_connection_is_not_sent_on_the_next_one(kit, shared_node, capsys):
    with after_a_loss(kit, shared_node) as (consumer, loop, begun):
        consumer.basic_ack(begun, consumer.once(begun, done))
        again = next(loop)  # finishes the batch of the first
        assert (again.tag, again.event_id) == (begun.tag, begun.event_id)
        assert consumer.ledger.knows(events.decode(begun.body))
        assert capsys.readouterr().out.count("Sin conexión") == 1
    kit.wait_for_depth(QUEUE, EVENTS)


@pytest.mark.slow
@pytest.mark.any_broker
def test_an_ack_that_could_not_be_sent_is_not_shown_as_a_step(kit, shared_node, capsys):
    with after_a_loss(kit, shared_node) as (consumer, loop, begun):
        listen(steps=True)
        consumer.basic_ack(begun, consumer.once(begun, done))
        next(loop)
        steps = [
            line.split("   ")[1]
            for line in capsys.readouterr().out.splitlines()
            if " · entrega " in line
        ]
    assert steps[:3] == [
        "trabajo hecho · entrega 1",
        "commit · entrega 1",
        "sin ack, se perdió el canal: llegará otra vez · entrega 1",
    ]


def test_a_loop_that_does_not_settle_a_delivery_is_told_so(kit):
    with consuming(kit) as (consumer, loop, begun):
        consumer.once(begun, done)
        with pytest.raises(KitError, match="call basic_ack") as raised:
            next(loop)
        assert "sin ack ni reintento: llama a basic_ack" in sentence(raised.value)
    kit.wait_for_depth(QUEUE, EVENTS)


@pytest.mark.slow
def test_an_event_whose_connection_is_lost_while_the_batch_before_it_ends_is_not_begun(
    kit, shared_node, monkeypatch
):
    alone = {"x-simulate": {"consumer": "loyalty", "mode": "slow", "number": 0}}
    with consuming(kit, headers=alone) as (consumer, loop, begun):
        wait_for_all()
        finish = consumer.finish

        def finish_and_lose():
            """The next event is out of the inbox, but not begun."""
            monkeypatch.undo()
            finish()
            lose(kit, shared_node, begun)

        monkeypatch.setattr(consumer, "finish", finish_and_lose)
        consumer.basic_ack(begun, consumer.once(begun, done))
        second = next(loop)
        assert second.redelivered and second.channel.is_open
    kit.wait_for_depth(QUEUE, EVENTS - 1)


@pytest.mark.slow
@pytest.mark.any_broker
def test_an_error_on_the_thread_of_pika_is_a_lost_connection(kit, capsys):
    with consuming(kit) as (consumer, loop, begun):
        consumer._receiver.broker.call(lambda: [].pop())
        wait_until(lambda: not begun.channel.is_open, "the thread to end")
        consumer.basic_ack(begun, consumer.once(begun, done))
        assert next(loop).channel.is_open
    assert "Sin conexión con el broker: falló pika (IndexError)." in capsys.readouterr().out


def test_no_event_is_begun_after_a_stop_that_came_while_the_batch_before_it_ended(kit, monkeypatch):
    slow = {"x-simulate": {"consumer": "loyalty", "mode": "slow", "number": 60_000}}
    with consuming(kit, headers=slow) as (consumer, loop, begun):
        wait_for_all()
        commit = consumer.ledger.commit

        def commit_and_stop():
            commit()
            consumer.stop_wanted = True

        monkeypatch.setattr(consumer.ledger, "commit", commit_and_stop)
        consumer.basic_ack(begun, consumer.once(begun, done))
        assert next(loop, None) is None
    kit.wait_for_depth(QUEUE, EVENTS - 1)


def test_a_batch_that_is_old_takes_no_more(kit, monkeypatch):
    monkeypatch.setattr(subscriber, "BATCH_S", -1)
    with consuming(kit) as (consumer, loop, begun):
        wait_for_all()
        consumer.basic_ack(begun, consumer.once(begun, done))
        next(loop)
        assert not consumer.ledger.db.in_transaction


def test_a_batch_that_takes_long_to_end_leaves_its_consumer_no_less_time_for_the_next(
    kit, monkeypatch
):
    monkeypatch.setattr(subscriber, "BATCH_S", -1)
    with consuming(kit) as (consumer, loop, begun):
        wait_for_all()
        monkeypatch.setattr(consumer, "_idle_timeout", 0.3)
        commit = consumer.ledger.commit
        monkeypatch.setattr(consumer.ledger, "commit", lambda: (commit(), time.sleep(0.5)))
        consumer.basic_ack(begun, consumer.once(begun, done))
        assert next(loop, None)


def test_nothing_is_locked_while_a_service_is_called(kit, monkeypatch):
    monkeypatch.setattr(subscriber, "BATCH_S", 60)
    with consuming(kit) as (consumer, loop, begun):
        wait_for_all()
        consumer.basic_ack(begun, consumer.once(begun, done))
        second, locked = next(loop), []
        assert consumer.ledger.db.in_transaction
        consumer.once(second, done, lambda event: locked.append(consumer.ledger.db.in_transaction))
        consumer.basic_ack(second, "done")
    assert locked == [False]


@pytest.mark.slow
@pytest.mark.any_broker
def test_no_service_is_called_for_an_event_that_comes_again(kit, shared_node):
    with after_a_loss(kit, shared_node) as (consumer, _, begun):
        called: list = []
        with pytest.raises(ConnectionError):
            consumer.once(begun, done, called.append)
        assert not called


def test_a_copy_that_a_full_queue_refuses_is_sent_again(kit, monkeypatch):
    publish_again = publishing.ConfirmedChannel.publish_again

    def make_room_first(copies, message):
        channel.queue_purge("full")
        publish_again(copies, message)

    monkeypatch.setattr(publishing.ConfirmedChannel, "publish_again", make_room_first)
    with consuming(kit) as (consumer, loop, begun), kit.channel() as channel:
        channel.queue_declare(
            "full", durable=True, arguments={"x-max-length": 1, "x-overflow": "reject-publish"}
        )
        kit.publish(b"it is full", queue="full")
        consumer.retry(begun, OSError("sin red"))
        begun.copy = ("full", begun.copy[1])
        monkeypatch.setattr(consumer, "_limit", 1)  # the loop ends, and waits for the copy
        assert next(loop, None) is None
        assert [body for _, body in kit.messages("full")] == [begun.body]
    kit.wait_for_depth(QUEUE, EVENTS - 1)


def test_a_stop_acks_nothing_whose_copy_has_no_confirm(kit, monkeypatch):
    monkeypatch.setattr(subscriber, "STOP_TIMEOUT_S", -1)
    with consuming(kit) as (consumer, loop, begun):
        consumer.dead_letter(begun, ValueError("no"))
        consumer.stop_wanted = True
        assert next(loop, None) is None
    kit.wait_for_depth(QUEUE, EVENTS)


@pytest.mark.slow
def test_the_end_of_a_redelivered_event_deletes_the_count_of_its_starts(kit, shared_node):
    with after_a_loss(kit, shared_node) as (consumer, loop, begun):
        consumer.basic_ack(begun, consumer.once(begun, done))
        for fails in (False, True):
            again = next(loop)
            consumer.once(again, done)
            assert starts(kit) == [(1,)]
            if fails:
                consumer.retry(again, OSError("sin red"))
            else:
                consumer.basic_ack(again, "done")
            consumer.finish()
            assert starts(kit) == []


def declare(channel, settings, queue: str) -> None:
    exchange.declare(channel, settings, queue)


def done(event, db) -> str:
    return "done"


def starts(kit) -> list[tuple]:
    """As committed."""
    with closing(sqlite3.connect(kit.state / "loyalty.db")) as db:
        return db.execute("SELECT starts FROM kit_starts").fetchall()


def ledger_after_a_crash(kit) -> Ledger:
    ledger = Ledger(kit.state, "loyalty")
    crash_loop.note_start(ledger, "an event that has killed the process")
    return ledger


@pytest.mark.parametrize(
    "declaration",
    [{"arguments": {"x-queue-type": "quorum", "x-delivery-limit": 100}}, {"auto_delete": True}],
    ids=["quorum", "auto-delete"],
)
def test_after_a_crash_events_come_one_at_a_time_until_one_is_no_redelivery(kit, declaration):
    def declare_work(channel, _settings=None):
        channel.queue_declare("work", durable=True, **declaration)

    with kit.channel() as channel:
        declare_work(channel)
        channel.confirm_delivery()
        for number in range(10):
            channel.basic_publish("", "work", str(number))
        for _ in range(3):
            channel.basic_get("work")
    kit.wait_for_depth("work", 10)
    ledger, bodies = ledger_after_a_crash(kit), []
    with (
        closing(ledger.db),
        Subscriber("work", kit.settings, ledger, declare=declare_work, limit=10) as consumer,
    ):
        for delivery in consumer.basic_consume("work"):
            bodies.append(int(delivery.body))
            kit.wait_for_depth("work", 10 - len(bodies) if delivery.redelivered else 0)
            consumer.basic_ack(delivery)
    assert bodies == list(range(10))


def test_after_a_crash_a_reader_of_a_stream_skips_no_event(kit):
    class Reader(Subscriber):
        def now_and_then(self):  # A reader of a stream gets what is published after its start.
            if not published:
                published.extend(kit.publish(b"%d" % number, queue="log") for number in range(5))

    def declare_log(channel, _settings):
        channel.queue_declare("log", durable=True, arguments={"x-queue-type": "stream"})

    ledger, published, bodies = ledger_after_a_crash(kit), [], []
    with (
        closing(ledger.db),
        Reader("log", kit.settings, ledger, declare=declare_log, limit=5, idle_timeout=5) as reader,
    ):
        for delivery in reader.basic_consume("log"):
            bodies.append(int(delivery.body))
            reader.basic_ack(delivery)
    assert bodies == list(range(5))


@pytest.mark.any_broker
def test_a_retry_after_once_is_not_counted_as_a_crash_of_a_redelivered_event(kit):
    with consuming(kit) as (consumer, _, begun):
        begun.redelivered = True
        consumer.once(begun, done)
        consumer.retry(begun, OSError("the mail server is down"))
        consumer.finish()
        assert not consumer.ledger.knows(events.decode(begun.body))
        assert consumer.ledger.db.execute("SELECT * FROM kit_starts").fetchall() == []
