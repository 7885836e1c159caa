"""Replay a recording through the board's tracker, to get the entries that the page shows.

The broker's counts are derived from the recording too, because no other client consumes from the
sandbox.
"""

from collections import Counter
from contextlib import suppress
from dataclasses import replace
from math import inf

from common import exchange
from tools.judge.harness.harness import Harness
from tools.judge.harness.history import JUDGE_CONNECTION, VHOST, BindingChanged
from tools.judge.vhost.sandbox import QUEUE, PrivateVhost
from tools.trace.log.entries import LogEntry
from tools.trace.polls.listing import fetch_topology
from tools.trace.polls.polling import QueueCounts
from tools.trace.tracker import MessageTracker
from tools.trace.vhost.topology import Binding, BrokerQueue, Topology, build_assumed_topology
from tools.wire.events import Confirmed, ConnectionClosed, Delivered, Published, WireEvent

SNAPSHOT_INTERVAL_S = 0.1


def build_trace_entries(harness: Harness) -> list[LogEntry]:
    """Return the board's entries for the run, up to when the judge ended the program."""
    wire_events = harness.recording.events.copy()
    while isinstance(wire_events[-1], ConnectionClosed) and not harness.history.program_exited:
        wire_events.pop()
    return _replay_wire_events(
        wire_events, *_topology_with_and_without_bindings(harness, wire_events)
    )


def _replay_wire_events(
    wire_events: list[WireEvent], bound: Topology, unbound: Topology
) -> list[LogEntry]:
    """Feed the wire events to a new tracker, and return its entries.

    `bound` and `unbound` are the topology with and without its bindings.
    """
    entries: list[LogEntry] = []
    tracker = MessageTracker(VHOST, entries.append)
    shown_at = 0.0
    tracker.state.emit_snapshot(wire_events[0].at)
    tracker.handle_topology(bound, wire_events[0].at)
    for wire_event in wire_events:
        tracker.apply_timeouts(wire_event.at)
        if tracker.inference.expects_count_change(wire_event.at):
            tracker.handle_counts(_simulate_queue_counts(tracker, wire_event.at), wire_event.at)
        if isinstance(wire_event, BindingChanged):
            tracker.handle_topology(bound if wire_event.is_bound else unbound, wire_event.at)
        tracker.handle(wire_event)
        if isinstance(wire_event, Published) and wire_event.connection == JUDGE_CONNECTION:
            # The judge waits for each confirm. That goes into its totals, and needs no step.
            channel, tags = wire_event.channel, (wire_event.delivery_tag,)
            confirm = Confirmed(wire_event.at, JUDGE_CONNECTION, channel, tags, True)
            tracker.state.publishes.on_confirmed(confirm)
        if wire_event.at > shown_at + SNAPSHOT_INTERVAL_S:
            shown_at = wire_event.at
            tracker.state.emit_snapshot(wire_event.at)
    return entries


def _simulate_queue_counts(tracker: MessageTracker, at: float) -> QueueCounts:
    """Return what the broker would have counted at that time.

    By then it had requeued the deliveries of a dead process, and dead-lettered expired messages.
    """
    state = tracker.state
    ready = Counter(
        copy.queue
        for copy in state.copies.all()
        if (copy.release_cause or not copy.delivery) and not 0 < copy.due < at
    )
    return QueueCounts(at, {queue: ready[queue] for queue in state.topology.queues}, {})


def _topology_with_and_without_bindings(
    harness: Harness, wire_events: list[WireEvent]
) -> tuple[Topology, Topology]:
    """Return the topology that this program uses, with and without its bindings."""
    exchange_types = {exchange.EXCHANGE: "fanout"}
    if not isinstance(harness.sandbox, PrivateVhost):
        topology = harness.history.declared.build_topology()
        return topology, Topology(topology.queues.values(), exchange_types, asked_at=inf)
    taken_from = {
        wire_event.queue for wire_event in wire_events if isinstance(wire_event, Delivered)
    }
    sent_to = {
        wire_event.message.routing_key
        for wire_event in wire_events
        if isinstance(wire_event, Published)
    }
    others = (
        {queue.name for queue in exchange.topology(harness.settings)}
        - taken_from
        - sent_to
        - {queue.name for queue in exchange.topology(harness.settings, QUEUE)}
    )
    topology = build_assumed_topology(harness.settings, inf, "", QUEUE)
    with suppress(OSError):  # the broker may be down
        address = harness.sandbox.node.management.address
        topology = fetch_topology(replace(harness.settings, management_url=address), inf, others)
    topology.queues = {
        name: queue for name, queue in topology.queues.items() if not queue.exclusive
    }
    if gone := taken_from - topology.queues.keys():  # deleted when the program ended
        bound = topology.queues_bound_to(exchange.EXCHANGE) | gone
        topology = Topology(
            [*topology.queues.values(), *map(BrokerQueue, gone)],
            exchange_types,
            [Binding(exchange.EXCHANGE, "", name) for name in bound],
            asked_at=inf,
        )
    return topology, Topology(topology.queues.values(), exchange_types, asked_at=inf)
