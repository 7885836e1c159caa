"""Receive the messages of one queue, on one connection after another."""

import copy
import logging
import sys
import time
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from typing import Any

import pika

from .. import exchange, history
from ..connection import Broker
from ..dead_letters import DeadLetter
from ..errors import ChannelLost, require_result
from ..plumbing.channels import Channel, Connection
from ..plumbing.refusals import LOST
from ..plumbing.traffic import TrafficMonitor
from ..plumbing.waiting import Inbox, InterruptibleEvent, in_background
from ..settings import Settings
from .delivery import Delivery

FIRST_DECLARE_S = 1  # the declarations are repeated this long after connecting,
DECLARE_S = 5  # and from then on at this interval
CANCEL_TIMEOUT_S = 2
SLOW = ", or an event had no ack for too long; then a lower prefetch_count helps"
_ACK_TIMED_OUT = "delivery acknowledgement"  # in the broker's reason, at its consumer_timeout
log = logging.getLogger(__name__)


class Receiver:
    """Declares a queue, consumes from it, and hands its deliveries to the program's thread.

    It never acks and never reconnects by itself. When the connection is lost, its methods raise one
    of the errors in LOST, and the Subscriber calls connect() again.

    Args:
        settings: Where the broker is, and how the queues are declared.
        declare: The `declare` argument of the Subscriber.
        source: Returns the queue to consume from on a new connection.
        is_source_the_queue: Whether `source` is known to return the attribute `queue`.
        stop_wanted: Returns True when an attempt to connect should be given up.
    """

    def __init__(
        self,
        settings: Settings,
        declare: Callable[[Channel, Any], object] | None,
        source: Callable[[Channel], str],
        is_source_the_queue: bool,
        stop_wanted: Callable[[], bool],
    ) -> None:
        self.broker = Broker(settings, stop_wanted)
        self.queue = ""  # the retry queues are named after it, and return their messages to it
        self.source = ""  # the queue that is consumed: normally the same one
        self.prefetch_count = sys.maxsize
        self.is_after_crash = False  # meanwhile the prefetch count is 1; crash_loop.py says why
        self.is_consuming = False
        self.traffic = TrafficMonitor()  # it shows whether a large message is on its way
        self.wake_up = InterruptibleEvent()  # setting it ends the wait in receive()
        self.has_own_declare = declare is not None
        # If the last delivery of receive() is a dead letter of another queue, this is its original.
        self.foreign_dead_letter: DeadLetter | None = None
        self._settings = settings
        self._own_declare = declare
        self._choose_source = source
        self._is_source_the_queue = is_source_the_queue
        self._inbox = Inbox(self.wake_up)
        self._consumer_tag = ""
        self._declaring: Future[None] | None = None  # the repeated declaration that is running
        self._declare_at = 0.0  # the time.monotonic() of the next one

    # ------------------------------------------------------------ connecting

    def connect(self) -> None:
        """Open a new connection, declare the queues and start consuming."""
        self.broker.connect(self._declare_and_consume)
        self.is_consuming = True

    def _declare_and_consume(self, connection: Connection, channel: Channel) -> None:
        self.traffic = TrafficMonitor(connection)
        self._declare_topology(channel)
        self._declaring = None
        self._declare_at = time.monotonic() + FIRST_DECLARE_S
        self.source = self._choose_source(channel)
        self._consume(channel)
        if not self.broker.connected_at:  # this is the first connection
            log.info("consuming from %s", self.source, extra={"code": "consuming"})

    def _consume(self, channel: Channel) -> None:
        """Start consuming into a new inbox, so that nothing from an earlier channel is received."""
        inbox = Inbox(self.wake_up)

        def on_cancel(_frame: object) -> None:
            reason = f"the broker ended the consumer: perhaps somebody deleted its queue{SLOW}"
            inbox.put(ChannelLost(reason, "cancelled", self.source))

        channel.add_on_cancel_callback(on_cancel)
        self._add_consumer(channel, inbox)
        self._inbox = inbox

    def _add_consumer(self, channel: Channel, inbox: Inbox) -> None:
        def on_message(*message: Any) -> None:  # pika calls this on a thread of its own
            inbox.put((time.monotonic(), message))

        channel.basic_qos(prefetch_count=1 if self.is_after_crash else self.prefetch_count)
        self._consumer_tag = channel.basic_consume(self.source, on_message)

    def _return_to_full_prefetch(self, delivery: Delivery) -> None:
        """Replace the consumer, because one keeps the prefetch count with which it began.

        The new one begins first: the broker deletes an auto-delete queue that has none.
        """
        if history.STREAM_OFFSET in (delivery.properties.headers or ()):
            return  # A new consumer of a stream would begin at its end, and skip events.
        self.is_after_crash = False
        slow_consumer = self._consumer_tag
        self._add_consumer(delivery.channel, self._inbox)
        delivery.channel.basic_cancel(slow_consumer)

    def close(self, has_unacked: bool) -> None:
        """Return to the queue every message that has no ack, and close the connection.

        `has_unacked` says whether one of the deliveries that receive() returned has no ack.
        """
        self.is_consuming = False
        channel = self.broker.channel
        if self.broker.connection and channel.is_open:
            with suppress(*LOST):
                # The broker may drop acks that arrive right before a close. Its answer to the
                # cancel proves that it has read them (docs/facts.md, broker 26).
                channel.basic_cancel(self._consumer_tag, timeout=CANCEL_TIMEOUT_S)
                # RabbitMQ 4.3 counts a closed channel as a failed delivery, but not a nack
                # (docs/facts.md, broker 5). LavinMQ refuses a nack when nothing is unacked.
                if has_unacked or self._inbox.peek():
                    channel.basic_nack(0, multiple=True, requeue=True)  # tag 0 means all of them
        self.broker.close()

    # ------------------------------------------------------------ declaring

    def _declare_topology(self, channel: Channel) -> None:
        """Declare what the consumer needs, on its own connection."""
        settings = self._settings
        if settings.declare and not self._own_declare:
            exchange.declare(channel, settings)  # this runs settings.declare
            if self._is_source_the_queue:
                # Fail if the queue's name is misspelt, before retry queues are named after it.
                channel.queue_declare(self.queue, passive=True)
        self.declare_failure_queues(channel, settings)

    def declare_failure_queues(self, channel: Channel, settings: Settings) -> None:
        """Declare the retry queues and the dead letter queue. Any connection may do this."""
        if self._own_declare:
            require_result(self._own_declare(channel, settings))
        elif settings.declare:
            # settings.declare is left out: it may declare a queue that only one connection can use.
            exchange.declare_retries(channel, settings, self.queue)
        else:
            exchange.declare(channel, settings, self.queue)

    def redeclare_if_due(self) -> None:
        """Repeat the declarations if that is due, to restore what somebody has deleted.

        The broker does not tell a consumer that a binding is gone. The declarations run in the
        background, because a queue that has lost its leader answers late.
        """
        if self._declaring is None:
            if self.queue and time.monotonic() > self._declare_at:
                self.raise_if_channel_closed()  # if the channel is closed, this error says why
                self._declaring = in_background(
                    partial(self._declare_topology, self.broker.channel)
                )
        elif self._declaring.done():
            declaration = self._declaring
            self._declaring = None
            self._declare_at = time.monotonic() + DECLARE_S
            declaration.result()  # raises the error of the declaration, if it had one

    # ------------------------------------------------------------ receiving

    def receive(self, timeout_s: float = 0) -> Delivery | None:
        """Return the next delivery, or None if none arrives in time."""
        arrival = self._inbox.take(timeout_s)
        self.raise_if_channel_closed()
        if arrival is None:
            if timeout_s:
                self.traffic.sample_byte_counts()
            return None
        if isinstance(arrival, ChannelLost):
            raise arrival
        _arrived_at, message = arrival
        delivery = self._build_delivery(*message)
        if self.is_after_crash and not delivery.redelivered:
            self._return_to_full_prefetch(delivery)
        return delivery

    def _build_delivery(
        self, channel: Channel, method: Any, properties: pika.BasicProperties, body: bytes
    ) -> Delivery:
        attempt = 1
        routing_key = method.routing_key
        self.foreign_dead_letter = None
        if properties.headers:  # they may hold the history of earlier attempts
            if not method.exchange:  # through an exchange, its own consumer gets a copy too
                self.foreign_dead_letter = self._parse_other_queue_dead_letter(properties, body)
            properties.headers = history.headers_on_arrival(
                properties.headers, self._settings.dead_letter_queue, self.queue
            )
            attempt = history.attempt_of(properties.headers)
            if not method.exchange:  # a retry or a replay, whose routing key is the queue's name
                routing_key = history.routing_key_of(properties.headers, routing_key)
        event_id = str(properties.message_id or "")
        tag = method.delivery_tag
        delivery = Delivery(channel, tag, method.redelivered, properties, body, event_id, attempt)
        delivery.routing_key = routing_key
        return delivery

    def _parse_other_queue_dead_letter(
        self, properties: pika.BasicProperties, body: bytes
    ) -> DeadLetter | None:
        """Return the message if it became a dead letter in another queue, and was moved here."""
        dead_letter_queue = self._settings.dead_letter_queue
        found = DeadLetter(copy.copy(properties), body)
        if self.queue == dead_letter_queue or found.source_queue in ("", self.queue):
            return None
        match found.headers:
            # x-death does not say where a message went, but these queues send theirs there.
            case {"x-death": [{"queue": died_in}, *_]} if died_in in self._settings.queues:
                return found
        journey = history.journey_of(found.headers)
        return found if journey and journey[-1]["to"] == dead_letter_queue else None

    def raise_if_channel_closed(self) -> None:
        """Raise one of the errors in LOST if the channel is closed."""
        try:
            self.broker.check()
        except ChannelLost as lost:
            if lost.code == "closed":  # Whatever the reason, a new channel gets the events again.
                is_late = _ACK_TIMED_OUT in str(lost.about)
                advice = "; a lower prefetch_count may help" * is_late
                code = "unacked" if is_late else "closed"
                raise ChannelLost(f"{lost}{advice}", code, lost.about) from lost
            raise

    # ------------------------------------------------------------ messages that wait too long

    def has_stale_prefetched_message(self, for_s: float) -> bool:
        """Return whether a prefetched message has waited at least `for_s` seconds.

        With a prefetch count of 1 it returns False, because the count cannot be lowered.
        """
        oldest = self._inbox.peek()
        if self.prefetch_count == 1 or oldest is None or isinstance(oldest, ChannelLost):
            return False
        arrived_at: float = oldest[0]
        return time.monotonic() - arrived_at >= for_s

    def requeue_and_lower_prefetch(self) -> None:
        """Return the prefetched messages to the queue, and prefetch fewer from now on.

        It changes the channel, because a closed channel returns its messages in order, and a nack
        may not (docs/facts.md, broker 28).
        """
        self.prefetch_count = max(1, self.prefetch_count // 4)
        log.warning(
            "events take long: those that wait return to the queue, and now %d come at a time",
            self.prefetch_count,
            extra={"code": "slow_events"},
        )
        self.broker.channel.basic_cancel(self._consumer_tag)
        self.broker.change_channel(self._consume)
        self._declaring = None  # if one was running, it has failed with the old channel
