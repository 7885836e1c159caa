"""An event is acked only when it is done, or when a queue has its copy."""

from contextlib import suppress
from dataclasses import replace

import pytest

from common import FatalError, PermanentError, Settings, Subscriber
from tests.support.orders import MemoryLedger, ids_in, publish_orders
from tests.support.waiting import wait_until

QUEUE = "billing_queue"
RETRY_QUEUE = "billing_queue.retry.7s"
DEAD = "dead_letter_queue"
FULL = {"x-queue-type": "classic", "x-max-length": 0, "x-overflow": "reject-publish"}
IDLE_TIMEOUT_S = 20  # It ends the loop of a test that fails.


@pytest.fixture
def settings(kit):
    return Settings((kit.url,), retry_delays=(), queue_type="classic", queues=(QUEUE,))


class StopsAfterLast(Subscriber):
    """It stops when it has acked the event whose id is "last"."""

    def finished(self, deliveries):
        if "last" in [delivery.event_id for delivery in deliveries]:
            self.stop()


def with_a_full_retry_queue(settings, ledger=None):
    def declare(channel, settings):
        channel.queue_declare(RETRY_QUEUE, durable=True, arguments=FULL)

    settings = replace(settings, retry_delays=(7,))
    return StopsAfterLast("billing", settings, ledger, declare=declare, idle_timeout=IDLE_TIMEOUT_S)


def ids_left_in(kit, queue):
    """Return the ids in a queue, once the broker has taken back what had no ack."""
    wait_until(lambda: kit.consumers(queue) == 0, f"the consumer of {queue} to be gone")
    return ids_in(kit, queue)


def test_the_ack_after_a_confirmed_copy_covers_no_event_whose_copy_is_refused(kit, settings):
    def fail(event):
        raise PermanentError if event["id"] == "last" else OSError

    publish_orders(settings, ["refused", "last"])
    with_a_full_retry_queue(settings).run(QUEUE, fail)
    assert ids_in(kit, DEAD) == ["last"]
    assert ids_left_in(kit, QUEUE) == ["refused"]


def test_the_ack_of_a_later_batch_covers_no_event_whose_copy_is_refused(kit, settings):
    def fail_the_first(event):
        if event["id"] == "refused":
            raise OSError

    publish_orders(settings, ["refused", "last"])
    with_a_full_retry_queue(settings).run(QUEUE, fail_the_first)
    assert ids_left_in(kit, QUEUE) == ["refused"]


def test_the_ack_of_a_batch_covers_none_of_its_failed_events(kit, settings):
    def fail_the_second(event, database):
        if event["id"] == "first":  # The next two then arrive together, as one batch.
            kit.wait_for_depth(QUEUE, 0)
        if event["id"] == "refused":
            raise OSError

    ledger = MemoryLedger()
    publish_orders(settings, ["first", "refused", "last"])
    with_a_full_retry_queue(settings, ledger).run(QUEUE, fail_the_second)
    assert ledger.committed == ["first", "last"]
    assert ids_left_in(kit, QUEUE) == ["refused"]


def test_the_tag_of_a_closed_channel_is_not_acked_on_the_next_one(kit, settings):
    publish_orders(replace(settings, exchange="old", queues=("old_queue",)), ["old"])
    publish_orders(settings, ["new"])
    with Subscriber("billing", settings, declare=lambda *_: None) as subscriber:
        old = next(subscriber.basic_consume("old_queue"))
        new = next(subscriber.basic_consume(QUEUE))
        assert old.tag == new.tag
        subscriber.basic_ack(old)
        subscriber.finish()
    assert ids_left_in(kit, QUEUE) == ["new"]
    assert ids_left_in(kit, "old_queue") == ["old"]


