"""Find out what deleting the kit's queues would lose, and whether somebody has agreed to it."""

import math
import threading
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from admin.dead_letters import safe_reading
from admin.queues.agreement import Agreement, describe_classic_queues, describe_dead_letters
from admin.queues.queue_statistics import Management
from admin.queues.status import Found, depth
from common.connection import connect
from common.exchange import DEAD_LETTER_QUEUE, Queue
from terminal.broker.queue_arguments import main_queue
from terminal.config import ConfigError, ScriptSettings
from terminal.ownership import Probe
from tools.board import queues
from tools.board.queues import UNKNOWN_ID
from tools.system.wait import wait_until
from tools.trace.log.entries import HELD, LEAVING, ClientProgram, LogEntry, Snapshot, Step
from tools.trace.state.copies import MAX_COPIES_PER_QUEUE
from tools.trace.vhost.topology import Topology

TRACE_CATCH_UP_S = 3  # for the trace to catch up with messages that are moving
STATISTICS_LAG_S = 10  # the management API may go on counting an unacked message for this long
LOOP_QUEUE = "broker_loop_queue"  # A lesson's program creates it, and leaves its event there.

# (connection, settings) -> the queues to delete
Finder = Callable[[Any, ScriptSettings], list[Found]]


class AffectedItem(NamedTuple):
    """A message, a consumer or a queue that a deletion would affect."""

    kind: str  # "message", "consumer", "queue", or "classic" for a queue that may be the kit's
    queue: str  # A message of a retry queue counts for its main queue, because it moves there.
    id: str = UNKNOWN_ID  # of a message
    # Of a message without an id: how often its queue had been seen empty. Whatever is counted
    # after the next time is another message.
    generation: int = 0


@dataclass
class DeletionImpact:
    """What is affected if the kit's queues are deleted."""

    counts: Counter[str] = field(default_factory=Counter)  # all messages, for each existing queue
    # Each AffectedItem that the board did not make.
    of_others: Agreement = field(default_factory=Counter)
    seen_arriving: set[str] = field(default_factory=set)  # ids whose publish is in the trace
    # What programs outside the trace hold, and what is in transit. Neither can be read.
    held_unseen: Counter[str] = field(default_factory=Counter)
    taken: Counter[str] = field(default_factory=Counter)  # by the board, to read their ids
    # AffectedItem.generation, by main queue
    generations: Counter[str] = field(default_factory=Counter)
    was_moving: bool = False  # messages moved while they were counted, so some count twice

    def make_message_item(self, queue: str, message_id: str = UNKNOWN_ID) -> AffectedItem:
        queue = main_queue(queue)
        return AffectedItem(
            "message", queue, message_id, 0 if message_id else self.generations[queue]
        )

    def is_covered_by_consent(self, agreed: Agreement) -> bool:
        """Return whether `agreed` includes each affected item that the board did not make.

        A message that was only counted may be known by its id now, and the other way round.
        """
        spare = agreed - self.of_others
        spare_ids = Counter(
            item.queue for item in spare.elements() if item.kind == "message" and item.id
        )
        for item, count in (self.of_others - agreed).items():
            if item.kind != "message" or item.id in self.seen_arriving:
                return False
            if item.id:
                spare[self.make_message_item(item.queue)] -= count
            else:
                spare_ids[item.queue] -= count
        return not (-spare or -spare_ids)

    def max_ready_counts(self) -> dict[str, int]:
        """Return how many of each queue's messages can be ready while the board holds the rest."""
        return {queue: count - self.taken[queue] for queue, count in self.counts.items()}

    def affected_queue_names(self, kind: str) -> list[str]:
        return [item.queue for item in self.of_others if item.kind == kind]

    def describe(self) -> str:
        counts = ", ".join(f"{count} en {name}" for name, count in self.counts.items() if count)
        text = f"Mensajes que se borran: {counts or 'ninguno'}."
        if unproven := sum(n for item, n in self.of_others.items() if item.kind == "message"):
            text += f" Mensajes que no constan como publicados por este tablero: {unproven}."
        if DEAD_LETTER_QUEUE in self.affected_queue_names("message"):
            text += f" {describe_dead_letters(self.counts[DEAD_LETTER_QUEUE])}"
        if foreign := self.affected_queue_names("queue"):
            text += f" Se borran también colas que el kit no creó: {', '.join(foreign)}."
        if classic := self.affected_queue_names("classic"):
            text += f" {describe_classic_queues(classic)}"
        if consumed := self.affected_queue_names("consumer"):
            text += f" Hay otros programas que leen de {', '.join(consumed)}."
        return text


