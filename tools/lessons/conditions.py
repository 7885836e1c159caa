"""The conditions that complete a task, and the observer that checks them against the trace.

A lesson file has these kinds of condition:

    email listos 3+             a current count
    email: recibe vuelve ack    the path of a message at one consumer, in this order
    3 eventos                   how many messages must have taken all the paths; one by default.
                                Without a path, how many must have been published
    broker reiniciado           the broker has stopped and started again
    broker parado               the broker is down
    bandeja 1                   how many events wait in the outbox of users_service.py
"""

import re
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field

from common.exchange import DEAD_LETTER_QUEUE
from ecomarket import CONSUMERS
from ecomarket.scripts import SCRIPTS
from tools.lessons.spelling import (
    LessonSyntaxError,
    WarningCallback,
    describe_ignored,
    normalize,
    quote,
    unrecognized_text_error,
)
from tools.trace.log import entries
from tools.trace.log.entries import LogEntry, Snapshot, Step
from tools.trace.state.copies import MAX_COPIES_PER_QUEUE

# The keywords of a path in a lesson file. Most of them name a state of the message.
STATE_KEYWORDS = {
    entries.QUEUED: "llega",
    entries.HELD: "recibe",
    entries.DONE: "ack",
    entries.WAITING: "espera",
    entries.DEAD: "fallido",
    entries.LOST: "perdido",
    entries.GONE: "borrado",
}
REQUEUED = "vuelve"
REPLAYED = "reenviado"
SURVIVED_RESTART = "sigue"
KEYWORDS = (*STATE_KEYWORDS.values(), REQUEUED, REPLAYED, SURVIVED_RESTART)
ACKED = STATE_KEYWORDS[entries.DONE]
DEAD = STATE_KEYWORDS[entries.DEAD]
FAILURE_KEYWORDS = {STATE_KEYWORDS[entries.WAITING], DEAD}

PATH_CONDITION = re.compile(
    rf"([^\s:]\S*?) ?: ?((?:(?:{'|'.join(KEYWORDS)})(?: |$))+)", re.IGNORECASE
)
COUNT_CONDITION = re.compile(
    r"(?:(\S+) (listos|sin-ack|consumidores)|publicadores|bandeja) (\d{1,9}\+?|suben|bajan)",
    re.IGNORECASE,
)
EVENTS_CONDITION = re.compile(r"(\d{1,9}) eventos?", re.IGNORECASE)
DEAD_LETTERS = "fallidos"
EPHEMERAL = "efímera"
EXCHANGE = "exchange"  # stands for a queue in the path of a message that reaches none
OUTBOX = "bandeja"
KIT_ALIASES = (*CONSUMERS, DEAD_LETTERS, EPHEMERAL)
MIN_TREND = 3  # how much a count must change to be rising or falling
MAX_MESSAGES = 500  # the observer keeps the paths of this many messages
MAX_PATH_LENGTH = 200


@dataclass
class CompletionConditions:
    """Everything that must be true for a task to be complete."""

    counts: dict[str, str] = field(default_factory=dict)  # such as {"email listos": "3+"}
    paths: dict[str, list[str]] = field(default_factory=dict)  # keywords, by queue alias
    events: int = 1  # that must have taken the paths
    published: int = 0
    restarted: bool = False
    stopped: bool = False

    @property
    def queue_aliases(self) -> set[str]:
        """The aliases of the queues that the conditions name."""
        counted = {name.split()[0] for name in self.counts if " " in name}
        return counted | (self.paths.keys() - {EXCHANGE})

    @property
    def fills_outbox(self) -> bool:
        """Whether events must wait in the outbox, which a running broker would take from it."""
        return self.counts.get(OUTBOX, "0") not in ("0", "0+", "bajan") and not self.restarted


