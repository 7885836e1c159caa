"""Write the history of a run. Most methods are called from the threads of the proxy."""

import json
import math
import threading
import time
from collections.abc import Collection
from contextlib import suppress
from typing import Any, Protocol

from pika.spec import Basic, Exchange, Queue, Tx

from tools.judge.harness.effects import UUID, EffectsReader
from tools.judge.harness.history import (
    MAX_ENTRIES,
    Delivery,
    JournalEntry,
    RepublishedMessage,
    RunHistory,
    ScenarioEvent,
    TrafficRecording,
)
from tools.judge.harness.program import ProgramUnderTest
from tools.judge.vhost.declarations import DeclarationTracker
from tools.judge.vhost.prefixing_proxy import is_polling_request
from tools.wire.events import (
    ChannelClosed,
    Confirmed,
    ConnectionClosed,
    ConsumerStarted,
    Delivered,
    Opened,
    Published,
    Settled,
    WireEvent,
)
from tools.wire.proxy import ACK_LOST, FIRST_DELIVERY, REDELIVERY, AmqpProxy

DeliveryKey = tuple[int, int, int]  # connection, channel and delivery tag


class HasProgramAndProxy(Protocol):
    program: ProgramUnderTest
    proxy: AmqpProxy


class HistoryRecorder:
    """Records a run's history from what the sandbox, program and fake service report."""

    def __init__(
        self, declared: DeclarationTracker, effects: EffectsReader, observed: HasProgramAndProxy
    ) -> None:
        self.history = RunHistory(declared)
        self.recording = TrafficRecording()
        self.connections = 0
        self.consuming: set[str] = set()  # the queues that the newest process takes messages from
        self.active_at = 0.0
        self._effects = effects
        self._observed = observed
        self._started_at = time.perf_counter()  # on Windows, monotonic() is too coarse for an order
        self._ids: dict[bytes, str] = {}  # body -> event id
        self._effects_lock = threading.Lock()
        self._effect_seen_at = 0.0
        self._unsettled: dict[DeliveryKey, tuple[str, Delivery]] = {}
        self._unconfirmed: dict[DeliveryKey, RepublishedMessage] = {}
        self._uses_transactions = False

    @property
    def now(self) -> float:
        return time.perf_counter() - self._started_at

    def record(
        self,
        kind: str,
        text: str,
        event: str | None = None,
        at: float | None = None,
        **details: Any,
    ) -> None:
        """Add an entry to the journal, unless it is full. `details` are its other fields."""
        self.active_at = self.now
        if len(self.history.journal) < MAX_ENTRIES:
            at = self.now if at is None else at
            self.history.journal.append(JournalEntry(at, event, kind, text, **details))

    def record_new_effects(self, at: float = 0) -> None:
        """Record the new effects as having happened at `at`, by default now."""
        with self._effects_lock:
            for event, text in self._effects.read_new_effects(
                self.history.events + self.history.poison
            ):
                # The file is read after `at`, and the event may have been delivered meanwhile.
                deliveries = self.history.deliveries.get(event, [])
                is_in_order = at and all(delivery.at < at for delivery in deliveries)
                self._effect_seen_at = at if is_in_order else self.now
                self.record("effect", text, event, self._effect_seen_at)

    def find_event_id(self, body: bytes) -> str | None:
        """Return the id of the event in a message, even if the program has changed the rest."""
        if event := self._find_exact_event_id(body):
            return event
        known = set(self._ids.copy().values())
        return next(
            (event_id for event_id in map(bytes.decode, UUID.findall(body)) if event_id in known),
            None,
        )

    def _find_exact_event_id(self, body: bytes) -> str | None:
        if body in self._ids:
            return self._ids[body]
        with suppress(ValueError, RecursionError, KeyError, TypeError):
            event = json.loads(body)["id"]
            if self.history.is_of_course and event in [each.user for each in self.history.events]:
                return None  # The course's event has its user in that field.
            return None if event is None else str(event).lower()
        return None

    # ------------------------------------------------------------ the judge and its services

    def on_publish(self, event: ScenarioEvent) -> None:
        (self.history.events if event.points else self.history.poison).append(event)
        repeated = event.body in self._ids
        self._ids[event.body] = event.id
        self.recording.add_published(event.id, event.body)
        text = "publicado y confirmado otra vez" if repeated else "publicado y confirmado"
        self.record("published", text, event.id, repeated=repeated)

    def on_other_subscriber_message(self, body: bytes) -> None:
        """Record that another subscriber got one of the judge's events.

        A new event that the program has published is ignored.
        """
        if (event := self._find_exact_event_id(body)) in self._ids.copy().values():
            self.record("neighbour", "llega a la cola de otro consumidor", event)

    def on_claimed_outcome(self, event_id: str, outcome: str) -> None:
        self.record("claim", f"el programa dice {outcome[:20]!r}", event_id)

    def on_service_call(self, event_id: str, status: int) -> None:
        text = f"el servicio contesta {status}" if status else "el servicio no contesta"
        self.record("call", text, event_id, status=status)

    # ------------------------------------------------------------ SandboxListener

    def on_message(self, kind: str, body: bytes, moment: float) -> None:
        """Record a delivery or the program's answer to it.

        Effects are read first, because whatever is written by now preceded the ack.
        """
        at = self.now - (time.monotonic() - moment)
        event = self.find_event_id(body)
        if kind in (FIRST_DELIVERY, REDELIVERY):
            return self._add_delivery_to_journal(kind == REDELIVERY, event, at)
        if kind != ACK_LOST:
            self.record_new_effects(at)
            at = max(at, self._effect_seen_at)  # the main thread may have just seen the effect
        text = f"{kind} del proceso {self.history.processes}"
        self.record(kind, text if kind != ACK_LOST else "ese ack no llega al broker", event, at)

    def on_delivered(self, queue: str, body: bytes, redelivered: bool) -> None:
        """Record that the program received a message from this queue."""
        self.history.consumed_queues.add(queue)
        if self._observed.proxy.saw_unreadable:  # otherwise on_message() has recorded it
            self._add_delivery_to_journal(redelivered, self.find_event_id(body), self.now)

    def on_routed(self, queues: Collection[str], body: bytes) -> None:
        """Record that the broker routed a message of the program to these queues."""
        where = f"{len(queues)} colas" if len(queues) > 1 else "".join(queues)
        self.record(
            "copied" if queues else "unroutable",
            "publicado por el programa; "
            + (f"llega a {where}" if queues else "no llega a ninguna cola"),
            self.find_event_id(body),
        )

    def on_request(self, request: Any) -> None:
        """Record the requests that have no wire event."""
        if not is_polling_request(request):
            self.active_at = self.now
        match request:
            case Exchange.Declare() | Queue.Bind():
                is_declared = isinstance(request, Exchange.Declare) and not request.passive
                self.history.exchanges.setdefault(str(request.exchange), is_declared)
            case Basic.Consume():
                self.history.requested_queues.add(str(request.queue))
            case Basic.Get():
                self.history.requested_queues.add(str(request.queue))
                self.consuming.add(str(request.queue))
            case Tx.Select():
                self._uses_transactions = True
            case Queue.Purge() | Queue.Delete(if_empty=False):
                queue = str(request.queue)
                self.record("emptied", f"el programa vacía o borra {queue}", queue=queue)

    def on_wire_event(self, wire_event: WireEvent) -> None:
        self.recording.add_from_proxy(wire_event, self._observed.program)
        self.active_at = self.now
        if len(self.history.journal) >= MAX_ENTRIES:
            return
        match wire_event:
            case Opened():
                self.connections += 1
            case ConsumerStarted():
                self.history.requested_queues.add(wire_event.queue)
                self.consuming.add(wire_event.queue)
            case Delivered():
                self._track_delivery(wire_event)
            case Settled():
                self._mark_deliveries_settled(wire_event)
            case Published():
                self._track_republished_message(wire_event)
            case Confirmed():
                for tag in _delivery_keys(wire_event):
                    if copy := self._unconfirmed.pop(tag, None):
                        copy.confirmed_at = self.now
            case ConnectionClosed() | ChannelClosed():
                self._mark_unsettled_as_closed(wire_event)

    # ------------------------------------------------------------ deliveries and copies

    def _add_delivery_to_journal(self, redelivered: bool, event: str | None, at: float) -> None:
        verb = "entregado otra vez" if redelivered else "entregado"
        text = f"{verb} al proceso {self.history.processes}"
        self.record("delivered", text, event, at, repeated=redelivered)

    def _track_delivery(self, delivered: Delivered) -> None:
        event = self.find_event_id(delivered.message.body) or ""
        delivery = Delivery(
            self.now,
            delivered.queue,
            delivered.message.routing_key,
            self.history.processes,
            delivered.connection,
            delivered.manual_ack,
        )
        self.history.deliveries.setdefault(event, []).append(delivery)
        if delivered.manual_ack:
            tag = delivered.connection, delivered.channel, delivered.delivery_tag
            self._unsettled[tag] = event, delivery

    def _mark_deliveries_settled(self, settled: Settled) -> None:
        outcome = "ack" if settled.verb == "ack" else "requeue" if settled.requeue else "reject"
        for tag in _delivery_keys(settled):
            if not (unsettled := self._unsettled.pop(tag, None)):
                continue
            event, delivery = unsettled
            if outcome == "reject":
                topology = self.history.declared.build_topology()
                queue = delivery.queue
                key = delivery.routing_key
                if target := topology.dead_letter_target(queue, key, rejected=True):
                    moved = RepublishedMessage(
                        self.now, (target,), settled.connection, confirmed_at=self.now
                    )
                    self.history.copies.setdefault(event, []).append(moved)
            delivery.transaction = self._transaction_id(settled)
            delivery.settled_at = self.now
            delivery.outcome = outcome

    def _track_republished_message(self, published: Published) -> None:
        message = published.message
        self.record_new_effects()
        copy = RepublishedMessage(
            self.now,
            self.history.declared.route(message.exchange, message.routing_key, message.headers),
            published.connection,
            published.persistent,
            message.expires_s,
            math.inf if published.delivery_tag else None,
            self._transaction_id(published),
        )
        if published.delivery_tag:
            tag = published.connection, published.channel, published.delivery_tag
            self._unconfirmed[tag] = copy
        self.history.copies.setdefault(self.find_event_id(message.body) or "", []).append(copy)

    def _mark_unsettled_as_closed(self, closed: ConnectionClosed | ChannelClosed) -> None:
        for tag, (_, delivery) in self._unsettled.copy().items():
            connection, channel, _ = tag
            if connection == closed.connection and channel == getattr(closed, "channel", channel):
                self._unsettled.pop(tag, None)
                delivery.settled_at = self.now
                delivery.outcome = "closed"

    def _transaction_id(self, wire_event: WireEvent) -> float:
        """Return the id of the wire event's commit, or 0 without transactions.

        The id is the time of the commit, which the decoder gives to all of its events.
        """
        return wire_event.at if self._uses_transactions else 0


def _delivery_keys(wire_event: Settled | Confirmed) -> list[DeliveryKey]:
    return [(wire_event.connection, wire_event.channel, tag) for tag in wire_event.delivery_tags]
