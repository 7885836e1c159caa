"""Consume the events of a queue, and retry those that fail.

The program takes one delivery after the other, does its work, and settles it: it calls basic_ack(),
retry() or dead_letter(). These three methods send nothing. They add the delivery to the batch.
A batch holds the events that arrived together, and is one transaction of the ledger. At its end:

    1. The ledger commits.
    2. The events that are done are acked.
    3. A copy of each failed event is published, to a retry queue or to the dead letter queue.
       The failed event is acked later, when the broker has confirmed that copy.

If the process dies between two steps, the broker delivers the events again, and the ledger skips
those that are done. If it dies between a copy and the ack of the original, both exist. The effect
still happens once, but the event may become a dead letter twice.

This file has the loop and those methods. receiver.py receives the deliveries, batch.py takes the
three steps, copies.py publishes the copies, and ../retry.py decides where a copy goes.
crash_loop.py notices an event that kills the process.
"""

import copy
import logging
import math
import signal
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import Any, NoReturn, Self, TypeVar

import pika

from .. import history, retry
from ..dead_letters import DeadLetter
from ..errors import (
    ConfigError,
    FatalError,
    PermanentError,
    Stopped,
    is_debugger_quit,
    require_result,
)
from ..plumbing.channels import Channel
from ..plumbing.locations import deepest_user_frame, format_frame_location
from ..plumbing.process import call_after_fork, call_on_signal
from ..plumbing.refusals import LOST, unavailable
from ..plumbing.waiting import POLL_S
from ..publishing.channel import ConfirmedChannel
from ..publishing.confirms import CONFIRM_TIMEOUT_S
from ..settings import Settings
from . import crash_loop
from .batch import AckBatch, log_delivery_step
from .copies import Copies
from .delivery import Delivery, Ledger, State, from_json
from .receiver import Receiver

BATCH_S = 0.1  # a batch takes no more events after this time
STOP_TIMEOUT_S = 2  # a stop waits this long for the confirms of the copies
# A prefetched event that has waited this long for its turn returns to the queue. The broker ends a
# consumer that has not acked an event 30 minutes after its delivery (docs/facts.md, broker 16).
WAITS_AT_MOST_S = 600
NO_VERB = "a delivery was not settled: call basic_ack, retry or dead_letter"
CALL_ORDER = "call once() one time for a delivery, then settle it; a handler raises its failure"
_READY_FOR_ONCE = State.RECEIVED, State.SKIPPED, State.FAILED

Result = TypeVar("Result")
_Handler = Callable[[Any, Any], Result]  # handler(event, database)
_BeforeHook = Callable[[Any], object] | None  # before(event)

log = logging.getLogger(__name__)
# The subscribers that are in their `with` block or their loop.
_active_subscribers: set[Subscriber] = set()


