"""The tracker, which turns wire events and the broker's counts into log entries."""

from collections import deque
from collections.abc import Callable
from operator import attrgetter
from typing import Any

from common.exchange import retry_delay_s
from tools.trace.handlers.deliveries import DeliveryTracker
from tools.trace.handlers.inference import BrokerReconciler
from tools.trace.handlers.publishing import PublishTracker
from tools.trace.handlers.republishing import RepublishDetector
from tools.trace.log import risks, sentences
from tools.trace.log.entries import LOST, LogEntry
from tools.trace.log.refusals import BrokerRefusal
from tools.trace.polls.polling import QueueCounts
from tools.trace.state.copies import MessageCopy
from tools.trace.state.tracker_state import TrackerState
from tools.trace.vhost.control_traffic import is_celery_control_event
from tools.trace.vhost.topology import DIRECT_REPLY_TO, Topology, UnknownRoute
from tools.wire import events
from tools.wire.events import Published, TrafficCounted, WireEvent

BUSY_WINDOW_S = 1.0  # The tracker is busy for this long after a TrafficCounted event.
# On a slow machine, events reach the tracker late. After an event that lagged by more than
# MAX_LAG_S, the tracker is considered to be behind until no event has arrived for CATCH_UP_S.
MAX_LAG_S = 0.3
CATCH_UP_S = 1.0
TOPOLOGY_TIMEOUT_S = 2.0  # How long an event waits for a listing with the changes before it.


