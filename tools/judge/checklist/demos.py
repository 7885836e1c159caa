"""Play the two demos in one project, and return what was seen. Nothing is judged here."""

import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field

from common.exchange import DEAD_LETTER_QUEUE
from tools.judge.checklist.attempts import Attempt, list_attempts
from tools.judge.checklist.projects import (
    CONSUMERS,
    PUBLISHER,
    READER,
    SETUP,
    SIMULATOR,
    USERS,
    Project,
)
from tools.judge.checklist.runs import (
    QUIET_S,
    RECOVERY_S,
    TTL_DIVISOR,
    WAITS_S,
    Demo,
    Run,
    Watcher,
    idle_s,
)
from tools.judge.vhost.declarations import DeclarationTracker
from tools.system.wait import wait_until
from tools.trace.vhost.topology import Topology
from tools.wire.events import ChannelClosed, ConnectionClosed, Delivered, Settled

LEVELS = 1, 2, 3
FAILING_EVENTS = 3
HOLD_S = 0.5  # A level 3 that is still there after so long is waiting for its confirm.
MAX_RETRIES_S = 45  # for all the retries of an event, with their shortened delays
MAX_ATTEMPTS = 25  # With more, an event goes round for ever. RabbitMQ 4's own limit allows 21.
RETRIES_POLL_S = 0.2
MAX_READING_S = 8  # between two messages of the reader


@dataclass
class Record:
    """The runs and attempts of one demo. A script that the project lacks has none."""

    runs: list[Run] = field(default_factory=list)
    attempts: dict[Run, list[Attempt]] = field(default_factory=dict)  # by consumer
    topology: Topology = field(default_factory=Topology)  # when the consumers were done
    declared: DeclarationTracker = field(default_factory=DeclarationTracker)

    def runs_of(self, name: str) -> list[Run]:
        return [run for run in self.runs if run.name == name]

    def attempts_from(self, name: str, consumer: Run) -> list[Attempt]:
        """Return the consumer's attempts at the events that this script has published."""
        publishers = self.runs_of(name)
        return [each for each in self.attempts[consumer] if any(map(each.is_of, publishers))]

    def count_unread(self, reader: Run) -> int:
        """Return how many of the consumers' dead letters the reader has not got."""
        attempts = (each for run in self.attempts for each in self.attempts_from(SIMULATOR, run))
        moves = (move for each in attempts for move in each.moves)
        dead = Counter(move.message.body for move in moves if DEAD_LETTER_QUEUE in move.queues)
        return (dead - Counter(each.message.body for each in list_dead_letters(reader))).total()

    def is_endless(self, attempt: Attempt) -> bool:
        queue = self.topology.queues.get(attempt.delivery.queue)
        return attempt.number > MAX_ATTEMPTS + ((queue and queue.delivery_limit) or 0)


@dataclass
class Observed:
    publishing: Record = field(default_factory=Record)  # The consumers wait for levels 1, 2 and 3.
    failing: Record = field(default_factory=Record)  # An event waits for them, and three fail.
    was_confirm_cut: bool = False  # Level 3 waited for its confirm, and lost its connection.
    after_setup: Topology = field(default_factory=Topology)

    def __iter__(self) -> Iterator[Record]:
        return iter((self.publishing, self.failing))

    def level(self, number: int) -> Run:
        """Return the ordinary run of this level, which the judge does not disturb."""
        return self.publishing.runs_of(PUBLISHER)[number - 1]

    @property
    def cut(self) -> Run:
        """The second run of level 3, whose confirm the judge cuts."""
        return self.publishing.runs_of(PUBLISHER)[-1]


def list_dead_letters(reader: Run) -> list[Delivered]:
    """Return what it has got from the dead letter queue, each message once.

    The flag `redelivered` is not enough: RabbitMQ 4 also sets it after a consumer's rejection."""
    got: list[Delivered] = []
    has_returned_any = False
    for event in reader.traffic.copy():
        match event:
            case Delivered() if event.queue == DEAD_LETTER_QUEUE:
                if not (event.redelivered and has_returned_any):
                    got.append(event)
            case Settled(requeue=True) | ChannelClosed() | ConnectionClosed():
                has_returned_any = bool(got)
    return got


