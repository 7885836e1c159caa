"""What the harness records: a history for the rules, and the AMQP traffic for the HTML page."""

import math
import time
from collections import Counter
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from common.exchange import EXCHANGE
from tools.judge.harness.program import ProgramUnderTest
from tools.judge.results import HistoryItem, Violation
from tools.judge.vhost.declarations import DeclarationTracker
from tools.wire.events import ConnectionClosed, Delivered, Message, Opened, Published, WireEvent

POINTS_PER_EVENT = 100  # what one event adds to its user's account
MAX_SHOWN_ENTRIES = 300
VHOST = "/"  # the recording uses this name for any virtual host
JUDGE_CONNECTION = 0  # the proxy numbers the program's connections from 1

# A program that loops would otherwise fill the memory.
MAX_ENTRIES = 20_000
MAX_RECORDING_BYTES = 30_000_000
EVENT_OVERHEAD_BYTES = 1000  # estimated size of a wire event without its message body


class ScenarioEvent(NamedTuple):
    """A message that the judge publishes."""

    id: str
    user: str
    body: bytes
    points: int = POINTS_PER_EVENT  # 0 for a poison message, which can have no effect
    failures: int = 0  # how many of its first attempts fail, in a stage
    content_type: str | None = "application/cloudevents+json"


@dataclass(frozen=True)
class JournalEntry:
    """One thing that happened during a run. `text` is for the screen; code reads the other fields.

    `kind` is one of:
        the judge's actions: published, started, killed, held, cut, broker, binding
        the program's traffic: delivered, ack, nack, reject, copied, unroutable, emptied
        the program's other actions: effect, call, claim, ended
        the neighbour's traffic: neighbour
        the closing line of a history: end
    """

    at: float  # seconds since the harness was created
    event: str | None  # the event's id, or None if the entry concerns all events
    kind: str
    text: str
    repeated: bool = False  # the event was published again, or redelivered
    status: int = 0  # the HTTP status of a call; 0 if the service did not answer
    queue: str = ""  # the queue that was emptied

    def as_json(self) -> HistoryItem:
        return {"at": round(self.at, 3), "kind": self.kind, "what": self.text}


@dataclass
class Delivery:
    """A message that the program received, and how it was settled."""

    at: float
    queue: str
    routing_key: str
    process: int
    connection: int
    manual_ack: bool
    outcome: str = ""  # "ack", "reject", "requeue", or "closed" with its channel
    settled_at: float = math.inf
    transaction: float = 0  # identifies the commit that settled it; 0 outside a transaction


@dataclass
class RepublishedMessage:
    """A message that the program published, or that was dead-lettered on its reject."""

    at: float
    queues: tuple[str, ...]  # where it is routed
    connection: int
    persistent: bool = True
    expires_s: float = 0
    confirmed_at: float | None = None  # None without confirms; infinite until the confirm arrives
    transaction: float = 0


