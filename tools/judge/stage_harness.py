"""Run a program for one stage, with an exchange without queues and an empty effects file."""

import json
import threading
import time
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import pika
from pika.exceptions import AMQPChannelError, AMQPError

from common.connection import parameters
from common.exchange import EXCHANGE
from ecomarket import events
from terminal.urls import BrokerUrl
from tools.brokers.sync_channel import Refused, SyncChannel
from tools.judge.challenge_harness import RETRY_DELAYS
from tools.judge.history import MAX_ENTRIES, JournalEntry, Recording
from tools.judge.prefixing_proxy import PrefixingProxy
from tools.judge.program import Program
from tools.judge.sandbox import proxied_url
from tools.system.wait import wait_until
from tools.wire.events import Consuming, Delivered, Opened, Published, WireEvent
from tools.wire.proxy import ACK_LOST, FIRST_DELIVERY, REDELIVERY

POLL_S = 0.02
TIME_LIMIT_S = 40  # for one wait, however busy the program is
MAX_EFFECTS_BYTES = 100_000  # the rest of the file is not read


class StageFailed(Exception):
    """The program fails the stage.

    `why` is a key of hints.REASONS, and `details` fill in its sentence. `event` is the id of the
    event that shows the failure.
    """

    def __init__(self, why: str, event: str = "", **details: object) -> None:
        self.why, self.event, self.details = why, event, details


