"""Say what a restart of the broker has done to each copy.

A count says how many messages are missing, but never which. The missing ones are all that the queue
had at the stop, plus what has entered since, minus what has left, minus its count. A cut in the
network looks like a restart, so no copy is lost unless something is missing.
"""

import math
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass

from tools.trace.log import risks, sentences
from tools.trace.log.entries import LOST, SURVIVED, UNKNOWN, RestartLosses
from tools.trace.polls.polling import GRACE_S, LISTING_GRACE_S, QueueCounts
from tools.trace.state import departures
from tools.trace.state.copies import MessageCopy
from tools.trace.state.departures import QueueDeparture
from tools.trace.state.tracker_state import TrackerState
from tools.trace.vhost.broker_queue import BrokerQueue

LEADER_GRACE_S = 8.0  # After a restart, a quorum queue counts nothing until it has a leader.


@dataclass
class _Recovery:
    """A queue whose messages have not been accounted for since the broker stopped."""

    queue: BrokerQueue  # As it was at the stop.
    before: int  # Its messages then, ready and unacked.
    surplus: int  # How many it should have beyond TrackerState.ready, which each count replaces.
    is_watched: bool  # No message has left it unseen.
    is_exact: bool  # Otherwise more may be missing than its count shows.
    # What a count had included before this time is on disk. It is 0 unless the stop was orderly.
    saved_until: float = math.inf
    # What the last count gave: the missing messages, and whether there was an unseen consumer.
    last_result: tuple[int, bool] | None = None
    differs_since: float = 0.0  # Since when no count has been as expected.

    @property
    def grace_period_s(self) -> float:
        if self.queue.is_counted_from_listing:
            return LISTING_GRACE_S
        return GRACE_S if self.queue.kind == "classic" else LEADER_GRACE_S

    def is_volatile(self, copy: MessageCopy) -> bool:
        """Return whether every real restart loses the copy (docs/facts.md, broker 9)."""
        is_transient = self.queue.kind == "classic" and not copy.persistent
        return is_transient or self.queue.exclusive or not self.queue.durable

    def is_guaranteed(self, copy: MessageCopy) -> bool:
        """Return whether the copy is on disk.

        A confirm shows that, and so does an earlier restart, or a count before an orderly stop
        (docs/facts.md, broker 57)."""
        # Only its publish shows whether a message is persistent.
        is_stored = (copy.persistent and bool(copy.publisher)) or self.queue.kind == "quorum"
        is_written = copy.confirmed or copy.has_survived or 0 < copy.counted_at < self.saved_until
        return is_written and is_stored and not self.is_volatile(copy)

    def is_total(self, missing: int) -> bool:
        """Return whether exactly this many messages have left the queue without a client."""
        return self.is_watched and self.is_exact and 0 <= missing <= self.before


