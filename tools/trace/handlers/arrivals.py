"""Note when a count of its queue first includes a copy.

A message that the wire has shown may still be on its way to the queue. A count does not name its
messages, so it includes a copy only if it lacks none of those that the queue should have.
"""

from collections import Counter

from tools.trace.polls.polling import QueueCounts
from tools.trace.state.tracker_state import TrackerState


class ArrivalAuditor:
    """Sets MessageCopy.counted_at and TrackerState.shortfalls."""

    def __init__(self, state: TrackerState) -> None:
        self._state = state
        self._crossed = set[str]()  # The queues that delivered while the last count was under way.

    def handle_counts(self, counts: QueueCounts, at: float, compare: bool) -> None:
        """Call it just before the counts replace TrackerState.ready."""
        state = self._state
        earlier, state.shortfalls = state.shortfalls, Counter()
        was_crossed = self._crossed
        self._crossed = {
            name for name, last in state.delivered_at.items() if last >= counts.asked_at
        }
        for name, ready in counts.ready.items():
            # If a count has crossed an event, the next one takes its excess back.
            is_excess_temporary = state.has_overtaken_count or name in was_crossed
            shortfall = earlier[name] if is_excess_temporary else max(0, earlier[name])
            shortfall += state.ready[name] - ready
            awaited = [copy for copy in state.copies.ready_in_queue(name) if not copy.counted_at]
            state.shortfalls[name] = shortfall if awaited else min(0, shortfall)
            if compare and shortfall <= 0 and self._is_count_current(name):
                for copy in awaited:
                    if copy.since < counts.asked_at:
                        copy.counted_at = at

    def _is_count_current(self, name: str) -> bool:
        queue = self._state.topology.queues.get(name)
        return bool(queue and not queue.is_counted_from_listing and name not in self._crossed)
