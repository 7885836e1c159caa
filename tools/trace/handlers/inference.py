"""Infer from the broker's message counts what the broker did by itself.

The broker requeues the deliveries of a dead consumer, dead-letters expired messages, and loses
some in a restart (restarts.py). None of this appears on the wire. A copy therefore stays where it
is until there is evidence: its next delivery, or the count of its queue.
"""

from collections import Counter
from dataclasses import replace

from tools.trace.handlers.arrivals import ArrivalAuditor
from tools.trace.handlers.restarts import RestartAuditor
from tools.trace.log import sentences
from tools.trace.log.entries import GONE, REJECTED_WITH_REQUEUE, RestartLosses
from tools.trace.polls.polling import GRACE_S, LISTING_GRACE_S, QueueCounts
from tools.trace.state import departures
from tools.trace.state.copies import MessageCopy
from tools.trace.state.departures import QueueDeparture
from tools.trace.state.tracker_state import TrackerState
from tools.trace.vhost.topology import Topology

DELIVERY_LIMIT_GRACE_S = 0.1  # For a released copy that has reached the delivery limit.

# A copy that is this long overdue has left its retry queue, even if untracked messages keep the
# count of that queue high.
OVERDUE_S = 3.0
# Release causes that do not always count against the delivery limit (docs/facts.md, broker 5).
CAUSES_NOT_ALWAYS_COUNTED = {"nack", "cancelled", "broker"}


