"""Decode the frames of one AMQP channel into WireEvents.

A message of which only the method frame was captured has no event of its own, and neither has its
acknowledgement or confirm. It is only counted. A message that had an event always gets an event for
its acknowledgement or confirm too.
"""

import hashlib
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from itertools import islice, takewhile
from typing import Any

from pika.exceptions import InvalidFrameError
from pika.spec import (
    PERSISTENT_DELIVERY_MODE,
    Basic,
    BasicProperties,
    Confirm,
    Exchange,
    Queue,
    Tx,
)

from common.plumbing.pika_patches import without_deep_headers
from ecomarket.formats.ids import id_of
from tools.wire.events import (
    Confirmed,
    ConsumerCancelled,
    ConsumerStarted,
    Delivered,
    Message,
    Published,
    QueueDeclaration,
    Returned,
    Settled,
    TopologyChanged,
    TrafficCounted,
    WireEvent,
)
from tools.wire.relay_process import HEADER, MAX_BODY_BYTES

HASH_DIGITS = 8
MAX_PENDING = 100_000  # Per channel. Above it, the oldest tenth of the delivery tags is forgotten.


@dataclass
class EventEmitter:
    """Adds the time to events and passes them to `on_event`. All decoders of a proxy share one."""

    on_event: Callable[[WireEvent], None]
    at: float = 0.0  # When the frames that are being decoded were captured.
    methods_only: bool = False  # Content frames are not captured at the moment.
    # Totals for the next TrafficCounted event.
    counts: dict[str, int] = field(
        default_factory=lambda: {"published": 0, "delivered": 0, "settled": 0}
    )

    def emit(
        self, event_type: Callable[..., WireEvent], connection: int, *args: Any, **kwargs: Any
    ) -> None:
        self.on_event(event_type(self.at, connection, *args, **kwargs))

    def emit_counts(self) -> None:
        if any(self.counts.values()):
            self.emit(TrafficCounted, 0, **self.counts)
            self.counts = dict.fromkeys(self.counts, 0)


@dataclass
class PartialMessage:
    """A message whose content frames have not all arrived."""

    method: Any
    delivery_tag: int = 0  # 0 if no acknowledgement or confirm will follow.
    queue: str = ""
    size: int = 0
    received: int = 0
    properties: Any = None
    body: bytes = b""

    def add_frame(self, frame_type: int, payload: bytes, length: int) -> bool:
        """Add a content frame, and return whether the message is complete.

        `length` is the size of the payload before the capture truncated it."""
        if frame_type == HEADER:
            self.size = int.from_bytes(payload[4:12], "big")
            try:
                self.properties = BasicProperties().decode(payload[12:])
            except InvalidFrameError:
                self.properties = BasicProperties().decode(without_deep_headers(payload[12:]))
        else:
            self.received += length
            self.body += payload[: MAX_BODY_BYTES - len(self.body)]
        return self.received >= self.size

    def to_message(self) -> Message:
        message_id = (
            field_as_text(self.properties.message_id)
            or id_of(self.body, self.properties)
            or hashlib.sha256(self.body).hexdigest()[:HASH_DIGITS]
        )
        expiration_ms = field_as_text(self.properties.expiration)
        return Message(
            id=message_id,
            exchange=field_as_text(self.method.exchange),
            routing_key=field_as_text(self.method.routing_key),
            headers=self.properties.headers or {},
            body=self.body,
            expires_s=int(expiration_ms) / 1000 if expiration_ms.isdecimal() else 0.0,
            size=self.size,
        )


