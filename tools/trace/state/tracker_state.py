"""The tracker's current state, and the log entries that report its changes.

A change to a copy is emitted as a Step. Any other change is emitted as a Snapshot.
"""

import math
from collections import Counter, deque
from collections.abc import Callable
from dataclasses import astuple, replace
from itertools import count
from operator import add
from typing import NamedTuple

from common.exchange import DEAD_LETTER_QUEUE
from terminal.config import EXCHANGE
from tools.trace.log import sentences
from tools.trace.log.entries import (
    DEAD,
    GONE,
    HELD,
    PUBLISHED,
    QUEUED,
    REJECTED,
    UNKNOWN,
    WAITING,
    ClientProgram,
    LogEntry,
    Queue,
    RestartLosses,
    RoutingLink,
    Snapshot,
)
from tools.trace.log.messages import EventSummaryCache
from tools.trace.log.refusals import BrokerRefusal, RefusalExplanation
from tools.trace.polls.polling import LISTING_DELAY_S
from tools.trace.state import links, risk_list
from tools.trace.state.clients import Processes
from tools.trace.state.copies import DeliveryKey, MessageCopy, MessageCopyIndex
from tools.trace.state.departures import QueueDeparture
from tools.trace.state.process import ClientProcess
from tools.trace.state.publisher_totals import PublishHistory
from tools.trace.state.queue_names import GeneratedQueueLabeler
from tools.trace.state.removals import TopologyRemovalTracker
from tools.trace.state.rows import QueueRowBuilder
from tools.trace.vhost.topology import Topology

REFUSAL_DISPLAY_S = 60  # How long the page says that the broker has refused a program.
# Before it deletes a queue, the board itself consumes from it for a moment, without the relay.
UNSEEN_CONSUMER_GRACE_S = 3.0


class EventFormatHint(NamedTuple):
    text: str = ""  # Snapshot.format_hint
    other_format: str = ""  # Snapshot.other_format
    at: float = 0.0