class BrokerReconciler:
    """Reconciles the tracked copies with the broker's counts and topology."""

    def __init__(self, state: TrackerState) -> None:
        self._state = state
        self._copies = state.copies
        self.purged_at: dict[str, float] = {}  # By queue, for the purges seen on the wire.
        self._previous_topology = Topology()
        self._arrivals = ArrivalAuditor(state)
        self.restarts = RestartAuditor(state)
        self._short_since: dict[str, float] = {}  # By queue: since when its count is too low.
        # By queue: the messages that are still there, of the copies that were put in doubt. They
        # have no dot any more, and must not hide the next one that is missing.
        self.unnamed = Counter[str]()

    def expects_count_change(self, at: float) -> bool:
        """Return whether a copy is released, missing or overdue, so that a count may explain it."""
        if self._copies.awaiting_requeue() or self._short_since:
            return True
        if self.restarts.awaits_another_count or self._state.has_overtaken_count:
            return True
        oldest = (
            self._copies.ready_in_queue(queue)[0]
            for queue in self._copies.queues_with_ready_messages()
        )
        return any(copy.due and copy.due < at for copy in oldest)

    def handle_counts(self, counts: QueueCounts, at: float, compare: bool = True) -> None:
        """Store the broker's counts, and explain the copies that they do not include.

        Pass compare=False while deliveries are only counted or arrive late."""
        topology = self._state.topology
        self._state.consumers = counts.consumers
        seen_consumers = self._state.processes.consumer_counts()
        self._state.unseen_consumers = Counter(counts.consumers) - seen_consumers
        self._state.unseen_since = {
            queue: self._state.unseen_since.get(queue, at)
            for queue in self._state.unseen_consumers
            # A quorum queue also counts an unacked basic.get as a consumer.
            if not self._copies.unacked[queue]
        }
        self._resolve_pending_requeues(counts, at)
        self._limit_unnamed_messages(counts, compare)
        if compare:
            for queue in self._copies.queues_with_ready_messages():
                if queue in counts.ready and topology.has_exact_count(queue):
                    self._reconcile_queue_count(queue, counts, at)
        is_steady = not self.restarts.awaits_another_count  # Its losses would hide a late arrival.
        self.restarts.handle_counts(counts, at, compare)
        self._arrivals.handle_counts(counts, at, compare and is_steady)
        self._state.ready = Counter(counts.ready)
        self._state.counted_at = at
        self._state.has_overtaken_count = False
        self._state.delivered_at.clear()
        for queue, ready in counts.ready.items():
            if topology.is_stream(queue):  # The count of a stream lags.
                self._state.ready[queue] = max(ready, len(self._copies.ready_in_queue(queue)))
        self._state.last_count = self._state.ready.copy()

    def handle_topology(self, topology: Topology, at: float) -> None:
        """Store the new topology, and remove the copies whose queue no longer exists."""
        self._previous_topology = self._state.topology
        self._state.topology = topology
        unlisted = self._previous_topology.queues.keys() - topology.queues.keys()
        self._state.removals.on_queues_no_longer_listed(unlisted, at)
        self.purged_at = {
            queue: purged_at
            for queue, purged_at in self.purged_at.items()
            if queue in topology.queues
        }
        if topology.problem:
            return
        self.restarts.on_topology_listed(at)
        for queue in self._copies.queues_with_ready_messages():
            if queue not in topology.queues:
                for copy in self._copies.ready_in_queue(queue):
                    self._remove_from_queue(copy, at)
        for copy in self._copies.awaiting_requeue():
            if copy.queue not in topology.queues:
                self._drop_with_its_queue(copy, at)

    def untrack_uncertain_messages(self, at: float) -> None:
        """After heavy traffic, stop tracking the copies that may have left their queue unseen.

        Only a queue without consumers has certainly kept its messages. Copies that were delivered
        earlier are kept too, because their acks are always decoded."""
        consumers = self._state.processes.consumer_counts() + Counter(self._state.consumers)
        for queue in self._copies.queues_with_ready_messages():
            for copy in self._copies.ready_in_queue(queue):
                if consumers[queue] or (copy.due and copy.due < at):
                    self._state.dead_letter_or_drop(
                        copy,
                        departures.build_unknown_departure(sentences.describe_tracking_overload()),
                        at,
                    )

    # ------------------------------------------------------------ comparing counts

    def _limit_unnamed_messages(self, counts: QueueCounts, compare: bool) -> None:
        """Forget those that have left unseen, or may have. They must not count as missing."""
        state = self._state
        for queue in list(self.unnamed):
            copies = self._copies.ready_in_queue(queue)
            may_leave = (
                state.topology.message_ttl_s(queue)
                or state.unseen_consumers[queue]
                or any(copy.exceeded_limit for copy in copies)
            )
            room = counts.ready.get(queue, 0) - sum(copy.has_arrived for copy in copies)
            self.unnamed[queue] = min(self.unnamed[queue], room) if compare and not may_leave else 0
        self.unnamed = +self.unnamed

    def _reconcile_queue_count(self, queue: str, counts: QueueCounts, at: float) -> None:
        """Compare the count of one queue with the copies that are ready in it."""
        copies = self._copies.ready_in_queue(queue)
        asked_at = counts.asked_at
        missing = len(copies) - counts.ready[queue]
        for copy in copies:
            if not copy.due or copy.due >= asked_at or self.restarts.may_have_lost(copy):
                continue
            is_overdue = copy.due + OVERDUE_S < asked_at
            if missing > 0 or (missing < 0 and is_overdue):
                self._remove_from_queue(copy, at)
                missing -= 1
        if missing + self.unnamed[queue] <= 0:
            self._short_since.pop(queue, None)
            for copy in copies:
                if copy.since + self._count_grace_period_s(queue) < asked_at:
                    copy.exceeded_limit = ""  # By now the broker has enforced the length limit.
            return
        if self.restarts.is_recovering(queue):
            return
        short_since = self._short_since.setdefault(queue, asked_at)
        if asked_at - short_since >= self._count_grace_period_s(queue):
            del self._short_since[queue]
            self._remove_missing_messages(queue, counts.ready[queue], short_since, at)

    def _count_grace_period_s(self, queue: str) -> float:
        definition = self._state.topology.queues.get(queue)
        return LISTING_GRACE_S if definition and definition.is_counted_from_listing else GRACE_S

    def _remove_missing_messages(
        self, queue: str, ready: int, short_since: float, at: float
    ) -> None:
        """Remove the copies that the count lacks: from the head, as long as a cause is known.

        Copies that arrived after `short_since` are kept, because they may not be counted yet."""
        candidates = [
            copy for copy in self._copies.ready_in_queue(queue) if copy.since < short_since
        ]
        missing = max(0, len(candidates) - ready)
        definition = self._state.topology.queues.get(queue)
        if definition and definition.rejects_when_full:
            # Such a queue rejects the newest of the copies that arrived while it was full.
            # Their order decides, because messages that are sent together have the same time.
            excess = [copy for copy in reversed(candidates) if copy.exceeded_limit]
            candidates = excess + [copy for copy in candidates if not copy.exceeded_limit]
        for copy in candidates[:missing]:
            if not (departure := self._find_queue_departure(copy, at)):
                break
            self._state.dead_letter_or_drop(copy, departure, at)
            candidates.remove(copy)
        self._report_unexplained_shortage(queue, candidates, ready, at)

    def _report_unexplained_shortage(
        self, queue: str, copies: list[MessageCopy], ready: int, at: float
    ) -> None:
        """Count the missing messages, and stop following each copy that may be one of them.

        Those are the copies that the broker has never shown, or all if these are too few."""
        state = self._state
        missing = len(copies) + self.unnamed[queue] - ready
        suspects = [copy for copy in copies if not copy.has_arrived]
        if len(suspects) < missing:
            suspects = copies
        if missing <= 0:
            return
        staying = len(suspects) - missing
        if ready and len(self._copies.ready_in_queue(queue)) > len(copies):
            state.uncounted_losses.add(queue)  # The count may include later copies.
            del self.unnamed[queue]
        else:
            self.unnamed[queue] += 0 if any(copy.expires_s for copy in suspects) else staying
        state.report_losses(queue, RestartLosses(missing=missing, in_doubt=len(suspects)), at)
        why = sentences.describe_missing_message(queue)
        if staying:
            why = sentences.describe_possibly_missing_message(queue, missing)
        for copy in suspects:
            state.dead_letter_or_drop(copy, departures.build_unknown_departure(why), at)
        state.ready[queue] += staying

    # ------------------------------------------------------------ released copies

    def release_unacked(self, copies: list[MessageCopy], cause: str, at: float) -> None:
        """Record that a consumer no longer holds these copies, although it did not ack them.

        `cause` is a key of sentences.RELEASE_CAUSES."""
        for copy in copies:
            if copy.release_cause:
                continue  # It was released earlier.
            if self._state.topology.is_stream(copy.queue):
                self._state.finish_tracking(
                    copy, GONE, sentences.describe_kept_in_stream(copy.queue), at
                )
                continue
            copy.release_cause = cause
            copy.since = at
            if self._state.removals.deleted_at.get(copy.queue) == at:  # It ends with its consumer.
                self._drop_with_its_queue(copy, at)
            elif cause not in CAUSES_NOT_ALWAYS_COUNTED and self._is_at_delivery_limit(copy):
                copy.failures += 1
                self._remove_from_queue(copy, at)

    def record_requeue(self, copy: MessageCopy, at: float) -> None:
        """Put a released copy back in its queue."""
        queue = copy.queue
        cause = copy.release_cause
        if self._state.topology.is_dead_letter_queue(queue) and cause != "broker":
            self._state.move_to_queue(
                copy, queue, sentences.describe_requeue_after_viewing(copy.consumer_name, queue), at
            )
            return
        if cause == "killed" and copy.holder and copy.holder.connections:
            cause = "lost"  # The process has another connection, so it did not die.
        copy.last_release_cause = cause
        copy.failures += 1
        why = sentences.describe_requeue(copy.consumer_name, cause, queue)
        self._state.move_to_queue(
            copy, queue, why, at, redelivered=True, reason=_requeue_reason_code(cause)
        )

    def _resolve_pending_requeues(self, counts: QueueCounts, at: float) -> None:
        """Requeue the released copies that the counts include, or whose grace period is over."""
        released = [
            copy
            for copy in self._copies.awaiting_requeue()
            if copy.since < counts.asked_at and copy.queue in counts.ready
        ]
        remaining = Counter(copy.queue for copy in released)
        for copy in released:
            queue = copy.queue
            expected = len(self._copies.ready_in_queue(queue)) + remaining[queue]
            waited_s = counts.asked_at - copy.since
            is_counted = counts.ready[queue] >= expected
            if is_counted or waited_s > GRACE_S or self._state.topology.uses_delayed_retry(queue):
                self.record_requeue(copy, at)
            elif self._is_at_delivery_limit(copy) and waited_s > DELIVERY_LIMIT_GRACE_S:
                copy.failures += 1
                self._remove_from_queue(copy, at)
            remaining[queue] -= 1

    def _is_at_delivery_limit(self, copy: MessageCopy) -> bool:
        """Return whether one more failed delivery would exceed the limit of the copy's queue."""
        definition = self._state.topology.queues.get(copy.queue)
        limit = definition.delivery_limit if definition else None
        return limit is not None and copy.failures >= limit

    # ------------------------------------------------------------ copies that leave a queue

    def move_dead_lettered(self, copy: MessageCopy, queue: str, at: float) -> None:
        """Move a copy to `queue`, after a delivery has shown that it was dead-lettered there."""
        departure = self._explain_queue_departure(copy, at)
        if queue not in (departure.targets or ()):
            departure = QueueDeparture(sentences.describe_dead_lettering(queue), (queue,))
        others = (target for target in departure.targets or () if target != queue)
        self._state.dead_letter_or_drop(copy, replace(departure, targets=(queue, *others)), at)

    def _remove_from_queue(self, copy: MessageCopy, at: float) -> None:
        """Take a copy out of its queue: the broker no longer counts it, and no client has it."""
        self._state.dead_letter_or_drop(copy, self._explain_queue_departure(copy, at), at)

    def _drop_with_its_queue(self, copy: MessageCopy, at: float) -> None:
        """Report a released copy that has no queue to return to. That queue counts the loss."""
        copy.location = f"queue:{copy.queue}"
        self._state.dead_letter_or_drop(copy, self._explain_missing_queue(copy), at)

    def _explain_queue_departure(self, copy: MessageCopy, at: float) -> QueueDeparture:
        unexplained = sentences.describe_missing_message(copy.queue)
        departure = self._find_queue_departure(copy, at)
        return departure or departures.build_unknown_departure(unexplained)

    def _find_queue_departure(self, copy: MessageCopy, at: float) -> QueueDeparture | None:
        """Use the arguments of its queue to explain why a copy has left it, if they do."""
        queue = copy.queue
        topology = self._state.topology
        definition = topology.queues.get(queue)
        if not definition:
            return self._explain_missing_queue(copy)
        if self.purged_at.get(queue, 0) >= copy.since:
            return QueueDeparture(sentences.describe_purge(queue))
        if expiry := departures.build_expiry(topology, copy, at):
            return expiry
        targets = departures.dead_letter_targets(topology, copy)
        if definition.delivery_limit is not None and copy.failures > definition.delivery_limit:
            cause = copy.release_cause or copy.last_release_cause
            why = sentences.describe_delivery_limit_exceeded(
                copy.consumer_name, cause, queue, definition.delivery_limit, targets
            )
            return QueueDeparture(why, targets, reason=_requeue_reason_code(cause))
        if definition.rejects_when_full and copy.exceeded_limit:
            return departures.build_overflow_departure(topology, copy)
        limit = max(
            (other.exceeded_limit for other in self._copies.ready_in_queue(queue)), default=""
        )
        if limit and not definition.rejects_when_full:
            return QueueDeparture(
                sentences.describe_full_queue_drop(queue, limit, targets), targets
            )
        if self._state.unseen_consumers[queue]:
            return departures.build_unknown_departure(sentences.describe_untraced_delivery(queue))
        return None

    def _explain_missing_queue(self, copy: MessageCopy) -> QueueDeparture:
        queue = copy.queue
        if queue in self._state.topology.omitted:
            return departures.build_unknown_departure(sentences.describe_undisplayed_queue(queue))
        existed_until = self._state.removals.deleted_at.get(queue, self._previous_topology.asked_at)
        has_entered = copy.holder or copy.since < existed_until
        if not has_entered:
            return departures.build_unknown_departure(sentences.describe_uncertain_enqueue(queue))
        previous = self._state.topology.queues.get(queue, self._previous_topology.queues.get(queue))
        if previous and previous.is_temporary:
            return departures.build_temporary_queue_loss(previous)
        if not previous or "x-expires" in previous.arguments:
            return QueueDeparture(sentences.describe_unexplained_queue_loss(queue))
        by_board = queue in self._state.removals.deleted_by_board
        return QueueDeparture(sentences.describe_queue_deleted(queue, by_board))

    # ------------------------------------------------------------ broker restarts

    def on_broker_stopped(self, at: float) -> None:
        """Requeue all unacknowledged copies. The counts after the restart show which survived."""
        for copy in self._copies.all():
            if copy.delivery:
                copy.release_cause = (
                    "broker"  # Replaces the cause that the ConnectionClosed event suggested.
                )
                self.record_requeue(copy, at)
        self.restarts.on_broker_stopped(at)
        self._short_since = {}
        self.unnamed.clear()
        self._state.consumers = {}
        self._state.unseen_consumers.clear()
        self._state.unseen_since.clear()


def _requeue_reason_code(release_cause: str) -> str:
    return REJECTED_WITH_REQUEUE if release_cause in ("reject", "nack") else ""