class MessageInventory:
    """Tracks which messages the queues hold, and which of them the board has published.

    Reading a queue marks its messages as redelivered, and a declined prompt must change
    nothing. So estimate_deletion_impact() relies on the broker's counts and on the trace
    wherever it can. hold_messages_unacked() reads all the queues, when they are about to
    be deleted.

    `own_ids` holds the ids of the events that the board has published.
    """

    def __init__(self, own_ids: set[str], snapshot: Callable[[], Snapshot]) -> None:
        self._own_ids = own_ids
        self._snapshot = snapshot
        self._lock = threading.Lock()
        self._copies: dict[str, Step] = {}  # the last step of each live copy
        self._seen_arriving = set[str]()  # the live copies whose publish is in the trace
        self._has_gaps = False  # the trace may have lost sight of some copies
        self._generations = Counter[str]()  # AffectedItem.generation, by main queue
        self._filled = set[str]()  # the main queues that had messages in the last snapshot
        self._consumed_at: dict[str, float] = {}  # by queue: when it last had a known consumer
        self._read_until = 0.0  # the time.time() at which the board last gave messages back
        self._own_queues = set[str]()  # those that the board has created
        self._own_queues_since = 0.0  # the time.time() at which it had created them

    def was_reading_since(self, at: float) -> bool:
        """Return whether a count from that time may lack messages that the board itself held."""
        return at <= self._read_until

    @contextmanager
    def _open_reading_channel(self, connection: Any) -> Iterator[Any]:
        """What is read on it bypasses the trace, and returns at the end of the block."""
        self._read_until = math.inf
        try:
            with closing(connection.channel()) as channel:
                yield channel
        finally:
            self._read_until = time.time()

    # ------------------------------------------------------------ the trace

    def handle_trace_entry(self, entry: LogEntry) -> None:
        with self._lock:
            if isinstance(entry, Snapshot):
                self._handle_snapshot(entry)
            elif entry.state in LEAVING:
                self._copies.pop(entry.copy, None)
                self._seen_arriving.discard(entry.copy)
            else:
                if entry.copy not in self._copies and entry.state != HELD and not entry.origin:
                    self._seen_arriving.add(entry.copy)
                self._copies[entry.copy] = entry

    def _handle_snapshot(self, snapshot: Snapshot) -> None:
        self._has_gaps |= snapshot.busy or snapshot.broker != "up"
        self._consumed_at |= {program.queue: time.monotonic() for program in snapshot.programs}
        filled = {
            queue.name
            for queue in snapshot.queues
            if any(row.ready or row.unacked for row in (queue, *queue.retries))
        }
        self._generations.update(self._filled - filled)
        self._filled = filled

    def handle_topology(self, topology: Topology) -> None:
        """Forget the board's queues if one is gone, because anybody may take their names now."""
        with self._lock:
            is_current = topology.asked_at > self._own_queues_since and not topology.problem
            if is_current and self._own_queues - topology.queues.keys() - {*topology.omitted}:
                self._own_queues = set()

    def forget_message_locations(self) -> None:
        """Forget where the messages were, because a new tracker starts."""
        with self._lock:
            self._copies.clear()
            self._seen_arriving.clear()
            self._has_gaps = True

    def mark_queues_deleted(self, names: Iterable[str]) -> None:
        with self._lock:
            self._own_ids.clear()
            self._has_gaps = False
            self._generations.update(names)
            self._filled.clear()
            self._own_queues = set()

    def mark_queues_created(self, names: Iterable[str]) -> None:
        with self._lock:
            self._own_queues, self._own_queues_since = set(names), time.time()

    def list_own_queues(self, probe: Probe) -> set[str]:
        """Return the queues that the board has created, or none if one of them is gone.

        Without the management API, only a missing queue shows that the names were freed."""
        with self._lock:
            own = self._own_queues.copy()
        return own if all(map(probe.exists, own)) else set()

    def has_tracked_messages(self, main_queues: Collection[str]) -> bool:
        """Return whether the trace shows any message in these queues or their retry queues."""
        return any(
            main_queue(queue) in main_queues for queue, _ in self._message_locations().values()
        )

    def _message_locations(self) -> dict[str, tuple[str, Step]]:
        """Return the queue and the last step of each tracked message, by its copy id."""
        held_from = {
            f"program:{program.id}": program.queue for program in self._snapshot().programs
        }
        with self._lock:
            return {
                copy: (held_from.get(step.place) or step.place.removeprefix("queue:"), step)
                for copy, step in self._copies.items()
            }

    def _arrived_message_ids(self) -> set[str]:
        with self._lock:
            return {self._copies[copy].message for copy in self._seen_arriving}

    # ------------------------------------------------------------ before the question

    def estimate_deletion_impact(
        self, settings: ScriptSettings, find: Finder, agreed: Agreement, new_type: str
    ) -> DeletionImpact:
        """Return what deleting the queues would affect now. Raises KitError.

        `new_type` is that of the queues that replace them, or "" if none do."""
        with connect(settings) as connection:
            losses = DeletionImpact()

            def recount_and_check_consent() -> bool:
                nonlocal losses
                losses = self._estimate_from_queue_counts(connection, settings, find, new_type)
                return losses.is_covered_by_consent(agreed)

            wait_until(recount_and_check_consent, TRACE_CATCH_UP_S if self._own_ids else 0)
            if readable := self._select_queues_to_read(settings, losses):
                with self._open_reading_channel(connection) as channel:
                    losses = self._recount_by_reading_queues(channel, losses, readable)
        return losses

    def _estimate_from_queue_counts(
        self, connection: Any, settings: ScriptSettings, find: Finder, new_type: str
    ) -> DeletionImpact:
        """Estimate the impact without reading any message.

        The broker's counts are compared with the messages that the trace shows just before or
        just after counting.
        """
        before = self._message_locations()
        found = find(connection, settings)
        states = found + self._find_loop_queue(connection)
        after = self._message_locations()
        held = Counter(queue for queue, step in after.values() if step.state == HELD)
        own_consumers = self._count_unaffected_consumers(new_type)
        losses = DeletionImpact(seen_arriving=self._arrived_message_ids())
        totals = Counter[str]()
        losses.was_moving = before != after
        with self._lock:
            losses.generations = self._generations.copy()
        for state in states:
            name = state.queue.name
            is_shared = (state.consumers or 0) > own_consumers[name]
            if is_shared or not self._had_consumer_recently(main_queue(name)):
                # The management API's counts are some seconds old, but include unseen programs.
                losses.held_unseen[name] = max(0, (state.unacked or 0) - held[name])
                losses.held_unseen[name] += state.in_transit or 0
            elif state.in_transit:  # They may be retries of a known consumer that have returned.
                losses.held_unseen[name] = _count_still_in_transit(settings, state)
            losses.counts[name] = (state.ready or 0) + held[name] + losses.held_unseen[name]
            totals[main_queue(name)] += losses.counts[name]
            if is_shared:
                losses.of_others[AffectedItem("consumer", name)] = 1
        with Probe(connection) as probe:
            names = [state.queue.name for state in found]
            foreign = probe.of_others(settings, names)
            losses.of_others.update(AffectedItem("queue", name) for name in foreign)
            # «Liberar los nombres» asks even about the board's own classic queues.
            own = self.list_own_queues(probe) if new_type else set()
            for name in names:
                if not (name in foreign or name in own or probe.is_kits(settings, name)):
                    losses.of_others[AffectedItem("classic", name)] = 1
        untracked = totals.copy()
        for queue, step in (before | after).values():
            if totals[main_queue(queue)]:
                untracked[main_queue(queue)] -= 1
                self._add_foreign_messages(losses, queue, {step.message: 1})
        for queue, count in (+untracked).items():
            losses.of_others[losses.make_message_item(queue)] += count
        return losses

    def _find_loop_queue(self, connection: Any) -> list[Found]:
        """Return that queue if it still has the lesson's event, which proves who has created it."""
        is_own = any(
            queue == LOOP_QUEUE and step.message in self._own_ids
            for queue, step in self._message_locations().values()
        )
        counts = is_own and depth(connection, LOOP_QUEUE)
        return [Found(Queue(LOOP_QUEUE, {}), *counts)] if counts else []

    def _count_unaffected_consumers(self, new_type: str) -> Counter[str]:
        """Count, by queue, the board's own consumers and those of the kit's scripts in a terminal.

        Such a script goes on by itself with a new queue, as long as its type is the same."""
        snapshot = self._snapshot()
        same = {queue.name for queue in snapshot.queues if queue.kit and queue.kind == new_type}
        return Counter(
            program.queue
            for program in snapshot.programs
            if not program.gone
            and (program.ours or (program.queue in same and _is_kit_consumer(program)))
        )

    def _had_consumer_recently(self, queue: str) -> bool:
        is_recent = time.monotonic() < self._consumed_at.get(queue, -math.inf) + STATISTICS_LAG_S
        return is_recent or any(program.queue == queue for program in self._snapshot().programs)

    def _select_queues_to_read(self, settings: ScriptSettings, losses: DeletionImpact) -> set[str]:
        """Return the main queues whose unknown messages are to be read before the question.

        Reading does dead letters no harm. Another queue is read only if its unknown messages may
        be the board's own."""
        unknown = {
            item.queue for item in losses.of_others if item.kind == "message" and not item.id
        }
        if DEAD_LETTER_QUEUE in unknown:
            try:
                safe_reading.refuse_under_delivery_limit(settings)
            except ConfigError:
                return set()
        is_beyond_trace = self._has_gaps or len(self._own_ids) >= MAX_COPIES_PER_QUEUE
        if self._own_ids and (is_beyond_trace or losses.was_moving):
            return unknown
        return unknown & {DEAD_LETTER_QUEUE}

    # ------------------------------------------------------------ before the deletion

    @contextmanager
    def hold_messages_unacked(
        self, settings: ScriptSettings, estimated: DeletionImpact
    ) -> Iterator[DeletionImpact]:
        """Take all ready messages, and yield the exact losses. Raises KitError.

        The messages return at the end of the block, unless it has deleted their queues."""
        with connect(settings) as connection, self._open_reading_channel(connection) as channel:
            yield self._recount_by_reading_queues(
                channel, estimated, set(map(main_queue, estimated.counts))
            )

    def _recount_by_reading_queues(
        self, channel: Any, counted: DeletionImpact, main_queues: set[str]
    ) -> DeletionImpact:
        """Read these queues and their retry queues, and return `counted` with what they hold."""
        # A queue that the kit did not declare may be a stream, which cannot be read in this way.
        main_queues = main_queues - set(map(main_queue, counted.affected_queue_names("queue")))
        names = [name for name in counted.counts if main_queue(name) in main_queues]
        # Retry queues come first.
        ids = queues.read_message_ids(channel, sorted(names, reverse=True))
        connected = {
            f"program:{program.id}" for program in self._snapshot().programs if not program.gone
        }
        held = [
            location
            for location in self._message_locations().values()
            if location[1].place in connected
        ]
        with self._lock:
            self._consumed_at |= {main_queue(name): time.monotonic() for name in ids if ids[name]}
        losses = replace(
            counted, counts=counted.counts.copy(), seen_arriving=self._arrived_message_ids()
        )
        losses.of_others = Counter(
            {
                item: count
                for item, count in counted.of_others.items()
                if item.kind != "message" or item.queue not in main_queues
            }
        )
        losses.taken = Counter()
        for queue, messages in ids.items():
            losses.taken[queue] = messages.total() - messages[UNKNOWN_ID]
            # A message that the trace shows in a consumer may have returned, and been read.
            messages |= Counter(step.message for source, step in held if source == queue)
            messages += Counter({UNKNOWN_ID: counted.held_unseen[queue]})
            losses.counts[queue] = messages.total()
            self._add_foreign_messages(losses, queue, messages)
        return losses

    def _add_foreign_messages(
        self, losses: DeletionImpact, queue: str, ids: dict[str, int]
    ) -> None:
        for message_id, count in ids.items():
            if message_id not in self._own_ids:
                losses.of_others[losses.make_message_item(queue, message_id)] += count


def _count_still_in_transit(settings: ScriptSettings, state: Found) -> int:
    """Return the queue's overdue messages, or all that were in transit if the API does not tell."""
    management = Management(settings)
    management.queues()
    overdue = management.overdue(state.queue.name)
    return (state.in_transit or 0) if overdue is None else overdue


def _is_kit_consumer(program: ClientProgram) -> bool:
    return program.role == "consumer" and not program.foreign
