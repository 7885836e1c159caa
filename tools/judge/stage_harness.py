"""A program in one stage: an exchange without queues, an empty file of effects, and a journal."""

import json
import threading
import time
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from urllib.parse import urlsplit

import pika
from pika.exceptions import AMQPChannelError, AMQPError

from common.connection import parameters
from common.exchange import EXCHANGE
from ecomarket import events
from terminal.urls import BrokerUrl
from tools.brokers.sync_channel import Refused, SyncChannel
from tools.judge.challenge_harness import MAX_ENTRIES, RETRY_DELAYS, Entry
from tools.judge.history import Recording
from tools.judge.prefixing_proxy import PrefixingProxy
from tools.judge.program import Program
from tools.wire.events import Consuming, Delivered, Opened, Published, WireEvent

POLL_S = 0.02
TIME_LIMIT_S = 40  # of a wait, however busy the program is
EFFECTS_BYTES = 100_000  # that are read


class Failed(Exception):
    """why: a key of reasons.REASONS, and `words` fill its sentence. event: that shows it."""

    def __init__(self, why: str, event: str = "", **words: object) -> None:
        self.why, self.event, self.words = why, event, words


class StageHarness:
    """A `with` block; nothing of it is left at the broker. Its methods raise AMQPError, OSError."""

    def __init__(self, url: str, command: list[str] | str, cwd: Path, work: Path) -> None:
        self.journal: list[Entry] = []
        self.recording = Recording()
        self.bodies: dict[str, bytes] = {}  # by event
        self.connections = 0
        self.consumed: list[str] = []  # queues, by the last process
        self.acks_itself = True  # and not with auto_ack
        self._url, self._began = url, time.monotonic()
        self._file, self._effects = work / "efectos.txt", Counter[str]()
        self._file.touch()
        self._reading = threading.Lock()
        self._user = events.user_created("Ana", "ana@eco.com").user_id
        self._channel = SyncChannel(parameters(url, None))
        self.wire = PrefixingProxy(BrokerUrl(url).address, self._heard, self._passes)
        self._exchange = self.wire.at_broker(EXCHANGE)
        self._channel.exchange_declare(self._exchange, "fanout", durable=True)
        parts = urlsplit(url)
        login = parts.netloc.rpartition("@")[0] or "guest:guest"
        self.program = Program(
            command,
            cwd,
            {
                "RABBITMQ_URL": f"amqp://{login}@127.0.0.1:{self.wire.port}{parts.path}",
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
        self.wire.close()
        with suppress(AMQPError, OSError):
            self._channel.close()
            with SyncChannel(parameters(self._url, None)) as channel:
                for name, declared in self.wire.queues.items():
                    if not declared.exclusive:  # that goes with its connection
                        channel.queue_delete(self.wire.at_broker(name))
                for name in self.wire.exchanges:
                    channel.exchange_delete(self.wire.prefix + name)

    # ------------------------------------------------------------ what the judge does

    def start(self) -> None:
        self.consumed = []
        self.program.start()
        self._note("started", f"arranca el proceso {self.program.number}")

    def kill(self) -> None:
        """An ack that the wire holds back is lost with it."""
        self.program.end()
        self._note("killed", f"proceso {self.program.number} matado (SIGKILL)")
        self.wire.cut()

    def publish(self, **more: float) -> str:
        """A new event, with these fields beside its id. All are of one user. Return its id."""
        event = events.user_created("Ana", "ana@eco.com")._replace(user_id=self._user)
        return self.send(event.id, json.dumps(json.loads(events.encode(event)) | more).encode())

    def send(self, event: str, body: bytes) -> str:
        self._note("published", "publicado" + " otra vez" * (event in self.bodies), event)
        self.bodies[event] = body
        self.recording.publishes(event, body)
        try:
            self._channel.basic_publish(
                self._exchange,
                self.wire.prefix,
                body,
                mandatory=True,
                properties=pika.BasicProperties(message_id=event, delivery_mode=2),
            )
        except Refused:
            raise Failed("unbound", event) from None
        return event

    def wait(self, condition: Callable[[], object], silence_s: float) -> bool:
        """False once the program has been silent for so long. Raises Failed if it cannot go on."""
        began = self.now
        while True:
            code = self.program.exit_code
            self._read_effects()
            if self.wire.refusal:
                raise Failed("refused", self.last_event, refusal=self.wire.refusal)
            if condition():
                return True
            if code is not None:
                raise Failed("ended", self.last_event, code=code)
            waited_s = self.now - began
            if min(waited_s, self.wire.silent_s) > silence_s or waited_s > TIME_LIMIT_S:
                return False
            time.sleep(POLL_S)

    def take_from(self, queue: str) -> bytes | None:
        with suppress(AMQPChannelError):  # the program has deleted it
            return self._channel.basic_get(self.wire.at_broker(queue), auto_ack=True)[2]
        self._channel = SyncChannel(parameters(self._url, None))
        return None

    # ------------------------------------------------------------ what it has seen

    @property
    def now(self) -> float:
        return time.monotonic() - self._began

    @property
    def last_event(self) -> str:
        return next((entry.event for entry in reversed(self.journal) if entry.event), "")

    def times(self, event: str, *kinds: str) -> list[float]:
        return [entry.at for entry in self.journal if entry.event == event and entry.kind in kinds]

    def _note(self, kind: str, text: str, event: str | None = None) -> None:
        if len(self.journal) < MAX_ENTRIES:
            self.journal.append(Entry(self.now, event, kind, text))

    def _read_effects(self) -> None:
        with self._reading, suppress(OSError), self._file.open("rb") as file:
            lines = file.read(EFFECTS_BYTES).splitlines()
            for event in list(self.bodies):
                while self._effects[event] < sum(event.encode() in line for line in lines):
                    self._effects[event] += 1
                    self._note("effect", "efecto: una línea con su id", event)

    def has_effect(self, event: str) -> bool:
        """Whether its line is still there: a program may write over its file."""
        with suppress(OSError), self._file.open("rb") as file:
            return event.encode() in file.read(EFFECTS_BYTES)
        return False

    def event_in(self, body: bytes) -> str:
        """The id of the event in this body, even if the program has changed the rest."""
        return next((event for event in list(self.bodies) if event.encode() in body), "")

    def _heard(self, word: str, body: bytes, _: float) -> None:
        """In a thread of the wire. What is in the file by now came before this."""
        self._read_effects()
        event, process = self.event_in(body), f"proceso {self.program.number}"
        if word in ("first", "again"):
            self._note(
                "delivered", f"entregado{' otra vez' * (word == 'again')} al {process}", event
            )
        else:
            self._note(
                word,
                "ese ack no llega al broker" if word == "cut" else f"{word} del {process}",
                event,
            )

    def _passes(self, move: WireEvent) -> None:
        """In a thread of the wire."""
        self.recording.passes(move, self.program)
        if isinstance(move, Opened):
            self.connections += 1
        elif isinstance(move, Consuming):
            self.consumed.append(move.queue)
        elif isinstance(move, Delivered):
            self.acks_itself = move.manual_ack
        elif isinstance(move, Published):
            to = move.message.exchange or move.message.routing_key
            self._note(
                "shared" if move.message.exchange == EXCHANGE else "copied",
                f"el programa publica una copia en {to}",
                self.event_in(move.message.body),
            )
