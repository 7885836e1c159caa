"""The copies that the board knows: where each of them is."""

from collections import Counter
from collections.abc import Hashable
from dataclasses import dataclass
from itertools import count

from tools.trace.clients import Process
from tools.trace.entries import Step
from tools.trace.messages import Subject

# What is remembered. Of the other messages only the queue's number tells; one that is delivered is
# known from then on.
MAX_COPIES = 3000
MAX_IN_A_QUEUE = 300
REMEMBERED = 5000  # ids of messages that came by

Delivery = tuple[int, int, int]  # connection, channel, delivery tag


@dataclass(eq=False, slots=True)
class Copy:
    """A copy of a message.

    queue: where it is, or from where its consumer has it; "" on its way there. since: when it came
    to its place. let_go: how the consumer lost it without an ack (sentences.LET_GO). Empty once the
    broker shows it in its queue again."""

    id: str
    subject: Subject
    routing_key: str
    persistent: bool
    expires_s: float = 0.0  # of Message
    size: int = 0  # of Message
    met_limit: str = ""  # its queue seemed full when it came: BrokerQueue.exceeded()
    why_there: str = ""  # what is said when it enters its first queue
    confirmed: bool = False  # by the broker, to its publisher
    attempt: int = 1
    replays: int = 0
    state: str = ""
    place: str = ""
    queue: str = ""
    since: float = 0.0
    due: float = 0.0
    again: bool = False
    origin: str = ""  # the id of the copy that failed, or of the dead letter
    delivery: Delivery | None = None
    holder: Process | None = None  # the last one
    let_go: str = ""
    why_again: str = ""  # how it was let go the last time
    failures: int = 0  # deliveries that the broker counts against the queue's limit
    end: tuple[str, str] | None = None  # what its ack means, if the work was not done


def step_of(copy: Copy, n: int, why: str, at: float, reason: str) -> Step:
    """n: the number of the entry."""
    subject = copy.subject
    return Step(
        n,
        at,
        copy.id,
        subject.id,
        subject.short,
        subject.name,
        copy.state,
        copy.place,
        why,
        copy.again,
        copy.due,
        copy.attempt,
        copy.replays,
        copy.origin,
        reason=reason,
    )


class Recent:
    """The last REMEMBERED things, of any kind."""

    def __init__(self) -> None:
        self._things: dict[Hashable, None] = {}

    def has(self, thing: Hashable) -> bool:
        """Whether it was here before; it is from now on."""
        if thing in self._things:
            return True
        self._things[thing] = None
        if len(self._things) > REMEMBERED:
            del self._things[next(iter(self._things))]
        return False


class Copies:
    """All of them, found by message, by queue and by delivery."""

    def __init__(self) -> None:
        self._numbers = count(1)
        self._all: dict[Copy, None] = {}
        self._of_message: dict[str, list[Copy]] = {}
        self._waiting: dict[str, dict[Copy, None]] = {}  # by queue, the first in front
        self._held: dict[Delivery, Copy] = {}
        self.held_from = Counter[str]()  # by queue

    @property
    def is_full(self) -> bool:
        return len(self._all) >= MAX_COPIES

    def has_room(self, queue: str) -> bool:
        return not self.is_full and len(self._waiting.get(queue, ())) < MAX_IN_A_QUEUE

    def new(self, subject: Subject, routing_key: str, persistent: bool) -> Copy:
        copy = Copy(f"c{next(self._numbers)}", subject, routing_key, persistent)
        self._all[copy] = None
        self._of_message.setdefault(subject.id, []).append(copy)
        return copy

    def put_into(self, copy: Copy, queue: str) -> None:
        self.take_from_place(copy)
        copy.queue = queue
        self._waiting.setdefault(queue, {})[copy] = None

    def hand_over(self, copy: Copy, delivery: Delivery) -> None:
        """To a consumer of its queue."""
        self.take_from_place(copy)
        copy.delivery = delivery
        self._held[delivery] = copy
        self.held_from[copy.queue] += 1

    def forget(self, copy: Copy) -> None:
        self.take_from_place(copy)
        self._all.pop(copy, None)
        others = self._of_message.get(copy.subject.id, [])
        if copy in others:
            others.remove(copy)
        if not others:
            self._of_message.pop(copy.subject.id, None)

    def take_from_place(self, copy: Copy) -> None:
        if copy.delivery:
            del self._held[copy.delivery]
            self.held_from[copy.queue] -= 1
            copy.delivery = None
        waiting = self._waiting.get(copy.queue, {})
        waiting.pop(copy, None)
        if not waiting:
            self._waiting.pop(copy.queue, None)

    # ------------------------------------------------------------ finding them

    def of_message(self, message: str) -> list[Copy]:
        return list(self._of_message.get(message, ()))

    def waiting_in(self, queue: str) -> list[Copy]:
        """The first in front."""
        return list(self._waiting.get(queue, ()))

    def queues(self) -> list[str]:
        """Those where copies wait."""
        return list(self._waiting)

    def let_go(self) -> list[Copy]:
        return [copy for copy in self._held.values() if copy.let_go]

    def held(self, delivery: Delivery) -> Copy | None:
        return self._held.get(delivery)

    def held_on(self, connection: int, channel: int | None = None) -> list[Copy]:
        """Of one channel or all."""
        return [
            copy
            for delivery, copy in self._held.items()
            if delivery[0] == connection and channel in (None, delivery[1])
        ]

    def all(self) -> list[Copy]:
        return list(self._all)
