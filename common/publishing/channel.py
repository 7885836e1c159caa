"""Publishing with confirms (https://www.rabbitmq.com/docs/confirms#publisher-confirms).

publish() sends one message and waits for its confirm. For many, call basic_publish() for each and
take their answers() as they come:

    ACK       every queue that it was routed to has it
    NACK      a queue cannot take it now
    RETURN    no queue is there to take it
    TIMEOUT   no answer in time: the broker may have it or not
"""

import logging
import math
import threading
import time
import warnings
import weakref
from collections import Counter, deque
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import takewhile
from typing import Any, Protocol

import pika

from .. import exchange
from ..connection import Broker
from ..errors import BrokerRefuses, NotConfirmed
from ..plumbing.channels import Channel
from ..plumbing.process import call_after_fork
from ..plumbing.waiting import POLL_S, InterruptibleEvent, in_background, never
from ..settings import Settings
from . import confirms
from .message import ACK, NACK, RETURN, TIMEOUT, Message, OutboxEntry

WINDOW = 1000  # a good limit for unconfirmed messages; pass it to answers() to apply it
BATCH = 200  # messages written to the outbox in one transaction, and published at once
BATCH_S = 0.01  # A message that comes sooner than this after the last batch waits for the next.
_BACKGROUND_S = 0.2  # how soon a thread sends what basic_publish() has left behind
_BUSY_BATCH = 20  # With more messages in a batch, fewer commits matter more than a short wait.
_UNDELIVERED_AT_MOST = 10
_UNTAKEN_S = 2  # An answer that nobody takes for so long is logged.
log = logging.getLogger(__name__)


class Outbox(Protocol):
    """Durable storage for the messages that a ConfirmedChannel has accepted, until their confirm.

    It is unrelated to OutboxSender, which reads rows that the application has written.
    """

    def write(self, messages: Iterable[tuple[str, bytes]], confirmed: Iterable[str]) -> object:
        """In one transaction, add messages, as (id, body), and remove the ids in `confirmed`.

        Each pair also has the attribute `message`, with the exchange, the routing key and the
        properties. If its id is taken, write() may store it under another, and put that into
        message.outbox_id. What write() returns is ignored.
        """


