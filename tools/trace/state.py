"""The tracker's current state, and the log entries that report its changes.

A change to a copy is emitted as a Step. Any other change is emitted as a Snapshot.
"""

import math
from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from itertools import count

from common.exchange import DEAD_LETTER_QUEUE, EXCHANGE, retry_delay_s
from ecomarket import CONSUMERS
from tools.trace import links, sentences
from tools.trace.clients import Processes
from tools.trace.copies import Copies, Copy, DeliveryKey
from tools.trace.entries import (
    DEAD,
    HELD,
    PUBLISHED,
    QUEUED,
    WAITING,
    Entry,
    Link,
    Program,
    Queue,
    Snapshot,
)
from tools.trace.messages import SubjectCache
from tools.trace.polling import LISTING_DELAY_S
from tools.trace.process import Process
from tools.trace.queue_names import QueueNames
from tools.trace.topology import REPLY_TO, Topology, sort_key

REDECLARE_INTERVAL_S = 12  # A consumer declares the retry queues that it uses at least this often.
REFUSAL_S = 60  # How long the page says that the broker has refused a program.


class State:
    """What the tracker knows about one vhost. It calls `on_entry` for each log entry."""

    def __init__(self, on_entry: Callable[[Entry], None]) -> None:
        self.topology = Topology()
        self.topology_changed_at = 0.0  # When a client last declared or deleted something.
        self.processes = Processes()
        self.copies = Copies()
        self.subjects = SubjectCache()
        self.broker = "up"  # Snapshot.broker
        self.rates: dict[str, float] = {}  # Snapshot.rates; empty unless the traffic is too heavy.
        self.ours = set[int]()  # Ids of the processes that the board started.
        self.slow = set[int]()  # Ids of the processes that the board slows down.
        self.refusal, self.refused_at = "", -math.inf  # The latest one.
        # By queue:
        self.ready = Counter[str]()  # The broker's last count, adjusted by the events since then.
        self.consumers: dict[str, int] = {}  # The broker's last count.
        # By retry queue:
        self.declared_at: dict[str, float] = {}
        self._last_enqueued_at: dict[str, float] = {}

        self._on_entry = on_entry
        self._entry_numbers = count(1)
        self._queue_names = QueueNames()
        # The last two snapshots, without their number and time.
        self._last_snapshot: Snapshot | None = None
        self._previous_snapshot: Snapshot | None = None
        self._snapshot_version: tuple[int, float] | None = None  # None forces a new snapshot.

    @property
    def is_topology_current(self) -> bool:
        return self.topology.asked_at > self.topology_changed_at + LISTING_DELAY_S

    # ------------------------------------------------------------ steps

    def emit_step(
        self, copy: Copy, why: str, at: float, reason: str = "", via: tuple[Link, ...] = ()
    ) -> None:
        if self._snapshot_version != self._version():
            self.emit_snapshot(at)  # The page must know the queue or program that the step names.
        why = self._queue_names.replace_in(why)
        self._on_entry(copy.to_step(next(self._entry_numbers), why, at, reason, via))

    def publish(self, copy: Copy, why: str, at: float) -> None:
        """Put the copy at the exchange."""
        self._decrement_ready(copy)
        self.copies.detach(copy)
        copy.state = PUBLISHED
        copy.location = "exchange"
        copy.since = at
        self.emit_step(copy, why, at)

    def enqueue(
        self, copy: Copy, queue: str, why: str, at: float, redelivered: bool = False
    ) -> None:
        """Put the copy in a queue. With `redelivered`, its next delivery is not its first."""
        self._decrement_ready(copy)
        via, copy.via = copy.via, ()
        if copy.queue not in ("", queue):
            via = links.dead_letter_path(self.topology, copy.queue, copy.routing_key, queue)
            copy.expires_s = 0.0  # Dead-lettering removes the expiration property.
        self.copies.enqueue(copy, queue)
        self.ready[queue] += 1
        copy.location = f"queue:{queue}"
        copy.since = at
        copy.release_cause = ""
        copy.due = 0.0
        if self.topology.is_dead_letter_queue(queue):
            copy.state = DEAD
        elif self.topology.is_retry_queue(queue):
            if self._is_obsolete(queue):
                self._snapshot_version = None  # The queue was hidden, and must now be displayed.
            self._last_enqueued_at[queue] = at
            copy.state = WAITING
            copy.due = at + self.topology.ttl_s(queue)
        else:
            copy.state = QUEUED
        copy.redelivered = redelivered and copy.state == QUEUED
        self.emit_step(copy, why, at, via=via)

    def deliver(
        self, copy: Copy, process: Process, delivery: DeliveryKey, why: str, at: float
    ) -> None:
        """Give the copy to a consumer, which has yet to acknowledge it."""
        self._decrement_ready(copy)
        self.copies.deliver(copy, delivery)
        copy.state = HELD
        copy.location = f"program:{process.program_id(copy.queue)}"
        copy.since = at
        copy.due = 0.0
        copy.holder = process
        self.emit_step(copy, why, at)

    def finish(self, copy: Copy, final_state: str, why: str, at: float, reason: str = "") -> None:
        """Emit the copy's last step and stop tracking it. `final_state` is one of LEAVING."""
        self._decrement_ready(copy)
        self.copies.remove(copy)
        copy.state = final_state
        copy.due = 0.0
        self.emit_step(copy, why, at, reason)

    def _decrement_ready(self, copy: Copy) -> None:
        if copy.state in (QUEUED, WAITING, DEAD):
            self.ready[copy.queue] -= 1

    # ------------------------------------------------------------ snapshots

    def emit_snapshot(self, at: float) -> None:
        """Emit a snapshot if it differs from the last one.

        A snapshot that counts untracked messages is emitted twice, because the page displays such
        messages only when two consecutive snapshots agree on them."""
        self._snapshot_version = self._version()
        programs = self.processes.programs(at, self.ours, self.slow)
        queues = self._queues(programs)
        drawn_links = links.links_of(self.topology, queues, self._addressed_queues(queues, at))
        rename = self._queue_names.replace_in
        snapshot = Snapshot(
            n=0,
            at=0,
            broker=self.broker,
            exchange=EXCHANGE,
            queues=queues,
            programs=programs,
            busy=bool(self.rates),
            rates=self.rates,
            notice=self._notice(),
            exchanges=links.exchanges_of(self.topology, drawn_links, programs),
            links=drawn_links,
            risks=tuple(self.processes.risks(at, rename)),
            refusal=self.refusal if at < self.refused_at + REFUSAL_S else "",
        )
        if snapshot != self._last_snapshot or (
            snapshot != self._previous_snapshot and self._has_untracked_messages(snapshot)
        ):
            self._previous_snapshot = self._last_snapshot or snapshot
            self._last_snapshot = snapshot
            self._on_entry(replace(snapshot, n=next(self._entry_numbers), at=at))

    def _version(self) -> tuple[int, float]:
        """Return a value that changes whenever the programs or the queues may have changed."""
        return self.processes.version, self.topology.asked_at

    def _has_untracked_messages(self, snapshot: Snapshot) -> bool:
        return any(
            queue.ready > len(self.copies.ready_in(queue.name))
            or queue.unacked > self.copies.unacked[queue.name]
            for main in snapshot.queues
            for queue in (main, *main.retries)
        )

    def _queues(self, programs: tuple[Program, ...]) -> tuple[Queue, ...]:
        """Return the queues for a snapshot, each with its retry queues."""
        topology = self.topology
        visible_consumers = self.processes.consumer_counts()
        bound = topology.bound(EXCHANGE)
        retries: dict[str, list[Queue]] = {}
        main_queues = []
        for found in sorted(topology.queues.values(), key=lambda queue: queue.ttl_s):
            name = found.name
            unacked = self.copies.unacked[name]
            has_unseen_consumers = self.consumers.get(name, 0) > visible_consumers[name]
            if self.rates or self.copies.is_full or has_unseen_consumers:
                # The management API's count lags, but it includes the untracked deliveries.
                unacked = max(unacked, found.unacked)
            queue = Queue(name, max(0, self.ready[name]), unacked, kind=found.kind)
            if not topology.is_retry_queue(name):
                main_queues.append(queue)
            elif topology.has_bindings(name):  # It needs a row of its own, for its bindings.
                main_queues.append(replace(queue, delay_s=found.ttl_s))
            elif queue.ready or not self._is_obsolete(name):
                target = topology.dead_letter_target(name)
                retries.setdefault(target, []).append(replace(queue, delay_s=found.ttl_s))
        main_queues += [Queue(name, missing=True) for name in self._deleted_queues(programs)]
        self._queue_names.release_all_but({queue.name for queue in main_queues})
        main_queues = [self._with_label(queue) for queue in main_queues]
        main_queues.sort(
            key=lambda queue: (
                queue.name == DEAD_LETTER_QUEUE,
                queue.name not in bound,
                sort_key(queue.label or queue.name),
            )
        )
        return tuple(
            replace(queue, bound=queue.name in bound, retries=tuple(retries.get(queue.name, ())))
            for queue in main_queues
        )

    def _deleted_queues(self, programs: tuple[Program, ...]) -> set[str]:
        """Return the queues that have gone with a program that is still displayed.

        Such a program may have run for less time than the dots of its messages need."""
        queues = {program.queue for program in programs if program.foreign and program.gone}
        return queues - {"", REPLY_TO, *self.topology.queues, *self.topology.omitted}

    def _with_label(self, queue: Queue) -> Queue:
        label = self._queue_names.replace_in(queue.name)
        return queue if label == queue.name else replace(queue, label=label)

    def _addressed_queues(self, queues: tuple[Queue, ...], at: float) -> set[str]:
        """Return the queues that other programs reach through the default exchange."""
        unbound = {
            queue.name
            for queue in queues
            if not (queue.missing or queue.retries or self.topology.has_bindings(queue.name))
            and not (queue.label or self.topology.is_dead_letter_queue(queue.name))
        }
        return (unbound - set(CONSUMERS.values())) | self.processes.addressed_queues(at)

    def _is_obsolete(self, retry_queue: str) -> bool:
        """Return whether a retry queue is left over from an earlier value of RETRY_DELAYS.

        That is the case when other retry queues of the same consumer were declared long after this
        one was last declared or used."""
        if not retry_delay_s(retry_queue):
            return False
        prefix = retry_queue.rpartition(".")[0]
        used_at = max(
            self.declared_at.get(retry_queue, -math.inf),
            self._last_enqueued_at.get(retry_queue, -math.inf),
        )
        return any(
            declared_at > used_at + REDECLARE_INTERVAL_S
            for name, declared_at in self.declared_at.items()
            if name.startswith(prefix) and name in self.topology.queues
        )

    def _notice(self) -> str:
        """Return the most important warning about the broker or about what the board cannot see."""
        if self.topology.problem:
            return sentences.no_management(self.topology.problem)
        if self.topology.alarm and self.broker == "up":
            return sentences.alarm()
        if self.processes.unreadable_connections:
            return sentences.unreadable(len(self.processes.unreadable_connections))
        if self.topology.omitted:
            return sentences.too_many_queues(len(self.topology.omitted))
        return ""
