"""The one loop that sends messages, matches the broker's answers with them, and sends again.

A message is first in _unsent, and then in _sent until its answer. After a lost connection, those
of _sent are published again, so they may arrive twice. Whichever thread waits for an answer turns
the loop with poll(); pika's thread gives each answer to its message."""

import logging
import time
from collections.abc import Callable
from functools import partial
from itertools import chain
from threading import Event, RLock
from typing import Any

from pika.spec import Basic

from ._in_flight import InFlight
from ._message import ACK, NACK, RETURN, TIMEOUT, Message
from ._waiting import POLL_S, breakable
from .connection import LOST, Broker, Channel, Connection
from .errors import BrokerRefuses, ChannelLost, require_result
from .settings import Settings

CONFIRM_TIMEOUT_S = 10  # without an ack: a new connection (docs/facts.md, broker 13 and 24)
AGAIN_S = 0.5  # the pause before a message is sent again
log = logging.getLogger(__name__)


def _needs_same_permission(message: Message, other: Message) -> bool:
    """A permission is for an exchange and for routing keys, of which a header may add more."""
    return (
        message.exchange == other.exchange
        and message.routing_key == other.routing_key
        and message.properties.headers == other.properties.headers
    )


class ConfirmLoop:
    """Any thread may call it. declare(channel) runs on each new connection."""

    def __init__(self, settings: Settings, declare: Callable[[Channel], object], quiet: bool):
        self.broker, self._declare = Broker(settings, quiet=quiet), declare
        self.connection: Connection | None = None  # the newest, also after its end
        self.error: Exception | None = None  # of the messages that do not own theirs
        self._sending = RLock()  # held during a connect, too
        self._lock = RLock()  # of the messages; never held for long
        self._unsent: list[Message] = []
        self._sent = InFlight()
        self._is_connected = self._has_answered = self._must_declare = False
        self._pause_until = self._silent_since = 0.0  # of time.monotonic()
        self._written_by = 0.0  # until then, _write() is about to run and takes all that waits

    @property
    def blocked(self) -> bool:
        connection = self.broker.connection
        return bool(self._is_connected and connection and connection.blocked)

    def is_idle(self) -> bool:
        with self._lock:
            return all(message.abandoned for message in chain(self._sent, self._unsent))

    def add(self, messages: list[Message], pause: bool = False) -> None:
        """Send them at the next turn of the loop, which may come after a pause."""
        if pause:
            self._pause_until = time.monotonic() + AGAIN_S
        with self._lock:
            self._unsent += messages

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
                self._drop_abandoned()  # or they would pile up while the broker is away

    def reconnect(self) -> None:
        """Publish the next message on a new connection."""
        with self._lock:
            self._take_back()

    def declare_again(self) -> None:
        """Run declare(channel) before the next message is published."""
        self._must_declare = True

    def poll(self, answered: Event, give_up: Callable[[], bool], timeout_s: float = POLL_S) -> None:
        """Send what waits, on a new connection if the last one is lost. Then wait for an answer."""
        is_due = time.monotonic() > max(self._pause_until, self._written_by)
        if is_due and self._sending.acquire(timeout=timeout_s):  # another thread may be connecting
            try:
                if not self.is_idle():
                    self._send(lambda: self.is_idle() or give_up())
            except Exception as error:
                self._fail(error)
            finally:
                self._sending.release()
        if timeout_s and answered.wait(timeout_s):
            answered.clear()

    def time_out(self, messages: list[Message]) -> None:
        """Answer TIMEOUT for those that have no answer. The next message gets a new connection."""
        with self._lock:
            for message in messages:
                message.answer = message.answer or TIMEOUT
                message.answered.set()
            self._take_back()

    def close(self) -> None:
        """An answer that comes during the close still counts."""
        with self._sending:
            self.broker.close()

    def _send(self, give_up: Callable[[], bool]) -> None:
        try:
            with self._lock:  # if all have timed out, another node may answer sooner
                is_stale = self._sent and all(message.abandoned for message in self._sent)
            if is_stale or not (self._is_connected and self.broker.connection):
                self._connect(give_up)
            self.broker.check()
            self._check_silence()
            if self._unsent and not self.blocked:  # in an alarm pika would keep them in memory
                self._publish(give_up)
        except LOST as error:
            self._is_connected = False
            # An exchange that was deleted later is declared again by the next connection.
            not_found = getattr(error.__cause__, "reply_code", 0) == 404  # of a publish
            if not_found and self._sent and not self._has_answered:
                raise BrokerRefuses(f"{error}: declare it first", "exchange") from error
            self._pause_until = time.monotonic() + self.broker.lost(error)

    def _connect(self, give_up: Callable[[], bool]) -> None:
        sent = InFlight()  # of this channel alone: a late answer finds no message

        def prepare(connection: Connection, channel: Channel) -> None:
            require_result(self._declare(channel))
            connection.watch_alarms()
            channel.add_on_return_callback(lambda _, *frame: self._on_return(sent, *frame))
            channel.confirm_delivery(lambda frame: self._dispatch(sent, frame.method))

        self._is_connected = False
        self.broker.connect(prepare, give_up)
        with self._lock:
            self._take_back()
            for message in self._unsent:
                message.refused_at = 0
            self.connection = self.broker.connection
            self._sent = sent
            self._is_connected = True
            self._has_answered = self._must_declare = False

    def _take_back(self) -> None:
        """Give the channel up. What is still without an answer is to be sent on the next one."""
        self._unsent = [message for message in (*self._sent, *self._unsent) if not message.answer]
        self._sent.clear()
        self._is_connected = False

    def _drop_abandoned(self) -> None:
        with self._lock:
            self._unsent = [message for message in self._unsent if not message.abandoned]

    def _check_silence(self) -> None:
        """Raise ChannelLost if a message has had no answer, or only nacks, for CONFIRM_TIMEOUT_S.
        The time of an alarm does not count."""
        too_old = time.monotonic() - CONFIRM_TIMEOUT_S
        if self._sent and self.connection:
            is_silent = max(self._silent_since, self.connection.unblocked_at) < too_old
        else:
            is_silent = any(0 < message.refused_at < too_old for message in self._unsent)
        if is_silent and not self.blocked:
            raise ChannelLost(f"no ack for {CONFIRM_TIMEOUT_S} s", "silent", CONFIRM_TIMEOUT_S)

    def _publish(self, give_up: Callable[[], bool]) -> None:
        with self._lock:
            self._drop_abandoned()
            returned = [message for message in self._unsent if message.failed == RETURN]
        if returned:
            problem = "no queue for routing key %r: declaring again"
            log.warning(problem, returned[0].routing_key, extra={"code": "queue_gone"})
        if returned or self._must_declare:
            self._must_declare = False
            breakable(partial(self._declare, self.broker.channel), give_up)
        for message in returned:
            message.failed = ""
        self._written_by = time.monotonic() + POLL_S
        self.broker.call(partial(self._write, self.broker.channel))

    def _write(self, channel: Channel) -> None:
        """It runs on pika's thread, where basic_publish() never waits, not even in an alarm."""
        self._written_by, publish = 0.0, channel.basic_publish
        try:
            for one in self._next_batch() if channel is self.broker.channel else ():
                publish(one.exchange, one.routing_key, one.body, one.encoded, one.mandatory)
        except Exception as error:  # a body or a name that pika cannot write
            if channel.is_open:  # else it is the loss, which the next check() raises
                self._fail(error)

    def _next_batch(self) -> list[Message]:
        """Move the messages that may travel together from _unsent to _sent."""
        with self._lock:
            oldest = self._sent.oldest()
            if not self._is_connected or (oldest and oldest.alone):
                return []
            if not self._sent:
                self._silent_since = time.monotonic()
            batch: list[Message] = []
            for message in self._unsent:
                if message.failed == RETURN or (message.alone and self._sent):
                    break
                if not self._sent.add(message):
                    break
                message.failed = ""
                batch.append(message)
                if message.alone:
                    break
            del self._unsent[: len(batch)]
            return batch

    def _fail(self, error: Exception) -> None:
        """Give the error to the messages that may have caused it. The broker does not say which
        one it refuses, so those that own their error are first tried again one by one."""
        with self._lock:
            suspects = set(self._sent)
            is_permission = isinstance(error, BrokerRefuses) and error.code == "permission"
            denied = self._sent.oldest() if is_permission and len(suspects) == 1 else None
            self._take_back()
            for message in self._unsent:
                is_denied_too = denied and _needs_same_permission(message, denied)
                if message.owns_error and suspects - {message} and not is_denied_too:
                    message.alone = message.alone or message in suspects
                elif not message.abandoned:
                    message.error = error
                    self.error = self.error if message.owns_error else error
            self.time_out([message for message in self._unsent if message.error])

    def _on_return(self, sent: InFlight, frame: Basic.Return, properties: Any, body: bytes) -> None:
        """The ack of a returned message follows (docs/facts.md, broker 12)."""
        with self._lock:
            if message := sent.take_return(frame, properties, body):
                message.failed = RETURN

    def _dispatch(self, sent: InFlight, frame: Basic.Ack | Basic.Nack) -> None:
        """Give an ack or a nack to its message, or to all messages up to it."""
        with self._lock:
            oldest = sent.oldest()
            for message in sent.take_confirm(frame.delivery_tag, frame.multiple):
                self._has_answered = True
                self._settle(message, is_nack=isinstance(frame, Basic.Nack))
            if sent.oldest() is not oldest:
                self._silent_since = time.monotonic()

    def _settle(self, message: Message, is_nack: bool) -> None:
        if is_nack:
            message.failed = message.failed or NACK
            message.refused_at = message.refused_at or time.monotonic()
        if message.failed in message.resend_after:
            if message.failed == RETURN:  # a second return is final
                message.resend_after -= {RETURN}
            self.add([message], pause=message.failed == NACK)
        else:
            message.answer = message.failed or ACK
        if not message.answered.is_set():  # set() takes a lock
            message.answered.set()
