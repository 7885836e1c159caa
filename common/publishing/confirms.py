"""The loop that sends messages, matches the broker's answers with them, and sends again.

A message waits in _unsent, and then in _sent until its confirm; message.py has its states. After
a lost connection, the messages of _sent are published again, so they may arrive twice.

The loop has no thread of its own. Whichever thread waits for an answer calls poll(), which connects
and declares. pika's I/O thread publishes the messages, and its worker thread handles the confirms
and the returns.
"""

import logging
import time
from collections.abc import Callable
from enum import Enum, auto
from functools import partial
from itertools import chain
from threading import Event, RLock
from typing import Any

import pika
from pika.spec import NOT_FOUND, Basic

from ..connection import Broker
from ..errors import BrokerRefuses, ChannelLost, require_result
from ..plumbing.channels import Channel, Connection
from ..plumbing.pika_patches import inner_channel
from ..plumbing.refusals import LOST
from ..plumbing.traffic import TrafficMonitor
from ..plumbing.waiting import POLL_S, breakable
from ..settings import Settings
from .in_flight import InFlightMessages
from .message import NACK, Message

# After so long without an ack, the loop opens a new connection (docs/facts.md, broker 13 and 24).
CONFIRM_TIMEOUT_S = 10
AGAIN_S = 0.5  # the pause before a message is sent again
_ATTEMPTS_COUNTED_AS_PROGRESS = 2  # the first, and one after a return or a lost connection
log = logging.getLogger(__name__)


class ChannelState(Enum):
    """What has to happen before the next message is published."""

    DISCONNECTED = auto()  # The loop has to open a new connection.
    MUST_DECLARE = auto()  # The loop has to call declare(channel) again.
    READY = auto()