class Subscriber:
    """A consumer with manual acks, which reconnects by itself and retries the events that fail.

    For most programs, run() is enough. A handler's error is only logged, so set up logging:

        logging.basicConfig(level=logging.INFO)
        Subscriber("billing", settings, ledger).run("billing_queue", bill)

    To decide about each event yourself, write the loop:

        logging.basicConfig(level=logging.INFO)
        with Subscriber("billing", settings, ledger) as subscriber:
            for delivery in subscriber.basic_consume("billing_queue"):
                try:
                    subscriber.once(delivery, bill)
                except Exception as error:
                    subscriber.retry(delivery, error)
                else:
                    subscriber.basic_ack(delivery)

    An event is delivered at least once. The ledger makes its effect in the database happen once.
    After a FatalError nothing more is committed, even if the program catches it, and the broker
    delivers the unfinished events again. A Subscriber belongs to one thread, but any thread may
    call stop(). It connects when its loop begins.

    Args:
        name: The consumer's name. The copies of its failed events carry it in a header.
        settings: Where the broker is, and the delays of the retries.
        ledger: The record of the events that are done, such as a SQLiteLedger. Without one, there
            is no once(), and the program must recognise duplicates itself.
        decode: decode(body, properties) returns the event that the handler and the ledger get. By
            default the body is read as JSON.
        declare: declare(channel, settings) declares all exchanges, queues and bindings, instead of
            exchange.declare(). It runs on each connection, and again every few seconds. Unlike
            Settings.declare, it must also declare the retry queues and the dead letter queue.
        limit: End the loop after this many events.
        idle_timeout: End the loop after this many seconds without an event, or a part of one.
        copies: The settings of another broker or vhost for the failed events. Retries stay there.
    """

    stop_wanted = False  # stop() sets it
    delivery: Delivery  # while a handler of run() is running, the delivery of its event

    def __init__(
        self,
        name: str,
        settings: Settings,
        ledger: Ledger | None = None,
        *,
        decode: Callable[[bytes, pika.BasicProperties], Any] = from_json,
        declare: Callable[[Channel, Any], object] | None = None,
        limit: int | None = None,
        idle_timeout: float | None = None,
        copies: Settings | None = None,
    ) -> None:
        self.name = name
        self.settings = settings
        self.ledger = ledger
        self._decode = decode
        self._limit = limit or sys.maxsize
        self._idle_timeout = idle_timeout or math.inf

        self._receiver = Receiver(
            settings,
            declare,
            source=lambda channel: self.source(channel),
            is_source_the_queue=type(self).source is Subscriber.source,
            stop_wanted=self._is_stop_wanted,
        )
        # The copies have a connection of their own. During an alarm the broker stops reading from a
        # connection that publishes, and would not read its acks either (docs/facts.md, broker 15).
        self._copies = Copies(
            ConfirmedChannel(
                copies or settings,
                declare=partial(self._receiver.declare_failure_queues, settings=copies or settings),
                give_up=self._should_give_up_copies,
                quiet=True,
                arrived=self._receiver.wake_up,
            )
        )
        self._batch = AckBatch(
            self._receiver.broker, self._copies, lambda deliveries: self.finished(deliveries)
        )

        self._loop: object = None  # identifies the latest call of basic_consume()
        self._loop_arguments: tuple[str, int] | None = None  # the arguments of that call
        self._current: Delivery | None = None  # the delivery that the program has not settled yet
        # The exception that the program was already handling when it got that delivery, if any
        self._earlier_error: BaseException | None = None
        self._in_handler = False
        self._events_begun = 0
        self._active_at = 0.0  # the time.monotonic() at which the last event or batch ended
        self._stop_deadline = 0.0  # the time.monotonic() at which a stop gives up the copies
        call_after_fork(self._after_fork)

    # ------------------------------------------------------------ the loop

    def run(
        self, queue: str, handler: Any, *, before: _BeforeHook = None, prefetch_count: int = 200
    ) -> None:
        """Handle each event of a queue until Ctrl-C, SIGTERM or stop(), and then close.

        An event is acked if its handler returns, and goes to retry() if the handler raises.

        Args:
            queue: The name of the queue.
            handler: With a ledger it is called as handler(event, database), through once(). Without
                one it is called as handler(event). What it returns goes to the log.
            before: before(event) is called first, outside the transaction. See once().
            prefetch_count: As in basic_consume().

        Raises:
            The errors of basic_consume(), and a FatalError that the handler raises.
        """
        with call_on_signal(self.stop), self:
            for delivery in self.basic_consume(queue, prefetch_count):
                self.delivery = delivery
                try:
                    if self.ledger is not None:
                        result = self.once(delivery, handler, before)
                    else:
                        require_result(before and before(self._decode_event(delivery)))
                        result = handler(self._decode_event(delivery))
                except Exception as error:
                    self.retry(delivery, error)
                else:
                    self.basic_ack(delivery, result)

    def basic_consume(self, queue: str, prefetch_count: int = 200) -> Iterator[Delivery]:
        """Yield the deliveries of a queue, and reconnect whenever the connection is lost.

        Settle each delivery with basic_ack(), retry() or dead_letter() before you take the next
        one. The loop ends after stop(), at the limit, or after idle_timeout. In the last two cases,
        it first waits for the confirms of the failed events' copies. Use it inside the Subscriber's
        `with` block.

        Args:
            queue: The name of the queue.
            prefetch_count: The most events that the broker sends before it gets their acks.

        Raises:
            BrokerUnavailable: idle_timeout has passed, and no broker has ever answered.
            BrokerRefuses: The broker refuses the login, a permission or a declaration. Or
                idle_timeout has passed, and the queue has not existed since the start.
            MessageRefused: The broker refuses the copy of a failed event for good.
            ConfigError: Without `declare`, the queue has no name or is the dead letter queue.
            FatalError: A commit has failed, or a delivery was not settled.
            Exception: Whatever your own `declare` raises, unchanged.
        """
        self._prepare_consume_loop(queue, prefetch_count)
        while not self._should_stop_consuming():
            try:
                if not self._receiver.is_consuming:
                    self._receiver.connect()
                while not self._should_stop_consuming():
                    self.now_and_then()
                    yield from self._receive_batch()
                    self.finish()  # commit, ack, copy
                while self._copies.channel.unanswered:
                    self._batch.ack_copied(POLL_S)
            except LOST as error:
                self._handle_lost_connection(error)
            finally:
                if self._batch.fatal_error:
                    self._release_ledger()
        broker = self._receiver.broker
        if not broker.connected_at and not self.stop_wanted:
            raise unavailable(self.settings, broker.problem) from broker.problem

    def stop(self, *_: object) -> None:
        """End the loop after the current event. You can pass this method to signal.signal()."""
        self.stop_wanted = True

    def _prepare_consume_loop(self, queue: str, prefetch_count: int) -> None:
        """Check the queue's name, and finish what an earlier loop of this Subscriber has left."""
        if not self._receiver.has_own_declare:
            if queue == self.settings.dead_letter_queue:
                raise ConfigError("read the dead letter queue with DeadLetters", "settings")
            if not queue:  # the broker would invent another name at each declaration
                advice = "give the queue a name, to which its retries can return"
                raise ConfigError(advice, "settings")
        self.finish()
        _active_subscribers.add(self)
        # Keep the channel if possible: closing it returns every prefetched event to the queue.
        is_same_loop = self._loop_arguments == (queue, prefetch_count)
        if self._current or not (is_same_loop and self._receiver.is_consuming):
            self._wait_for_copy_confirms()
            self._close()
            self._receiver.queue = queue
            self._receiver.prefetch_count = min(prefetch_count, self._limit)
            if self._counts_starts() and self._receiver.prefetch_count != 1:
                self._receiver.is_after_crash = crash_loop.has_unended_start(self.ledger)
        self._loop = object()
        self._loop_arguments = queue, prefetch_count
        self._active_at = time.monotonic()

    def _receive_batch(self) -> Iterator[Delivery]:
        """Wait a moment for a delivery. Yield it and those that have arrived behind it."""
        delivery = self._receiver.receive(POLL_S)
        this_loop = self._loop
        batch_ends_at = time.monotonic() + BATCH_S
        while delivery:
            self._current = delivery
            self._earlier_error = sys.exc_info()[1]
            is_alone = self.stands_alone(delivery)
            if is_alone:
                self._finish_batch_before_slow_work()
                self._receiver.raise_if_channel_closed()  # the channel may have been lost meanwhile
            if self.stop_wanted:
                return  # its work has not begun, and it returns to the queue
            self._events_begun += 1
            log_delivery_step("received", delivery)

            if found := self._receiver.foreign_dead_letter:
                self.on_other_queue_dead_letter(delivery, found)
            if not delivery.state.is_settled:
                yield delivery  # the program does the work and settles the delivery

            self._check_settled(delivery, this_loop)
            self._active_at = time.monotonic()
            # Without a ledger, each event is a batch: a crash would repeat all unacked work.
            is_full = is_alone or self.ledger is None or self._active_at > batch_ends_at
            if is_full or self._should_stop_consuming():
                return
            delivery = self._receiver.receive()

    def _check_settled(self, delivery: Delivery, this_loop: object) -> None:
        if self._batch.fatal_error:
            raise self._batch.fatal_error
        if this_loop is not self._loop:
            self._batch.abort(FatalError("use one Subscriber for each loop", "two_loops"))
        if not delivery.state.is_settled:
            self._batch.abort(FatalError(NO_VERB, "no_verb"))

    def _handle_lost_connection(self, error: BaseException) -> None:
        """Commit the finished work, and pause before the next attempt to connect."""
        self._receiver.is_consuming = False
        self._current = None
        self.finish()  # it commits; the acks cannot be sent, so the events return as duplicates
        self._copies.forget()
        if self._should_stop_consuming():
            return
        pause_s = self._receiver.broker.lost(error)  # raises if reconnecting cannot help
        pause_ends_at = time.monotonic() + pause_s
        while (
            not self._should_stop_consuming() and (left_s := pause_ends_at - time.monotonic()) > 0
        ):
            time.sleep(min(left_s, POLL_S))

    def _should_stop_consuming(self) -> bool:
        if self.stop_wanted or self._events_begun >= self._limit:
            return True
        receiving_at = self._receiver.traffic.transferred_at
        idle_since = max(self._active_at, self._receiver.broker.connected_at, receiving_at)
        return time.monotonic() - idle_since > self._idle_timeout

    def _is_stop_wanted(self) -> bool:
        return self.stop_wanted

    # ------------------------------------------------------------ the work

    def once(
        self, delivery: Delivery, handler: _Handler[Result], before: _BeforeHook = None
    ) -> Result | None:
        """Call the handler, unless the ledger says that this event is already done.

        Args:
            delivery: A delivery from basic_consume() that is not settled yet.
            handler: handler(event, database) does the work, in the transaction of the batch. It
                must not commit. If it raises an error, what it has written is undone.
            before: before(event) is the place to call another service. It runs before the handler,
                while the database is not locked, and again at each attempt.

        Returns:
            What the handler returns, or None if the event is a duplicate.

        Raises:
            PermanentError: The body is not JSON, the handler has tried to commit, or the process
                has died six times with this event.
            ConfigError: The Subscriber has no ledger.
            FatalError: The ledger has failed, or this call could lose the event.
            Exception: Whatever the handler or `before` raises.
        """
        if self._batch.fatal_error:
            raise self._batch.fatal_error
        if self._in_handler or delivery.state not in _READY_FOR_ONCE:
            self._raise_call_order_error()
        delivery.state = State.WORKING
        delivery.error = None
        try:
            if attach := getattr(self.ledger, "attach", None):  # two Subscribers may share a ledger
                attach(self._receiver.queue, self._is_stop_wanted)
            if delivery.redelivered and (key := self._crash_key(delivery)):
                with crash_loop.counted(self.ledger, key):
                    result = self.run_handler(delivery, handler, before)
            else:
                result = self.run_handler(delivery, handler, before)
        except Exception as error:
            delivery.error = error
            self._stop_if_debugger_quit(error)
            if self.is_fatal(error):
                self._batch.abort(error)
            if delivery.state.is_settled:  # the handler has called basic_ack(), and then failed
                self._raise_call_order_error()
            delivery.state = State.FAILED
            raise
        except BaseException:  # Ctrl-C or sys.exit(): the ledger may hold half of the event
            if not self._batch.fatal_error:
                self._batch.fatal_error = FatalError("an event was interrupted", "batch")
            raise
        finally:
            self._in_handler = False
        if delivery.state is State.WORKING:  # run_handler() of a subclass has not used the ledger
            is_done = delivery.outcome in ("", "done")
            delivery.state = State.WORKED if is_done else State.SKIPPED
        return result

    def _counts_starts(self) -> bool:
        return getattr(self.ledger, "counts_starts", False)

    def _crash_key(self, delivery: Delivery) -> str:
        """Return the key under which the delivery's starts are counted, or "" if they are not."""
        is_counted = delivery.redelivered and self._counts_starts()
        return crash_loop.key_of(delivery, self._receiver.queue) if is_counted else ""

    def current_crash_key(self) -> str:
        """Return the key under which the starts of the unsettled delivery are counted, or ""."""
        return self._crash_key(self._current) if self._current else ""

    def run_handler(
        self, delivery: Delivery, handler: _Handler[Result], before: _BeforeHook
    ) -> Result | None:
        """Decode the event, call `before`, and let the ledger call the handler.

        once() calls this method with its own delivery, handler and `before`, and it returns and
        raises the same. A subclass may override it to do something around each handler.
        """
        if self.ledger is None:
            raise ConfigError("once() needs a ledger: give one, or call run()", "settings")
        event = self._decode_event(delivery)
        if delivery.noted is None:  # `before` may change the event, which the ledger must not see
            delivery.noted = _deepcopy_if_possible(event) if before else event
        if before:
            self._finish_batch_before_slow_work()
            if not delivery.channel.is_open:
                raise ConnectionError("the channel is lost: the event will come again")
        self._in_handler = True
        if before and not require_result(self.ledger.knows(delivery.noted)):
            require_result(before(event))

        def call_handler(ledger_event: Any, database: Any) -> Result:
            if not delivery.state.is_settled:
                delivery.state = State.WORKED
            is_unchanged = ledger_event is delivery.noted  # a ledger may pass on another object
            return require_result(handler(event if is_unchanged else ledger_event, database))

        result: Result | None = require_result(self.ledger.once(delivery.noted, call_handler))
        if delivery.state is State.WORKING:  # the ledger has not called the handler
            delivery.state = State.SKIPPED
        return result

    def _decode_event(self, delivery: Delivery) -> Any:
        if delivery.event is None:
            delivery.event = require_result(self._decode(delivery.body, delivery.properties))
        return delivery.event

    # ------------------------------------------------------------ settling a delivery

    def basic_ack(self, delivery: Delivery, line: object = None) -> None:
        """Say that the event is done. Its ack is sent at the end of the batch, after the commit.

        If once() has raised an error for this delivery, the event is not done. It becomes a dead
        letter instead, so that it is not lost. If the delivery is settled already, nothing happens.

        Args:
            delivery: A delivery from basic_consume().
            line: A text for the log, usually what the handler has returned.

        Raises:
            FatalError: `line` is a coroutine or a generator, so the work has never run.
        """
        state = delivery.state
        if state.is_settled or self._batch.fatal_error:
            return
        if not state.outcome and _is_interrupted(self._earlier_error):
            return  # a `finally` block has called this, for work that did not reach its end
        if delivery.error is not None and state is State.FAILED:
            self._settle_as_failed(delivery, delivery.error, delay_s=None)
            return
        try:
            delivery.line = "" if line is None else str(require_result(line))
        except FatalError as error:
            self._batch.abort(error)
        if state is State.WORKED or state is State.WORKING:
            self.add_to_batch(delivery, State.ENDED)
        elif state is State.SKIPPED:
            self.add_to_batch(delivery, State.DUPLICATE)
        else:
            self.add_to_batch(delivery, State.TRUSTED)

    def retry(self, delivery: Delivery, error: Exception) -> None:
        """Say that the event has failed, and should be tried again after a delay.

        A SQLiteLedger undoes what once() wrote. At the end of the batch a copy goes to the retry
        queue for this attempt. After the last attempt, or after a PermanentError, the copy goes to
        the dead letter queue. The event is acked when the broker has confirmed the copy. If the
        delivery is settled already, nothing happens.

        Args:
            delivery: A delivery from basic_consume().
            error: Why it has failed. The copy carries its type, text and location in headers.

        Raises:
            FatalError: `error` is a FatalError, which is not the event's fault. Or the call comes
                inside once(), or after a basic_ack() without once(), and could lose the event.
        """
        self._stop_if_debugger_quit(error)
        if isinstance(error, FatalError):
            self._batch.abort(error)
        delays = self.settings.delays_of(self._receiver.queue)
        delay_s = retry.next_delay_s(error, delivery.attempt, delays)
        if delay_s is not None and history.STREAM_OFFSET in (delivery.properties.headers or ()):
            delay_s = None
            log.warning(
                "%s is a stream: a retry would reach all of its readers",
                self._receiver.source,
                extra={"code": "stream"},
            )
        self._settle_as_failed(delivery, error, delay_s)

    def dead_letter(self, delivery: Delivery, error: Exception) -> None:
        """Say that the event has failed for good: its copy goes to the dead letter queue at once.

        Otherwise it works like retry(), with the same delivery and error.
        """
        self._stop_if_debugger_quit(error)
        if isinstance(error, FatalError):
            self._batch.abort(error)
        self._settle_as_failed(delivery, error, delay_s=None)

    def _stop_if_debugger_quit(self, error: Exception) -> None:
        """End the loop if a person has left the debugger. The event returns to its queue."""
        if is_debugger_quit(error):
            self._batch.abort(Stopped("the debugger was left"))

    def _settle_as_failed(
        self, delivery: Delivery, error: Exception, delay_s: float | None
    ) -> None:
        """Roll back the event's work, and add it to the batch to be copied.

        With a delay it goes to a retry queue, and without one to the dead letter queue.
        """
        # If basic_ack() was called without once(), a later failure may mean that the program's own
        # commit has failed. The program must stop, because the ack could lose the event.
        if self._in_handler or delivery.state in (State.WORKING, State.TRUSTED):
            self._raise_call_order_error()
        if delivery.state.is_settled:
            return
        if delivery.state is State.WORKED:
            self._roll_back_event(delivery)
        self.before_copy(delivery)
        queue, properties = retry.failed_copy(
            delivery.properties,
            error,
            delay_s,
            consumer=self.name,
            source_queue=self._receiver.queue,
            failed_at=history.now(),
            routing_key=delivery.routing_key,
            dead_letter_queue=self.settings.dead_letter_queue,
            error_location=self.error_location(error),
        )
        delivery.copy = queue, properties
        delivery.event_id = delivery.event_id or str(properties.message_id)
        delivery.error = error
        delivery.why = f"{type(error).__name__}: {history.cut(str(error))}"
        self.add_to_batch(delivery, State.DEAD if delay_s is None else State.RETRIED)

    def _roll_back_event(self, delivery: Delivery) -> None:
        undo_event = getattr(self.ledger, "undo_event", None)
        if not (undo_event and undo_event(delivery.noted)):
            log.warning(
                "%s failed after once() and will be a duplicate: do all work in the handler",
                delivery.event_id,
                extra={"code": "not_undone"},
            )
        elif key := self._crash_key(delivery):
            crash_loop.forget(self.ledger, key)  # The undo has restored it, but this was no crash.

    def add_to_batch(self, delivery: Delivery, state: State) -> None:
        """Give the delivery its last state, and add it to the batch. This checks nothing."""
        delivery.state = state
        self._batch.add(delivery)
        if delivery is self._current:
            self._current = None

    def _raise_call_order_error(self) -> NoReturn:
        """Stop the program at a call that could lose an event."""
        self._batch.abort(FatalError(CALL_ORDER, "call_order"))

    # ------------------------------------------------------------ the end of a batch

    def finish(self) -> None:
        """End the batch now: commit, ack the events that are done, and copy those that failed.

        The loop does this by itself. Call it if the acks must be sent before your program goes on.
        It does not wait for the confirms of the copies.

        Raises:
            FatalError: The commit has failed, this call is inside once(), or there was an earlier
                FatalError.
            MessageRefused: The broker refuses the copy of a failed event for good.
        """
        if self._in_handler and not self._batch.fatal_error:
            self._raise_call_order_error()
        had_deliveries = bool(self._batch.deliveries)
        self._batch.finish(self.ledger)
        if had_deliveries:
            self._active_at = time.monotonic()  # a slow commit does not count as idle time

    def _finish_batch_before_slow_work(self) -> None:
        """Finish the batch, and wait briefly for the confirms of the copies.

        No ack is sent during the work that follows. It may take long, as an e-mail does, or
        end the process, as a redelivered event may. The wait is SLOW_CONFIRM_S at most.
        Before other work, the loop does not wait for these confirms.
        """
        self.finish()
        self._batch.ack_copied(self._copies.overdue_in_s())

    def _wait_for_copy_confirms(self) -> None:
        """Wait for the confirms of the copies, and ack their originals.

        It gives up after CONFIRM_TIMEOUT_S in which no transfer has advanced.
        """
        left_s: float = CONFIRM_TIMEOUT_S
        while left_s > 0 and self._copies.channel.unanswered:
            self._batch.ack_copied(left_s)
            left_s = self._copies.channel.transferred_at + CONFIRM_TIMEOUT_S - time.monotonic()

    def _should_give_up_copies(self) -> bool:
        """Return whether to stop waiting for the confirms of the copies.

        The broker then delivers the original messages again.
        """
        if self.stop_wanted:
            self._stop_deadline = self._stop_deadline or time.monotonic() + STOP_TIMEOUT_S
            if time.monotonic() > self._stop_deadline:
                return True
        return not self._receiver.broker.channel.is_open

    # ------------------------------------------------------------ what a subclass may override

    def source(self, channel: Channel) -> str:
        """Return the queue to consume from. It is called with the channel of each new connection.

        By default it is the queue that basic_consume() was given.
        """
        return self._receiver.queue

    def stands_alone(self, delivery: Delivery) -> bool:
        """Return whether this delivery must be a batch of its own, as it may crash or take long.

        By default a redelivered event is one, because it may have caused the last crash.
        """
        return delivery.redelivered

    def is_fatal(self, error: Exception) -> bool:
        """Return whether this error of once() may have broken the transaction of the batch."""
        return isinstance(error, FatalError)

    def on_other_queue_dead_letter(self, delivery: Delivery, found: DeadLetter) -> None:
        """This is called for a delivery that holds `found`, a dead letter of another queue.

        By default it only logs a warning, because a program may read those on purpose. If a
        subclass settles the delivery here, the program does not get it.
        """
        log.warning(
            "%s is a dead letter of %s: once it is acked here, that queue will not get it",
            delivery.event_id,
            found.source_queue,
            extra={"code": "foreign_dead_letter"},
        )

    def error_location(self, error: Exception) -> str:
        """Return the file and line that raised the error.

        Return "" for a PermanentError, because that is raised on purpose.
        """
        is_unexpected = isinstance(error, Exception) and not isinstance(error, PermanentError)
        return format_frame_location(deepest_user_frame(error)) if is_unexpected else ""

    def before_copy(self, delivery: Delivery) -> None:
        """This is called before a failed event is copied. It may change delivery.properties."""

    def finished(self, deliveries: list[Delivery]) -> None:
        """Log what has become of these deliveries. It is called after their acks are sent.

        If the channel was lost first, it gets only the deliveries that are done, and not those
        that failed. The broker then delivers both kinds again.
        """
        for delivery in deliveries:
            level = logging.WARNING if delivery.error else logging.INFO
            if log.isEnabledFor(level):
                extra = {"code": delivery.outcome}
                log.log(level, "%s", delivery, exc_info=_new_error(delivery), extra=extra)

    def now_and_then(self) -> None:
        """Look after the queue. The loop calls this before each batch, and while it is idle.

        A subclass that adds its own periodic work must call this method too, and must not catch
        its errors: they tell the loop that the connection is lost.
        """
        self._requeue_stale_messages()
        self._receiver.redeclare_if_due()

    def _requeue_stale_messages(self) -> None:
        if self._receiver.has_stale_prefetched_message(WAITS_AT_MOST_S):
            self._finish_batch_before_slow_work()
            # An original that waits for a confirm would return too, and exist beside its copy.
            if not self._copies.originals:
                self._receiver.requeue_and_lower_prefetch()

    # ------------------------------------------------------------ the `with` block

    def __enter__(self) -> Self:
        _active_subscribers.add(self)
        return self

    def __exit__(self, kind: Any, error: Any, traceback: Any) -> bool | None:
        """Finish the last batch, unless an error has ended the block, and close the connections."""
        is_clean_exit = isinstance(error, SystemExit) and not error.code and not self._current
        try:
            if self._batch.fatal_error or (error and not is_clean_exit):
                # Copies that are on their way still get their acks, or each event would exist
                # twice. An error in doing so must not hide the error that has ended the block.
                with suppress(Exception):
                    self._batch.ack_copied(STOP_TIMEOUT_S)
            elif self._batch.deliveries or self._copies.originals:  # after a break or sys.exit()
                self.finish()
                self._wait_for_copy_confirms()
        finally:
            self._release_ledger()
            self._close()
        return isinstance(error, Stopped)

    def _has_unfinished_work(self) -> bool:
        return bool(self._current or self._batch.deliveries or self._batch.fatal_error)

    def _release_ledger(self) -> None:
        """Roll back unfinished work, which frees the lock, unless the ledger is shared."""
        users = [
            subscriber
            for subscriber in list(_active_subscribers)
            if subscriber.ledger is self.ledger
        ]
        _active_subscribers.discard(self)
        if users == [self] and self._has_unfinished_work():
            with suppress(Exception):  # the ledger may have no rollback(), or be closed
                self.ledger.rollback()  # type: ignore[union-attr]
            if not crash_loop.is_fault_of_event(self._batch.fatal_error):
                for key in filter(None, map(self._crash_key, self._batch.aborted)):
                    crash_loop.forget_without_event(self.ledger, key)  # A full disk is no crash.

    def _close(self) -> None:
        has_unacked = self._has_unfinished_work() or bool(self._copies.originals)
        self._current = None
        self._receiver.close(has_unacked)
        self._copies.forget()
        self._copies.channel.close()

    def _after_fork(self) -> None:
        """Keep a forked child, such as a worker of a Pool, from using its parent's loop."""
        if self in _active_subscribers and callable(signal.getsignal(signal.SIGTERM)):
            signal.signal(signal.SIGTERM, signal.SIG_DFL)  # the child must end at SIGTERM
        broker = self._receiver.broker
        if broker.connection:
            broker.connection = None
            advice = "a forked process needs a Subscriber of its own"
            self._batch.fatal_error = FatalError(advice, "forked")
            _active_subscribers.discard(self)


def _is_interrupted(earlier_error: BaseException | None) -> bool:
    """Return whether Ctrl-C or sys.exit() has come since the program got its delivery."""
    error = sys.exc_info()[1]
    return isinstance(error, (SystemExit, KeyboardInterrupt)) and error is not earlier_error


def _new_error(delivery: Delivery) -> Exception | None:
    """Return the delivery's error, unless its last attempt raised the same in the same line."""
    if delivery.copy and history.fails_alike(delivery.properties.headers, delivery.copy[1].headers):
        return None
    return delivery.error


def _deepcopy_if_possible(event: Any) -> Any:
    try:
        return copy.deepcopy(event)
    except Exception:  # not every object can be copied
        return event