class ConfirmedChannel:
    """Publishes messages, and tells for each one whether the broker has it.

    To send one message and wait for its confirm, call publish():

        with ConfirmedChannel(settings) as channel:
            channel.publish(b'{"order": 7}', "order-7")

    To send many without waiting for each, call basic_publish() and take the answers as they come:

        with ConfirmedChannel(settings) as channel:
            for body, properties in events:
                channel.basic_publish(settings.exchange, "", body, properties, mandatory=True)
                for message, answer in channel.answers(channel.window):
                    print(message.id, answer)
            for message, answer in channel.answers(0):
                print(message.id, answer)

    The channel opens its own connection at the first message. If that is lost, it opens
    another and sends the unconfirmed messages again, so a message may arrive twice. Several threads
    may share a channel. An error of your own `declare` or `outbox` is raised unchanged, by the
    method that was sending or waiting.

    Attributes:
        window: A good limit for the number of messages without an answer.
        unanswered: The messages of basic_publish() that answers() has not yielded yet, including
            those that the broker has already answered.
        answered_at: The time.monotonic() from which the timeout is measured.
        left: After close(), a Counter of the answers that the caller did not take.
        undelivered: The first messages that answers() has yielded as returned, or with an `error`
            of their own. It has one message for each exchange and routing key.
        never_sent: The ids of the messages that this channel had not sent at all when it last
            answered TIMEOUT, usually because it had no connection.
    """

    def __init__(
        self,
        settings: Settings,
        timeout_s: float | None = None,
        outbox: Outbox | None = None,
        declare: Callable[[Channel], object] | None = None,
        give_up: Callable[[], bool] | None = None,
        quiet: bool = False,
        arrived: threading.Event | None = None,
    ) -> None:
        """Prepare the channel. It does not connect yet.

        Args:
            settings: Where the broker is, and which exchange and queues to declare.
            timeout_s: How long to wait for an answer before giving up, however slow the link is.
                Without it, the channel gives up after 10 s in which no message has moved.
            outbox: An Outbox, which stores each message from before it is sent until its confirm.
            declare: It is called with pika's channel on each new connection. The default declares
                the exchange and settings.queues, because a confirm covers only queues that exist.
            give_up: It is called during each wait, and ends the wait by returning True. It
                replaces timeout_s.
            quiet: If true, a lost connection is logged only after several failures in a row.
            arrived: An event that is set when an answer comes, for a program that waits in a loop
                of its own. That loop has to call answers(), as no thread sends in the background.
        """
        self.window = WINDOW
        self.left = Counter[str]()
        self.undelivered: dict[tuple[str, str], Message] = {}
        self.never_sent: set[str] = set()
        self.unanswered: deque[Message] = deque()
        self.answered_at = time.monotonic()
        self._exchange = settings.exchange
        self._timeout_s = timeout_s
        self._give_up = give_up
        self._outbox = outbox
        self._callers_event = arrived
        declare = declare or partial(exchange.declare, settings=settings)
        self._new_loop = partial(confirms.ConfirmLoop, settings, declare, quiet)
        # It warns of a channel that is never closed, and is alive from a message until close().
        self._finalizer: Any = weakref.finalize(self, never)
        self._reset()
        call_after_fork(self._reset)

    def _reset(self) -> None:
        """Begin without a connection and without messages. After a fork, both are the parent's."""
        self._loop = self._new_loop()
        self._lock = threading.RLock()
        self._arrived = self._callers_event or InterruptibleEvent()
        self._batch: list[Message] = []  # the messages that the loop does not have yet
        self._acked: list[str] = []  # the ids that have an ack and are still in the outbox
        self._batch_at = 0.0  # when the last batch went to the loop, by time.monotonic()
        self._taken_at = 0.0  # when the caller last took an answer
        self._waited_until = 0.0  # when the caller last took an answer, or published again
        self._resumed_exchange: str | None = None  # that of the last message of resume()
        self._has_thread = False
        self._caller_saw_failure = False
        self.unanswered.clear()
        self._finalizer.detach()

    def __enter__(self) -> ConfirmedChannel:
        """Return the channel itself."""
        return self

    def __exit__(self, kind: object = None, error: object = None, *_: object) -> None:
        """Call close(). After Ctrl-C it waits for no confirm."""
        if isinstance(error, KeyboardInterrupt):
            self._abandon_all()
        try:
            self.close()
        except NotConfirmed, BrokerRefuses:
            if not isinstance(error, Exception):  # It must not hide the error of the block.
                raise

    @property
    def blocked(self) -> bool:
        """Whether the broker has stopped reading because of a memory or disk alarm."""
        return self._loop.blocked

    @property
    def alarm(self) -> str:
        """The broker's reason for its last alarm, such as "low on disk", or an empty string."""
        return self._loop.connection.alarm if self._loop.connection else ""

    @property
    def transferred_at(self) -> float:
        """The time.monotonic() at which a slow link was last seen to carry a message, or 0."""
        return self._loop.transferred_at

    # ------------------------------------------------------------ publishing

    def publish(
        self, body: bytes, message_id: str, *, routing_key: str = "", **properties: Any
    ) -> None:
        """Publish a persistent message to settings.exchange, and return when the broker has it.

        Calls from several threads wait for their confirms together.

        Args:
            body: The content of the message.
            message_id: The id by which consumers recognise a duplicate.
            routing_key: The key by which the exchange routes the message.
            **properties: Other arguments of pika.BasicProperties, such as content_type or headers.

        Raises:
            NotConfirmed: No queue takes the message, or no confirm came in time.
            MessageRefused: The message is too large, or one of its properties is wrong.
            BrokerRefuses: The login, a permission or a declaration is wrong.
            TypeError: A property does not exist. pika also raises for a value that it cannot send.
        """
        message = Message.of_event(self._exchange, routing_key, body, message_id, **properties)
        self.enqueue(message)
        self._hand_over()
        self._loop.confirm([message], self.gives_up)
        if message.answer != ACK:
            raise message.error or self._not_confirmed([message])
        self._note_ack(message)

    def basic_publish(
        self,
        exchange: str,
        routing_key: str,
        body: bytes,
        properties: pika.BasicProperties,
        mandatory: bool,
    ) -> Message:
        """Send a message now or with the next batch, without waiting for its confirm.

        If the program makes no further call, a thread sends the last batch after 0.2 s, unless the
        channel has an `outbox` or `arrived`.

        Args:
            exchange, routing_key, body, properties: As in pika's basic_publish().
            mandatory: If no queue takes the message, the broker returns it if this is true, and
                otherwise drops it and answers ACK.

        Returns:
            The Message that answers() will yield with its answer.

        Raises:
            MessageRefused, BrokerRefuses: As for answers(). An earlier message may be the cause.
        """
        message_id: Any = properties.message_id
        message = Message(
            message_id, exchange, routing_key, body, properties, mandatory, answered=self._arrived
        )
        self._accept(message)
        return message

    def resume(self, message: Message) -> None:
        """Send a Message that was read from the outbox, as basic_publish() sends a new one.

        If the broker refuses this message, for example because its exchange does not exist, the
        others go on. answers() then yields it with TIMEOUT, and message.error says why.

        Raises:
            MessageRefused, BrokerRefuses: As for answers(), if the cause is not this message alone.
        """
        message.answered = self._arrived
        message.is_resumed = True
        message.owns_error = True
        # A missing exchange closes the channel, and whatever else is in flight is sent twice.
        message.alone = message.exchange != self._resumed_exchange
        self._resumed_exchange = message.exchange
        self._accept(message)

    def _accept(self, message: Message) -> None:
        """Add a message to the batch, and send the batch if it is due."""
        if not self.unanswered:  # The wait for an answer begins now.
            self.answered_at = time.monotonic()
        self._expect_answer(message)
        if len(self._batch) >= BATCH or self._is_batch_due():
            self._hand_over()
            self.poll(timeout_s=0)

    def publish_again(self, message: Message) -> None:
        """Send a message that answers() has yielded once more, after a short pause.

        If its answer was RETURN, the queues are declared again first. This does not wait:
        answers() will yield the message with its new answer.
        """
        # The broker was not asked while the caller held the message, so that time does not count.
        now = time.monotonic()
        held_s = now - self._waited_until
        self._waited_until = now
        self.answered_at = min(now, self.answered_at + held_s)
        if message.refused_at:
            message.refused_at = min(now, message.refused_at + held_s)
        self._loop.pause()
        self._expect_answer(message)

    def enqueue(self, message: Message) -> None:
        """Add a Message to the next batch, and clear its answer.

        This is a step of publish() and basic_publish(). answers() does not yield the message.
        """
        with self._lock:
            message.restart()
            self._batch.append(message)
            if not self._finalizer.alive:
                at_risk = self.unanswered if self._outbox is None else ()
                self._finalizer = weakref.finalize(self, _on_forgotten, self._loop.broker, at_risk)

    def _expect_answer(self, message: Message) -> None:
        """Enqueue a message whose answer the caller will take from answers()."""
        with self._lock:
            self.unanswered.append(message)
            self.enqueue(message)
            self._caller_saw_failure = False
            if not (self._has_thread or self._callers_event):
                self._has_thread = True
                self._taken_at = time.monotonic()
                in_background(partial(_repeat, weakref.WeakMethod(self._send_leftovers)))

    def _is_batch_due(self) -> bool:
        return time.monotonic() - self._batch_at > BATCH_S

    def _hand_over(self) -> None:
        """Write the batch to the outbox, and only then give it to the loop. The same transaction
        removes the messages that have an ack from the outbox."""
        with self._lock:
            self._batch_at = time.monotonic()
            if self._outbox is not None:
                rows = [
                    OutboxEntry.from_message(message)
                    for message in self._batch
                    if not (message.noted or message.is_resumed)
                ]
                if rows or self._acked:
                    self._outbox.write(rows, self._acked)
                if len(rows) > _BUSY_BATCH:  # The next batch gathers for all of BATCH_S.
                    self._batch_at = time.monotonic()
            if self.unanswered and not self.unanswered[0].noted:  # Nothing was asked until now.
                self.answered_at = time.monotonic()
            self._loop.add(self._batch)
            self._batch = []
            self._acked = []

    def _send_leftovers(self) -> bool:
        """Send the last batch of a program that makes no further call. This runs on a thread in
        the background. Return whether a message still waits."""
        with self._lock:
            oldest = next(iter(self.unanswered), None)
            if oldest is None or self.unanswered[-1].abandoned:
                self._has_thread = False
                return False
            if self._outbox is None:  # An outbox may work only on the program's thread.
                self._hand_over()
        waits_for_caller = oldest.answer or not oldest.noted
        if waits_for_caller and time.monotonic() > self._taken_at + _UNTAKEN_S:
            self._taken_at = math.inf
            problem = "nobody takes the answers of basic_publish(): call answers(0), or publish()"
            log.warning(problem, extra={"code": "unconfirmed"})
        self._loop.poll(self._arrived, never, timeout_s=0)
        return True

    # ------------------------------------------------------------ the answers

    def answers(
        self, most_unanswered: int, timeout_s: float = math.inf, in_order: bool = True
    ) -> Iterator[tuple[Message, str]]:
        """Yield the answers to the messages of basic_publish(). Only one thread may take them.

        Args:
            most_unanswered: The iteration ends when at most so many messages are left without an
                answer. With 0, it sends the last batch and waits for every answer.
            timeout_s: The iteration also ends after so long. The remaining messages keep waiting.
            in_order: If true, an answer is held back until the earlier messages have theirs.

        Yields:
            Pairs of a Message and its answer: ACK, NACK, RETURN or TIMEOUT. After a NACK,
            publish_again() repeats the message.

        Raises:
            MessageRefused, BrokerRefuses: As for publish().

        After either error nothing is sent again, and the messages that were waiting have the answer
        TIMEOUT.
        """
        ends_at = time.monotonic() + timeout_s
        is_time_up = False
        while True:
            self._raise_error()
            if self.unanswered and (not in_order or self.unanswered[0].answer):
                for message in self._answered(in_order):
                    yield self._take(message)
            if self.unanswered and self.unanswered[0].noted and self.gives_up():
                self._time_out_all()
                continue
            if len(self.unanswered) <= most_unanswered or is_time_up:
                return
            if len(self._batch) > most_unanswered:
                self._hand_over()
            left_s = max(0, ends_at - time.monotonic())
            is_time_up = left_s == 0
            self.poll(timeout_s=min(POLL_S, left_s))

    def poll(self, waiting_since: float | None = None, timeout_s: float = POLL_S) -> None:
        """Send what is due, and wait at most timeout_s for an answer. answers() calls this.

        waiting_since is passed to gives_up(), which ends an attempt to connect.

        Raises:
            MessageRefused, BrokerRefuses: As for answers().
        """
        if self._is_batch_due():
            self._hand_over()
        self._loop.poll(self._arrived, partial(self.gives_up, waiting_since), timeout_s)
        self._raise_error()

    def gives_up(self, waiting_since: float | None = None) -> bool:
        """Return whether to stop waiting for an answer.

        That is what the channel's give_up() returns, if it has one. Otherwise it is whether
        timeout_s has passed since waiting_since, a time.monotonic() whose default is answered_at.
        """
        if self._give_up:
            return self._give_up()
        waiting_since = waiting_since or self.answered_at
        if self._timeout_s is None:
            silent_s = time.monotonic() - max(waiting_since, self.transferred_at)
            return silent_s > confirms.CONFIRM_TIMEOUT_S
        return time.monotonic() - waiting_since > self._timeout_s

    def give_all_up(self) -> None:
        """Give the answer TIMEOUT to every message that has none. They stay in the outbox.

        The next message gets a new connection, on which no late answer can arrive.
        """
        self._abandon_all()
        self._time_out_all()

    def _answered(self, in_order: bool) -> list[Message]:
        with self._lock:
            if in_order:
                return list(takewhile(lambda message: message.answer, self.unanswered))
            return [message for message in self.unanswered if message.answer]

    def _take(self, message: Message) -> tuple[Message, str]:
        """Note that the caller gets the answer of this message now."""
        with self._lock:
            self.unanswered.remove(message)
        answer = message.answer
        self._waited_until = time.monotonic()
        self._taken_at = self._waited_until
        if answer != NACK:  # A nack is no progress, because the message is sent again.
            self.answered_at = self._waited_until
        if answer == ACK:  # It leaves the outbox only after the caller has seen its ack.
            self._note_ack(message)
        else:
            self._caller_saw_failure = True
            has_own_error = message.error and message.owns_error
            if (answer == RETURN or has_own_error) and len(self.undelivered) < _UNDELIVERED_AT_MOST:
                self.undelivered.setdefault((message.exchange, message.routing_key), message)
        return message, answer

    def _note_ack(self, message: Message) -> None:
        """Let the next _hand_over() remove the message from the outbox."""
        with self._lock:  # A _hand_over() that is under way would forget it.
            self._acked.append(message.outbox_id)

    def _raise_error(self) -> None:
        if error := self._loop.error:
            self._loop.error = None
            self._time_out_all()
            raise error

    def _time_out_all(self) -> None:
        with self._lock:
            self._hand_over()
            self._loop.time_out(list(self.unanswered))
            sent = {message.id for message in self.unanswered if message.was_sent}
            self.never_sent = {message.id for message in self.unanswered} - sent

    def _abandon_all(self) -> None:
        for message in list(self.unanswered):
            message.abandoned = True

    # ------------------------------------------------------------ the end

    def close(self) -> None:
        """Send the messages that are left, wait for their confirms, and close the connection.

        With an outbox it does not wait, because a message without an ack stays in the outbox.

        Raises:
            NotConfirmed: A message got no ack. This is not raised with an outbox, nor if answers()
                has yielded a failure since the last message: the program has stopped for that.
            MessageRefused, BrokerRefuses: As for answers().
        """
        pending = []
        if self._outbox is None:
            with self._lock:
                pending = [message for message in self.unanswered if not message.abandoned]
        try:
            for message in pending:
                message.resend_after = {NACK}  # No caller is left to call publish_again().
                if message.answer == NACK:
                    self.enqueue(message)
            self._hand_over()
            self._loop.confirm(pending, self.gives_up)
            self._raise_error()
        finally:
            self._disconnect()
        unconfirmed = [message for message in pending if message.answer != ACK]
        if unconfirmed and not self._caller_saw_failure:
            raise self._not_confirmed(unconfirmed)

    def _disconnect(self) -> None:
        self._abandon_all()
        self._finalizer.detach()
        try:
            self._loop.close()
        finally:  # The outbox is brought up to date even after a second Ctrl-C.
            with self._lock:
                acked = [message for message in self.unanswered if message.answer == ACK]
                self._acked += [message.outbox_id for message in acked]
                self.left = Counter(
                    message.answer or message.failed or TIMEOUT for message in self.unanswered
                )
                self._hand_over()

    def _not_confirmed(self, messages: list[Message]) -> NotConfirmed:
        ids = messages[0].id
        if len(messages) > 1:
            ids += f" and {len(messages) - 1} more"
        if all(message.answer == RETURN for message in messages):
            return NotConfirmed(f"no queue takes message {ids}", RETURN)
        address = self._loop.broker.address
        return NotConfirmed(f"the broker at {address} has not confirmed message {ids}", TIMEOUT)


def _repeat(method: weakref.WeakMethod[Callable[[], bool]]) -> None:
    """Call the method until it returns False, or until nothing else refers to its object."""
    time.sleep(_BACKGROUND_S)
    # method() returns None once its object is garbage-collected, and never() then ends the loop.
    # A variable for the bound method would keep the object alive during the sleep.
    while (method() or never)():
        time.sleep(_BACKGROUND_S)


def _on_forgotten(broker: Broker, messages: Iterable[Message]) -> None:
    """Warn of a channel that was dropped without close(), and close its connection."""
    problem = "a ConfirmedChannel was never closed: use it in a `with` block"
    if any(message.answer != ACK and not message.abandoned for message in messages):
        warnings.warn(f"{problem}; its last messages may be lost", RuntimeWarning, stacklevel=1)
    if broker.connection and threading.main_thread().is_alive():
        log.warning(problem, extra={"code": "never_closed"})
        in_background(broker.close)