class QueueAliasRegistry:
    """The queues that the conditions of one lesson may name without a warning.

    Those are the kit's and the ones that the lesson lists. Once the lesson has run a program that
    is not one of the kit's scripts, any name is accepted, because that program may declare it."""

    def __init__(self, listed: Iterable[str] = ()) -> None:
        self._known: dict[str, str] = {}  # aliases by their folded spelling
        for alias in (*KIT_ALIASES, EXCHANGE, *map(queue_alias, listed)):
            self.add(alias)
        self._accepts_any = False

    def add(self, alias: str) -> None:
        self._known.setdefault(normalize(alias), alias)

    def allow_any_if_custom_command(self, command: str) -> None:
        if command and not any(script in command for script in (*SCRIPTS, "kit.py")):
            self._accepts_any = True

    def resolve(self, name: str, warn: WarningCallback) -> str:
        """Return the alias of a queue, however its name is written."""
        if suffix := name.lower().partition("_queue.")[2]:
            warn(describe_ignored(f".{suffix}", f"no distingue una cola de {queue_alias(name)}"))
        if known := self._known.get(normalize(queue_alias(name.lower()))):
            return known
        if not self._accepts_any:
            warn(
                f"la cola {quote(name)} no es del kit ({', '.join(KIT_ALIASES)}), así que otro"
                " programa tiene que crearla; si el nombre está bien, anótalo en «otras colas» de"
                " [lección]"
            )
        return queue_alias(name)


def parse(text: str, queues: QueueAliasRegistry, warn: WarningCallback) -> CompletionConditions:
    """Parse comma-separated conditions. Raises LessonSyntaxError."""
    conditions = CompletionConditions()
    written: dict[str, str] = {}  # the condition about each subject
    for condition in (" ".join(part.split()) for part in text.split(",")):
        if match := PATH_CONDITION.fullmatch(condition):
            alias = queues.resolve(match[1], warn)
            subject = f"{alias}:"
            conditions.paths[alias] = match[2].lower().split()
        elif match := COUNT_CONDITION.fullmatch(condition):
            subject = condition.split()[0].lower()
            if match[1]:
                subject = f"{queues.resolve(match[1], warn)} {match[2].lower()}"
            if subject.startswith(f"{EXCHANGE} "):
                warn(f"{quote(condition)} cuenta siempre 0, porque un exchange no es una cola")
            conditions.counts[subject] = match[3].lower()
        elif match := EVENTS_CONDITION.fullmatch(condition):
            subject = "events"
            conditions.events = int(match[1])
            if not 1 <= conditions.events <= MAX_COPIES_PER_QUEUE:
                warn(
                    f"{quote(condition)} no es posible: el tablero sigue de 1 a"
                    f" {MAX_COPIES_PER_QUEUE} eventos"
                )
        elif condition.lower() == "broker reiniciado":
            subject = "broker"
            conditions.restarted, conditions.stopped = True, False
        elif condition.lower() == "broker parado":
            subject = "broker"
            conditions.restarted, conditions.stopped = False, True
        else:
            raise unrecognized_text_error(condition)
        if subject in written:
            warn(describe_ignored(written[subject], f"no puede ir junto con {quote(condition)}"))
        written[subject] = condition
    if "events" in written and not conditions.paths:
        conditions.published = conditions.events
    return conditions


def can_parse(text: str) -> bool:
    """Return whether the text consists of conditions."""
    try:
        parse(text, QueueAliasRegistry(), lambda _: None)
    except LessonSyntaxError:
        return False
    return True


def queue_alias(queue: str) -> str:
    """Return the name that lesson files use for a queue and its retry queues, such as "email"."""
    if queue == DEAD_LETTER_QUEUE:
        return DEAD_LETTERS
    return EPHEMERAL if queue.startswith("amq.gen") else re.sub(r"_queue(\..*)?$", "", queue)