class RestartAuditor:
    """Compares each queue's count after a restart with what the queue should hold."""

    def __init__(self, state: TrackerState) -> None:
        self._state = state
        self._copies = state.copies
        self._recoveries: dict[str, _Recovery] = {}  # By queue.
        self._stopped_at = 0.0

    def is_recovering(self, queue: str) -> bool:
        return queue in self._recoveries

    def may_have_lost(self, copy: MessageCopy) -> bool:
        """Return whether a restart that is not accounted for yet would have lost the copy."""
        recovery = self._recoveries.get(copy.queue)
        return bool(recovery and recovery.is_volatile(copy) and copy.since <= self._stopped_at)

    @property
    def awaits_another_count(self) -> bool:
        return any(recovery.last_result for recovery in self._recoveries.values())

    def on_broker_stopped(self, at: float) -> None:
        """Note what each queue holds. Call it after the unacked copies have been requeued."""
        state = self._state
        self._stopped_at = at
        earlier, self._recoveries = self._recoveries, {}
        unsteady = self._find_queues_that_may_change_unseen()
        for name, queue in state.topology.queues.items():
            has_unfollowed_deliveries = self._copies.is_full and queue.unacked
            is_watched = not (
                state.unseen_consumers[name] or state.rates or has_unfollowed_deliveries
            )
            # Only the management API counts those deliveries, and its count lags.
            expected = state.ready[name] + (0 if is_watched else queue.unacked)
            followed = len(self._copies.ready_in_queue(name))
            # The count may lack a copy that is still on its way, or else an unfollowed message.
            is_ambiguous = state.shortfalls[name] > max(0, followed - state.ready[name])
            is_exact = not (state.has_overtaken_count or name in unsteady or is_ambiguous)
            saved_until = math.inf
            if name in earlier:  # It has stopped again before its count was certain.
                saved_until = earlier[name].saved_until
                expected += earlier[name].surplus
                is_watched &= earlier[name].is_watched
                is_exact &= earlier[name].is_exact
            before = max(expected if is_exact else 0, followed)
            if (before or expected) and state.topology.has_exact_count(name):
                surplus = before - state.ready[name]
                self._recoveries[name] = _Recovery(
                    queue, before, surplus, is_watched, is_exact, saved_until
                )
        falls = {name: pair for name, pair in state.restart_counts.items() if _has_fallen(pair)}
        state.restart_counts = dict.fromkeys(self._recoveries, ()) | falls

    def on_broker_started(self, orderly_stop_at: float) -> None:
        for recovery in self._recoveries.values():
            recovery.saved_until = min(recovery.saved_until, orderly_stop_at)

    def _find_queues_that_may_change_unseen(self) -> set[str]:
        """Return the queues in which unfollowed messages may expire, and all that they reach."""
        state = self._state
        return self._add_later_targets(
            name
            for name, queue in state.topology.queues.items()
            if queue.ttl_s and state.ready[name] > len(self._copies.ready_in_queue(name))
        )

    def _find_queues_that_expired_copies_may_reach(self, at: float) -> set[str]:
        """Return the queues whose count may include a copy that the board still has in another.

        A copy that has moved since the stop may have done so earlier than the board has noticed,
        so its time is counted from the stop."""
        topology = self._state.topology
        expiries = (
            departures.build_expiry(topology, copy, at + max(0, copy.since - self._stopped_at))
            for name in topology.queues
            for copy in self._copies.ready_in_queue(name)
        )
        return self._add_later_targets(
            target for expiry in expiries if expiry for target in expiry.targets or ()
        )

    def _add_later_targets(self, queues: Iterable[str]) -> set[str]:
        """Return these queues, and all that their messages reach by expiring again and again."""
        topology = self._state.topology
        found: set[str] = set()
        pending = set(queues)
        while pending:
            found.add(name := pending.pop())
            if (queue := topology.queues.get(name)) and queue.ttl_s:
                pending |= topology.likely_dead_letter_targets(queue) - found
        return found

    def forget(self, queue: str) -> None:
        """Stop comparing a queue that has been emptied or deleted."""
        self._recoveries.pop(queue, None)
        self._state.restart_counts.pop(queue, None)

    def on_topology_listed(self, at: float) -> None:
        """Report the copies of the queues that have not come back."""
        state = self._state
        for name in {*self._recoveries, *state.restart_counts} - state.topology.queues.keys():
            recovery = self._recoveries.get(name)
            self.forget(name)
            if recovery and name not in state.topology.omitted:
                fates = dict.fromkeys(self._copies_from_before_the_stop(name), LOST)
                self._count_losses(recovery, recovery.before, fates, at)
                for copy in fates:
                    state.dead_letter_or_drop(copy, _explain_loss(copy, recovery, True), at)

    def handle_counts(self, counts: QueueCounts, at: float, compare: bool) -> None:
        """Call it just before the counts replace TrackerState.ready."""
        if not self._recoveries:
            return
        state = self._state
        unsteady = self._find_queues_that_expired_copies_may_reach(at)
        for name, recovery in list(self._recoveries.items()):
            recovery.is_watched &= not state.rates
            recovery.is_exact &= name not in unsteady
            if compare and state.broker == "up" and name in counts.ready:
                self._compare(recovery, counts, at)
        for name, recovery in self._recoveries.items():
            recovery.surplus += state.ready[name] - counts.ready.get(name, 0)

    def _compare(self, recovery: _Recovery, counts: QueueCounts, at: float) -> None:
        """Report the fates once two counts agree, because one may cross a publish or a delivery."""
        state = self._state
        name = recovery.queue.name
        copies = self._copies.ready_in_queue(name)
        missing = max(state.ready[name] + recovery.surplus, len(copies)) - counts.ready[name]
        result = missing, state.unseen_consumers[name] > 0
        is_repeated, recovery.last_result = result == recovery.last_result, result
        is_as_expected = result == (0, False)
        if is_as_expected or not recovery.differs_since:
            recovery.differs_since = 0.0 if is_as_expected else counts.asked_at
        has_waited = counts.asked_at >= recovery.differs_since + recovery.grace_period_s
        if not (is_repeated and has_waited):
            return
        has_overflowed = any(copy.exceeded_limit for copy in copies)
        recovery.is_watched &= not (state.unseen_consumers[name] or (has_overflowed and missing))
        if not recovery.is_total(missing):
            state.restart_counts.pop(name, None)
        elif name in state.restart_counts and (missing or not state.restart_counts[name]):
            state.restart_counts[name] = recovery.before, recovery.before - missing
        if missing > 0 or not recovery.is_exact:
            missing -= self._remove_expired_copies(recovery, missing, at)
        del self._recoveries[name]
        state.shortfalls.pop(name, None)  # The restart explains it.
        # A copy that has only just entered may not be counted yet, and one that the board has taken
        # for expired may have been lost instead.
        entered = sum(
            self._stopped_at < copy.since < counts.asked_at - GRACE_S and not copy.has_failed
            for copy in self._copies.ready_in_queue(name)
        )
        self._report(recovery, missing, counts.ready[name] - entered, at)

    def _remove_expired_copies(self, recovery: _Recovery, missing: int, at: float) -> int:
        """Report the copies whose time has run out, and return their number."""
        queue = recovery.queue
        copies = self._copies.ready_in_queue(queue.name)
        expiries = {c: found for c in copies if (found := self._explain_expiry(c, recovery, at))}
        volatile = sum(self.may_have_lost(copy) for copy in copies if copy not in expiries)
        # The count may lack the expired copies after a cut, or the volatile ones after a restart.
        is_covered = missing >= len(expiries) + volatile or not volatile
        # A message with an expiration of its own stays until it reaches the queue's head.
        has_unfollowed = self._state.ready[queue.name] + recovery.surplus > len(copies)
        is_at_head = not (has_unfollowed or "x-max-priority" in queue.arguments)
        for copy in copies:
            if copy in expiries:
                is_certain = is_covered and (is_at_head or not copy.expires_s)
                recovery.is_exact &= is_certain
                departure = expiries[copy] if is_certain else _explain_doubt(copy)
                self._state.dead_letter_or_drop(copy, departure, at)
            else:
                is_at_head &= self.may_have_lost(copy)
        return len(expiries)

    def _explain_expiry(
        self, copy: MessageCopy, recovery: _Recovery, at: float
    ) -> QueueDeparture | None:
        """Return the departure of a missing copy whose time has run out, if it has."""
        topology = self._state.topology
        if not self.may_have_lost(copy):
            return departures.build_expiry(topology, copy, at)
        expiry = departures.build_expiry(topology, copy, recovery.differs_since)
        if not expiry:
            return None
        # A restart has lost it, but after a cut in the network it may be in another queue.
        is_gone = expiry.targets == ()
        return _explain_loss(copy, recovery, False) if is_gone else _explain_doubt(copy)

    def _report(self, recovery: _Recovery, missing: int, room: int, at: float) -> None:
        state = self._state
        name = recovery.queue.name
        fates = _decide_fates(self._copies_from_before_the_stop(name), recovery, missing, room)
        if recovery.is_total(missing):
            self._record_losses_among_unknown(recovery, fates, room, at)
        self._count_losses(recovery, missing, fates, at)
        for copy, fate in fates.items():
            if fate == SURVIVED:
                copy.counted_at = at
                copy.has_survived = True
                state.emit_log_step(copy, sentences.describe_restart_survival(name), at, SURVIVED)
            elif fate == LOST:
                state.dead_letter_or_drop(copy, _explain_loss(copy, recovery, False), at)
            else:
                state.dead_letter_or_drop(copy, _explain_doubt(copy), at)

    def _record_losses_among_unknown(
        self, recovery: _Recovery, fates: dict[MessageCopy, str], room: int, at: float
    ) -> None:
        """Record a loss for each publisher that has more copies in doubt than can be left.

        A publisher with fewer copies in doubt may have lost none, so it is not named."""
        room -= list(fates.values()).count(SURVIVED)
        in_doubt = Counter(
            (copy.publisher, _explain_loss(copy, recovery, False).loss)
            for copy, fate in fates.items()
            if fate == UNKNOWN
        )
        for (publisher, rule), copies in in_doubt.items():
            if rule and copies > room:
                self._state.processes.record_message_loss(rule, recovery.queue.name, publisher, at)

    def _copies_from_before_the_stop(self, queue: str) -> list[MessageCopy]:
        copies = self._copies.ready_in_queue(queue)
        return [copy for copy in copies if copy.since <= self._stopped_at]

    def _count_losses(
        self, recovery: _Recovery, missing: int, fates: dict[MessageCopy, str], at: float
    ) -> None:
        """Tell the page, before it counts the lost copies, how many more there are or may be."""
        state = self._state
        name = recovery.queue.name
        others = max(0, missing - list(fates.values()).count(LOST))
        if not recovery.is_exact or (others and not recovery.is_total(missing)):
            state.uncounted_losses.add(name)
            others = 0
        held = sum(
            _may_be_finished(copy) and (fate == LOST or (fate == UNKNOWN and others > 0))
            for copy, fate in fates.items()
        )
        in_doubt = list(fates.values()).count(UNKNOWN) if others else 0
        state.report_losses(name, RestartLosses(others, held, in_doubt=in_doubt), at)