def test_a_copy_whose_queue_was_deleted_is_published_again(kit, settings):
    copies = replace(settings)

    def declare(channel, given):
        if given is copies:  # The consumer's periodic declaration must not restore the queue.
            channel.queue_declare(DEAD, durable=True, arguments={"x-queue-type": "classic"})

    def fail(event):
        if event["id"] == "last":
            kit.wait_for_depth(DEAD, 1)
            delete_dead_letter_queue()
        raise PermanentError

    def delete_dead_letter_queue():
        with kit.channel() as channel:
            channel.queue_delete(DEAD)

    class WaitsForEachCopy(StopsAfterLast):
        def stands_alone(self, delivery):
            return True

    publish_orders(settings, ["first", "last"])
    delete_dead_letter_queue()
    subscriber = WaitsForEachCopy(
        "billing", settings, declare=declare, copies=copies, idle_timeout=IDLE_TIMEOUT_S
    )
    subscriber.run(QUEUE, fail)
    assert kit.depth(DEAD) == 1
    assert ids_in(kit, DEAD) == ["last"]
    assert ids_left_in(kit, QUEUE) == []


def test_an_event_of_a_closed_channel_gets_no_copy_because_it_comes_again(kit, settings):
    publish_orders(settings, ["0", "1"])
    with Subscriber("billing", settings) as subscriber:
        deliveries = subscriber.basic_consume(QUEUE)
        subscriber.dead_letter(next(deliveries), OSError())  # This opens the copies' connection.
        wait_until(lambda: subscriber.finish() or not subscriber._copies.originals, "the ack of 0")
        delivery = next(deliveries)
        subscriber.dead_letter(delivery, OSError())
        delivery.channel.close()
        subscriber.finish()
        # A copy would be given up at once, so only now and then would it reach the queue.
        assert not subscriber._copies.originals
        again = next(subscriber.basic_consume(QUEUE))
        subscriber.dead_letter(again, OSError())
    assert ids_in(kit, DEAD) == ["0", "1"]
    assert ids_left_in(kit, QUEUE) == []


class LosesItsFirstCommit(MemoryLedger):
    has_failed = False

    def commit(self):
        if not self.has_failed:
            self.has_failed = True
            self.pending.clear()
            raise OSError("the database is gone")
        super().commit()


def test_an_event_whose_commit_fails_is_not_acked(kit, settings):
    publish_orders(settings, ["1"])
    with pytest.raises(FatalError):
        Subscriber("billing", settings, LosesItsFirstCommit(), limit=1).run(QUEUE, lambda *_: None)
    assert ids_left_in(kit, QUEUE) == ["1"]


def test_finish_after_a_fatal_error_commits_and_acks_nothing(kit, settings):
    ledger = MemoryLedger()
    publish_orders(settings, ["1"])
    with Subscriber("billing", settings, ledger) as subscriber:
        delivery = next(subscriber.basic_consume(QUEUE))
        subscriber.basic_ack(delivery, subscriber.once(delivery, lambda *_: None))
        with suppress(FatalError):
            subscriber.retry(delivery, FatalError("the transaction is lost"))
        with suppress(FatalError):
            subscriber.finish()
    assert ids_left_in(kit, QUEUE) == ["1"]
    assert ledger.committed == []


def test_an_event_without_a_verb_is_not_covered_by_the_ack_of_the_next(kit, settings):
    publish_orders(settings, ["forgotten", "last"])
    with suppress(FatalError), Subscriber("billing", settings, limit=2) as subscriber:
        for delivery in subscriber.basic_consume(QUEUE):
            if delivery.event_id == "last":
                subscriber.basic_ack(delivery)
    assert ids_left_in(kit, QUEUE) == ["forgotten", "last"]


def test_a_failure_after_an_ack_without_once_leaves_the_event_in_its_queue(kit, settings):
    publish_orders(settings, ["1"])
    with suppress(FatalError), Subscriber("billing", settings) as subscriber:
        delivery = next(subscriber.basic_consume(QUEUE))
        subscriber.basic_ack(delivery)
        subscriber.retry(delivery, OSError("the program's own commit has failed"))
    assert ids_left_in(kit, QUEUE) == ["1"]


def test_without_a_ledger_a_crash_repeats_no_event_that_was_done(kit, settings):
    def crash_at_the_last(event):
        if event["id"] == "first":  # The next two then arrive together.
            kit.wait_for_depth(QUEUE, 0)
        if event["id"] == "last":
            raise FatalError

    publish_orders(settings, ["first", "second", "last"])
    with pytest.raises(FatalError):
        Subscriber("billing", settings).run(QUEUE, crash_at_the_last)
    assert ids_left_in(kit, QUEUE) == ["last"]