class ConditionChecker:
    """Checks conditions against what has happened on the broker since a lesson step began.

    A snapshot counts a message as soon as the wire shows it, although the broker may never keep it.
    So a number of ready messages must also hold in `broker_counts`, the broker's latest own count
    of each queue. It lacks a queue that has not answered, or not since the broker started."""

    def __init__(self, snapshot: Snapshot, broker_counts: dict[str, int] | None = None) -> None:
        self.broker_counts = broker_counts or {}
        # Message id -> queue alias -> keywords. The newest message is the last.
        self._paths: dict[str, dict[str, list[str]]] = {}
        self._copies: dict[str, tuple[str, str]] = {}  # copy id -> queue alias and last state
        self._outbox = 0
        self.published: set[str] = set()  # a key for each publication, up to MAX_MESSAGES
        self.reset_for_new_task()
        self.handle_trace_entry(snapshot)

    def reset_for_new_task(self) -> None:
        """Measure trends, and detect restarts and wrong outcomes, from this moment on."""
        self._ranges: dict[str, tuple[int, int]] = {}  # the minimum and maximum of each count
        self._latest_steps: dict[str, Step] = {}  # by queue alias
        self.was_down = False

    def handle_trace_entry(self, entry: LogEntry) -> None:
        if isinstance(entry, Step):
            self._handle_message_step(entry)
        else:
            self._handle_snapshot(entry)

    def record_outbox_size(self, waiting: int) -> None:
        """Record how many events wait in the outbox, which neither broker nor trace knows."""
        self._outbox = waiting
        self._counts[OUTBOX] = waiting

    def are_all_met(self, conditions: CompletionConditions) -> bool:
        """Return whether all the conditions are true now."""
        expected = "down" if conditions.stopped else "up"
        return (
            self.snapshot.broker == expected
            and self.unmet_conditions(conditions) == CompletionConditions()
        )

    def unmet_conditions(self, conditions: CompletionConditions) -> CompletionConditions:
        """Return those of the conditions that are not true now."""
        paths = {}
        if conditions.paths and self.count_matching_messages(conditions.paths) < conditions.events:
            paths = {
                alias: keywords
                for alias, keywords in conditions.paths.items()
                if self.count_matching_messages({alias: keywords}) < conditions.events
            } or conditions.paths  # each path has been taken, but not by the same messages
        return CompletionConditions(
            counts={
                name: expected
                for name, expected in conditions.counts.items()
                if not self._is_count_as_expected(name, expected, self._counts[name])
                or not self._does_broker_agree(name, expected)
            },
            paths=paths,
            published=conditions.published if len(self.published) < conditions.published else 0,
            restarted=conditions.restarted and not self.was_down,
            stopped=conditions.stopped and self.snapshot.broker != "down",
        )

    def has_unconfirmed_count(self, conditions: CompletionConditions) -> bool:
        """Return whether a count is as expected in the snapshot, but not yet for the broker."""
        return any(
            self._is_count_as_expected(name, expected, self._counts[name])
            for name, expected in conditions.counts.items()
            if not self._does_broker_agree(name, expected)
        )

    def count_matching_messages(self, criteria: dict[str, list[str]]) -> int:
        """Return how many messages have taken all of these paths."""
        return sum(
            all(
                _is_subsequence(keywords, paths.get(alias, []))
                for alias, keywords in criteria.items()
            )
            for paths in self._paths.values()
        )

    def get_counter_value(self, name: str) -> int:
        return self._counts[name]

    def has_consumer(self, alias: str) -> bool:
        return self._counts[f"{alias} consumidores"] > 0

    def queues_failing_latest_message(self) -> set[str]:
        """Return the aliases of the queues whose consumers failed to process the newest message."""
        paths = next(reversed(self._paths.values()), {})
        return {alias for alias, path in paths.items() if FAILURE_KEYWORDS.intersection(path)}

    def find_wrong_outcome(self, conditions: CompletionConditions) -> tuple[str, Step] | None:
        """Return the queue alias and the last step of a message with the wrong outcome, or None.

        Such a message has just become a dead letter although the conditions ask for an ack,
        or the other way round.
        """
        for alias, step in self._latest_steps.items():
            ending = STATE_KEYWORDS.get(step.state)
            keywords = conditions.paths.get(alias, [])
            if {ending, *keywords[-1:]} == {ACKED, DEAD} and ending not in keywords:
                return alias, step
        return None

    def _handle_snapshot(self, snapshot: Snapshot) -> None:
        counts = _extract_snapshot_counts(snapshot)
        self.snapshot = snapshot
        self._counts = counts
        self._counts[OUTBOX] = self._outbox
        if snapshot.broker == "down":
            self.was_down = True
            self.broker_counts = {}
        for name, count in self._counts.items():
            minimum, maximum = self._ranges.get(name, (count, count))
            self._ranges[name] = min(minimum, count), max(maximum, count)

    def _handle_message_step(self, step: Step) -> None:
        alias, previous_state = self._copies.pop(step.copy, ("", ""))
        if _is_publication(step, previous_state) and len(self.published) < MAX_MESSAGES:
            # Only a publish that was seen can be told from another one with the same id or body.
            self.published.add((step.first_copy or step.copy) if step.publisher else step.message)
        alias = alias or self._find_queue_alias(step)
        if step.state not in entries.LEAVING:
            self._copies[step.copy] = alias, step.state
        if keyword := _state_change_keyword(step, previous_state):
            path = self._paths.setdefault(step.message, {}).setdefault(alias or EXCHANGE, [])
            path[:] = [*path[-MAX_PATH_LENGTH:], keyword]
            if step.state != entries.GONE:  # a replay removes its dead letter at any moment
                self._latest_steps[alias] = step
        if len(self._paths) > MAX_MESSAGES:
            del self._paths[next(iter(self._paths))]

    def _find_queue_alias(self, step: Step) -> str:
        """Return the queue alias of a message that has just appeared.

        A dead letter belongs to the queue in which it failed.
        """
        if step.state == entries.DEAD and step.origin in self._copies:
            return self._copies[step.origin][0]
        kind, _, name = step.place.partition(":")
        queues = {program.id: program.queue for program in self.snapshot.programs}
        return queue_alias(queues.get(name, "") if kind == "program" else name)

    def _does_broker_agree(self, name: str, expected: str) -> bool:
        """The broker has a say only about ready messages, and only while it runs."""
        alias, _, kind = name.rpartition(" ")
        if kind != "listos" or self.snapshot.broker == "down":
            return True
        existing = (queue.name for queue in self.snapshot.queues if not queue.missing)
        queues = {queue for queue in existing if queue_alias(queue) == alias}
        if not queues <= self.broker_counts.keys():
            return False
        count = sum(self.broker_counts[queue] for queue in queues)
        return self._is_count_as_expected(name, expected, count)

    def _is_count_as_expected(self, name: str, expected: str, count: int) -> bool:
        minimum, maximum = self._ranges.get(name, (count, count))
        if expected == "suben":
            return count >= minimum + MIN_TREND
        if expected == "bajan":
            return count <= max(0, maximum - MIN_TREND)
        return count >= int(expected[:-1]) if expected.endswith("+") else count == int(expected)