def play(url: str, project: Project, watcher: Watcher) -> Observed:
    """Raises AMQPError or OSError if the broker fails, because then nothing counts."""
    observed = Observed()
    users = iter(USERS)

    def flags_of(level: int) -> tuple[str, ...]:
        user = next(users)
        return "--level", str(level), "--nombre", user, "--email", f"{user.lower()}@eco.com"

    watcher.on_step("la demo de publicar, con los niveles 1, 2 y 3")
    with Demo(url, project, watcher, f"La demo de publicar, sin {SETUP}") as demo:
        consumers = demo.listen(*CONSUMERS)
        if PUBLISHER in project.scripts:
            for level in LEVELS:
                demo.finish(PUBLISHER, *flags_of(level))
            observed.was_confirm_cut = _cut_confirm(demo.prepare(PUBLISHER, *flags_of(3)))
            demo.wait_until_quiet(consumers)
        observed.publishing = _take_record(demo, consumers)
        demo.conclude()

    watcher.on_step("la demo de reintentos: un evento espera a los consumidores")
    with Demo(url, project, watcher, "La demo de reintentos, con el broker vacío otra vez") as demo:
        demo.finish(SETUP)
        observed.after_setup = demo.sandbox.declared.build_topology()
        demo.finish(PUBLISHER, *flags_of(2))
        consumers = demo.listen(*CONSUMERS)
        demo.wait_until_quiet(consumers)
        watcher.on_step(f"tres eventos fallan, con los retardos divididos por {TTL_DIVISOR}")
        demo.finish(SIMULATOR, "--count", str(FAILING_EVENTS))
        _wait_for_retries(demo, consumers)
        for run in consumers:
            run.conclude()
        observed.failing = _take_record(demo, consumers)
        for reader in demo.listen(READER):  # It starts last, because a dead letter has to wait.
            _wait_for_reader(reader, observed.failing)
        demo.conclude()
    return observed


def _take_record(demo: Demo, consumers: list[Run]) -> Record:
    declared = demo.sandbox.declared
    attempts = {run: list_attempts(run, declared) for run in consumers}
    return Record(demo.runs, attempts, declared.build_topology(), declared)


def _cut_confirm(publisher: Run) -> bool:
    """Cut its connection while it waits for its first confirm. Return whether it was waiting."""

    def has_left() -> bool:
        sent = publisher.events[0]
        closed = {(each.connection, each.channel) for each in publisher.saw(ChannelClosed)}
        is_connected = all(e.connection != sent.connection for e in publisher.saw(ConnectionClosed))
        return publisher.has_ended or (sent.connection, sent.channel) in closed or not is_connected

    breakpoint = publisher.proxy.catch("confirm")
    publisher.program.start()
    publisher.wait(breakpoint.caught.is_set)
    was_waiting = False
    if breakpoint.caught.is_set() and publisher.events:
        was_waiting = not wait_until(has_left, HOLD_S)
        publisher.proxy.cut_connections()
        publisher.transcript.ending = "el juez cortó su conexión antes de la confirmación; "
        publisher.wait()
    publisher.stop()
    return was_waiting


def _wait_for_retries(demo: Demo, consumers: list[Run]) -> None:
    """Wait until no event can come back any more."""
    started_at = time.monotonic()

    def have_ended() -> bool:
        record = _take_record(demo, consumers)
        attempts = [each for own in record.attempts.values() for each in own if each.is_last]
        going_on = set(consumers) - {each.run for each in attempts if record.is_endless(each)}
        waits = [move.delay_s / TTL_DIVISOR for each in attempts for move in each.moves]
        if any(each.is_open and not each.run.has_ended for each in attempts):
            waits.append(RECOVERY_S)  # Its consumer may be connecting again.
        return idle_s(going_on, started_at) > max(waits, default=0) + QUIET_S

    if not demo.wait_until(have_ended, MAX_RETRIES_S, RETRIES_POLL_S):
        for run in consumers:
            if idle_s([run], started_at) <= max(WAITS_S) / TTL_DIVISOR + QUIET_S:
                run.timeout = (
                    f"no acabó en los {MAX_RETRIES_S} s que el juez da a todos los intentos de los"
                    " eventos que fallan"
                )


def _wait_for_reader(reader: Run, record: Record) -> None:
    """After the last message, it still gets the time to fail with it."""

    def is_done() -> bool:
        patience_s = MAX_READING_S if record.count_unread(reader) else QUIET_S
        return time.monotonic() - reader.active_at > patience_s

    if not reader.timeout:
        reader.active_at = time.monotonic()
        reader.wait(is_done)
