"""What the class sees now. A copy that moves is told as a step; what stands still, as a scene."""

import math
from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from itertools import count

from common.exchange import DEAD_LETTER_QUEUE, EXCHANGE, retry_delay_s
from tools.trace import sentences
from tools.trace.clients import Process, Processes
from tools.trace.copies import Copies, Copy, Delivery, step_of
from tools.trace.entries import DEAD, HELD, PUBLISHED, QUEUED, WAITING, Entry, Queue, Snapshot
from tools.trace.messages import Subjects
from tools.trace.topology import Topology, order

DECLARES_S = 12  # a consumer declares the retry queues that it uses at least so often


class Picture:
    """tell is given the entries."""

    def __init__(self, tell: Callable[[Entry], None]) -> None:
        self.topology = Topology()
        self.processes, self.copies, self.subjects = Processes(), Copies(), Subjects()
        self.broker = "up"
        self.rates: dict[str, float] = {}  # a second, while more passes than is read one by one
        self.ours, self.slow = set[int](), set[int]()  # pids that the board started, and slows down
        # By queue:
        self.ready = Counter[str]()  # the broker's last count, and what the wire has shown since
        self.consumers: dict[str, int] = {}  # as the broker counts them
        self.declared_at: dict[str, float] = {}  # of retry queues
        self._entered_at: dict[str, float] = {}  # of retry queues
        self._tell, self._numbers = tell, count(1)
        self._scenes: list[Snapshot] = []  # the last two
        self._layout: tuple = ()  # of the last one

    # ------------------------------------------------------------ steps

    def tell(self, copy: Copy, why: str, at: float, reason: str = "") -> None:
        if self._layout != (self.processes.changes, self.topology.asked_at):
            self.tell_scene(at)  # the page must know the places that a step names
        self._tell(step_of(copy, next(self._numbers), why, at, reason))

    def publish(self, copy: Copy, why: str, at: float) -> None:
        """It is on its way to the exchange."""
        self._leave_place(copy)
        self.copies.take_from_place(copy)
        copy.state, copy.place, copy.since = PUBLISHED, "exchange", at
        self.tell(copy, why, at)

    def enter(self, copy: Copy, queue: str, why: str, at: float, again: bool = False) -> None:
        """It is in that queue now. again: its next delivery is not the first."""
        self._leave_place(copy)
        if copy.queue not in ("", queue):
            copy.expires_s = 0.0  # the broker takes it away from what it moves
        self.copies.put_into(copy, queue)
        self.ready[queue] += 1
        copy.place, copy.since, copy.let_go, copy.due = f"queue:{queue}", at, "", 0.0
        copy.state = QUEUED
        if self.topology.holds_dead_letters(queue):
            copy.state = DEAD
        elif self.topology.delays(queue):
            if self._is_unused(queue):
                self._layout = ()
            copy.state, self._entered_at[queue] = WAITING, at
            copy.due = at + self.topology.delay_s(queue)
        copy.again = again and copy.state == QUEUED
        self.tell(copy, why, at)

    def hand_over(
        self, copy: Copy, process: Process, delivery: Delivery, why: str, at: float
    ) -> None:
        """That process has it, without an ack."""
        self._leave_place(copy)
        self.copies.hand_over(copy, delivery)
        copy.state, copy.place, copy.since, copy.due = HELD, f"program:{process.id}", at, 0.0
        copy.holder = process
        self.tell(copy, why, at)

    def leave(self, copy: Copy, state: str, why: str, at: float) -> None:
        """state: one of LEAVING."""
        self._leave_place(copy)
        self.copies.forget(copy)
        copy.state, copy.due = state, 0.0
        self.tell(copy, why, at)

    def _leave_place(self, copy: Copy) -> None:
        if copy.state in (QUEUED, WAITING, DEAD):
            self.ready[copy.queue] -= 1

    # ------------------------------------------------------------ scenes

    def tell_scene(self, at: float) -> None:
        """If it has changed. One that counts messages without a dot is told twice: the page waits
        until two scenes agree on those."""
        self._layout = self.processes.changes, self.topology.asked_at
        scene = Snapshot(
            0,
            0,
            self.broker,
            EXCHANGE,
            self._queues(),
            self.processes.programs(at, self.ours, self.slow),
            bool(self.rates),
            self.rates,
            self._notice(),
        )
        if self._scenes[-1:] != [scene] or (self._scenes[0] != scene and self._lacks_dots(scene)):
            self._scenes = [*self._scenes[-1:], scene]
            self._tell(replace(scene, n=next(self._numbers), at=at))

    def _lacks_dots(self, scene: Snapshot) -> bool:
        return any(
            queue.ready > len(self.copies.waiting_in(queue.name))
            or queue.unacked > self.copies.held_from[queue.name]
            for main in scene.queues
            for queue in (main, *main.retries)
        )

    def _queues(self) -> tuple[Queue, ...]:
        topology, on_the_wire = self.topology, self.processes.consumers()
        bound = topology.bound(EXCHANGE)
        retries: dict[str, list[Queue]] = {}
        others = []
        for name, found in sorted(topology.queues.items(), key=lambda item: item[1].delay_s):
            held = self.copies.held_from[name]
            if self.rates or self.copies.is_full or self.consumers.get(name, 0) > on_the_wire[name]:
                held = max(held, found.unacked)  # late, but it knows of all
            queue = Queue(name, max(0, self.ready[name]), held)
            if not topology.delays(name):
                others.append(queue)
            elif queue.ready or not self._is_unused(name):
                retries.setdefault(topology.after(name), []).append(
                    replace(queue, delay_s=found.delay_s)
                )
        others.sort(
            key=lambda queue: (
                queue.name == DEAD_LETTER_QUEUE,
                queue.name not in bound,
                order(queue.name),
            )
        )
        return tuple(
            replace(queue, bound=queue.name in bound, retries=tuple(retries.get(queue.name, ())))
            for queue in others
        )

    def _is_unused(self, retry: str) -> bool:
        """Whether it is left over from another RETRY_DELAYS: only its siblings are declared."""
        family = retry.rpartition(".")[0]
        used_at = max(times.get(retry, -math.inf) for times in (self.declared_at, self._entered_at))
        return bool(retry_delay_s(retry)) and any(
            at > used_at + DECLARES_S
            for name, at in self.declared_at.items()
            if name.startswith(family) and name in self.topology.queues
        )

    def _notice(self) -> str:
        """What the class has to know, or cannot see."""
        if self.topology.problem:
            return sentences.no_management(self.topology.problem)
        if self.topology.alarm and self.broker == "up":
            return sentences.alarm()
        if unreadable := len(self.processes.are_unreadable):
            return sentences.unreadable(unreadable)
        return sentences.too_many(len(self.topology.unshown)) if self.topology.unshown else ""
