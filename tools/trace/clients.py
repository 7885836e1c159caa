"""Who is connected: each process once, however many connections it has, with what it does."""

from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass, field

from common.exchange import DEAD_LETTER_QUEUE
from tools.trace import sentences
from tools.trace.entries import Program
from tools.trace.messages import MAX_NAME, shown
from tools.wire.events import Cancelled, ChannelClosed, Closed, Consuming, Opened, Unreadable

MAX_KNOWN = 200  # processes, also those that have gone and may come back
MAX_CONNECTIONS = 1000  # of them
# A program may live for a tenth of a second, and dots take a moment on the page: the class should
# see who it was, and which message it had when it died.
LINGERS_S = 3.0
STOPS_S = 2.0  # a broker that stops has closed its connections at most this long before
SCRIPTS = {
    "email_consumer_simple.py": "email",
    "loyalty_consumer_simple.py": "loyalty",
    "analytics_consumer.py": "analytics",
}
# What a library calls itself, for programs that give their connection no name
LANGUAGES = {
    "Pika Python Client Library": "Python",
    "py-amqp": "Python",
    "aiormq": "Python",
    "amqplib": "Node",
    "RabbitMQ": "Java o .NET",
    "AMQPLib": "PHP",
    "Bunny": "Ruby",
    "AMQP 0.9.1 Client": "Go",
    "https://github.com/streadway/amqp": "Go",
    "lapin": "Rust",
}
NOBODY = "Un programa"


@dataclass(eq=False)
class Process:
    """queue: the one from which it took messages last. publishes: to an exchange; the copies of
    what failed do not count. gone_at: when its last connection ended, 0 while it has one. gone:
    how, of sentences.GONE."""

    id: str
    label: str  # its script, or the language of its library
    pid: int = 0
    number: int = 1  # from 2 on, if others have its name
    user: str = ""  # two computers of a class may have the same pid
    open: set[int] = field(default_factory=set)
    queue: str = ""
    publishes: bool = False
    gone_at: float = 0.0
    gone: str = ""

    @property
    def name(self) -> str:
        name = SCRIPTS.get(self.label, self.label)
        if self.queue and self.label in (*LANGUAGES.values(), NOBODY):
            name = f"{name} ({self.queue})"
        return name if self.number == 1 else f"{name} {self.number}"

    @property
    def role(self) -> str:
        if self.queue:
            return "viewer" if self.queue == DEAD_LETTER_QUEUE else "consumer"
        return "publisher" if self.publishes else "other"


