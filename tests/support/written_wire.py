"""A wire that is written out: it tells the board's story what passes, without a broker."""

from terminal import config
from common.exchange import DEAD_LETTER_QUEUE, EXCHANGE
from ecomarket import CONSUMERS, events
from tests.support.kit import failed_headers
from tools.trace.entries import Step
from tools.trace.polling import LISTED_S, Counts
from tools.trace.topology import Topology, supposed
from tools.trace.tracker import Tracker
from tools.wire import events as moves
from tools.wire.events import Message

MOMENT_S = 0.01  # between two moves
SCRIPTS = {
    "email": "email_consumer_simple.py",
    "loyalty": "loyalty_consumer_simple.py",
    "analytics": "analytics_consumer.py",
    "viewer": "dead_letter_consumer.py",
    "publisher": "events_publisher_levels.py",
}


def event_message(nombre: str = "Juan", queue: str = "", **headers) -> Message:
    """An event of the kit, for the exchange or for one queue."""
    event = events.user_created(nombre, "juan@eco.com")
    return Message(event.id, "" if queue else EXCHANGE, queue, headers, events.encode(event))


def failed_copy(message: Message, error: Exception, delay_s: float | None, queue: str) -> Message:
    """What the loyalty consumer publishes to that queue when an event failed."""
    headers = failed_headers(message.headers, error, delay_s, consumer="loyalty")
    return Message(message.id, "", queue, headers, message.body)


class WrittenWire:
    """Each method is something that happens, a moment after the one before. at: the time, which a
    test may put forward."""

    def __init__(self, topology: Topology | None = None) -> None:
        self.at = 1000.0
        self.steps: list[Step] = []
        self.tracker = Tracker("/", self._tell)
        self.processes = self.tracker.picture.processes
        self._last: dict[int, int] = {}  # of each connection, its last message or delivery
        self.read(topology or supposed(config.load({"RETRY_DELAYS": "5,30"}), 0.0, ""))

    def _tell(self, entry) -> None:
        if isinstance(entry, Step):
            self.steps.append(entry)

    def handle(self, move: type[moves.WireEvent], connection: int, *fields, **more) -> None:
        self.at += MOMENT_S
        self.tracker.handle(move(self.at, connection, *fields, **more))

    # ------------------------------------------------------------ what was told

    def life(self, copy: str) -> list[str]:
        """The states of a copy, one after the other."""
        return [step.state for step in self.steps if step.copy == copy]

    def last(self, place: str) -> Step:
        """The last step there: "loyalty_queue", "exchange", or "program:p1"."""
        return next(
            step for step in reversed(self.steps) if step.place in (place, f"queue:{place}")
        )

    # ------------------------------------------------------------ programs

    def connect(self, name: str, pid: int = 0, vhost: str = "/") -> int:
        """Return the number of the connection."""
        connection = len(self._last) + 1
        self._last[connection] = 0
        self.handle(moves.Opened, connection, SCRIPTS.get(name, name), vhost, "guest", pid)
        return connection

    def consume(self, name: str, queue: str = "", pid: int = 0) -> int:
        connection = self.connect(name, pid)
        self.handle(
            moves.Consuming, connection, 1, "tag", queue or CONSUMERS.get(name, DEAD_LETTER_QUEUE)
        )
        return connection

    def close(self, connection: int, how: str = "") -> None:
        self.handle(moves.Closed, connection, how)

    def publish(self, connection: int, message: Message, *, level: int = 2) -> int:
        """Return the number that its confirm has, 0 without one."""
        number = 0
        if level == 3:
            number = self._last[connection] = self._last[connection] + 1
        self.handle(moves.Published, connection, 1, message, level > 1, number)
        return number

    def answer(self, connection: int, *numbers: int, confirmed: bool = True) -> None:
        self.handle(moves.Confirmed, connection, 1, numbers, confirmed)

    def deliver(
        self,
        connection: int,
        queue: str,
        message: Message,
        *,
        again: bool = False,
        held: bool = True,
    ) -> int:
        """Return the delivery tag."""
        self._last[connection] += 1
        self.handle(
            moves.Delivered, connection, 1, self._last[connection], queue, again, message, held
        )
        return self._last[connection]

    def settle(
        self, connection: int, *numbers: int, verb: str = "ack", requeue: bool = False
    ) -> None:
        self.handle(moves.Settled, connection, 1, numbers, verb, requeue)

    # ------------------------------------------------------------ the broker

    def read(self, topology: Topology) -> None:
        """The board asks which queues there are."""
        self.at += MOMENT_S + LISTED_S
        topology.asked_at = self.at
        self.tracker.topology_read(topology, self.at)

    def count(
        self, after_s: float = MOMENT_S, consumers: dict[str, int] | None = None, **ready: int
    ) -> None:
        """The board counts the messages of these queues."""
        self.at += after_s
        self.tracker.counted(Counts(self.at, ready, consumers or {}), self.at)