class PendingDeliveryTags:
    """Delivery tags that wait for an acknowledgement or a confirm."""

    def __init__(self) -> None:
        self._has_event: dict[int, bool] = {}  # By delivery tag, oldest first.

    def add(self, delivery_tag: int, has_event: bool) -> None:
        """Add a tag. `has_event` is False if the message was only counted."""
        if not delivery_tag:
            return
        self._has_event[delivery_tag] = has_event
        if len(self._has_event) > MAX_PENDING:
            for oldest in list(islice(self._has_event, MAX_PENDING // 10)):
                del self._has_event[oldest]

    def remove(self, delivery_tag: int, multiple: bool) -> tuple[tuple[int, ...], int]:
        """Remove the tags that an acknowledgement or a confirm covers.

        With `multiple`, it covers all tags up to `delivery_tag`, and the tag 0 covers every tag.
        Return the tags whose messages had an event, and the number of the others."""
        if not multiple:
            covered = [delivery_tag] if delivery_tag in self._has_event else []
        elif delivery_tag:
            covered = list(takewhile(lambda tag: tag <= delivery_tag, self._has_event))
        else:
            covered = list(self._has_event)
        with_event = tuple(tag for tag in covered if self._has_event.pop(tag))
        return with_event, len(covered) - len(with_event)


class ChannelDecoder:
    """Decodes both directions of one open channel."""

    def __init__(self, emitter: EventEmitter, connection: int, channel: int, vhost: str) -> None:
        self._emitter = emitter
        self._connection = connection
        self._channel = channel
        self._vhost = vhost
        self._last_queue = ""  # In AMQP, an empty queue name means the queue declared last.
        self._consumers: dict[Any, tuple[str, bool]] = {}  # consumer tag -> (queue, manual_ack)
        self._requests: deque[Any] = deque()  # Not answered yet. The broker answers in order.
        self._uses_confirms = False
        self._has_prefetch = False
        self._publish_tag = 0  # Counts the messages published since confirm.select.
        self._uncommitted: list[Callable[[], None]] | None = None  # None until tx.select.
        self._unconfirmed = PendingDeliveryTags()
        self._unacked = PendingDeliveryTags()
        self._partial: dict[bool, PartialMessage] = {}  # One per direction; the key is from_client.

    @property
    def has_pending_passive_declare(self) -> bool:
        """Whether the broker has yet to answer a passive declaration."""
        return bool(self._requests and getattr(self._requests[0], "passive", False))

    @property
    def pending_declaration(self) -> QueueDeclaration | None:
        """The request that the broker has to answer next, if that is a queue.declare."""
        request = self._requests[0] if self._requests else None
        if not isinstance(request, Queue.Declare):
            return None
        return QueueDeclaration(
            queue=field_as_text(request.queue),
            durable=request.durable,
            exclusive=request.exclusive,
            auto_delete=request.auto_delete,
            arguments=request.arguments or {},
        )

    # ------------------------------------------------------------ method frames

    def handle_client_method(self, method: Any) -> None:
        match method:
            case Basic.Publish():
                if self._uses_confirms:
                    self._publish_tag += 1
                self._begin_message(PartialMessage(method, self._publish_tag), from_client=True)
            case Basic.Ack():
                self._call_on_commit(
                    self._settle_deliveries, method.delivery_tag, method.multiple, "ack", False
                )
            case Basic.Nack():
                self._call_on_commit(
                    self._settle_deliveries,
                    method.delivery_tag,
                    method.multiple,
                    "nack",
                    method.requeue,
                )
            case Basic.Reject():
                self._call_on_commit(
                    self._settle_deliveries, method.delivery_tag, False, "reject", method.requeue
                )
            case Tx.Select():
                self._uncommitted = self._uncommitted or []
            case Tx.Commit() if self._uncommitted:
                # Do not wait for commit-ok: the messages may be delivered before it arrives.
                for action in self._uncommitted:
                    action()
                self._uncommitted.clear()
            case Tx.Rollback() if self._uncommitted:
                self._uncommitted.clear()
            case Basic.Recover() | Basic.RecoverAsync():
                self._settle_deliveries(0, multiple=True, verb="nack", requeue=True)
            case Confirm.Select():
                self._uses_confirms = True
            case Basic.Qos():
                self._has_prefetch = method.prefetch_count > 0
            case (
                Basic.Get()
                | Basic.Consume()
                | Basic.Cancel()
                | Exchange.Declare()
                | Exchange.Delete()
                | Exchange.Bind()
                | Exchange.Unbind()
                | Queue.Declare()
                | Queue.Delete()
                | Queue.Bind()
                | Queue.Unbind()
                | Queue.Purge()
            ):
                self._requests.append(method)
                self._complete_nowait_requests()

    def handle_broker_method(self, method: Any) -> None:
        match method:
            case Basic.Deliver():
                queue, manual_ack = self._consumers[method.consumer_tag]
                self._begin_delivery(method, queue, manual_ack)
            case Basic.GetOk():
                request = self._requests.popleft()
                self._begin_delivery(method, self._resolve_queue_name(request), not request.no_ack)
                self._complete_nowait_requests()
            case Basic.Return():
                self._begin_message(PartialMessage(method), from_client=False)
            case Basic.Ack() | Basic.Nack():
                tags, _ = self._unconfirmed.remove(method.delivery_tag, method.multiple)
                if tags:
                    self._emit_event(Confirmed, tags, isinstance(method, Basic.Ack))
            case Basic.Cancel():
                self._emit_event(ConsumerCancelled, field_as_text(method.consumer_tag))
            case (
                Basic.GetEmpty()
                | Basic.ConsumeOk()
                | Basic.CancelOk()
                | Exchange.DeclareOk()
                | Exchange.DeleteOk()
                | Exchange.BindOk()
                | Exchange.UnbindOk()
                | Queue.DeclareOk()
                | Queue.DeleteOk()
                | Queue.BindOk()
                | Queue.UnbindOk()
                | Queue.PurgeOk()
            ):
                self._complete_request(self._requests.popleft(), method)
                self._complete_nowait_requests()

    def _call_on_commit(self, action: Callable[..., None], *args: Any) -> None:
        """Call `action` when the transaction is committed, or at once if there is none."""
        if self._uncommitted is None:
            action(*args)
        elif len(self._uncommitted) < MAX_PENDING:
            self._uncommitted.append(partial(action, *args))

    def _complete_nowait_requests(self) -> None:
        """Complete `nowait` requests once all earlier requests are answered."""
        while self._requests and getattr(self._requests[0], "nowait", False):
            request = self._requests.popleft()
            self._complete_request(request, request)

    def _complete_request(self, request: Any, reply: Any) -> None:
        """Emit the event for a request that succeeded. A `nowait` request is its own reply."""
        match request:
            case Basic.Consume():
                queue = self._resolve_queue_name(request)
                self._consumers[reply.consumer_tag] = queue, not request.no_ack
                tag = field_as_text(reply.consumer_tag)
                self._emit_event(
                    ConsumerStarted, tag, queue, not request.no_ack, self._has_prefetch
                )
            case Basic.Cancel():
                self._emit_event(ConsumerCancelled, field_as_text(request.consumer_tag))
            case Basic.Get():
                pass  # The queue was empty.
            case Queue.Purge():
                self._emit_topology_change(purged=self._resolve_queue_name(request))
            case Queue.Delete():
                self._emit_topology_change(deleted=self._resolve_queue_name(request))
            case Queue.Bind():
                source = field_as_text(request.exchange), field_as_text(request.routing_key)
                self._emit_topology_change(bound=(*source, self._resolve_queue_name(request)))
            case Queue.Unbind() | Exchange.Unbind() | Exchange.Delete():
                self._emit_topology_change(unbound=True)
            case Queue.Declare():
                self._last_queue = field_as_text(reply.queue)
                if not request.passive:
                    self._emit_topology_change(
                        declared=self._last_queue,
                        durable=request.durable,
                        exclusive=request.exclusive,
                        auto_delete=request.auto_delete,
                    )
            case _ if not getattr(request, "passive", False):
                self._emit_topology_change()

    def _emit_topology_change(self, **details: Any) -> None:
        self._emitter.emit(TopologyChanged, self._connection, self._vhost, **details)

    def _resolve_queue_name(self, request: Any) -> str:
        return field_as_text(request.queue) or self._last_queue

    def _settle_deliveries(
        self, delivery_tag: int, multiple: bool, verb: str, requeue: bool
    ) -> None:
        tags, only_counted = self._unacked.remove(delivery_tag, multiple)
        self._emitter.counts["settled"] += only_counted
        if tags:
            self._emitter.emit_counts()  # A publish that was only counted may explain this ack.
            self._emit_event(Settled, tags, verb, requeue)

    # ------------------------------------------------------------ content frames

    def _begin_delivery(self, method: Any, queue: str, manual_ack: bool) -> None:
        delivery_tag = method.delivery_tag if manual_ack else 0
        self._begin_message(PartialMessage(method, delivery_tag, queue), from_client=False)

    def _begin_message(self, pending: PartialMessage, from_client: bool) -> None:
        self._partial[from_client] = pending
        if self._emitter.methods_only:
            self.drop_partial_messages()

    def drop_partial_messages(self) -> None:
        """Count and discard the partly received messages.

        Their remaining frames will not be captured.
        """
        for pending in self._partial.values():
            if isinstance(pending.method, Basic.Publish):
                self._emitter.counts["published"] += 1
                self._unconfirmed.add(pending.delivery_tag, has_event=False)
            elif not isinstance(pending.method, Basic.Return):
                self._emitter.counts["delivered"] += 1
                self._unacked.add(pending.delivery_tag, has_event=False)
        self._partial.clear()

    def handle_content_frame(
        self, from_client: bool, frame_type: int, payload: bytes, length: int
    ) -> None:
        """Add a header or body frame to its message, and emit the event when that is complete.

        The frames of a message that was already counted are ignored."""
        pending = self._partial.get(from_client)
        if not pending or not pending.add_frame(frame_type, payload, length):
            return
        del self._partial[from_client]
        method = pending.method
        message = pending.to_message()
        match method:
            case Basic.Publish():
                self._unconfirmed.add(pending.delivery_tag, has_event=True)
                persistent = pending.properties.delivery_mode == PERSISTENT_DELIVERY_MODE
                self._call_on_commit(
                    self._emit_event,
                    Published,
                    message,
                    persistent,
                    pending.delivery_tag,
                    method.mandatory,
                    self._uncommitted is not None,
                )
            case Basic.Return():
                self._emit_event(Returned, message, field_as_text(method.reply_text))
            case _:
                self._unacked.add(pending.delivery_tag, has_event=True)
                manual_ack = pending.delivery_tag > 0
                self._emit_event(
                    Delivered,
                    method.delivery_tag,
                    pending.queue,
                    method.redelivered,
                    message,
                    manual_ack,
                )

    def _emit_event(self, event_type: Callable[..., WireEvent], *args: Any) -> None:
        self._emitter.emit(event_type, self._connection, self._channel, *args)


def field_as_text(value: str | bytes | None) -> str:
    """Return a field as text. pika returns bytes for a field that is not valid UTF-8."""
    if isinstance(value, bytes):
        return value.decode(errors="replace")
    return value or ""
