"""Run a program for one challenge, and record what happens.

The journal holds what the judge publishes, what the broker delivers and routes (from the
sandbox), what the program acks (from the proxy), and each change of the program's table
`accounts`. The rules read the journal; the HTML page is built from the recording.
"""

import json
import random
import shutil
import sqlite3
import threading
import time
import uuid
from collections import Counter
from collections.abc import Callable, Collection
from contextlib import closing, suppress
from pathlib import Path
from typing import NamedTuple

import pika
from pika.exceptions import AMQPError, ChannelClosedByBroker, ConnectionClosedByBroker

from terminal import config, console
from common import exchange
from common.connection import parameters
from ecomarket import events
from tools.brokers.sync_channel import Refused, SyncChannel
from tools.judge.fake_service import FakeService
from tools.judge.history import MAX_ENTRIES, BindingChanged, JournalEntry, Recording
from tools.judge.program import Program
from tools.judge.sandbox import PROBE, QUEUE, DisposableBroker, PrivateVhost, Sandbox, StudentVhost
from tools.system.wait import wait_until
from tools.wire.events import BrokerBack, BrokerGone, WireEvent
from tools.wire.proxy import ACK_LOST, FIRST_DELIVERY, REDELIVERY

POINTS = 100  # what one event adds to its user's account
RETRY_DELAYS = "1,2,4"
POLL_S = 0.05
COMMIT_POLL_S = 0.0003
MAX_PUBLISH_ATTEMPTS = 100
PROGRESS_INTERVAL_S = 1
TIME_LIMIT_S = 55  # for one challenge, not counting the node's start
CATCH_UP_TIMEOUT_S = 5  # for the broker to catch up with what the program did
NAMES = ("Ana", "Luis", "Eva", "Iván", "Sofía", "Juan", "Inés", "Noé", "Lía", "Óscar")


class Event(NamedTuple):
    """A message that the judge publishes."""

    id: str
    user: str
    body: bytes
    points: int = POINTS  # 0 for a poison message


class ProgramEnded(Exception):
    """The program exited although the judge had not killed it."""