class MessageTracker:
    """Follows the messages of one vhost, and calls `on_entry` for each Step and Snapshot.

    A publish cannot always be routed at once. The client may have just declared its first queues,
    which the management API has not listed yet, or the broker may be frozen. The copy then appears
    at the exchange, and this event and the later ones are deferred so that they stay in order. A
    rejection is routed too, so it waits for the listing in the same way."""

    def __init__(self, vhost: str, on_entry: Callable[[LogEntry], None]) -> None:
        self.state = TrackerState(on_entry)
        self.inference = BrokerReconciler(self.state)
        self._republishing = RepublishDetector(self.state)
        self._publishing = PublishTracker(self.state, self._republishing)
        self._deliveries = DeliveryTracker(self.state, self.inference)
        self._vhost = vhost
        self._ignored_connections = set[int]()  # Connections to other vhosts.
        self._last_event_handled_at = 0.0
        self._last_event_lag_s = 0.0
        # Each deferred publish is stored with the copy that is displayed at the exchange.
        self._deferred = deque[tuple[WireEvent, MessageCopy | None]]()
        self._new_bindings = set[tuple[str, str, str]]()  # Those made since the last full listing.
        self._recent_counts = deque[TrafficCounted]()  # Those of the last BUSY_WINDOW_S.
        processes = self.state.processes
        self._immediate_handlers: dict[type, Callable[[Any], object]] = {
            events.Opened: self._on_connection_opened,
            events.RequestRefused: self._on_refused,
            events.Delivered: self._republishing.record_delivery,
            events.ConnectionClosed: self._on_consumers_ended,
            events.Unreadable: processes.on_unreadable_connection,
            events.ChannelClosed: self._on_consumers_ended,
            events.ConsumerStarted: processes.on_consuming,
            events.ConsumerCancelled: self._on_consumers_ended,
            events.TopologyChanged: self._on_topology_changed,
            events.TrafficCounted: self._on_traffic_counted,
            events.BrokerGone: self._on_broker_gone,
            events.BrokerBack: self._on_broker_back,
        }
        self._deferrable_handlers: dict[type, Callable[[Any], object]] = {
            events.Published: self._publishing.on_published,
            events.Confirmed: self._publishing.on_confirmed,
            events.Returned: self._publishing.on_returned,
            events.Delivered: self._deliveries.on_delivered,
            events.Settled: self._deliveries.on_settled,
            events.ChannelClosed: self._on_channels_closed,
            events.ConnectionClosed: self._on_channels_closed,
            events.Blocked: self._publishing.on_blocked,
        }

    # ------------------------------------------------------------ input

    def handle(self, event: WireEvent, at: float | None = None) -> None:
        """Handle a wire event. `at` is the current time, by default the time of the event."""
        self._last_event_handled_at = at or event.at
        self._last_event_lag_s = self._last_event_handled_at - event.at
        if event.connection in self._ignored_connections:
            if isinstance(event, events.ConnectionClosed):
                self._ignored_connections.discard(event.connection)
            return
        if is_celery_control_event(event):
            return
        event_type = type(event)
        if event_type in self._immediate_handlers:
            self._immediate_handlers[event_type](event)
        if event_type not in self._deferrable_handlers:
            return
        if not self._deferred and not self._should_defer_event(event):
            self._note_if_overtaken(event)
            self._deferrable_handlers[event_type](event)
        elif isinstance(event, Published):
            self._deferred.append((event, self._publishing.show_deferred_publish(event)))
        else:
            self._deferred.append((event, None))

    def handle_topology(self, topology: Topology, at: float) -> None:
        """Handle a new listing of the broker's queues and bindings."""
        self.inference.handle_topology(topology, at)
        if self.state.is_topology_current_at(at):
            self._new_bindings.clear()
        self._handle_deferred_events(at)

    def handle_counts(self, counts: QueueCounts, at: float) -> None:
        """Handle the broker's message counts.

        While the tracker is busy or behind, a message that seems to be missing was probably
        delivered, so the counts are not compared with the copies."""
        is_behind = bool(self._deferred) or (
            self._last_event_lag_s > MAX_LAG_S and at < self._last_event_handled_at + CATCH_UP_S
        )
        self.inference.handle_counts(
            counts, at, compare=not self.is_traffic_heavy and not is_behind
        )

    def apply_timeouts(self, at: float) -> None:
        """Apply the timeouts that have expired by this time."""
        self._publishing.expire_and_unblock_messages(at)
        self._handle_deferred_events(at)
        if self.is_traffic_heavy:
            while self._recent_counts and self._recent_counts[0].at < at - BUSY_WINDOW_S:
                self._recent_counts.popleft()
            self.state.rates = self.message_rates()
            if not self._recent_counts:
                self.inference.untrack_uncertain_messages(at)

    def _note_if_overtaken(self, event: WireEvent) -> None:
        if isinstance(event, (Published, events.Delivered)) and event.at < self.state.counted_at:
            self.state.has_overtaken_count = True

    # ------------------------------------------------------------ deferred events

    def _should_defer_event(self, event: WireEvent) -> bool:
        """Return whether the event is a publish or a rejection that cannot be routed yet.

        Most programs declare what exists already, so a publish waits only if the last listing is
        known to be out of date for it."""
        state = self.state
        if isinstance(event, Published):
            if state.broker == "frozen":
                return True
            if state.is_topology_current_at(event.at):
                return False
            return (
                state.has_removal_since_last_poll
                or self._has_binding_since_last_poll(event.message.exchange)
                or not self._has_route(event.message)
            )
        is_rejection = isinstance(event, events.Settled) and event.is_rejection
        return is_rejection and not state.is_topology_current_at(event.at)

    def _has_binding_since_last_poll(self, exchange: str) -> bool:
        bindings = self.state.topology.bindings
        listed = {(binding.source, binding.routing_key, binding.target) for binding in bindings}
        return any(source == exchange for source, _, _ in self._new_bindings - listed)

    def _has_route(self, message: events.Message) -> bool:
        if message.routing_key.startswith(DIRECT_REPLY_TO):
            return True
        try:
            topology = self.state.topology
            return bool(topology.route(message.exchange, message.routing_key, message.headers))
        except UnknownRoute:
            return False

    def _handle_deferred_events(self, at: float) -> None:
        """Handle the events that can be routed now, and those that have waited too long."""
        while self._deferred and self.state.broker == "up":
            event, copy = self._deferred[0]
            if self._should_defer_event(event) and at <= event.at + TOPOLOGY_TIMEOUT_S:
                return
            self._deferred.popleft()
            self._note_if_overtaken(event)
            if isinstance(event, Published):
                self._publishing.on_published(
                    event, copy, self._queues_that_delivered(event.message)
                )
            else:
                self._deferrable_handlers[type(event)](event)

    def _queues_that_delivered(self, message: events.Message) -> tuple[str, ...]:
        """Return the queues of a message's deferred deliveries, in order and without duplicates.

        The id alone is not enough, because equal bodies without a message_id share one."""
        identity = attrgetter("id", "exchange", "routing_key")
        queues = [
            event.queue
            for event, _ in self._deferred
            if isinstance(event, events.Delivered) and identity(event.message) == identity(message)
        ]
        return tuple(dict.fromkeys(queues))

    def _discard_deferred_events(self, at: float) -> None:
        """Discard what clients sent to a frozen broker that then died without reading it."""
        while self._deferred:
            event, copy = self._deferred.popleft()
            if copy:
                publisher = self.state.processes.get_by_connection(event.connection).name
                self.state.finish_tracking(
                    copy, LOST, sentences.describe_unread_publish(publisher), at
                )
            elif isinstance(event, events.ConnectionClosed):
                self._on_channels_closed(event)

    # ------------------------------------------------------------ client events

    def _on_connection_opened(self, event: events.Opened) -> None:
        if event.vhost == self._vhost:
            self.state.processes.on_connection_opened(event, is_ours=event.pid in self.state.ours)
            if self.state.refusal and self.state.refusal.is_resolved_by_login(event):
                self.state.refusal = None
        else:
            self._ignored_connections.add(event.connection)

    def _on_refused(self, event: events.RequestRefused) -> None:
        """Store a refusal for the page, except for the kit's programs, which explain their own."""
        process = self.state.processes.get_refused_process(event)
        if process.is_foreign:
            self.state.refusal = BrokerRefusal(process.name, event)

    def _on_consumers_ended(
        self, event: events.ConnectionClosed | events.ChannelClosed | events.ConsumerCancelled
    ) -> None:
        """Forget the consumers that end with this event, and note the queues that end with them."""
        processes = self.state.processes
        removals = self.state.removals
        consumed = processes.consumer_counts().keys()
        if isinstance(event, events.ConnectionClosed):
            processes.on_connection_closed(event)
            removals.on_connection_closed(event.connection, event.at)
        elif isinstance(event, events.ChannelClosed):
            processes.on_channel_closed(event)
        else:
            processes.on_cancelled(event)
        removals.on_last_consumer_left(consumed - processes.consumer_counts().keys(), event.at)

    def _on_channels_closed(self, event: events.ConnectionClosed | events.ChannelClosed) -> None:
        """Release the unacknowledged deliveries, and stop waiting for publisher confirms."""
        if isinstance(event, events.ChannelClosed):
            channel = event.channel
            cause = "channel"
        else:
            channel = None
            cause = self.state.processes.classify_disconnect(event)
        unacked = self.state.copies.unacked_on_connection(event.connection, channel)
        self.inference.release_unacked(unacked, cause, event.at)
        self._publishing.on_channels_closed(event.at, event.connection, channel)

    def _on_topology_changed(self, event: events.TopologyChanged) -> None:
        self.state.topology_changed_at = max(self.state.topology_changed_at, event.at)
        process = self.state.processes.get_by_connection(event.connection)
        self.state.removals.on_topology_changed(event, process.is_board)
        if event.declared:
            broken = risks.rules_broken_by_queue(event.durable, event.exclusive, event.auto_delete)
            process.record_loss_risks(broken, event.declared)
        if event.bound:
            self._new_bindings.add(event.bound)
        if event.purged:
            self.inference.purged_at[event.purged] = event.at
        self.inference.restarts.forget(event.purged or event.deleted)
        if retry_delay_s(event.declared):
            self.state.rows.declared_at[event.declared] = event.at

    # ------------------------------------------------------------ broker events

    def _on_broker_gone(self, event: events.BrokerGone) -> None:
        if event.frozen:
            self.state.broker = "frozen"
            return
        if self.state.broker == "frozen":
            self._discard_deferred_events(event.at)
        self.state.broker = "down"
        self.state.processes.on_broker_stopped(event.at)
        self.inference.on_broker_stopped(event.at)

    def _on_broker_back(self, event: events.BrokerBack) -> None:
        if self.state.broker == "down":
            self.state.processes.on_broker_started(event.at)
            self.inference.restarts.on_broker_started(event.orderly_stop_at)
        self.state.broker = "up"
        self.state.topology_changed_at = event.at

    # ------------------------------------------------------------ heavy traffic

    @property
    def is_traffic_heavy(self) -> bool:
        """Whether the traffic is so heavy that messages are counted instead of decoded."""
        return bool(self._recent_counts)

    def message_rates(self) -> dict[str, float]:
        """Return the messages per second while the tracker is busy, or else an empty dict."""
        if not self.is_traffic_heavy:
            return {}
        return {
            name: sum(getattr(counted, name) for counted in self._recent_counts) / BUSY_WINDOW_S
            for name in ("published", "delivered", "settled")
        }

    def _on_traffic_counted(self, event: TrafficCounted) -> None:
        was_heavy = self.is_traffic_heavy
        self._recent_counts.append(event)
        if event.published:
            self.state.unseen_publish_at = event.at
        self.state.rates = self.message_rates()
        if not was_heavy:  # If the tracker is behind, the count has expired by the next tick.
            self.state.emit_snapshot(event.at)