@dataclass
class RunHistory:
    """The record of one run, and the only input of the rules.

    Times are seconds since the start of the run.
    """

    declared: DeclarationTracker = field(default_factory=DeclarationTracker)
    journal: list[JournalEntry] = field(default_factory=list)
    events: list[ScenarioEvent] = field(default_factory=list)  # as often as each was published
    poison: list[ScenarioEvent] = field(default_factory=list)
    # The healthy events that are published while others fail.
    bystanders: list[ScenarioEvent] = field(default_factory=list)
    deliveries: dict[str, list[Delivery]] = field(default_factory=dict)  # by event id
    copies: dict[str, list[RepublishedMessage]] = field(default_factory=dict)  # by event id
    consumed_queues: set[str] = field(default_factory=set)
    requested_queues: set[str] = field(default_factory=set)  # also empty and missing ones
    # Whether the program has declared each exchange that its requests name, or only needs it
    exchanges: dict[str, bool] = field(default_factory=dict)
    claims: dict[str, str] = field(default_factory=dict)  # of a publisher: event id -> outcome
    is_of_course: bool = False  # see ../stages/course_checks.py
    processes: int = 0
    exit_code: int | None = None  # of a program that exited by itself
    stall_s: float = 0  # the longest delay in the judge's own publishing
    timed_out: bool = False  # whether time ran out before the outcome was clear
    # What the judge finds at the end
    totals: dict[str, int] = field(default_factory=dict)  # see effects.py
    left: dict[str, list[str]] = field(default_factory=dict)  # queue -> ids of its messages
    dead_letters: list[tuple[str | None, bytes]] = field(default_factory=list)  # (id, body)
    topology_is_intact: bool = True
    reconnects: bool | None = None  # None if that was not tried

    @property
    def program_exited(self) -> bool:
        """Whether the program exited by itself."""
        return self.exit_code is not None

    def entry_times(self, event: str, kind: str) -> list[float]:
        return [entry.at for entry in self.journal if entry.event == event and entry.kind == kind]

    def published_body_text(self, event: str) -> str:
        """Return as text what the judge published with this id, or an empty string."""
        bodies = (each.body for each in self.events + self.poison if each.id == event)
        return next(bodies, b"").decode(errors="backslashreplace")

    def expected_points(self) -> Counter[str]:
        """Return the points that each user should have, counting each event once."""
        points: Counter[str] = Counter()
        for event in {event.id: event for event in self.events}.values():
            points[event.user] += event.points
        return points

    def entries_for_violation(self, violation: Violation) -> list[HistoryItem]:
        """Return the journal entries of the violation's first event.

        Entries that concern all events are included from the event's first entry up to the first
        one after its last. If the violation names no event, only those entries are returned.
        """
        event = violation.events[0] if violation.events else None
        entries = sorted(self.journal, key=lambda entry: entry.at)
        event_entries = [entry for entry in entries if entry.event == event]
        first, last = (event_entries[0].at, event_entries[-1].at) if event_entries else (0, 0)
        later = [entry.at for entry in entries if entry.event is None and entry.at > last]
        shown = [
            entry
            for entry in entries
            if entry.event == event
            or (entry.event is None and first <= entry.at <= min(later, default=last))
        ]
        if violation.final_state:
            shown.append(JournalEntry(entries[-1].at, event, "end", violation.final_state))
        return [entry.as_json() for entry in shown[:MAX_SHOWN_ENTRIES]]


@dataclass(frozen=True)
class BindingChanged(WireEvent):
    """The judge bound the queues to the exchange, or unbound them."""

    is_bound: bool


class TrafficRecording:
    """The wire events of a run, in order, up to MAX_RECORDING_BYTES."""

    def __init__(self) -> None:
        self.events: list[WireEvent] = []
        self._bytes = 0
        self.add(Opened(0, JUDGE_CONNECTION, "juez", VHOST, ""))

    def add(self, event: WireEvent) -> None:
        """Append an event with the current time. May be called from any thread."""
        message = getattr(event, "message", None)
        self._bytes += EVENT_OVERHEAD_BYTES + len(message.body if message else b"")
        if self._bytes < MAX_RECORDING_BYTES:
            self.events.append(replace(event, at=time.time()))

    def add_from_proxy(self, event: WireEvent, program: ProgramUnderTest) -> None:
        """Append an event of one of the program's connections."""
        if isinstance(event, Opened):
            number = program.number
            event = replace(event, name=f"proceso {number}", pid=number, vhost=VHOST)
        elif isinstance(event, ConnectionClosed) and program.killed:
            event = replace(event, cause="killed")  # even if the judge then cut the connection
        self.add(event)

    def add_published(self, event_id: str, body: bytes) -> None:
        """Append a message that the judge publishes with confirms."""
        message = Message(event_id, EXCHANGE, "", {}, body)
        self.add(Published(0, JUDGE_CONNECTION, 1, message, True, 1))

    def messages(self) -> list[Message]:
        """Return each message once for every time that it was published or delivered."""
        return [event.message for event in self.events if isinstance(event, (Published, Delivered))]
