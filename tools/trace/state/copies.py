"""The copies of messages that the tracker follows."""

from collections import Counter, deque
from collections.abc import Hashable, Mapping
from dataclasses import dataclass, replace
from itertools import count

from tools.trace.log.entries import GONE, RoutingLink, Step
from tools.trace.log.messages import MAX_NAME, EventSummary, clean_identifier, format_body_preview
from tools.trace.state.process import ClientProcess
from tools.wire.events import Message

# Messages beyond these limits appear only in their queue's count. Such a message gets a copy when
# it is delivered, if there is capacity by then.
MAX_COPIES = 3000
MAX_COPIES_PER_QUEUE = 300
MAX_RECENT_KEYS = 5000
MAX_LAST_ACKED = 50

DeliveryKey = tuple[int, int, int]  # connection, channel, delivery tag


@dataclass(eq=False, slots=True)
class MessageCopy:
    """One copy of a message. The broker makes one for each queue that it routes the message to.

    A copy is "released" when its consumer has requeued it, or has lost the channel without an ack.
    It stays with that consumer until the broker shows that it is back in its queue."""

    id: str
    subject: EventSummary  # A retry has that of its original, even if it lacks the original's id.
    persistent: bool
    # These two identify it in a delivery or a retry.
    message_id: str
    body_hash: int
    # These two decide where it is dead-lettered to.
    routing_key: str
    headers: Mapping | None
    exchange: str = ""  # Step.exchange
    key: str = ""  # Step.key
    text: str = ""  # Step.text
    publisher: str = ""  # Step.publisher
    first_copy: str = ""  # Step.first_copy
    expires_s: float = 0.0  # Message.expires_s
    size: int = 0  # Message.size
    mandatory: bool = False  # The broker returns it if no queue receives it.
    confirmed: bool = False  # The broker confirmed it to the publisher.
    attempt: int = 1
    replays: int = 0
    origin: str = ""  # Id of the failed copy or dead letter that it was made from.
    has_failed: bool = False  # It was dead-lettered, or published again after a failure.

    state: str = ""  # Step.state
    location: str = ""  # Step.place
    since: float = 0.0  # When it arrived at its location, or was released.
    queue: str = ""  # The queue that it is in or was delivered from; "" until it is routed.
    counted_at: float = 0.0  # When a count of that queue first included it, or 0.
    has_survived: bool = False  # It was still in that queue after a restart.
    due: float = 0.0  # Step.due
    word: str = ""  # Step.word
    exceeded_limit: str = ""  # The length limit that its queue seemed to exceed when it arrived.
    arrival_sentence: str = ""  # The sentence for the step in which it enters its first queue.
    via: tuple[RoutingLink, ...] = ()  # The links to that queue, until the copy has entered it.

    delivery: DeliveryKey | None = None  # Set while a consumer holds it.
    holder: ClientProcess | None = None  # The consumer that holds it, or held it last.
    redelivered: bool = False
    release_cause: str = ""  # A key of sentences.RELEASE_CAUSES while it is released, or else "".
    last_release_cause: str = ""  # The cause of the last release, kept after the requeue.
    failures: int = 0  # Deliveries that the broker counts against the queue's delivery limit.
    requeues: int = 0  # How often a consumer has rejected it with requeue.
    # The state and the sentence for its ack, if that ack will not mean that the work is done.
    ack_outcome: tuple[str, str] | None = None

    @property
    def consumer_name(self) -> str:
        return self.holder.name if self.holder else ""

    @property
    def has_arrived(self) -> bool:
        """Whether the broker has shown that it got the copy. The wire alone does not show that."""
        return bool(self.confirmed or self.counted_at or self.holder)

    @property
    def is_replayed(self) -> bool:
        """Whether it is a dead letter that its reader has published again."""
        return self.ack_outcome is not None and self.ack_outcome[0] == GONE

    def to_log_step(
        self, n: int, why: str, at: float, reason: str, via: tuple[RoutingLink, ...]
    ) -> Step:
        """Return the log entry number `n`, with the copy's current state."""
        return Step(
            n=n,
            at=at,
            copy=self.id,
            message=self.subject.id,
            short=self.subject.short,
            name=self.subject.name,
            state=self.state,
            place=self.location,
            why=why,
            again=self.redelivered,
            due=self.due,
            attempt=self.attempt,
            replays=self.replays,
            origin=self.origin,
            word=self.word,
            reason=reason,
            exchange=self.exchange,
            key=self.key,
            text=self.text,
            publisher=self.publisher,
            first_copy=self.first_copy,
            via=via,
        )


class DuplicateDetector:
    """Detects duplicates among the last MAX_RECENT_KEYS keys."""

    def __init__(self) -> None:
        self._keys: dict[Hashable, None] = {}  # An ordered set.

    def __contains__(self, key: Hashable) -> bool:
        return key in self._keys

    def discard(self, key: Hashable) -> None:
        self._keys.pop(key, None)

    def check_and_add(self, key: Hashable) -> bool:
        """Remember the key, and return whether it was known already."""
        if key in self._keys:
            return True
        self._keys[key] = None
        if len(self._keys) > MAX_RECENT_KEYS:
            oldest = next(iter(self._keys))
            del self._keys[oldest]
        return False


