"""The dead letters: look at all of them without taking them away, replay them, remove them.

A replay has three steps: publish a copy, wait for its confirm, ack the original. A crash between
them may leave both, but never neither."""

import itertools
import logging
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from datetime import datetime
from typing import Any, TypeVar

import pika
from pika.exceptions import ChannelClosedByBroker

from ._waiting import Inbox
from .connection import Channel, check, check_connection, open_channel
from .errors import FatalError
from .exchange import DEAD_LETTER_QUEUE, Arguments, dead_letter_arguments, retry_delay_s
from .publishing import ACK, ConfirmedChannel
from .retry import EDITED, attempt_of, copied_properties, cut, now, replay_headers, replays_of
from .settings import Settings

WINDOW = 5000  # messages that wait to be read, at most; a consumer's prefetch has 16 bits
POLL_S = 0.05
PATIENCE_S = 2  # for what another consumer holds: it may return
ALONE_PATIENCE_S = 0.3  # when there is no other
REPLAY_TIMEOUT_S = 10
RETURN_TIMEOUT_S = 2  # without one more of the returned messages being counted
LOCK_QUEUE = f"{DEAD_LETTER_QUEUE}.turn"  # exclusive: the program that has it looks, others wait
TURN = LOCK_QUEUE  # its released name
DEATHS = "delivery_limit", "rejected", "expired", "maxlen"  # the reasons in x-death
REPLY_TO = "amq.rabbitmq.reply-to"  # no queue: the broker may confirm a message and drop it
Self = TypeVar("Self", bound="DeadLetters")
log = logging.getLogger(__name__)


def can_be_source(queue: str, dead_letter_queue: str = DEAD_LETTER_QUEUE) -> bool:
    """Whether a replay may go there. The lock queue is deleted when the look ends."""
    is_name = cut(queue, 255) == queue and not queue.startswith(REPLY_TO)
    return is_name and queue not in ("", dead_letter_queue, f"{dead_letter_queue}.turn")


def trip(queue: str, body: bytes, properties: pika.BasicProperties) -> int:
    """Return a number that a replayed copy keeps if it comes back as a dead letter."""
    return hash((queue, body, properties.message_id, replays_of(properties.headers)))


class DeadLetter:
    """A dead letter and its failure, from the headers of retry.py or from the broker's x-death."""

    def __init__(self, properties: pika.BasicProperties, body: bytes, tag: int = 0) -> None:
        self.properties, self.body, self.tag = properties, body, tag
        self.channel: Channel | None = None  # the only one on which its tag is valid
        self.headers = properties.headers or {}
        self.message_id = str(properties.message_id or "")
        self.attempts, self.replays = attempt_of(self.headers), replays_of(self.headers)
        deaths = self.headers.get("x-death")  # none if a Subscriber wrote this message
        newest = deaths[0] if isinstance(deaths, list) and deaths else {}
        death = newest if isinstance(newest, dict) else {}
        self.reason = str(death.get("reason", ""))  # of the broker: rejected, delivery_limit, …
        self.source_queue = self.text("x-source-queue") or str(death.get("queue", ""))
        self.consumer = self.text("x-consumer")
        died_in = death.get("queue") if self.reason in DEATHS else None
        if isinstance(died_in, str) and died_in != self.source_queue and not retry_delay_s(died_in):
            # The broker knows the queue. The other headers may be forwarded from another service.
            self.source_queue, self.consumer = died_in, ""
        self.error_type = self.reason or self.text("x-error-type")
        self.error_message = "" if self.reason else self.text("x-error-message")
        at = death.get("time")
        died_at = f"{at:%Y-%m-%dT%H:%M:%S.000Z}" if isinstance(at, datetime) else ""
        self.failed_at = died_at or self.text("x-failed-at")

    def text(self, name: str) -> str:
        """A header; empty if it is missing or no text."""
        value = self.headers.get(name)
        return value if isinstance(value, str) else ""


