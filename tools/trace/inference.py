"""What the broker does by itself, so that only its counts show it.

It returns what a dead consumer held, moves on what has waited long enough, and loses what was not
on disk. A copy stays where it is until there is a proof: its next delivery, or those counts.
"""

from collections import Counter

from tools.trace import sentences
from tools.trace.copies import Copy
from tools.trace.entries import GONE, LOST, SURVIVED
from tools.trace.polling import Counts
from tools.trace.state import Picture
from tools.trace.topology import Topology

# How long a queue may count fewer messages than it has copies here: a message counts once it is on
# disk, which takes a moment, and after a restart a quorum queue counts none until it has a leader.
LATE_S = 1.0
LATE_AFTER_RESTART_S = 8.0
LATE_PRIVATE_S = 8.0  # an exclusive queue: only the management API counts it (readings.py)
LIMIT_S = 0.1  # the same for what has reached the delivery limit
OVERDUE_S = 3.0  # after its time a copy has moved on, also if unknown ones keep the count up
# Against the delivery limit of a queue (docs/facts.md, broker 5)
NOT_ALWAYS_COUNTED = {"nack", "stops", "broker"}
EARLY_S = 0.2  # the broker's clock began before the board's


class Counting:
    def __init__(self, picture: Picture) -> None:
        self._picture, self._copies = picture, picture.copies
        self.purged_at: dict[str, float] = {}  # by queue, as the wire showed it
        self._before = Topology()  # the reading before this one
        # Queues of which nobody knows yet what they kept, since the broker was back at _back_at
        self._restarted, self._back_at = set[str](), 0.0
        self._short_since: dict[str, float] = {}  # queues that count too few

    def waits(self, at: float) -> bool:
        """Whether a count may soon show what the broker did: with what was let go, what has waited
        long enough, or what is missing."""
        return bool(self._copies.let_go() or self._short_since) or any(
            copy.due and copy.due < at
            for queue in self._copies.queues()
            for copy in self._copies.waiting_in(queue)[:1]
        )

    def counted(self, counts: Counts, at: float, compare: bool = True) -> None:
        """compare: not while deliveries are not heard, or late."""
        self._picture.consumers = counts.consumers
        self._return_what_was_let_go(counts, at)
        for queue in self._copies.queues() if compare else ():
            if queue in counts.ready and not (
                self._holds_back(queue) or self._picture.topology.is_stream(queue)
            ):
                self._compare(queue, counts, at)
        self._picture.ready = Counter(counts.ready)
        for queue in filter(self._picture.topology.is_stream, counts.ready):  # counted late
            self._picture.ready[queue] = max(
                counts.ready[queue], len(self._copies.waiting_in(queue))
            )

    def topology_read(self, topology: Topology, at: float) -> None:
        """What is in a queue that is no longer there has gone with it."""
        self._before, self._picture.topology = self._picture.topology, topology
        self.purged_at = {
            name: at for name, at in self.purged_at.items() if name in topology.queues
        }
        if topology.problem:
            return
        for queue in self._copies.queues():
            if queue not in topology.queues:
                for copy in self._copies.waiting_in(queue):
                    self.has_left(copy, at)
        for copy in self._copies.let_go():
            if copy.queue not in topology.queues:
                self.has_left(copy, at)

    def _return_what_was_let_go(self, counts: Counts, at: float) -> None:
        let_go = [
            copy
            for copy in self._copies.let_go()
            if copy.since < counts.asked_at and copy.queue in counts.ready
        ]
        returned = Counter(copy.queue for copy in let_go)
        for copy in let_go:
            expected = len(self._copies.waiting_in(copy.queue)) + returned[copy.queue]
            waited_s = counts.asked_at - copy.since
            if (
                counts.ready[copy.queue] >= expected
                or waited_s > LATE_S
                or self._holds_back(copy.queue)
            ):
                self.comes_back(copy, at)
            elif self.reaches_limit(copy) and waited_s > LIMIT_S:
                copy.failures += 1
                self.has_left(copy, at)
            returned[copy.queue] -= 1

    def _holds_back(self, queue: str) -> bool:
        """RabbitMQ 4.3 may: then what was returned is not ready for a while (docs/facts.md, broker
        19), and no count shows it."""
        found = self._picture.topology.queues.get(queue)
        return bool(found and found.arguments.get("x-delayed-retry-type", "disabled") != "disabled")

    def _compare(self, queue: str, counts: Counts, at: float) -> None:
        waiting, asked_at = self._copies.waiting_in(queue), counts.asked_at
        missing = len(waiting) - counts.ready[queue]
        for copy in waiting:
            if (
                copy.due
                and copy.due < asked_at
                and (missing > 0 or (missing < 0 and copy.due + OVERDUE_S < asked_at))
            ):
                self.has_left(copy, at)
                missing -= 1
        if missing <= 0:
            self._short_since.pop(queue, None)
            for copy in waiting:
                if copy.since + self._patience_s(queue) < asked_at:
                    copy.met_limit = ""  # the limit has done what it does
            self._tell_what_survived(queue, at)
        elif asked_at - self._short_since.setdefault(queue, asked_at) >= self._patience_s(queue):
            self._remove(queue, counts.ready[queue], self._short_since.pop(queue), at)

    def _patience_s(self, queue: str) -> float:
        found = self._picture.topology.queues.get(queue)
        if found and found.private:
            return LATE_PRIVATE_S
        has_leader = queue not in self._restarted or (found and found.kind != "quorum")
        return LATE_S if has_leader else LATE_AFTER_RESTART_S

    def _remove(self, queue: str, ready: int, since: float, at: float) -> None:
        """Remove the first in the queue; after a restart, what was least safe; from a full queue
        that refuses, the last. What came after `since` may not count yet."""
        there = [copy for copy in self._copies.waiting_in(queue) if copy.since < since]
        missing = max(0, len(there) - ready)
        if queue in self._restarted:
            there.sort(key=lambda copy: (copy.persistent + copy.confirmed, -copy.since))
        elif (found := self._picture.topology.queues.get(queue)) and found.refuses:
            there.sort(key=lambda copy: -copy.since if copy.met_limit else 0)
        for copy in there[:missing]:
            self.has_left(copy, at)

    # ------------------------------------------------------------ what a consumer let go

    def let_go(self, copies: list[Copy], how: str, at: float) -> None:
        """It has them no longer, though it sent no ack. how: of sentences.LET_GO."""
        for copy in copies:
            if copy.let_go:
                continue  # it gave them back before
            if self._picture.topology.is_stream(copy.queue):
                self._picture.leave(copy, GONE, sentences.stays_in_stream(copy.queue), at)
                continue
            copy.let_go, copy.since = how, at
            if how not in NOT_ALWAYS_COUNTED and self.reaches_limit(copy):
                copy.failures += 1
                self.has_left(copy, at)

    def reaches_limit(self, copy: Copy) -> bool:
        """Whether one more failed delivery is too much for its queue."""
        queue = self._picture.topology.queues.get(copy.queue)
        return bool(queue and queue.limit is not None and copy.failures >= queue.limit)

    def comes_back(self, copy: Copy, at: float) -> None:
        """What was let go is in its queue again."""
        queue, program = copy.queue, copy.holder.name if copy.holder else ""
        if self._picture.topology.holds_dead_letters(queue) and copy.let_go != "broker":
            self._picture.enter(copy, queue, sentences.only_looked_at(program, queue), at)
            return
        still_there = copy.holder and copy.holder.open  # with another connection
        copy.why_again = "lost" if copy.let_go == "killed" and still_there else copy.let_go
        copy.failures += 1
        self._picture.enter(
            copy, queue, sentences.comes_back(program, copy.why_again, queue), at, again=True
        )

    # ------------------------------------------------------------ what leaves a queue

    def has_moved(self, copy: Copy, queue: str, at: float) -> None:
        """The broker has moved it to that queue: there it was delivered."""
        target, _, why = self._departure(copy, at)
        self._picture.enter(copy, queue, why if target == queue else sentences.moved(queue), at)

    def has_left(self, copy: Copy, at: float) -> None:
        """The broker no longer counts it in its queue, and no program on the wire has it."""
        target, state, why = self._departure(copy, at)
        if target:
            self._picture.enter(copy, target, why, at)
        else:
            self._picture.leave(copy, state, why, at)

    def _departure(self, copy: Copy, at: float) -> tuple[str, str, str]:
        """The queue where it must be now, "" for none; its state if there is none; and why, as far
        as the arguments of its queue explain it."""
        queue, topology = copy.queue, self._picture.topology
        found, target = topology.queues.get(queue), topology.after(queue, copy.routing_key)
        if not found:
            return "", GONE, self._why_no_queue(queue)
        if self.purged_at.get(queue, 0) >= copy.since:
            return "", GONE, sentences.purged(queue)
        if found.delay_s and copy.since + found.delay_s < at + EARLY_S:
            if topology.delays(queue):
                return target, GONE, sentences.waited(found.delay_s, target, copy.attempt)
            return target, GONE, sentences.expired(queue, found.delay_s, target)
        if copy.expires_s and copy.since + copy.expires_s < at + EARLY_S:
            return target, GONE, sentences.expired_itself(queue, copy.expires_s, target)
        if found.limit is not None and copy.failures > found.limit:
            program = copy.holder.name if copy.holder else ""
            return (
                target,
                GONE,
                sentences.over_limit(
                    program, copy.let_go or copy.why_again, queue, found.limit, target
                ),
            )
        if queue in self._restarted and copy.since < self._back_at:
            return "", LOST, sentences.lost_by_restart(queue, copy.persistent, copy.confirmed)
        if found.refuses and copy.met_limit:
            return (
                topology.after_refusal(queue, copy.routing_key),
                LOST,
                sentences.queue_full(queue, copy.met_limit),
            )
        limit = max((other.met_limit for other in self._copies.waiting_in(queue)), default="")
        if limit and not found.refuses:
            return target, GONE, sentences.pushed_out(queue, limit, target)
        if self._picture.consumers.get(queue, 0) > self._picture.processes.consumers()[queue]:
            return "", GONE, sentences.taken_unseen(queue)
        return "", GONE, sentences.missing(queue)

    def _why_no_queue(self, queue: str) -> str:
        was = self._before.queues.get(queue)
        if queue in self._picture.topology.unshown:
            return sentences.unshown(queue)
        if was and (was.private or was.auto_delete):
            return sentences.gone_with_owner(queue, was.private)
        if not was or queue in self._restarted or "x-expires" in was.arguments:
            return sentences.queue_is_gone(queue)
        return sentences.deleted(queue)

    # ------------------------------------------------------------ a broker that stops

    def stopped(self, at: float) -> None:
        """What its consumers held is on its disk, or lost."""
        self._picture.consumers = {}
        for copy in self._copies.all():
            if copy.delivery:
                copy.let_go = "broker"  # whatever seemed to end its connection
                self.comes_back(copy, at)

    def started(self, at: float) -> None:
        self._short_since = {}
        self._restarted, self._back_at = set(self._copies.queues()), at

    def _tell_what_survived(self, queue: str, at: float) -> None:
        if queue in self._restarted:
            self._restarted.discard(queue)
            for copy in self._copies.waiting_in(queue):
                if copy.since < self._back_at:
                    self._picture.tell(copy, sentences.survived(queue), at, SURVIVED)

    # ------------------------------------------------------------ after too much

    def calm_again(self, at: float) -> None:
        """Deliveries have passed that nobody read: only a queue without consumers has kept what it
        had. What was held before was still read one by one."""
        consumers = self._picture.processes.consumers() + Counter(self._picture.consumers)
        for queue in self._copies.queues():
            for copy in self._copies.waiting_in(queue):
                if consumers[queue] or (copy.due and copy.due < at):
                    self._picture.leave(copy, GONE, sentences.uncertain(), at)
