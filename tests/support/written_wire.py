"""Drive a MessageTracker with hand-written wire events, without a broker."""

from terminal import config
from common.exchange import DEAD_LETTER_QUEUE, EXCHANGE
from ecomarket import CONSUMERS, events
from tests.support.kit import failed_headers
from tools.trace.log.entries import Snapshot, Step
from tools.trace.polls.polling import LISTING_DELAY_S, QueueCounts
from tools.trace.tracker import MessageTracker
from tools.trace.vhost.topology import Topology, build_assumed_topology
from tools.wire.events import (
    Confirmed,
    ConnectionClosed,
    ConsumerStarted,
    Delivered,
    Message,
    Opened,
    Published,
    Settled,
    WireEvent,
)

EVENT_INTERVAL_S = 0.01
SCRIPTS = {
    "email": "email_consumer_simple.py",
    "loyalty": "loyalty_consumer_simple.py",
    "analytics": "analytics_consumer.py",
    "viewer": "dead_letter_consumer.py",
    "publisher": "events_publisher_levels.py",
}


def event_message(nombre: str = "Juan", queue: str = "", **headers) -> Message:
    """Return an event of the kit, addressed to the exchange or to one queue."""
    event = events.user_created(nombre, "juan@eco.com")
    return Message(event.id, "" if queue else EXCHANGE, queue, headers, events.encode(event))


def failed_copy(message: Message, error: Exception, delay_s: float | None, queue: str) -> Message:
    """Return what the loyalty consumer publishes to `queue` when the event fails."""
    headers = failed_headers(message.headers, error, delay_s, consumer="loyalty")
    return Message(message.id, "", queue, headers, message.body)


class WrittenWire:
    """A tracker with a simulated clock, `at`. Each event advances the clock, and so may a test."""

    def __init__(self, topology: Topology | None = None) -> None:
        self.at = 1000.0
        self.steps: list[Step] = []
        self.snapshots: list[Snapshot] = []
        self.tracker = MessageTracker("/", self._on_entry)
        self.processes = self.tracker.state.processes
        self._last_tag: dict[int, int] = {}  # By connection.
        self.set_topology(
            topology or build_assumed_topology(config.load({"RETRY_DELAYS": "5,30"}), 0.0, "")
        )

    def _on_entry(self, entry) -> None:
        if isinstance(entry, Step):
            self.steps.append(entry)
        else:
            self.snapshots.append(entry)

    def handle(self, event_type: type[WireEvent], connection: int, *args, **kwargs) -> None:
        self.at += EVENT_INTERVAL_S
        self.tracker.handle(event_type(self.at, connection, *args, **kwargs))

    # ------------------------------------------------------------ the steps so far

    def snapshot(self, later_s: float = 0) -> Snapshot:
        """Return what the page would show now, or this much later."""
        self.tracker.state.emit_snapshot(self.at + later_s)
        return self.snapshots[-1]

    def history(self, copy: str) -> list[str]:
        """Return the states that a copy went through."""
        return [step.state for step in self.steps if step.copy == copy]

    def last(self, location: str) -> Step:
        """Return the last step at a location such as "email_queue", "exchange" or "program:p1"."""
        return next(
            step for step in reversed(self.steps) if step.place in (location, f"queue:{location}")
        )

    # ------------------------------------------------------------ traffic

    def connect(self, name: str, pid: int = 0, vhost: str = "/") -> int:
        """Open a connection and return its number."""
        connection = len(self._last_tag) + 1
        self._last_tag[connection] = 0
        self.handle(Opened, connection, SCRIPTS.get(name, name), vhost, "guest", pid)
        return connection

    def consume(self, name: str, queue: str = "", pid: int = 0) -> int:
        """Open a connection with a consumer, and return its number."""
        connection = self.connect(name, pid)
        queue = queue or CONSUMERS.get(name, DEAD_LETTER_QUEUE)
        self.handle(ConsumerStarted, connection, 1, "tag", queue)
        return connection

    def close(self, connection: int, cause: str = "killed") -> None:
        self.handle(ConnectionClosed, connection, cause)

    def publish(self, connection: int, message: Message, *, level: int = 2) -> int:
        """Return the delivery tag of the confirm, or 0 below level 3."""
        tag = self._next_tag(connection) if level == 3 else 0
        self.handle(Published, connection, 1, message, level > 1, tag)
        return tag

    def confirm(self, connection: int, *tags: int, confirmed: bool = True) -> None:
        self.handle(Confirmed, connection, 1, tags, confirmed)

    def deliver(
        self,
        connection: int,
        queue: str,
        message: Message,
        *,
        redelivered: bool = False,
        manual_ack: bool = True,
    ) -> int:
        """Return the delivery tag."""
        tag = self._next_tag(connection)
        self.handle(Delivered, connection, 1, tag, queue, redelivered, message, manual_ack)
        return tag

    def settle(self, connection: int, *tags: int, verb: str = "ack", requeue: bool = False) -> None:
        self.handle(Settled, connection, 1, tags, verb, requeue)

    def _next_tag(self, connection: int) -> int:
        self._last_tag[connection] += 1
        return self._last_tag[connection]

    # ------------------------------------------------------------ results of polling

    def set_topology(self, topology: Topology) -> None:
        """Report a topology, as if the management API had just listed it."""
        self.at += EVENT_INTERVAL_S + LISTING_DELAY_S
        topology.asked_at = self.at
        self.tracker.handle_topology(topology, self.at)

    def count(
        self,
        after_s: float = EVENT_INTERVAL_S,
        consumers: dict[str, int] | None = None,
        **ready: int,
    ) -> None:
        """Report the number of ready messages in these queues."""
        self.at += after_s
        self.tracker.handle_counts(QueueCounts(self.at, ready, consumers or {}), self.at)