class ChallengeHarness:
    """A context manager that owns the program, its sandbox, the proxy and the fake service.

    `broker` is the judge's node, or the URL of a student's virtual host. `environment` holds
    additional variables for the program.
    """

    def __init__(
        self,
        broker: DisposableBroker | str,
        command: list[str] | str,
        work: Path,
        cwd: Path | None,
        seed: int,
        max_calls: int,
        environment: dict[str, str] | None = None,
    ):
        self.rng = random.Random(seed)
        self.journal: list[JournalEntry] = []
        self.events: list[Event] = []
        self.poison: list[Event] = []
        self.points: dict[str, int] = {}  # user -> points, as last read
        self.premature: set[str] = set()  # users whose effect came before the service's 200
        self.neighbours: list[Event] = []  # healthy events, published while others fail
        self.ended = False  # whether the program exited by itself
        self.stall_s = 0.0  # the longest delay in the judge's own publishing
        self.timed_out = False  # whether time ran out before the outcome was clear
        self.verbose = True
        self._ids: dict[bytes, str] = {}  # body -> event id
        self.consumed_queues: set[str] = set()
        self._work, self._state = work, work / "state"
        self._state.mkdir(parents=True)
        self._started_at = self._printed_at = time.monotonic()
        self.recording = Recording()
        self._effects_lock, self._effect_seen_at = threading.Lock(), 0.0
        self._channel: SyncChannel | None = None
        self.service = FakeService(self._on_call, max_calls)
        settings: dict[str, str | None] = {"RETRY_DELAYS": RETRY_DELAYS, "QUEUE_TYPE": "quorum"}
        self.sandbox: Sandbox = (
            StudentVhost(broker, config.load(settings))
            if isinstance(broker, str)
            else PrivateVhost(broker, seed)
        )
        self.settings = config.load(settings | {"RABBITMQ_URL": self.sandbox.url})
        self.proxy = self.sandbox.open_proxy(self._on_message, self._on_wire_event)
        url = self.sandbox.program_url(self.proxy.port)
        self.program = Program(
            command,
            cwd or work,
            {
                "RABBITMQ_URL": url,
                "STATE_DIR": str(self._state),
                "RETRY_DELAYS": RETRY_DELAYS,
                "QUEUE_TYPE": "quorum",
                "SERVICE_URL": self.service.url,
                **(environment or {}),
            },
            self._on_claim,
        )

    def __enter__(self) -> "ChallengeHarness":
        return self

    def prepare(self) -> None:
        """Create the sandbox and its queues. Raises AMQPError and OSError."""
        self.sandbox.watch(self)
        self._declare()
        self.sandbox.wait_until_watched()

    def _declare(self) -> None:
        exchange.declare(self.channel(), self.settings, *self.sandbox.queues)

    def __exit__(self, *_: object) -> None:
        self.program.end()
        self.proxy.close()
        self.service.close()
        self._close_channel()
        self.sandbox.close()

    # ------------------------------------------------------------ journal and waiting

    @property
    def now(self) -> float:
        return time.monotonic() - self._started_at

    def announce(self, text: str) -> None:
        """Print what the judge is doing to the program."""
        self._printed_at = time.monotonic()
        if self.verbose:
            console.print_line(f"  {self.now:4.0f} s  {text}")

    def record(
        self,
        kind: str,
        text: str,
        event: str | None = None,
        at: float | None = None,
        repeated: bool = False,
        status: int = 0,
    ) -> None:
        """Add an entry to the journal, unless it is full."""
        if len(self.journal) < MAX_ENTRIES:
            at = self.now if at is None else at
            self.journal.append(JournalEntry(at, event, kind, text, repeated, status))

    def wait(self, condition: Callable[[], object], seconds: float, activity: str) -> bool:
        """Wait for the condition, and return whether it became true in time.

        Meanwhile, poll the program and print a progress line each second. Raises ProgramEnded.
        """

        def is_met() -> bool:
            self.poll()
            if condition():
                return True
            if time.monotonic() - self._printed_at > PROGRESS_INTERVAL_S:
                self.announce(f"{activity} · {self._progress()}")
            return False

        return wait_until(is_met, min(seconds, TIME_LIMIT_S - self.now), POLL_S)

    def pause(self, seconds: float, activity: str) -> None:
        self.wait(lambda: False, seconds, activity)

    def wait_until_recorded(self) -> None:
        """Wait until the broker and the journal have everything that the program has published.

        The judge's next action is then certain to come after those messages.
        """
        wait_until(
            lambda: (
                self.sandbox.has_reported(self.proxy.published, self.depth)
                and not self.program.has_unread_output
            ),
            CATCH_UP_TIMEOUT_S,
        )

    def _progress(self) -> str:
        if not self.events:
            return f"respuestas: {len(self.program.claims)}"
        expected = self.expected()
        done = sum(min(points, self.points.get(user, 0)) for user, points in expected.items())
        return f"efectos: {done // POINTS} de {sum(expected.values()) // POINTS}"

    # ------------------------------------------------------------ the program

    def start(self) -> None:
        self.program.start()
        self.record("started", f"arranca el proceso {self.program.number}")

    def kill(self) -> None:
        """Send SIGKILL to the program. May be called from any thread."""
        if self.program.kill():
            self.record("killed", f"proceso {self.program.number} matado (SIGKILL)")

    def kill_at_commit(self, count: int, seconds: float) -> None:
        """Kill the program right after `count` more commits, whatever they wrote."""
        path = self._state / "loyalty.db"
        versions: set[int] = set()  # the one at the start, and one more for each commit
        with (
            suppress(sqlite3.Error),
            closing(sqlite3.connect(f"{path.as_uri()}?mode=ro", uri=True, timeout=0)) as db,
        ):

            def has_committed() -> bool:
                with suppress(sqlite3.OperationalError):  # the database is locked during a commit
                    versions.add(db.execute("PRAGMA data_version").fetchone()[0])
                return len(versions) > count

            wait_until(has_committed, seconds, COMMIT_POLL_S)
        self.kill()

    def restart(self) -> None:
        """Start the program again after kill(), and wait until it consumes."""
        self.program.end()
        self.poll()
        self.start()
        self.wait(lambda: self.consumers() > 0, 5, "el programa arranca otra vez")

    def poll(self) -> None:
        """Record new effects. Raises ProgramEnded if the program has exited by itself."""
        self._record_effects()
        code = self.program.exit_code
        if code is not None and not self.program.killed and not self.ended:
            self.ended = True
            self.record(
                "ended",
                f"el proceso {self.program.number} terminó sin que nadie lo parara (código {code})",
            )
        if self.ended:
            raise ProgramEnded

    def _record_effects(self, at: float | None = None) -> None:
        """Record the changes of `accounts` as having happened at `at`, by default now."""
        with self._effects_lock:
            found = self._accounts(self._state) or {}
            at = self.now if at is None else at
            for user, points in found.items():
                if points == self.points.get(user):
                    continue
                self.points[user] = points
                self._effect_seen_at = at
                own = {event.id for event in self.events if event.user == user}
                text = f"efecto: la cuenta tiene {points} puntos"
                if len(own) > 1:
                    text += f" (de {len(own)} eventos de su usuario)"
                for event in own:
                    self.record("effect", text, event, at)
                if own and not any(map(self.service.accepted, own)):
                    self.premature.add(user)

    def expected(self) -> Counter[str]:
        """Return the points that each user should have, counting each event once."""
        points: Counter[str] = Counter()
        for event in {event.id: event for event in self.events}.values():
            points[event.user] += event.points
        return points

    def final_points(self) -> dict[str, int]:
        """Return the points of each user after the program's end.

        They are read from a copy, in which SQLite can roll back an interrupted transaction.
        """
        copy = self._work / "copy"
        with suppress(OSError, shutil.Error):
            shutil.copytree(self._state, copy)
        found = self._accounts(copy, "rw")
        return self.points if found is None else found

    def _accounts(self, folder: Path, mode: str = "ro") -> dict[str, int] | None:
        """Return the points of each user, or None if the database cannot be read now."""
        path = folder / "loyalty.db"
        if not path.is_file():
            return {}
        try:
            with closing(
                sqlite3.connect(f"{path.as_uri()}?mode={mode}", uri=True, timeout=0.2)
            ) as db:
                rows = db.execute("SELECT user_id, points FROM accounts").fetchall()
        except sqlite3.Error:
            return None
        return {str(user): points for user, points in rows if isinstance(points, int)}

    # ------------------------------------------------------------ publishing

    def new_event(self, user: str = "") -> Event:
        """Return an event of this user, or of a new one. The seed determines ids and name."""
        event_id, fresh = (
            str(uuid.UUID(int=self.rng.getrandbits(128), version=4)) for _ in range(2)
        )
        user, name = user or fresh, self.rng.choice(NAMES)
        body = events.encode(
            events.Event(
                event_id, events.USER_CREATED, events.now(), user, name, f"u{event_id[:6]}@eco.com"
            )
        )
        return Event(event_id, user, body)

    def publish(self, *new: Event, pace_s: float = 0) -> None:
        """Publish with confirms, pausing `pace_s` after each event."""
        for event in new:
            (self.events if event.points else self.poison).append(event)
            repeated, at = event.body in self._ids, self.now
            self._ids[event.body] = event.id
            self.recording.add_published(event.id, event.body)
            self._send(event)
            text = "publicado y confirmado otra vez" if repeated else "publicado y confirmado"
            self.record("published", text, event.id, at, repeated)
            if pace_s:
                self.pause(pace_s, "publica eventos")
                self.stall_s = max(self.stall_s, self.now - at - pace_s - POLL_S)

    def _send(self, event: Event) -> None:
        """Publish one event, and retry as a publisher would.

        While one of the program's own queues is being deleted, the broker may nack or close the
        connection (docs/facts.md, broker 27). Raises AMQPError if every attempt fails.
        """
        properties = pika.BasicProperties(
            content_type="application/cloudevents+json",
            message_id=event.id,
            type=events.USER_CREATED,
            delivery_mode=2,
        )
        for tries_left in reversed(range(MAX_PUBLISH_ATTEMPTS)):
            try:
                return self.channel().basic_publish(
                    exchange.EXCHANGE, "", event.body, properties, mandatory=True
                )
            except (Refused, ConnectionClosedByBroker):
                if not tries_left:
                    raise
                time.sleep(POLL_S)

    # ------------------------------------------------------------ the broker

    def stop_broker(self, kill: bool) -> None:
        assert isinstance(self.sandbox, PrivateVhost)  # grade() refuses this in a StudentVhost
        self.record("broker", "el broker muere (SIGKILL)" if kill else "el broker se para")
        self.recording.add(BrokerGone(0, 0))
        self._close_channel()
        self.sandbox.stop_watching()
        (self.sandbox.node.kill if kill else self.sandbox.node.stop)()

    def start_broker(self) -> None:
        assert isinstance(self.sandbox, PrivateVhost)
        self.sandbox.node.start()
        self.recording.add(BrokerBack(0, 0))
        self.sandbox.wait_until_watched()
        self.record("broker", "el broker está en marcha otra vez")

    def bind_queues(self, bound: bool) -> None:
        """Bind the queues to the exchange, or unbind them so that every event is unroutable."""
        channel = self.channel()
        for queue in self.sandbox.queues:
            (channel.queue_bind if bound else channel.queue_unbind)(
                queue=queue, exchange=exchange.EXCHANGE, routing_key=""
            )
        self.sandbox.bound = bound
        self.recording.add(BindingChanged(0, 0, bound))
        self.record(
            "binding",
            "el exchange tiene colas otra vez" if bound else "el exchange se queda sin colas",
        )

    def channel(self) -> SyncChannel:
        """Return the judge's own channel, which bypasses the program's proxy."""
        if not self._channel or self._channel.is_closed:
            self._close_channel()
            self._channel = SyncChannel(parameters(self.sandbox.url, None))
        return self._channel

    def consumers(self, queue: str = QUEUE) -> int:
        return self._message_and_consumer_count(queue)[1]

    def depth(self, queue: str) -> int:
        return self._message_and_consumer_count(queue)[0]

    def _message_and_consumer_count(self, queue: str) -> tuple[int, int]:
        try:
            found = self.channel().queue_declare(queue, passive=True).method
            return found.message_count, found.consumer_count
        except ChannelClosedByBroker:
            return 0, 0

    def backlog(self) -> int:
        """Count the messages in the queues that the program uses."""
        return sum(self.sandbox.message_counts(self.depth).values())

    def topology_is_intact(self) -> bool:
        """Return whether the kit's queues are unchanged and loyalty_queue is still bound."""
        try:
            self.channel().queue_declare(QUEUE, passive=True)
            bound = self.sandbox.is_bound(self.channel(), self.depth)
            self._declare()
        except AMQPError:  # a queue is missing, or has other arguments
            return False
        return bound

    def wait_until_disconnected(self) -> None:
        """Wait until the broker has noticed the program's end and requeued its unacked messages."""
        wait_until(lambda: not any(map(self.consumers, self.working_queues())), CATCH_UP_TIMEOUT_S)

    def drain(self, queue: str) -> list[bytes]:
        """Remove and return all messages of a queue."""
        channel, bodies = self.channel(), []
        with suppress(ChannelClosedByBroker):
            while True:
                method, _, body = channel.basic_get(queue, auto_ack=True)
                if method is None:
                    break
                bodies.append(body)
        return [body for body in bodies if body != PROBE]

    def working_queues(self) -> list[str]:
        return list(self.sandbox.message_counts(self.depth))

    def id_of(self, body: bytes) -> str | None:
        """Return the id of the event in a message of the judge or of the program."""
        if body in self._ids:
            return self._ids[body]
        with suppress(ValueError, RecursionError, KeyError, TypeError):
            return str(json.loads(body)["id"]).lower()
        return None

    def _on_message(self, kind: str, body: bytes, moment: float) -> None:
        """Record a delivery or the program's answer to it. Runs in a proxy thread.

        Effects are read first, because whatever is committed by now preceded the ack.
        """
        at, event = moment - self._started_at, self.id_of(body)
        if kind in (FIRST_DELIVERY, REDELIVERY):
            return self._record_delivery(kind == REDELIVERY, event, at)
        if kind == "ack":
            self._record_effects(at)
            at = max(at, self._effect_seen_at)  # the main thread may have just seen the effect
        text = f"{kind} del proceso {self.program.number}"
        self.record(kind, text if kind != ACK_LOST else "ese ack no llega al broker", event, at)

    def _record_delivery(self, redelivered: bool, event: str | None, at: float) -> None:
        verb = "entregado otra vez" if redelivered else "entregado"
        self.record("delivered", f"{verb} al proceso {self.program.number}", event, at, redelivered)

    def _on_wire_event(self, wire_event: WireEvent) -> None:
        """Add the event to the recording. Runs in a proxy thread."""
        self.recording.add_from_proxy(wire_event, self.program)

    def _on_claim(self, event_id: str, outcome: str) -> None:
        self.record("claim", f"el programa dice {outcome[:20]!r}", event_id)

    def _on_call(self, event_id: str, status: int) -> None:
        text = f"el servicio contesta {status}" if status else "el servicio no contesta"
        self.record("call", text, event_id, status=status)

    def _close_channel(self) -> None:
        if self._channel:
            with suppress(TimeoutError):
                self._channel.close()
        self._channel = None

    # ------------------------------------------------------------ SandboxListener

    def on_delivered(self, queue: str, body: bytes, redelivered: bool) -> None:
        """Record that the program received a message from this queue."""
        self.consumed_queues.add(queue)
        if self.proxy.saw_unreadable:  # otherwise the proxy has recorded it, with the exact time
            self._record_delivery(redelivered, self.id_of(body), self.now)

    def on_routed(self, queues: Collection[str], body: bytes) -> None:
        """Record that the broker routed a message of the program to these queues."""
        where = f"{len(queues)} colas" if len(queues) > 1 else "".join(queues)
        self.record(
            "copied" if queues else "unroutable",
            "publicado por el programa; "
            + (f"llega a {where}" if queues else "no llega a ninguna cola"),
            self.id_of(body),
        )