class DeadLetters:
    """The dead letters that are there now. Those without an ack return at the end of the `with`.

    wait: for another program that looks at them now; without it, there are none to see then.
    timeout_s: how long a replay waits for a confirm.
    arguments: those of the queue, if it was declared with others than exchange.py gives it.
    on_idle(): called when none has come for a moment.
    later: how many died after the start, perhaps of a replay just made. They are left alone.
    missing: how many of those that returned are not in the queue, as under a policy with a
        delivery-limit (docs/facts.md, broker 29). None until they are counted, and if the queue has
        another consumer."""

    kind = DeadLetter

    def __init__(
        self,
        connection: pika.Connection,
        settings: Settings,
        wait: bool = True,
        timeout_s: float = REPLAY_TIMEOUT_S,
        *,
        arguments: Arguments | None = None,
    ) -> None:
        self._connection, self._settings, self._wait, self.later = connection, settings, wait, 0
        self._queue = settings.dead_letter_queue
        self._arguments = arguments or dead_letter_arguments(settings)
        self._lock_queue = f"{self._queue}.turn"
        self.missing: int | None = None
        self.on_idle: Callable[[], object] = lambda: None
        self.stop_wanted = False  # raises KeyboardInterrupt, but not between a copy and its ack
        self._replays = ConfirmedChannel(settings, timeout_s, declare=lambda _: None)
        self._replayed: set[int] = set()  # the trip() of each copy
        self._originals: dict[int, DeadLetter] = {}  # by the id() of their copy's properties
        self._copied: set[int] = set()  # the tags of those whose copy has no answer yet
        self._inbox = Inbox()
        self._received = self._ready_at_start = 0
        self._is_shared = False  # the queue had another consumer at the start
        self._held: set[int] = set()  # the tags of those that have no ack
        self._consumer_tags: list[str] = []

    def __enter__(self: Self) -> Self:
        """Declare the lock queue, because two programs would hide messages from each other."""
        for tries in itertools.count(1):
            self._channel = open_channel(self._connection)  # a refusal closes it
            try:
                self._channel.queue_declare(self._lock_queue, exclusive=True)
                return self
            except ChannelClosedByBroker as refusal:
                if refusal.reply_code != 405:  # RESOURCE_LOCKED
                    raise
            if not self._wait:
                self.missing = 0
                return self  # its channel is closed: there are none to see
            if tries == 10:
                log.warning("waiting for another reader of dead letters", extra={"code": "no_turn"})
            self._pause(0.2)
        raise AssertionError  # count() has no end

    def __exit__(self, kind: object, *_: object) -> None:
        if kind is None:
            return self.close()
        with suppress(Exception):  # the first error says why
            self._return_all()

    def close(self) -> None:
        """Return those without an ack and count them, as the end of the `with` block does."""
        try:
            list(self.ack_confirmed())  # or a copy and its original would both stay
        finally:
            self._return_all(count=True)

    def _return_all(self, count: bool = False) -> None:
        self._replays.give_all_up()  # the dead letter of a copy without a confirm stays
        self._replays.close()
        if self._channel.is_open:
            for tag in self._consumer_tags:
                self._channel.basic_cancel(tag)
            if self._held or self._inbox.peek():  # LavinMQ refuses a nack of nothing
                self._channel.basic_nack(0, multiple=True, requeue=True)
            elif self._consumer_tags:  # a message that is still on its way returns with the channel
                self._channel.close()
                self._channel = open_channel(self._connection)
            if count:  # while no other program can take them
                self.missing = self._count_missing()
            self._channel.queue_delete(self._lock_queue)
            self._channel.close()

    def _count_missing(self) -> int | None:
        """Wait until the queue counts all that was returned, or until its count stops rising."""
        acked = self._received - len(self._held)
        expected = max(self._ready_at_start, self._received) - acked
        most, counted_at = 0, time.monotonic()
        while most < expected:
            found = self._look()
            if (found.message_count or 0) > most:
                most, counted_at = found.message_count or 0, time.monotonic()
            elif self._is_shared:
                return None
            elif time.monotonic() > counted_at + RETURN_TIMEOUT_S:
                if found.consumer_count:  # not ours, which 3.10 counts until all have returned
                    return None
                return max(0, expected - (most or self._sure_count()))
            else:
                self._pause(POLL_S)
        return 0

    def _sure_count(self) -> int:
        """A busy broker reports 0 messages, but basic.get waits (docs/facts.md, broker 31)."""
        method: Any = self._channel.basic_get(self._queue)[0]  # pika's type leaves out None
        if method:
            self._channel.basic_nack(method.delivery_tag, requeue=True)
        return int(method.message_count) + 1 if method else 0

    def basic_ack(self, found: DeadLetter) -> None:
        """Remove it, unless it is removed already."""
        if self._holds(found):
            self._channel.basic_ack(found.tag)
            self._held.remove(found.tag)

    def replay(self, found: DeadLetter) -> bool:
        """Publish it to the queue that it came from, as a first attempt, and remove it when the
        broker has confirmed that. False: the queue is unknown, gone or full, and the dead letter
        stays; or it is removed already. Raises BrokerRefuses, MessageRefused."""
        return self.publish_copy(found) and dict(self.ack_confirmed())[found] == ACK

    def publish_copy(self, found: DeadLetter, body: bytes | None = None) -> bool:
        """Begin a replay, with a corrected body if one is given. Return False if nothing is sent:
        its queue is unknown, it is removed already, or a copy of it is under way."""
        is_free = self._holds(found) and found.tag not in self._copied
        if not is_free or not can_be_source(found.source_queue, self._queue):
            return False
        body = found.body if body is None else body
        headers = replay_headers(found.headers)
        if body != found.body:
            headers[EDITED] = now()
        properties = copied_properties(found.properties, headers)
        self._originals[id(properties)] = found
        self._copied.add(found.tag)
        self._replayed.add(trip(found.source_queue, body, properties))
        # The default exchange routes to the queue of that name alone.
        self._replays.basic_publish("", found.source_queue, body, properties, mandatory=True)
        return True

    def ack_confirmed(self, most_unanswered: int = 0) -> Iterator[tuple[DeadLetter, str]]:
        """Wait until at most so many copies have no answer, and ack the original of each confirmed
        one. Yield (dead letter, answer); with any answer but ACK, the dead letter stays."""
        for copy, answer in self._replays.answers(most_unanswered):
            found = self._originals.pop(id(copy.properties))
            self._copied.remove(found.tag)
            if answer == ACK:
                self.basic_ack(found)
            yield found, answer

    def _holds(self, found: DeadLetter) -> bool:
        """Whether it has no ack yet. On another channel, its tag would remove another message."""
        if found.channel not in (None, self._channel):
            raise FatalError("use a dead letter within the `with` block of its look", "call_order")
        check(self._connection, self._channel)
        return found.tag in self._held

    def sleep(self, seconds: float) -> None:
        ends_at = time.monotonic() + seconds
        while (left_s := ends_at - time.monotonic()) > 0:
            self._check_stop()
            self._pause(min(left_s, 0.2))

    def __iter__(self) -> Iterator[DeadLetter]:
        if not self._channel.is_open:  # another program has the lock queue
            return
        started_at, later = now(), 0
        at_start, quiet_since = self._look(), time.monotonic()
        self._ready_at_start = max(self._ready_at_start, at_start.message_count or 0)
        self._is_shared = (at_start.consumer_count or 0) > len(self._consumer_tags)
        self._channel.basic_qos(prefetch_count=WINDOW)
        while True:
            if len(self._held) >= WINDOW * len(self._consumer_tags):
                # Add a consumer when every prefetch window is full.
                tag = self._channel.basic_consume(self._queue, lambda *got: self._inbox.put(got))
                self._consumer_tags.append(tag)
            found = self._receive()
            self._check_stop()
            if found:
                # One that was replayed here and failed again may have the time of a wrong clock.
                is_back = trip(found.source_queue, found.body, found.properties) in self._replayed
                if is_back or started_at < found.failed_at <= now():
                    self.later += 1
                else:
                    yield found
                    quiet_since = time.monotonic()
                continue
            self.on_idle()
            alone = self._received >= (at_start.message_count or 0) and not at_start.consumer_count
            if time.monotonic() > quiet_since + (ALONE_PATIENCE_S if alone else PATIENCE_S):
                is_empty = self._is_empty()
                self._pause(POLL_S)  # what came before the answer is handed over by then
                if not self._inbox.peek() and (self.later > later or is_empty):
                    return  # only new ones come, or none
                quiet_since, later = time.monotonic(), self.later

    def _check_stop(self) -> None:
        if self.stop_wanted:
            raise KeyboardInterrupt

    def _pause(self, seconds: float) -> None:
        time.sleep(seconds)
        check_connection(self._connection)

    def _is_empty(self) -> bool:
        """Ask twice: a message may still arrive after the first answer. A busy broker reports 0
        messages and 0 consumers, although this program is one (docs/facts.md, broker 31)."""
        looks = (self._look() for _ in range(2))
        return all(found.consumer_count and not found.message_count for found in looks)

    def _look(self) -> pika.spec.Queue.DeclareOk:
        """How many messages are ready, how many consumers there are."""
        found = self._channel.queue_declare(self._queue, durable=True, arguments=self._arguments)
        return found.method

    def _receive(self) -> DeadLetter | None:
        arrived = self._inbox.take(POLL_S)
        check(self._connection, self._channel)
        if not arrived:
            return None
        self._received += 1
        _, method, properties, body = arrived
        self._held.add(method.delivery_tag)
        found = self.kind(properties, body, method.delivery_tag)
        found.channel = self._channel
        return found