class Processes:
    def __init__(self) -> None:
        self.are_unreadable = set[int]()  # connections
        self.stopping = set[tuple[int, int]]()  # channels that have cancelled their consumer
        self.changes = 0  # of what programs() returns
        self._stopped_at = 0.0  # the broker; 0 while it runs
        self._known: list[Process] = []  # the oldest first
        self._of: dict[int, Process] = {}  # by connection, open or not
        self._queues: dict[tuple[int, int, str], str] = {}  # (connection, channel, consumer tag)

    def of(self, connection: int) -> Process:
        return self._of.get(connection) or Process(f"p{connection}", NOBODY)

    def get(self, process_id: str) -> Process | None:
        """By the id that the page has. Any thread may ask."""
        return next((process for process in list(self._known) if process.id == process_id), None)

    def connected(self) -> list[Process]:
        return [process for process in self._known if process.open]

    def opened(self, move: Opened) -> None:
        """A process that lost its connection and opens another is still the same."""
        label = shown(LANGUAGES.get(move.name, move.name) or NOBODY, MAX_NAME)
        process = next(
            (
                known
                for known in self._known
                if move.pid and (known.pid, known.label, known.user) == (move.pid, label, move.user)
            ),
            None,
        )
        if not process:
            process = Process(
                f"p{move.connection}", label, move.pid, self._free_number(label), move.user
            )
            self._known.append(process)
        process.open.add(move.connection)
        process.gone_at = 0.0
        self.changes += 1
        self._of[move.connection] = process

    def _free_number(self, label: str) -> int:
        taken = {
            process.number for process in self._known if process.label == label and process.open
        }
        return min(set(range(1, len(taken) + 2)) - taken)

    def publishes(self, connection: int) -> None:
        process = self.of(connection)
        if not process.publishes:
            process.publishes = True
            self.changes += 1

    def consuming(self, move: Consuming) -> None:
        self.of(move.connection).queue = move.queue
        self.changes += 1
        self._queues[move.connection, move.channel, move.tag] = move.queue
        self.stopping.discard((move.connection, move.channel))

    def receives(self, process: Process, queue: str) -> None:
        """Also one that gets messages without consuming (basic.get)."""
        if not process.queue:
            process.queue = queue
            self.changes += 1

    def cancelled(self, move: Cancelled) -> None:
        self._queues.pop((move.connection, move.channel, move.tag), None)
        self.stopping.add((move.connection, move.channel))

    def channel_closed(self, move: ChannelClosed) -> None:
        for key in [key for key in self._queues if key[:2] == (move.connection, move.channel)]:
            del self._queues[key]
        self.stopping.discard((move.connection, move.channel))

    def unreadable(self, move: Unreadable) -> None:
        """Encrypted, or in another protocol."""
        self.are_unreadable.add(move.connection)

    def closed(self, move: Closed) -> None:
        for key in [key for key in self._queues if key[0] == move.connection]:
            del self._queues[key]
        self.are_unreadable.discard(move.connection)
        self.stopping = {key for key in self.stopping if key[0] != move.connection}
        process = self.of(move.connection)
        process.open.discard(move.connection)
        if not process.open:
            process.gone_at = move.at
            process.gone = "broker" if self._stopped_at else move.how or "killed"
            self.changes += 1
        self._forget_old()

    def _forget_old(self) -> None:
        gone = [process for process in self._known if process.gone_at]
        for process in gone[: max(0, len(self._known) - MAX_KNOWN)]:
            self._known.remove(process)
        closed = [
            connection for connection, process in self._of.items() if connection not in process.open
        ]
        for connection in closed[: max(0, len(self._of) - MAX_CONNECTIONS)]:
            del self._of[connection]

    def broker_stopped(self, at: float) -> None:
        """It took the connections with it, and no program."""
        self._stopped_at = at
        for process in self._known:
            if process.gone_at > at - STOPS_S:
                process.gone = "broker"

    def broker_started(self, at: float) -> None:
        """Now they have a moment to connect again."""
        self._stopped_at = 0.0
        for process in self._known:
            if process.gone == "broker":
                process.gone_at = at

    def consumers(self) -> Counter[str]:
        """How many each queue has, as far as they are on the wire."""
        return Counter(self._queues.values())

    def consumer_of(self, queue: str) -> str:
        """The name of one that would take a message of this queue; "" if there is none."""
        return next(
            (self.of(key[0]).name for key, consumed in self._queues.items() if consumed == queue),
            "",
        )

    def programs(
        self, at: float, ours: Collection[int], slow: Collection[int]
    ) -> tuple[Program, ...]:
        """For a scene at this moment."""
        return tuple(
            Program(
                process.id,
                process.name,
                process.role,
                process.queue,
                process.pid in ours,
                process.pid in slow,
                "" if process.open else self._gone(process, ours),
            )
            for process in self._known
            if process.open
            or (
                process.role != "other"
                and (at < process.gone_at + LINGERS_S or self._may_return(process, ours))
            )
        )

    def _may_return(self, process: Process, ours: Collection[int]) -> bool:
        return process.pid in ours or (bool(self._stopped_at) and process.gone == "broker")

    def _gone(self, process: Process, ours: Collection[int]) -> str:
        return sentences.GONE["broker" if self._may_return(process, ours) else process.gone]
