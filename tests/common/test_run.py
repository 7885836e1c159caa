"""Subscriber.run(), and what a retry does again."""

import signal
import sys
from dataclasses import replace

import pika
import pytest

from common import (
    ConfirmedChannel,
    FatalError,
    PermanentError,
    Settings,
    Subscriber,
    exchange,
    retry,
)
from tests.support.orders import MemoryLedger, billed, ids_in, publish_orders, start
from tests.support.paths import ROOT
from tools.templates.service.ledger import Ledger

pytestmark = pytest.mark.any_broker
QUEUE, DEAD = "billing_queue", "dead_letter_queue"
TABLES = "CREATE TABLE IF NOT EXISTS bills (order_id TEXT);"


@pytest.fixture
def settings(kit):
    return Settings((kit.url,), retry_delays=(0.05,), queues=(QUEUE,))


@pytest.fixture
def file(tmp_path):
    return tmp_path / "bills.db"


def bill(event, db):
    db.execute("INSERT INTO bills VALUES (?)", [event["id"]])
    if event["id"] in ("-1", "-2"):
        raise OSError if event["id"] == "-1" else PermanentError
    return "billed"


def test_with_a_ledger_each_event_is_done_once_or_retried_or_dead(kit, settings, file):
    publish_orders(settings, [1, -1, 1, -2, 2])
    Subscriber("billing", settings, Ledger(file, TABLES), limit=6).run(QUEUE, bill)
    attempts = {one.message_id: one.headers["x-attempt"] for one, _ in kit.messages(DEAD)}
    assert (billed(file), attempts, ids_in(kit, QUEUE)) == ([1, 2], {"-1": 2, "-2": 1}, [])


def test_without_a_ledger_the_handler_gets_the_event_and_finds_its_delivery(kit, settings):
    publish_orders(settings, [1])
    kit.publish(b"no JSON", properties=pika.BasicProperties(message_id="malformed"))
    seen, consumer = [], Subscriber("billing", settings, limit=2)
    consumer.run(QUEUE, lambda event: seen.append((event, consumer.delivery.event_id)))
    assert (seen, ids_in(kit, DEAD), ids_in(kit, QUEUE)) == (
        [({"id": "1"}, "1")],
        ["malformed"],
        [],
    )


@pytest.mark.parametrize("source, warnings", [("other_queue", 1), (QUEUE, 0)])
def test_a_dead_letter_of_another_queue_reaches_the_handler_and_is_logged(
    kit, settings, records, source, warnings
):
    with kit.channel() as channel:
        exchange.declare(channel, settings)
    _, moved = retry.failed_copy(
        pika.BasicProperties(), OSError(), None, consumer="x", source_queue=source, failed_at=""
    )
    kit.publish(b'{"id": "1"}', queue=QUEUE, properties=moved)
    seen = []
    Subscriber("billing", settings, limit=1).run(QUEUE, seen.append)
    assert (seen, ids_in(kit, DEAD)) == ([{"id": "1"}], [])
    assert records.codes.count("foreign_dead_letter") == warnings


def test_an_async_handler_gets_no_ack(kit, settings):
    async def handler(event):
        pass

    publish_orders(settings, [1])
    with pytest.raises(FatalError, match="has not run"):
        Subscriber("billing", settings).run(QUEUE, handler)
    kit.wait_for_depth(QUEUE, 1)


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_a_signal_lets_the_event_finish_and_the_handlers_are_restored(kit, settings, file, number):
    def bill_at_a_signal(event, db):
        signal.raise_signal(number)
        return bill(event, db)

    before = signal.getsignal(number)
    publish_orders(settings, [1, 2])
    Subscriber("billing", settings, Ledger(file, TABLES)).run(QUEUE, bill_at_a_signal)
    kit.wait_for_depth(QUEUE, 1)
    assert (billed(file), ids_in(kit, QUEUE), signal.getsignal(number)) == ([1], ["2"], before)


def test_a_second_ctrl_c_interrupts_the_event_which_stays(kit, settings, file):
    def bill_at_two_signals(event, db):
        bill(event, db)
        for _ in range(2):
            signal.raise_signal(signal.SIGINT)

    publish_orders(settings, [1])
    with pytest.raises(KeyboardInterrupt):
        Subscriber("billing", settings, Ledger(file, TABLES)).run(QUEUE, bill_at_two_signals)
    kit.wait_for_depth(QUEUE, 1)
    assert billed(file) == []


def mail_after_once(consumer, handler, fails):
    """Return the ids that got their mail. The first mail of the id `fails` raises."""
    mailed = []
    with consumer:
        for delivery in consumer.basic_consume(QUEUE):
            try:
                if consumer.once(delivery, handler):
                    if (delivery.event_id, delivery.attempt) == (fails, 1):
                        raise ConnectionError("the mail server is down")
                    mailed.append(delivery.event_id)
            except Exception as error:
                consumer.retry(delivery, error)
            else:
                consumer.basic_ack(delivery)
    return mailed


def test_a_retry_after_once_does_the_whole_event_again_and_no_other(settings, file, records):
    publish_orders(settings, [1, 2, 3])
    consumer = Subscriber("billing", settings, Ledger(file, TABLES), limit=4)
    mailed = mail_after_once(consumer, bill, fails="2")
    assert (sorted(mailed), billed(file)) == (["1", "2", "3"], [1, 2, 3])
    assert "not_undone" not in records.codes