class StageHarness:
    """A context manager that owns the program and its proxy, and leaves nothing at the broker.

    Its methods raise AMQPError and OSError if the broker fails.
    """

    def __init__(self, url: str, command: list[str] | str, cwd: Path, work: Path) -> None:
        self.journal: list[JournalEntry] = []
        self.recording = Recording()
        self.bodies: dict[str, bytes] = {}  # event id -> body
        self.connections = 0
        self.consumed: list[str] = []  # the queues that the newest process consumes from
        self.manual_ack = True  # False if it consumes with auto_ack
        self._url, self._started_at = url, time.monotonic()
        self._file, self._effects = work / "efectos.txt", Counter[str]()
        self._file.touch()
        self._effects_lock = threading.Lock()
        self._user = events.user_created("Ana", "ana@eco.com").user_id
        self._channel = SyncChannel(parameters(url, None))
        self.proxy = PrefixingProxy(BrokerUrl(url).address, self._on_message, self._on_wire_event)
        self._exchange = self.proxy.at_broker(EXCHANGE)
        self._channel.exchange_declare(self._exchange, "fanout", durable=True)
        self.program = Program(
            command,
            cwd,
            {
                "RABBITMQ_URL": proxied_url(url, self.proxy.port),
                "EFFECTS_FILE": str(self._file),
                "STATE_DIR": str(work),
                "RETRY_DELAYS": RETRY_DELAYS,
            },
            lambda *_: None,
        )

    def __enter__(self) -> "StageHarness":
        return self

    def __exit__(self, *_: object) -> None:
        self.program.end()
        self.proxy.close()
        with suppress(AMQPError, OSError):
            self._channel.close()
            with SyncChannel(parameters(self._url, None)) as channel:
                for name, declared in self.proxy.queues.items():
                    if not declared.exclusive:  # the broker deletes an exclusive queue
                        channel.queue_delete(self.proxy.at_broker(name))
                for name in self.proxy.exchanges:
                    channel.exchange_delete(self.proxy.prefix + name)

    # ------------------------------------------------------------ actions

    def start(self) -> None:
        self.consumed = []
        self.program.start()
        self._record("started", f"arranca el proceso {self.program.number}")

    def kill(self) -> None:
        """Kill the program. An ack that the proxy is holding is lost with it."""
        self.program.end()
        self._record("killed", f"proceso {self.program.number} matado (SIGKILL)")
        self.proxy.cut()

    def publish(self, **fields: float) -> str:
        """Publish a new event with these extra fields, and return its id.

        All events belong to the same user.
        """
        event = events.user_created("Ana", "ana@eco.com")._replace(user_id=self._user)
        return self.send(event.id, json.dumps(json.loads(events.encode(event)) | fields).encode())

    def send(self, event: str, body: bytes) -> str:
        repeated = event in self.bodies
        self._record(
            "published", "publicado otra vez" if repeated else "publicado", event, repeated
        )
        self.bodies[event] = body
        self.recording.add_published(event, body)
        try:
            self._channel.basic_publish(
                self._exchange,
                self.proxy.prefix,
                body,
                mandatory=True,
                properties=pika.BasicProperties(message_id=event, delivery_mode=2),
            )
        except Refused:
            raise StageFailed("unbound", event) from None
        return event

    def wait(self, condition: Callable[[], object], idle_timeout_s: float) -> bool:
        """Wait for the condition. Return False once the program has been idle for that long.

        Raises StageFailed if the program exits or the broker refuses one of its requests.
        """
        started_at, is_met = self.now, False

        def is_over() -> bool:
            nonlocal is_met
            code = self.program.exit_code
            self._read_effects()
            if self.proxy.refusal:
                raise StageFailed("refused", self.last_event, refusal=self.proxy.refusal)
            is_met = bool(condition())
            if not is_met and code is not None:
                raise StageFailed("ended", self.last_event, code=code)
            return is_met or min(self.now - started_at, self.proxy.idle_s) > idle_timeout_s

        wait_until(is_over, TIME_LIMIT_S, POLL_S)
        return is_met

    def take_from(self, queue: str) -> bytes | None:
        with suppress(AMQPChannelError):  # the program has deleted the queue
            return self._channel.basic_get(self.proxy.at_broker(queue), auto_ack=True)[2]
        self._channel = SyncChannel(parameters(self._url, None))
        return None

    # ------------------------------------------------------------ observations

    @property
    def now(self) -> float:
        return time.monotonic() - self._started_at

    @property
    def last_event(self) -> str:
        return next((entry.event for entry in reversed(self.journal) if entry.event), "")

    def times(self, event: str, *kinds: str) -> list[float]:
        return [entry.at for entry in self.journal if entry.event == event and entry.kind in kinds]

    def _record(
        self, kind: str, text: str, event: str | None = None, repeated: bool = False
    ) -> None:
        if len(self.journal) < MAX_ENTRIES:
            self.journal.append(JournalEntry(self.now, event, kind, text, repeated))

    def _read_effects(self) -> None:
        with self._effects_lock, suppress(OSError), self._file.open("rb") as file:
            lines = file.read(MAX_EFFECTS_BYTES).splitlines()
            for event in list(self.bodies):
                while self._effects[event] < sum(event.encode() in line for line in lines):
                    self._effects[event] += 1
                    self._record("effect", "efecto: una línea con su id", event)

    def has_effect(self, event: str) -> bool:
        """Return whether the event's line is still there: a program may overwrite the file."""
        with suppress(OSError), self._file.open("rb") as file:
            return event.encode() in file.read(MAX_EFFECTS_BYTES)
        return False

    def event_in(self, body: bytes) -> str:
        """Return the id of the event in this body, even if the program has changed the rest."""
        return next((event for event in list(self.bodies) if event.encode() in body), "")

    def _on_message(self, kind: str, body: bytes, _: float) -> None:
        """Record a delivery or the program's answer to it. Runs in a proxy thread.

        Effects are read first: whatever is in the file by now preceded this frame.
        """
        self._read_effects()
        event, process = self.event_in(body), f"proceso {self.program.number}"
        if kind in (FIRST_DELIVERY, REDELIVERY):
            redelivered = kind == REDELIVERY
            verb = "entregado otra vez" if redelivered else "entregado"
            self._record("delivered", f"{verb} al {process}", event, redelivered)
        else:
            self._record(
                kind,
                "ese ack no llega al broker" if kind == ACK_LOST else f"{kind} del {process}",
                event,
            )

    def _on_wire_event(self, wire_event: WireEvent) -> None:
        """Record connections, consumers and published copies. Runs in a proxy thread."""
        self.recording.add_from_proxy(wire_event, self.program)
        if isinstance(wire_event, Opened):
            self.connections += 1
        elif isinstance(wire_event, Consuming):
            self.consumed.append(wire_event.queue)
        elif isinstance(wire_event, Delivered):
            self.manual_ack = wire_event.manual_ack
        elif isinstance(wire_event, Published):
            to = wire_event.message.exchange or wire_event.message.routing_key
            self._record(
                "shared" if wire_event.message.exchange == EXCHANGE else "copied",
                f"el programa publica una copia en {to}",
                self.event_in(wire_event.message.body),
            )