def _extract_snapshot_counts(snapshot: Snapshot) -> Counter[str]:
    """Return the counts of a snapshot, under the names that lesson files use."""
    counts = Counter[str]()
    for queue in snapshot.queues:
        counts[f"{queue_alias(queue.name)} listos"] += queue.ready
        counts[f"{queue_alias(queue.name)} sin-ack"] += queue.unacked
    for program in snapshot.programs:
        if program.gone:
            continue
        if program.role == "consumer":
            counts[f"{queue_alias(program.queue)} consumidores"] += 1
        elif program.role == "publisher":
            counts["publicadores"] += 1
    return counts


def _is_publication(step: Step, previous_state: str) -> bool:
    """Return whether a new message appears, at an exchange or straight in a queue."""
    has_past = previous_state or step.origin or step.comeback or step.reason
    return step.state in (entries.PUBLISHED, entries.QUEUED) and not has_past


def _state_change_keyword(step: Step, previous_state: str) -> str:
    """Return the keyword that a step adds to the path of its message, or "" for none."""
    if step.reason == entries.SURVIVED:
        return SURVIVED_RESTART
    if step.state == previous_state:
        return ""  # the step only adds information, such as a publisher confirm
    if step.comeback == entries.REQUEUED:
        return REQUEUED
    if step.comeback == entries.REPLAYED:
        return REPLAYED
    return STATE_KEYWORDS.get(step.state, "")


def _is_subsequence(keywords: list[str], path: list[str]) -> bool:
    """Return whether the keywords occur in the path in this order, with or without gaps."""
    remaining = iter(path)
    return all(keyword in remaining for keyword in keywords)