def test_a_ledger_that_cannot_undo_the_event_gets_a_warning(settings, records):
    publish_orders(settings, [1])
    consumer = Subscriber("billing", settings, MemoryLedger(), limit=2)
    assert mail_after_once(consumer, lambda *_: "billed", fails="1") == []
    assert "not_undone" in records.codes


def test_an_event_that_is_committed_is_not_undone_and_takes_no_other_with_it(file):
    ledger, first, second = Ledger(file, TABLES), {"id": "1"}, {"id": "2"}
    for event in (first, second):
        ledger.once(event, bill)
    assert not ledger.undo_event(first)
    ledger.commit()
    ledger.begin()
    assert not ledger.undo_event(second)
    assert billed(file) == [1, 2]


def test_what_before_writes_reaches_the_handler_and_a_duplicate_stays_one(kit, settings, file):
    def quote(event):
        event["price"] = 5

    prices = []
    publish_orders(settings, [1, 1])
    consumer = Subscriber("billing", settings, Ledger(file), limit=2)
    consumer.run(QUEUE, lambda event, _: prices.append(event["price"]), before=quote)
    assert (prices, ids_in(kit, DEAD)) == ([5], [])


@pytest.mark.parametrize("is_reopened", [True, False])
def test_after_a_fatal_error_the_ledger_is_free_for_a_new_subscriber(settings, file, is_reopened):
    def stop_at_two(event, db):
        if event["id"] == "2":
            raise FatalError("the tax service is down")
        return bill(event, db)

    publish_orders(settings, [1, 2, 3])
    first = Ledger(file, TABLES)
    with pytest.raises(FatalError):
        Subscriber("billing", settings, first).run(QUEUE, stop_at_two)
    assert not first.db.in_transaction
    ledger = Ledger(file, TABLES) if is_reopened else first
    Subscriber("billing", settings, ledger, limit=3 - len(billed(file))).run(QUEUE, bill)
    assert billed(file) == [1, 2, 3]


def test_a_fatal_error_undoes_no_batch_of_a_subscriber_that_shares_the_ledger(settings, file):
    publish_orders(replace(settings, queues=("a", "b")), [1])
    ledger = Ledger(file, TABLES)
    with Subscriber("a", settings, ledger) as a:
        delivery = next(a.basic_consume("a"))
        a.basic_ack(delivery, a.once(delivery, bill))
        with pytest.raises(FatalError), Subscriber("b", settings, ledger) as b:
            b.retry(next(b.basic_consume("b")), FatalError())
    assert billed(file) == [1]


@pytest.mark.parametrize("way", ["publish", "pika"])
def test_headers_that_are_passed_on_leave_the_next_service_its_attempts_and_key(kit, settings, way):
    def pass_on(_):
        if first.delivery.attempt == 1:
            raise OSError
        headers = first.delivery.properties.headers
        if way == "pika":
            kit.publish(b"{}", queue="next", properties=pika.BasicProperties(headers=headers))
        else:
            channel.publish(b"{}", "2", routing_key="next", headers=headers)

    def fail(_):
        seen.append((second.delivery.routing_key, second.delivery.properties.headers["trace"]))
        raise OSError

    seen, first = [], Subscriber("first", settings, limit=2)
    second = Subscriber("next", settings, limit=2, idle_timeout=10)
    publish_orders(replace(settings, exchange="other", queues=("next",)), [0])
    kit.messages("next")
    with ConfirmedChannel(replace(settings, exchange=""), declare=lambda _: None) as channel:
        publish_orders(settings, [0])
        kit.messages(QUEUE)
        channel.publish(b"{}", "1", routing_key=QUEUE, headers={"trace": "7"})
        first.run(QUEUE, pass_on)
    second.run("next", fail)
    assert seen == [("next", "7")] * 2


POOL = """
import multiprocessing, os, time
from common import Settings, Subscriber

def convert(event):
    with multiprocessing.get_context("fork").Pool(1) as pool:
        pool.apply_async(time.sleep, (600,)).get(timeout=0.5)

Subscriber("billing", Settings((os.environ["RABBITMQ_URL"],), ()), limit=1).run("q", convert)
"""
FORK = """
import os, warnings
from common import Settings, Subscriber

# Python itself warns about the mistake that this program makes on purpose.
warnings.filterwarnings("ignore", "This process .* is multi-threaded", DeprecationWarning)

def fork(event):
    if child := os.fork():
        return os.waitpid(child, 0)

try:
    Subscriber("billing", Settings((os.environ["RABBITMQ_URL"],), ()), limit=2).run("q", fork)
except Exception as error:
    print(error.code)
"""


@pytest.mark.not_on_windows("it has no fork")
def test_a_pool_can_end_its_workers_with_sigterm(kit):
    publish_orders(Settings((kit.url,), (), queues=("q",)), [1])
    assert start(kit, ROOT, sys.executable, "-c", POOL).end() == 0
    assert ids_in(kit, DEAD) == ["1"]


@pytest.mark.not_on_windows("it has no fork")
def test_a_forked_child_that_returns_into_the_loop_is_told_and_harms_nothing(kit):
    publish_orders(Settings((kit.url,), (), queues=("q",)), [1, 2])
    running = start(kit, ROOT, sys.executable, "-c", FORK)
    assert (running.end(), running.text().split()) == (0, ["forked", "forked"])
    assert ids_in(kit, "q") == ids_in(kit, DEAD) == []
