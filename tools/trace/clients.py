"""Track the clients that are connected to the broker.

Processes groups connections by process, for display. RetainedEvents keeps the events that a new
tracker needs in order to learn about the clients that connected before it started.
"""

from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass, field

from common.exchange import DEAD_LETTER_QUEUE
from tools.trace import sentences
from tools.trace.entries import Program
from tools.trace.messages import MAX_NAME, displayable
from tools.wire.events import (
    BrokerBack,
    BrokerGone,
    Cancelled,
    ChannelClosed,
    Closed,
    Consuming,
    Counted,
    Delivered,
    Opened,
    Settled,
    Unreadable,
    WireEvent,
)

# Disconnected processes are remembered too, because they may reconnect. Above these limits, the
# oldest disconnected processes and closed connections are forgotten.
MAX_PROCESSES = 200
MAX_CONNECTIONS = 1000
MAX_RETAINED_EVENTS = 5000  # Above it, deliveries are not retained. Each holds up to 16 KiB.
# A process stays on the page this long after it has disconnected. It may have run for only a tenth
# of a second, and the class should see who it was and which message it held when it died.
LINGER_S = 3.0
SHUTDOWN_S = 2.0  # A broker closes its connections at most this long before it is seen to be down.

SCRIPT_NAMES = {
    "email_consumer_simple.py": "email",
    "loyalty_consumer_simple.py": "loyalty",
    "analytics_consumer.py": "analytics",
}
# Labels for clients that do not name their connection, by the product name of their library.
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
UNNAMED = "Un programa"
GENERIC_LABELS = {*LANGUAGES.values(), UNNAMED}


@dataclass(eq=False)
class Process:
    """A client process, with all of its connections."""

    id: str
    label: str  # The name of its script, or the language of its client library.
    pid: int = 0
    number: int = 1  # Distinguishes connected processes that have the same label.
    user: str = ""  # Distinguishes students whose computers happen to use the same pid.
    connections: set[int] = field(default_factory=set)  # Only the open ones.
    queue: str = ""  # The queue that it consumed from most recently.
    publishes: bool = False  # To a named exchange. Republishing a failed event does not count.
    disconnected_at: float = 0.0  # When its last connection ended, or 0 while it has one.
    disconnect_cause: str = ""  # A key of sentences.DISCONNECT_CAUSES.

    @property
    def name(self) -> str:
        """The name to display."""
        name = SCRIPT_NAMES.get(self.label, self.label)
        if self.queue and self.label in GENERIC_LABELS:
            name = f"{name} ({self.queue})"
        return name if self.number == 1 else f"{name} {self.number}"

    @property
    def role(self) -> str:
        """The value for Program.role."""
        if self.queue:
            return "viewer" if self.queue == DEAD_LETTER_QUEUE else "consumer"
        return "publisher" if self.publishes else "other"