class ConfirmLoop:
    """Publishes messages until each has an answer. Any thread may call it.

    declare(channel) runs on each new connection. `quiet` is passed on to the Broker."""

    def __init__(
        self, settings: Settings, declare: Callable[[Channel], object], quiet: bool
    ) -> None:
        self.broker = Broker(settings, quiet=quiet)
        self.connection: Connection | None = None  # the newest one, even after it has closed
        # The error of a message without owns_error. ConfirmedChannel raises it to its caller.
        self.error: Exception | None = None
        # When the link was last seen busy with a message, by time.monotonic(). A message that is
        # sent again and again makes no progress, so only its first attempts count.
        self.transferred_at = 0.0
        self._traffic = TrafficMonitor()
        self._declare = declare
        self._sending = RLock()  # One thread at a time connects, declares and sends.
        self._lock = RLock()  # It guards the state and the messages, and is never held for long.
        self._state = ChannelState.DISCONNECTED
        self._unsent: list[Message] = []
        self._sent = InFlightMessages()
        # poll() sends nothing before these two times, which are of time.monotonic().
        self._pause_until = 0.0
        self._write_expected_until = (
            0.0  # A _publish_next_batch() is scheduled, and will take all that waits.
        )

    # ------------------------------------------------------------ what the publishers call

    @property
    def blocked(self) -> bool:
        """Whether the broker has stopped reading because of an alarm."""
        connection = self.broker.connection
        return bool(self._is_connected() and connection and connection.blocked)

    def log_missing_confirms(self) -> None:
        """Log that the broker confirms nothing, unless a lost connection is logged as the cause."""
        if self._is_connected():
            self._mark_disconnected()
            self._pause_until = time.monotonic() + self.broker.lost(_confirm_timeout_error())

    def is_idle(self) -> bool:
        """Return whether no caller waits for a message any more."""
        with self._lock:
            return all(message.abandoned for message in chain(self._sent, self._unsent))

    def add(self, messages: list[Message], pause: bool = False) -> None:
        """Let the messages wait for the next poll(), after a pause() if that is asked for."""
        with self._lock:
            if pause:
                self.pause()
            for message in messages:
                message.mark_unsent()
            self._unsent += messages

    def pause(self) -> None:
        """Send nothing for a moment, so that a queue that refuses messages can recover."""
        self._pause_until = time.monotonic() + AGAIN_S

    def poll(self, answered: Event, give_up: Callable[[], bool], timeout_s: float = POLL_S) -> None:
        """Send what waits, on a new connection if the last one is lost. Then wait for an answer."""
        is_due = time.monotonic() > max(self._pause_until, self._write_expected_until)
        if is_due and self._sending.acquire(timeout=timeout_s):  # Another thread may be connecting.
            try:
                if not self.is_idle():
                    self._connect_and_send(lambda: self.is_idle() or give_up())
            except Exception as error:
                self._fail_affected_messages(error)
            finally:
                self._sending.release()
        if (pause_left_s := self._pause_until - time.monotonic()) > 0:
            timeout_s = min(timeout_s, pause_left_s)
        if timeout_s and answered.wait(timeout_s):
            answered.clear()

    def confirm(self, messages: list[Message], gives_up: Callable[[float], bool]) -> None:
        """Wait for the answers of messages that were added, and abandon those that get none.

        gives_up(since) says whether the wait since the last answer has been too long."""
        try:
            for message in messages:
                give_up = partial(gives_up, time.monotonic())
                while not message.answer:
                    self.poll(message.answered, give_up)
                    if not message.answer and give_up():
                        return
        finally:
            for message in messages:
                message.abandoned = True
            if not all(message.answer for message in messages):
                # They would pile up while the broker is away.
                self._drop_abandoned_messages()

    def time_out(self, messages: list[Message]) -> None:
        """Answer TIMEOUT for those that have no answer. The next message gets a new connection."""
        with self._lock:
            for message in messages:
                message.time_out()
                message.answered.set()
            self.reconnect()

    def close(self) -> None:
        """Close the connection. An answer that arrives meanwhile still counts."""
        with self._sending:
            self.broker.close()

    # ------------------------------------------------------------ the transitions of the channel

    def reconnect(self) -> None:
        """Give the channel up. What has no answer yet is sent again on the next connection."""
        with self._lock:
            self._state = ChannelState.DISCONNECTED
            messages = chain(self._sent, self._unsent)
            unanswered = [message for message in messages if not message.answer]
            for message in unanswered:
                message.mark_unsent()
            self._unsent = unanswered
            self._sent.clear()

    def declare_again(self) -> None:
        """Run declare(channel) before the next message is published."""
        with self._lock:
            if self._state is ChannelState.READY:  # A new connection declares anyway.
                self._state = ChannelState.MUST_DECLARE

    def _mark_disconnected(self) -> None:
        """Stop publishing on this channel. Its confirms count until the next one is open."""
        with self._lock:
            self._state = ChannelState.DISCONNECTED

    def _mark_connected(self, sent: InFlightMessages) -> None:
        """Change to the channel that was just opened, whose messages go into `sent`."""
        with self._lock:
            self.reconnect()
            for message in self._unsent:
                message.refused_at = 0
            self.connection = self.broker.connection
            self._traffic = TrafficMonitor(self.connection)
            self._sent = sent
            self._state = ChannelState.READY

    def _mark_declaring(self) -> None:
        with self._lock:
            if self._state is ChannelState.MUST_DECLARE:
                self._state = ChannelState.READY

    def _is_connected(self) -> bool:
        return self._state is not ChannelState.DISCONNECTED

    # ------------------------------------------------------------ on the thread that polls

    def _connect_and_send(self, give_up: Callable[[], bool]) -> None:
        """Connect and declare if needed, and have pika's thread publish unsent messages."""
        try:
            if self._needs_connection():
                self._connect(give_up)
            self.broker.check()
            self._check_confirm_timeout()
            if self._unsent and not self.blocked:  # During an alarm, pika would only buffer them.
                self._drop_abandoned_messages()
                self._declare_if_needed(give_up)
                self._write_expected_until = time.monotonic() + POLL_S
                self.broker.call(partial(self._publish_next_batch, self.broker.channel))
        except LOST as error:
            self._mark_disconnected()
            if self._is_missing_exchange_error(error):
                raise BrokerRefuses(f"{error}: declare it first", "exchange") from error
            self._pause_until = time.monotonic() + self.broker.lost(error)

    def _needs_connection(self) -> bool:
        with self._lock:
            # If every message in flight has timed out, another node may answer sooner.
            is_stale = bool(self._sent) and all(message.abandoned for message in self._sent)
        return is_stale or not (self._is_connected() and self.broker.connection)

    def _connect(self, give_up: Callable[[], bool]) -> None:
        # Each channel starts with none, so that a late answer finds no message.
        sent = InFlightMessages()

        def prepare_channel(connection: Connection, channel: Channel) -> None:
            require_result(self._declare(channel))
            connection.watch_alarms()
            channel.add_on_return_callback(partial(self._on_return, sent))
            channel.confirm_delivery(partial(self._on_confirm, sent))

        self._mark_disconnected()
        self.broker.connect(prepare_channel, give_up, self._count_pending_messages)
        self._mark_connected(sent)

    def _count_pending_messages(self) -> int:
        with self._lock:
            messages = chain(self._sent, self._unsent)
            return sum(not (message.answer or message.abandoned) for message in messages)

    def _check_confirm_timeout(self) -> None:
        """Raise ChannelLost if a message has waited CONFIRM_TIMEOUT_S for its ack.

        A nack does not end that wait. The time of a broker's alarm or of a slow transfer does
        not count.
        """
        too_old = time.monotonic() - CONFIRM_TIMEOUT_S
        if self._sent and self.connection:
            excused_until = max(self.connection.unblocked_at, self._last_transfer_time())
            is_silent = max(self._sent.oldest_since, excused_until) < too_old
        else:
            is_silent = any(0 < message.refused_at < too_old for message in self._unsent)
        if is_silent and not self.blocked:
            raise _confirm_timeout_error()

    def _last_transfer_time(self) -> float:
        """Return when a transfer last advanced on this connection."""
        self._traffic.sample_byte_counts()
        with self._lock:
            oldest = self._sent.oldest()
        if oldest and oldest.times_sent <= _ATTEMPTS_COUNTED_AS_PROGRESS:
            self.transferred_at = max(self.transferred_at, self._traffic.transferred_at)
        return self._traffic.transferred_at

    def _drop_abandoned_messages(self) -> None:
        with self._lock:
            self._unsent = [message for message in self._unsent if not message.abandoned]

    def _declare_if_needed(self, give_up: Callable[[], bool]) -> None:
        """Declare again after a return, because somebody may have deleted a queue."""
        with self._lock:
            returned = [message for message in self._unsent if message.awaits_queue]
        if first_time := [message for message in returned if message.times_sent == 1]:
            problem = "no queue for routing key %r: declaring again"
            extra = {"code": "queue_gone", "exchange": first_time[0].exchange}
            log.warning(problem, first_time[0].routing_key, extra=extra)
        if returned or self._state is ChannelState.MUST_DECLARE:
            self._mark_declaring()
            try:
                breakable(partial(self._declare, self.broker.channel), give_up)
            except LOST:
                if self._sent:  # The broker may have closed the channel because of a message.
                    self.broker.check()
                raise
            with self._lock:
                for message in returned:
                    message.mark_queues_declared()

    def _is_missing_exchange_error(self, error: BaseException) -> bool:
        """Return whether the first messages of a channel went to an exchange that does not exist.
        An exchange that is deleted later is declared again by the next connection."""
        is_not_found = getattr(error.__cause__, "reply_code", 0) == NOT_FOUND
        return is_not_found and bool(self._sent) and not self._sent.has_had_confirm

    # ------------------------------------------------------------ on pika's threads

    def _publish_next_batch(self, channel: Channel) -> None:
        """Publish the next batch: a publisher's events, or a consumer's copies of failed ones.

        On this thread pika never waits, not even during an alarm."""
        self._write_expected_until = 0.0
        if channel is not self.broker.channel:  # It was replaced after this call was scheduled.
            return
        basic_publish = inner_channel(channel).basic_publish
        try:
            for message in self._take_next_batch():
                basic_publish(
                    message.exchange,
                    message.routing_key,
                    message.body,
                    message.encoded,
                    message.mandatory,
                )
        except Exception as error:  # pika cannot write a body or a name.
            if channel.is_open:  # Otherwise the connection is lost, which the next poll() notices.
                self._fail_affected_messages(error)

    def _take_next_batch(self) -> list[Message]:
        """Move the messages that may travel together from _unsent to _sent, and return them."""
        with self._lock:
            oldest = self._sent.oldest()
            if not self._is_connected() or (oldest and oldest.alone):
                return []
            batch: list[Message] = []
            for message in self._unsent:
                if message.awaits_queue or (message.alone and self._sent):
                    break
                if not self._sent.add(message):
                    break
                message.mark_sent()
                batch.append(message)
                if message.alone:
                    break
            del self._unsent[: len(batch)]
            return batch

    def _on_return(
        self,
        sent: InFlightMessages,
        _channel: object,
        frame: Basic.Return,
        properties: pika.BasicProperties,
        body: bytes,
    ) -> None:
        with self._lock:
            if message := sent.match_returned_message(frame, properties, body):
                message.mark_returned()

    def _on_confirm(self, sent: InFlightMessages, frame: Any) -> None:
        """Give an ack or a nack to its message, or to all messages up to it."""
        confirm = frame.method
        is_nack = isinstance(confirm, Basic.Nack)
        with self._lock:
            for message in sent.pop_confirmed(confirm.delivery_tag, confirm.multiple):
                if not message.confirm(is_nack):
                    self.add([message], pause=message.failed == NACK)
                message.answered.set()

    # ------------------------------------------------------------ on either thread

    def _fail_affected_messages(self, error: Exception) -> None:
        """Fail the messages that an error affects, when reconnecting would not help.

        The broker does not say which message it refuses. So a message with owns_error gets
        the error only if no other message was in flight. Otherwise the messages in flight are
        sent again one by one.
        """
        with self._lock:
            suspects = set(self._sent)
            denied = self._find_denied_message(error)
            missing_exchange = self._find_missing_exchange(error)
            self.reconnect()
            for message in self._unsent:
                if message.is_resumed and not (suspects and _may_be_caused_by_a_message(error)):
                    message.owns_error = False  # Its caller has to stop, as for a wrong password.
                may_be_innocent = bool(suspects - {message})
                if denied and _needs_same_permission(message, denied):
                    may_be_innocent = False
                if message.exchange == missing_exchange:
                    may_be_innocent = False
                if message.owns_error and may_be_innocent:
                    if message in suspects:
                        message.alone = True
                elif not message.abandoned:
                    message.error = error
                    if not message.owns_error:
                        self.error = error
            self.time_out([message for message in self._unsent if message.error])

    def _find_missing_exchange(self, error: Exception) -> str | None:
        """Return the name of the exchange that does not exist, if that is certain."""
        exchanges = {message.exchange for message in self._sent}
        is_missing = isinstance(error, BrokerRefuses) and error.code == "exchange"
        return exchanges.pop() if is_missing and len(exchanges) == 1 else None

    def _find_denied_message(self, error: Exception) -> Message | None:
        """Return the message for which a permission is missing, if that is certain."""
        is_permission = isinstance(error, BrokerRefuses) and error.code == "permission"
        return self._sent.oldest() if is_permission and len(self._sent) == 1 else None


def _confirm_timeout_error() -> ChannelLost:
    return ChannelLost(f"no ack for {CONFIRM_TIMEOUT_S} s", "silent", CONFIRM_TIMEOUT_S)


def _may_be_caused_by_a_message(error: Exception) -> bool:
    return not isinstance(error, BrokerRefuses) or error.code in ("exchange", "permission")


def _needs_same_permission(message: Message, other: Message) -> bool:
    """Return whether the broker checks the same permission for both messages.

    A permission covers an exchange and routing keys, and a header may add routing keys."""
    return (
        message.exchange == other.exchange
        and message.routing_key == other.routing_key
        and message.properties.headers == other.properties.headers
    )