def _has_fallen(counts: tuple[int, ...]) -> bool:
    return bool(counts) and counts[1] < counts[0]


def _may_be_finished(copy: MessageCopy) -> bool:
    """Return whether a consumer had the copy, and neither acked it nor gave it back."""
    return copy.redelivered and copy.last_release_cause not in ("nack", "reject", "cancelled")


def _decide_fates(
    copies: list[MessageCopy], recovery: _Recovery, missing: int, room: int
) -> dict[MessageCopy, str]:
    """Return LOST, SURVIVED or UNKNOWN for each copy. At most `room` of them are in the queue."""
    volatile = sum(map(recovery.is_volatile, copies))
    guaranteed = sum(map(recovery.is_guaranteed, copies))

    def fate_of(copy: MessageCopy) -> str:
        is_guaranteed = recovery.is_guaranteed(copy)
        if missing > 0 and recovery.is_volatile(copy):
            return LOST
        if not recovery.is_watched:
            return UNKNOWN
        if room <= 0 or (room == guaranteed and not is_guaranteed):
            return LOST
        is_explained = recovery.is_exact and missing in (0, volatile)
        if is_explained or (is_guaranteed and guaranteed <= room):
            return SURVIVED
        return UNKNOWN

    return {copy: fate_of(copy) for copy in copies}


def _explain_doubt(copy: MessageCopy) -> QueueDeparture:
    why = sentences.describe_unknown_fate_in_restart(copy.queue)
    return departures.build_unknown_departure(why)


def _explain_loss(copy: MessageCopy, recovery: _Recovery, is_queue_gone: bool) -> QueueDeparture:
    name = recovery.queue.name
    if recovery.queue.is_temporary and (is_queue_gone or recovery.queue.exclusive):
        return departures.build_temporary_queue_loss(recovery.queue)
    if not recovery.queue.durable:
        why, rule = sentences.describe_non_durable_queue_loss(name), risks.NOT_DURABLE
    elif is_queue_gone:
        why, rule = sentences.describe_unexplained_queue_loss(name), None
    elif recovery.is_volatile(copy):
        why, rule = sentences.describe_transient_loss(name), risks.TRANSIENT
    elif copy.publisher and not copy.confirmed:
        why, rule = sentences.describe_unconfirmed_loss(), risks.UNCONFIRMED
    else:
        why, rule = sentences.describe_loss_in_restart(name), None
    if _may_be_finished(copy):
        why = sentences.describe_loss_before_ack(why, copy.consumer_name)
    return QueueDeparture(why, state=LOST, loss=rule)