class TrackerState:
    """What the tracker knows about one vhost. It calls `on_entry` for each log entry."""

    def __init__(self, on_entry: Callable[[LogEntry], None]) -> None:
        self.topology = Topology()
        self.topology_changed_at = 0.0  # When a client last declared or deleted something.
        self.removals = TopologyRemovalTracker()
        self.processes = Processes()
        self.copies = MessageCopyIndex()
        self.publishes = PublishHistory()
        self.subjects = EventSummaryCache()
        self.broker = "up"  # Snapshot.broker
        self.rates: dict[str, float] = {}  # Snapshot.rates; empty unless the traffic is too heavy.
        self.unseen_publish_at = -math.inf  # When a publish was last only counted.
        self.has_missed_messages = False  # Snapshot.has_missed_messages
        self.ours = set[int]()  # Ids of the processes that the board started.
        self.slow = set[int]()  # Ids of the processes that the board slows down.
        self.refusal: BrokerRefusal | None = None  # The latest one.
        self.format_hint: EventFormatHint | None = None  # About the kit's latest event.
        self._format_failed_at: dict[str, float] = {}  # By format: when a program last refused it.
        self.login: tuple[str, str] | None = None  # A user and password that the page may show.
        self.counted_at = -math.inf  # When the broker's last count arrived.
        # A publish or a delivery from before that has come since, and may be in `ready` twice.
        self.has_overtaken_count = False
        # By queue:
        self.last_count = Counter[str]()  # The ready messages that the broker last counted.
        self.ready = Counter[str]()  # That count, adjusted by the events since then.
        # How many messages the counts lack while a copy awaits one. `ready` forgets that, because
        # each count replaces it. It is negative after a count that had more than expected.
        self.shortfalls = Counter[str]()
        self.delivered_at: dict[
            str, float
        ] = {}  # Its last delivery, if one has followed the count.
        self.consumers: dict[str, int] = {}  # The broker's last count.
        self.unseen_consumers = Counter[str]()  # Those of them that the wire has not shown.
        self.unseen_since: dict[str, float] = {}  # Since when every count has had such a consumer.
        # Queue.restart_counts of the queues that no message has entered since the broker stopped.
        self.restart_counts: dict[str, tuple[int, ...]] = {}
        self.restart_losses: dict[str, RestartLosses] = {}  # Snapshot.restart_losses
        self.uncounted_losses = set[str]()  # Queues that may have had some since the last snapshot.

        self._on_entry = on_entry
        self._entry_numbers = count(1)
        self._queue_names = GeneratedQueueLabeler()
        self.rows = QueueRowBuilder(self._queue_names)
        self._last_snapshot: Snapshot | None = None  # Without its number and time.
        self._last_untracked = deque[Counter[tuple[str, str]]](maxlen=2)  # Of the last snapshots.
        self._snapshot_version: tuple[int, float] | None = None  # None forces a new snapshot.

    def is_topology_current_at(self, at: float) -> bool:
        """Return whether the topology includes all changes that clients made before that time."""
        changed_at = min(at, max(self.topology_changed_at, self.removals.last_at))
        return self.topology.asked_at > changed_at + LISTING_DELAY_S

    def is_missing_route_certain(self, at: float) -> bool:
        """Return whether a route that the topology lacks was missing at that time too."""
        last_removal_at = max(self.removals.last_at, self.removals.unexplained_at)
        return self.is_topology_current_at(at) and last_removal_at <= at

    @property
    def has_removal_since_last_poll(self) -> bool:
        return self.topology.asked_at <= self.removals.last_at + LISTING_DELAY_S

    def has_consumer(self, queue: str, at: float) -> bool:
        return self.processes.has_consumer(queue, at) or self.unseen_consumers[queue] > 0

    def record_possible_format_error(self, copy: MessageCopy, at: float) -> None:
        """Set the format hint after a program outside the kit has failed with an event.

        This applies only to events that the kit's publisher has sent.
        """
        publisher = self.processes.get(copy.publisher)
        if publisher and publisher.label == "events_publisher_levels.py":
            was_flat = copy.subject.is_flat
            failed, other = ("flat", "cloudevents") if was_flat else ("cloudevents", "flat")
            self._format_failed_at[failed] = at
            if at < self._format_failed_at.get(other, -math.inf) + REFUSAL_DISPLAY_S:
                self.format_hint = EventFormatHint(
                    sentences.describe_both_formats_failed(copy.consumer_name), "", at
                )
            else:
                text = sentences.describe_event_format_failure(copy.consumer_name, was_flat)
                self.format_hint = EventFormatHint(text, other, at)

    def count_untracked_message(self, queue: str) -> None:
        """Count a message that enters a queue when there is no capacity to track it."""
        self._count_arrival(queue)

    def _count_arrival(self, queue: str) -> None:
        self.ready[queue] += 1
        self.restart_counts.pop(queue, None)  # They no longer explain what the queue holds.

    def report_losses(self, queue: str, losses: RestartLosses, at: float) -> None:
        """Tell the page what a count has lacked. Call it before the steps of those copies."""
        if losses != RestartLosses():
            earlier = self.restart_losses.get(queue, RestartLosses())
            self.restart_losses[queue] = RestartLosses(*map(add, astuple(earlier), astuple(losses)))
        self.emit_snapshot(at)

    # ------------------------------------------------------------ steps

    def emit_log_step(
        self,
        copy: MessageCopy,
        why: str,
        at: float,
        reason: str = "",
        via: tuple[RoutingLink, ...] = (),
    ) -> None:
        if self._snapshot_version != self._current_snapshot_version():
            self.emit_snapshot(at)  # The page must know the queue or program that the step names.
        why = self._queue_names.replace_generated_names(why)
        self._on_entry(copy.to_log_step(next(self._entry_numbers), why, at, reason, via))

    def move_to_exchange(self, copy: MessageCopy, why: str, at: float) -> None:
        self._decrement_ready(copy)
        self.copies.clear_location(copy)
        copy.state = PUBLISHED
        copy.location = "exchange"
        copy.since = at
        self.emit_log_step(copy, why, at)

    def move_to_queue(
        self,
        copy: MessageCopy,
        queue: str,
        why: str,
        at: float,
        redelivered: bool = False,
        reason: str = "",
    ) -> None:
        """Put the copy in a queue. With `redelivered`, its next delivery is not its first."""
        self._decrement_ready(copy)
        via, copy.via = copy.via, ()
        self.copies.enqueue(copy, queue)
        self._count_arrival(queue)
        copy.location = f"queue:{queue}"
        copy.since = at
        copy.release_cause = ""
        copy.due = 0.0
        is_dead_letter = copy.has_failed and self.topology.receives_dead_letters(queue)
        if is_dead_letter or self.topology.is_dead_letter_queue(queue):
            copy.state = DEAD
        elif self.topology.is_retry_queue(queue):
            if self.rows.record_retry_queue_arrival(self.topology, queue, is_retry=not via, at=at):
                self._snapshot_version = None
            copy.state = WAITING
            copy.due = at + self.topology.message_ttl_s(queue)
        else:
            copy.state = QUEUED
        copy.redelivered = redelivered and copy.state == QUEUED
        self.emit_log_step(copy, why, at, reason, via)

    def dead_letter_or_drop(self, copy: MessageCopy, departure: QueueDeparture, at: float) -> None:
        """Move the copy to the queues that it is dead-lettered to, or stop tracking it."""
        if departure.targets is None:
            self.finish_tracking(copy, GONE, departure.why, at, UNKNOWN)
        elif not departure.targets:
            self._record_message_loss(copy, departure, at)
            self.finish_tracking(copy, departure.state, departure.why, at, departure.reason)
        else:
            first, *others = departure.targets
            copies = {first: copy}
            for queue in others:
                if self.copies.has_capacity_for_queue(queue):
                    copies[queue] = self.copies.duplicate(copy)
            for queue, dead_letter in copies.items():
                self._dead_letter(dead_letter, queue, departure, at)

    def _dead_letter(
        self, copy: MessageCopy, queue: str, departure: QueueDeparture, at: float
    ) -> None:
        copy.via = links.dead_letter_path(self.topology, copy, queue)
        copy.has_failed = True
        copy.expires_s = 0.0  # Dead-lettering removes the expiration property.
        copy.routing_key, copy.headers = self.topology.dead_letter_key_and_headers(
            copy.queue, copy.routing_key, copy.headers, rejected=departure.reason == REJECTED
        )
        self.move_to_queue(copy, queue, departure.why, at, reason=departure.reason)

    def _record_message_loss(self, copy: MessageCopy, departure: QueueDeparture, at: float) -> None:
        if not departure.loss:
            return
        if departure.loss.is_loss and copy.holder:  # Its consumer has rejected it.
            copy.holder.record_loss_risks([departure.loss], copy.queue)
        else:
            self.processes.record_message_loss(departure.loss, copy.queue, copy.publisher, at)

    def move_to_consumer(
        self, copy: MessageCopy, process: ClientProcess, delivery: DeliveryKey, why: str, at: float
    ) -> None:
        """Give the copy to a consumer, which has yet to acknowledge it."""
        self._decrement_ready(copy)
        self.copies.mark_delivered(copy, delivery)
        copy.state = HELD
        copy.location = f"program:{process.program_id(copy.queue)}"
        copy.since = at
        copy.due = 0.0
        copy.holder = process
        self.emit_log_step(copy, why, at)

    def finish_tracking(
        self, copy: MessageCopy, final_state: str, why: str, at: float, reason: str = ""
    ) -> None:
        """Emit the copy's last step and stop tracking it. `final_state` is one of LEAVING."""
        self._decrement_ready(copy)
        self.copies.remove(copy)
        copy.state = final_state
        copy.due = 0.0
        self.emit_log_step(copy, why, at, reason)

    def _decrement_ready(self, copy: MessageCopy) -> None:
        if copy.state in (QUEUED, WAITING, DEAD):
            self.ready[copy.queue] -= 1

    # ------------------------------------------------------------ snapshots

    def emit_snapshot(self, at: float) -> None:
        """Emit a snapshot if it differs from the last one.

        It is also repeated until two consecutive snapshots agree on the untracked messages, because
        the page displays them only then. A copy that is no longer followed becomes one of them."""
        self._snapshot_version = self._current_snapshot_version()
        programs = tuple(
            map(
                self._mark_if_dead_letter_viewer,
                self.processes.displayed_programs(at, self.ours, self.slow),
            )
        )
        refusal = self._explain_refusal(at)
        hint = self.format_hint
        if not hint or at >= hint.at + REFUSAL_DISPLAY_S:
            hint = EventFormatHint()
        queues = self.rows.build(
            self.topology,
            programs,
            self._displayed_ready_counts(),
            self._unacked_counts(),
            self.restart_counts,
            risk_list.queues_with_losses(self.processes.all(), at),
        )
        queues = tuple(
            replace(queue, has_unseen_consumer=self._has_unseen_consumer(queue.name, at))
            for queue in queues
        )
        drawn_links = links.build_routing_links(
            self.topology, queues, self._default_exchange_targets(queues, at)
        )
        rename = self._queue_names.replace_generated_names
        snapshot = Snapshot(
            n=0,
            at=0,
            broker=self.broker,
            exchange=EXCHANGE,
            queues=queues,
            programs=programs,
            busy=bool(self.rates),
            rates=self.rates,
            notice=self._most_important_notice(),
            exchanges=links.displayed_exchanges(
                self.topology,
                drawn_links,
                programs,
                queues,
                lambda name: self._is_exchange_missing(name, at),
            ),
            links=drawn_links,
            risks=risk_list.build_risk_entries(self.processes.all(), self.topology, at, rename),
            refusal=refusal.text,
            name_taken=refusal.name_taken,
            refusal_details=refusal.details,
            format_hint=hint.text,
            other_format=hint.other_format,
            sent=self.publishes.summarize_publishers({program.id for program in programs}),
            has_missed_messages=self.has_missed_messages,
            crowded_queues=self._crowded_queues(),
            restart_losses=dict(self.restart_losses),
        )
        self.has_missed_messages = False
        self.uncounted_losses.clear()
        untracked = self._count_untracked_messages(snapshot)
        is_displayed = all(untracked <= earlier for earlier in self._last_untracked)
        if snapshot != self._last_snapshot or not is_displayed:
            self._last_untracked.append(untracked)
            self._last_snapshot = snapshot
            self._on_entry(replace(snapshot, n=next(self._entry_numbers), at=at))

    def _displayed_ready_counts(self) -> Counter[str]:
        """Return `ready`, but no more than the broker's count if that may include the arrivals."""
        return self.ready & self.last_count if self.has_overtaken_count else self.ready

    def _crowded_queues(self) -> tuple[str, ...]:
        """Return the queues that are full and have untracked messages, or may have lost some.

        At any other time, the broker's count may only be ahead of the copies for a moment."""
        full = {
            queue
            for queue, ready in self.ready.items()
            if not self.copies.has_capacity_for_queue(queue)
            and ready > len(self.copies.ready_in_queue(queue))
        }
        return tuple(sorted(full | self.uncounted_losses))

    def _is_exchange_missing(self, name: str, at: float) -> bool:
        """Return whether an unlisted exchange does not exist, rather than being too new."""
        displayed = self._last_snapshot.exchanges if self._last_snapshot else ()
        was_displayed = any(exchange.name == name for exchange in displayed)
        return not self.topology.problem and (was_displayed or self.is_topology_current_at(at))

    def _has_unseen_consumer(self, name: str, at: float) -> bool:
        queue = self.topology.queues.get(name)
        if queue and queue.exclusive and self.broker != "down":
            # Only the listing counts its consumers, and it may still count one that has left.
            return queue.has_consumers and not self.removals.has_seen(name)
        return at > self.unseen_since.get(name, math.inf) + UNSEEN_CONSUMER_GRACE_S

    def _current_snapshot_version(self) -> tuple[int, float]:
        """Return a value that changes whenever the programs or the queues may have changed."""
        return self.processes.version, self.topology.asked_at

    def _mark_if_dead_letter_viewer(self, program: ClientProgram) -> ClientProgram:
        """Return the program, as a viewer if it consumes from the kit's dead letter queue."""
        is_kit_queue = not program.foreign or self.topology.is_kit_queue(program.queue)
        if program.queue == DEAD_LETTER_QUEUE and is_kit_queue:
            return replace(program, role="viewer")
        return program

    def _explain_refusal(self, at: float) -> RefusalExplanation:
        """Explain the refusal, and forget it once the queue that was in the way is gone.

        Otherwise it would return with the next queue of that name."""
        if not self.refusal or at >= self.refusal.event.at + REFUSAL_DISPLAY_S:
            return RefusalExplanation()
        explanation = self.refusal.explain(self.topology, self.login)
        if not explanation.text and self.is_topology_current_at(self.refusal.event.at):
            self.refusal = None
        return explanation

    def _count_untracked_messages(self, snapshot: Snapshot) -> Counter[tuple[str, str]]:
        """Return how many messages have no copy, by queue and state."""
        untracked = Counter[tuple[str, str]]()
        for main in snapshot.queues:
            for queue in main, *main.retries:
                name = queue.name
                untracked[name, QUEUED] = queue.ready - len(self.copies.ready_in_queue(name))
                untracked[name, HELD] = queue.unacked - self.copies.unacked[name]
        return +untracked

    def _unacked_counts(self) -> dict[str, int]:
        """Return the number of unacknowledged deliveries of each queue."""
        unacked = {}
        seen_consumers = self.processes.consumer_counts()
        for name, queue in self.topology.queues.items():
            unacked[name] = self.copies.unacked[name]
            if (
                self.rates
                or self.copies.is_full
                or self.consumers.get(name, 0) > seen_consumers[name]
            ):
                # The management API's count lags, but it includes the untracked deliveries.
                unacked[name] = max(unacked[name], queue.unacked)
        return unacked

    def _default_exchange_targets(self, queues: tuple[Queue, ...], at: float) -> set[str]:
        """Return the queues that other programs reach through the default exchange."""
        unbound = {
            queue.name
            for queue in queues
            if not (queue.missing or queue.retries or self.topology.has_bindings(queue.name))
            and not (queue.label or queue.kit or self.topology.is_dead_letter_queue(queue.name))
        }
        return unbound | self.processes.default_exchange_routing_keys(at)

    def _most_important_notice(self) -> str:
        """Return the most important warning about the broker or about what the board cannot see."""
        if self.topology.problem:
            return sentences.describe_management_unavailable(self.topology.problem)
        if self.topology.alarm and self.broker == "up":
            return sentences.describe_resource_alarm()
        if self.processes.unreadable_connections:
            return sentences.describe_unreadable_connections(
                len(self.processes.unreadable_connections)
            )
        if self.topology.omitted:
            return sentences.describe_too_many_queues(len(self.topology.omitted))
        return ""