class Processes:
    """The client processes, with their connections and consumers."""

    def __init__(self) -> None:
        self.unreadable_connections = set[int]()
        self.cancelled_channels = set[tuple[int, int]]()  # Their consumer was cancelled.
        self.version = 0  # Incremented when the result of programs() changes.
        self._broker_stopped_at = 0.0  # 0 while the broker runs.
        self._processes: list[Process] = []  # Oldest first.
        self._by_connection: dict[int, Process] = {}  # Includes closed connections.
        # (connection, channel, consumer tag) -> queue
        self._consumers: dict[tuple[int, int, str], str] = {}

    # ------------------------------------------------------------ lookups

    def of(self, connection: int) -> Process:
        """Return the process that owns a connection, or an unnamed one if it is unknown."""
        return self._by_connection.get(connection) or Process(f"p{connection}", UNNAMED)

    def get(self, process_id: str) -> Process | None:
        """Return the process with this Program.id. It is safe to call this from any thread."""
        for process in list(self._processes):
            if process.id == process_id:
                return process
        return None

    def connected(self) -> list[Process]:
        return [process for process in self._processes if process.connections]

    def consumer_counts(self) -> Counter[str]:
        """Return the number of consumers of each queue that the wire events have shown."""
        return Counter(self._consumers.values())

    def consumer_name(self, queue: str) -> str:
        """Return the name of a process that consumes from the queue, or "" if there is none."""
        for (connection, _, _), consumed in self._consumers.items():
            if consumed == queue:
                return self.of(connection).name
        return ""

    def programs(
        self, at: float, ours: Collection[int], slow: Collection[int]
    ) -> tuple[Program, ...]:
        """Return the programs for a snapshot. `ours` and `slow` hold process ids."""
        return tuple(
            Program(
                id=process.id,
                name=process.name,
                role=process.role,
                queue=process.queue,
                ours=process.pid in ours,
                slow=process.pid in slow,
                gone=self._disconnect_label(process, ours),
            )
            for process in self._processes
            if self._is_displayed(process, at, ours)
        )

    def _is_displayed(self, process: Process, at: float, ours: Collection[int]) -> bool:
        if process.connections:
            return True
        if process.role == "other":
            return False
        return at < process.disconnected_at + LINGER_S or self._may_reconnect(process, ours)

    def _may_reconnect(self, process: Process, ours: Collection[int]) -> bool:
        """Return whether the board still runs the process, or the process waits for the broker."""
        waits_for_broker = bool(self._broker_stopped_at) and process.disconnect_cause == "broker"
        return process.pid in ours or waits_for_broker

    def _disconnect_label(self, process: Process, ours: Collection[int]) -> str:
        if process.connections:
            return ""
        cause = "broker" if self._may_reconnect(process, ours) else process.disconnect_cause
        return sentences.DISCONNECT_CAUSES[cause]

    # ------------------------------------------------------------ connections

    def opened(self, event: Opened) -> None:
        """Add a connection to its process. A process that reconnects keeps its identity."""
        label = displayable(LANGUAGES.get(event.name, event.name) or UNNAMED, MAX_NAME)
        process = self._find(event.pid, label, event.user)
        if not process:
            number = self._lowest_free_number(label)
            process = Process(f"p{event.connection}", label, event.pid, number, event.user)
            self._processes.append(process)
        process.connections.add(event.connection)
        process.disconnected_at = 0.0
        self.version += 1
        self._by_connection[event.connection] = process

    def _find(self, pid: int, label: str, user: str) -> Process | None:
        """Return the known process, if any. A client that sends no pid is always a new process."""
        if pid:
            for process in self._processes:
                if (process.pid, process.label, process.user) == (pid, label, user):
                    return process
        return None

    def _lowest_free_number(self, label: str) -> int:
        taken = {process.number for process in self.connected() if process.label == label}
        number = 1
        while number in taken:
            number += 1
        return number

    def unreadable(self, event: Unreadable) -> None:
        self.unreadable_connections.add(event.connection)

    def channel_closed(self, event: ChannelClosed) -> None:
        channel = event.connection, event.channel
        self._consumers = {
            key: queue for key, queue in self._consumers.items() if key[:2] != channel
        }
        self.cancelled_channels.discard(channel)

    def closed(self, event: Closed) -> None:
        connection = event.connection
        self._consumers = {
            key: queue for key, queue in self._consumers.items() if key[0] != connection
        }
        self.cancelled_channels = {key for key in self.cancelled_channels if key[0] != connection}
        self.unreadable_connections.discard(connection)
        process = self.of(connection)
        process.connections.discard(connection)
        if not process.connections:
            process.disconnected_at = event.at
            process.disconnect_cause = "broker" if self._broker_stopped_at else event.cause
            self.version += 1
        self._forget_oldest()

    def _forget_oldest(self) -> None:
        disconnected = [process for process in self._processes if process.disconnected_at]
        excess = max(0, len(self._processes) - MAX_PROCESSES)
        for process in disconnected[:excess]:
            self._processes.remove(process)
        closed = [
            connection
            for connection, process in self._by_connection.items()
            if connection not in process.connections
        ]
        excess = max(0, len(self._by_connection) - MAX_CONNECTIONS)
        for connection in closed[:excess]:
            del self._by_connection[connection]

    # ------------------------------------------------------------ roles

    def mark_publisher(self, connection: int) -> None:
        process = self.of(connection)
        if not process.publishes:
            process.publishes = True
            self.version += 1

    def mark_consumer(self, process: Process, queue: str) -> None:
        """Record the queue of a delivery. With basic.get, no Consuming event has done that."""
        if not process.queue:
            process.queue = queue
            self.version += 1

    def consuming(self, event: Consuming) -> None:
        self.of(event.connection).queue = event.queue
        self.version += 1
        self._consumers[event.connection, event.channel, event.consumer_tag] = event.queue
        self.cancelled_channels.discard((event.connection, event.channel))

    def cancelled(self, event: Cancelled) -> None:
        self._consumers.pop((event.connection, event.channel, event.consumer_tag), None)
        self.cancelled_channels.add((event.connection, event.channel))

    # ------------------------------------------------------------ broker restarts

    def broker_stopped(self, at: float) -> None:
        """Attribute the most recent disconnects to the broker. Those processes have not died."""
        self._broker_stopped_at = at
        for process in self._processes:
            if process.disconnected_at > at - SHUTDOWN_S:
                process.disconnect_cause = "broker"

    def broker_started(self, at: float) -> None:
        """Give the processes that waited for the broker LINGER_S to reconnect."""
        self._broker_stopped_at = 0.0
        for process in self._processes:
            if process.disconnect_cause == "broker":
                process.disconnected_at = at


class RetainedEvents:
    """Current state of all vhosts, replayed to a tracker that starts later.

    It keeps the events of open connections, active consumers and unacknowledged deliveries, and the
    event of a broker that is down."""

    def __init__(self) -> None:
        self._broker_gone: BrokerGone | None = None
        # (connection, channel, consumer tag or delivery tag) -> event, oldest first. An event about
        # the whole connection has channel 0, and the name of its class instead of a tag.
        self._events: dict[tuple[int, int, str | int], WireEvent] = {}

    def handle(self, event: WireEvent) -> None:
        retained = self._events
        match event:
            case Delivered():
                if event.manual_ack and len(retained) < MAX_RETAINED_EVENTS:
                    retained[event.connection, event.channel, event.delivery_tag] = event
            case Settled():
                for delivery_tag in event.delivery_tags:
                    retained.pop((event.connection, event.channel, delivery_tag), None)
            case Opened() | Unreadable():
                retained[event.connection, 0, type(event).__name__] = event
            case Consuming():
                retained[event.connection, event.channel, event.consumer_tag] = event
            case Cancelled():
                retained.pop((event.connection, event.channel, event.consumer_tag), None)
            case ChannelClosed():
                self._forget(event.connection, event.channel)
            case Closed():
                self._forget(event.connection)
            case Counted():
                # The acks of the retained deliveries may be among those that were only counted.
                self._events = {
                    key: kept for key, kept in retained.items() if not isinstance(kept, Delivered)
                }
            case BrokerGone():
                self._broker_gone = event
            case BrokerBack():
                self._broker_gone = None

    def events(self) -> list[WireEvent]:
        """Return the events in the order in which a tracker must handle them."""
        events = list(self._events.values())
        if self._broker_gone:
            events.append(self._broker_gone)
        return events

    def _forget(self, connection: int, channel: int | None = None) -> None:
        """Forget the events of one channel, or by default of the whole connection."""
        for key in list(self._events):
            if key[0] == connection and channel in (None, key[1]):
                del self._events[key]