class MessageCopyIndex:
    """All tracked copies, indexed by message, by queue and by delivery."""

    def __init__(self) -> None:
        self._numbers = count(1)
        # The dictionaries whose values are None serve as ordered sets.
        self._all: dict[MessageCopy, None] = {}
        self._by_message: dict[str, list[MessageCopy]] = {}
        self._by_queue: dict[str, dict[MessageCopy, None]] = {}  # Ready copies, oldest first.
        self._by_delivery: dict[DeliveryKey, MessageCopy] = {}
        self.unacked = Counter[str]()  # By queue.
        self.processed = DuplicateDetector()  # (queue, event id) of each ack that meant "done".
        self.last_acked = deque[MessageCopy](maxlen=MAX_LAST_ACKED)  # They are no longer tracked.

    @property
    def is_full(self) -> bool:
        return len(self._all) >= MAX_COPIES

    def has_capacity_for_queue(self, queue: str) -> bool:
        """Return whether one more copy can be tracked in this queue."""
        return not self.is_full and len(self._by_queue.get(queue, ())) < MAX_COPIES_PER_QUEUE

    def create(
        self, subject: EventSummary, message: Message, persistent: bool, seen_at: ClientProcess
    ) -> MessageCopy:
        """Track a new copy. `seen_at` is the process that has published or received it."""
        copy = MessageCopy(
            id=self._next_id(),
            subject=subject,
            persistent=persistent,
            message_id=subject.id,
            body_hash=hash(message.body),
            routing_key=message.routing_key,
            headers=message.headers,
            exchange=message.exchange,
            key=clean_identifier(message.routing_key, MAX_NAME),
        )
        if seen_at.is_foreign and not subject.name:
            copy.text = format_body_preview(message)
        return self._add(copy)

    def duplicate(self, copy: MessageCopy) -> MessageCopy:
        """Track one more copy of a message that the broker dead-letters to several queues."""
        other = replace(copy, id=self._next_id(), origin=copy.id, state="", delivery=None)
        return self._add(other)

    def _next_id(self) -> str:
        return f"c{next(self._numbers)}"

    def _add(self, copy: MessageCopy) -> MessageCopy:
        self._all[copy] = None
        self._by_message.setdefault(copy.message_id, []).append(copy)
        return copy

    def enqueue(self, copy: MessageCopy, queue: str) -> None:
        self.clear_location(copy)
        if queue != copy.queue:
            copy.counted_at = 0.0
            copy.has_survived = False
        copy.queue = queue
        self._by_queue.setdefault(queue, {})[copy] = None

    def mark_delivered(self, copy: MessageCopy, delivery: DeliveryKey) -> None:
        self.clear_location(copy)
        copy.delivery = delivery
        self._by_delivery[delivery] = copy
        self.unacked[copy.queue] += 1

    def remove(self, copy: MessageCopy) -> None:
        self.clear_location(copy)
        self._all.pop(copy, None)
        siblings = self._by_message.get(copy.message_id, [])
        if copy in siblings:
            siblings.remove(copy)
        if not siblings:
            self._by_message.pop(copy.message_id, None)

    def clear_location(self, copy: MessageCopy) -> None:
        """Take the copy out of its queue or away from its consumer, but keep tracking it."""
        if copy.delivery:
            del self._by_delivery[copy.delivery]
            self.unacked[copy.queue] -= 1
            copy.delivery = None
        ready = self._by_queue.get(copy.queue, {})
        ready.pop(copy, None)
        if not ready:
            self._by_queue.pop(copy.queue, None)

    # ------------------------------------------------------------ lookups

    def find_by_message(self, message_id: str) -> list[MessageCopy]:
        return list(self._by_message.get(message_id, ()))

    def ready_in_queue(self, queue: str) -> list[MessageCopy]:
        """Return the copies that are ready in a queue, oldest first."""
        return list(self._by_queue.get(queue, ()))

    def queues_with_ready_messages(self) -> list[str]:
        """Return the queues in which some copy is ready."""
        return list(self._by_queue)

    def all_unacked(self) -> list[MessageCopy]:
        """Return the unacknowledged copies, oldest first."""
        return list(self._by_delivery.values())

    def awaiting_requeue(self) -> list[MessageCopy]:
        return [copy for copy in self._by_delivery.values() if copy.release_cause]

    def find_by_delivery(self, delivery: DeliveryKey) -> MessageCopy | None:
        return self._by_delivery.get(delivery)

    def unacked_on_connection(
        self, connection: int, channel: int | None = None
    ) -> list[MessageCopy]:
        """Return the unacknowledged copies of one channel, or by default of all channels."""
        return [
            copy
            for (on_connection, on_channel, _), copy in self._by_delivery.items()
            if on_connection == connection and channel in (None, on_channel)
        ]

    def all(self) -> list[MessageCopy]:
        return list(self._all)
