"""The entries of the log that the board's page displays: steps and snapshots.

To show a moment of the log, the page draws the last snapshot before it, and one dot for the last
step of each copy. The sentences that explain a step come with the entries.

The field names of these classes are JSON keys that the page and saved pages read. Do not rename
them.
"""

from dataclasses import asdict, dataclass, field
from typing import Any, NamedTuple

from terminal.config import EXCHANGE

# Values of Step.state. The state selects the colour, sign and label of the dot.
PUBLISHED = "published"  # Sent by the publisher, and not in a queue yet.
QUEUED = "queued"  # Ready in a queue.
HELD = "held"  # Delivered to a consumer, and not acknowledged yet.
DONE = "done"  # Acknowledged.
FAILED = "failed"  # This attempt failed. A new copy is in a retry queue or a dead letter queue.
WAITING = "waiting"  # In a retry queue until Step.due.
DEAD = "dead"  # In a dead letter queue.
LOST = "lost"  # Not routed to any queue, or lost by the broker.
GONE = "gone"  # Purged, discarded, deleted with its queue, or no longer followed.
LEAVING = {DONE, FAILED, LOST, GONE}  # Final states: the dot leaves the page.

# Values of Step.reason. Code tests these, and never the Spanish text of `why` or `word`.
SURVIVED = "survived"  # The copy is still in its queue after a restart of the broker.
EFFECT = "effect"  # The consumer did the work for the message. Only the judge can see that.
UNROUTABLE = "unroutable"  # The exchange had no queue for the message.
AUTO_ACKED = "auto-acked"  # The broker deleted the copy when it delivered it.
REJECTED = "rejected"  # Its consumer rejected it without requeue.
REJECTED_WITH_REQUEUE = "given-back"  # Its consumer rejected it with requeue.
DUPLICATE = "duplicate"  # The same event has been acknowledged in this queue before.
UNKNOWN = "unknown"  # The copy is GONE from the page because its whereabouts are unknown.

# Values of Step.comeback: why a copy is QUEUED in a queue in which its message has been before.
REQUEUED = "again"  # Its consumer did not acknowledge it, so the broker delivers it again.
REPLAYED = "replayed"  # Somebody has sent the dead letter back.

# Values of PublishedMessage.answer: what the publisher has learned from the broker.
CONFIRM_NOT_REQUESTED = "unasked"  # It has not asked for a confirm.
COMMITTED = "committed"  # It has used a transaction instead.
AWAITING_CONFIRM = "awaited"
CONFIRMED = "confirmed"
RETURNED = "returned"  # No queue has taken the message.
NACKED = "nacked"
UNANSWERED = "unanswered"  # The channel was closed before the confirm.
RESENT = "resent"  # It was nacked or unanswered, and the same event has been published again.
# The value of PublisherSummary.publisher for the kit's programs together, except its consumers.
KIT_PUBLISHER = "kit"

# Values of RoutingLink.kind. An ordinary binding has none.
ALTERNATE = "alternate"  # From an exchange to its alternate exchange.
DEAD_LETTERS = "dead-letters"  # From a queue to its dead-letter exchange.


class RoutingLink(NamedTuple):
    """A route inside the broker, such as a binding, which the page draws as an arrow.

    Its ends are "exchange:NAME" or "queue:NAME". In JSON it is a list of its four fields.
    """

    source: str
    target: str
    key: str = ""  # What a message must match; "" if the link takes every message.
    kind: str = ""


@dataclass(frozen=True)
class Step:
    """Something that happened to one copy of a message."""

    n: int  # Position in the log, from 1. Steps and snapshots share the numbering.
    at: float  # time.time()
    copy: str  # Id of the copy.
    message: str  # Full id of the message.
    short: str  # The short id that the scripts print.
    name: str  # The user's name in the event, or "" if there is none.
    state: str
    place: str  # "exchange", "queue:NAME" or "program:ID"
    why: str  # A Spanish sentence that says what happened and why.
    again: bool = False  # The copy is, or will be, redelivered.
    due: float = 0.0  # When a WAITING copy returns to its queue.
    attempt: int = 1
    replays: int = 0
    origin: str = ""  # Id of the failed copy or dead letter that this copy was made from.
    word: str = ""  # A Spanish label that the page shows instead of the label of the state.
    reason: str = ""  # Empty if the state says enough.
    exchange: str = EXCHANGE  # The exchange that it was published to; "" is the default exchange.
    key: str = ""  # Its routing key.
    text: str = ""  # The beginning of the body, if another program's message is not an event.
    publisher: str = ""  # ClientProgram.id, if the publish was seen.
    first_copy: str = ""  # Id of the first copy of the same publish, or "" if this is that one.
    via: tuple[RoutingLink, ...] = ()  # The links that have just brought the copy to its queue.
    comeback: str = field(init=False)  # Derived here, so that the page and the lessons agree.

    def __post_init__(self) -> None:
        object.__setattr__(self, "comeback", _queue_reentry_reason(self))  # The class is frozen.


def _queue_reentry_reason(step: Step) -> str:
    if step.state != QUEUED:
        return ""
    if step.again:
        return REQUEUED
    return REPLAYED if step.replays > 0 and step.attempt == 1 else ""


@dataclass(frozen=True)
class ClientProgram:
    """A client process as the page shows it.

    It stays visible for a while after it has disconnected. A process that consumes from
    several queues is one ClientProgram for each of them.
    """

    id: str
    name: str
    role: str  # "publisher", "consumer", "viewer" (of dead letters) or "other"
    queue: str = ""  # The queue that it consumes from.
    ours: bool = False  # The board started it, and can therefore kill it.
    slow: bool = False  # The board slows it down.
    gone: str = ""  # A Spanish label for how it lost its last connection; "" while it has one.
    foreign: bool = False  # It is not one of the kit's programs.
    language: str = ""  # That of its client library, if it is known.
    exchanges: tuple[str, ...] = ()  # Those that it has published to.


@dataclass(frozen=True)
class PublishedMessage:
    """A message that a publisher has sent. Fields shared with Step have the same meaning."""

    number: int  # It counts the publishes of all publishers, from 1.
    message: str
    short: str
    name: str
    key: str
    text: str
    answer: str


@dataclass(frozen=True)
class PublisherSummary:
    """What one publisher has sent so far."""

    publisher: str  # ClientProgram.id, or KIT_PUBLISHER.
    totals: dict[str, int]  # How many of its messages have each answer.
    latest: tuple[PublishedMessage, ...]  # Oldest first.


@dataclass(frozen=True)
class MessageLossRisk:
    """One way of losing events (see risks.py), with all the programs that have shown it."""

    program: str  # ClientProgram.id of the first program that the text names.
    text: str  # Spanish sentences. Code stands between backticks.
    lesson: str  # The file of the lesson that shows it.
    lesson_name: str
    programs: tuple[str, ...] = ()  # ClientProgram.id of each of them.
    lost: bool = False  # A message has really been lost in this way.
    ended: bool = False  # All of these programs have ended.


@dataclass(frozen=True)
class Exchange:
    name: str  # "" is the default exchange.
    # "fanout", "direct", "topic", "headers", or the type of a plugin. It is "" for a dead-letter
    # exchange or an alternate exchange that does not exist.
    kind: str


@dataclass(frozen=True)
class RestartLosses:
    """What the counts of one queue have lacked so far, as far as the steps do not count it."""

    counted: int = 0  # Restarts have lost them. Only the count has shown it, so no step is LOST.
    held: int = 0  # The missing copies that a consumer had without an ack, and may have finished.
    missing: int = 0  # The count has lacked them without a restart, and without a known cause.
    # The copies with an UNKNOWN step that are counted already: above, or as still in the queue.
    in_doubt: int = 0


@dataclass(frozen=True)
class Queue:
    """A queue with the broker's message counts. They include the messages that have no dot."""

    name: str
    ready: int = 0
    unacked: int = 0
    delay_s: float = 0.0  # Set only for a retry queue.
    retries: tuple[Queue, ...] = ()  # Its retry queues, shortest delay first.
    bound: bool = True  # It is bound to the kit's exchange.
    kind: str = ""  # "classic", "quorum" or "stream"
    label: str = ""  # The name to display, if the broker has generated the real one.
    missing: bool = False  # It has been deleted, but its last consumer is still displayed.
    kit: bool = False  # It has both the name and the arguments of one of the kit's queues.
    dead_letters: bool = False  # It is a dead letter queue, of the kit or of another program.
    durable: bool = True  # It outlasts a restart of the broker.
    temporary: bool = False  # It is exclusive or auto-delete, so it ends with its consumer.
    feeds_kit_dead_letters: bool = False  # What it dead-letters goes to the kit's queue for that.
    # Its messages before and after the last restart, or an earlier one if only that has lost some.
    restart_counts: tuple[int, ...] = ()
    has_unseen_consumer: bool = False  # The broker counts a consumer that bypasses the board.


@dataclass(frozen=True)
class Snapshot:
    """The broker, its queues and its clients at one moment.

    While `busy` is true, the traffic is too heavy to draw. There are no steps then, and the page
    shows the rates and the queues' counts instead."""

    n: int
    at: float
    broker: str  # "up", "down" or "frozen"
    exchange: str
    queues: tuple[Queue, ...]  # Bound queues first, then the others, and dead_letter_queue last.
    programs: tuple[ClientProgram, ...]
    busy: bool = False
    # Messages per second, under the keys "published", "delivered" and "settled".
    rates: dict[str, float] = field(default_factory=dict)
    notice: str = ""  # A Spanish sentence for the whole class, or "".
    exchanges: tuple[Exchange, ...] = ()  # If empty, the page draws `exchange` and Queue.bound.
    links: tuple[RoutingLink, ...] = ()
    risks: tuple[MessageLossRisk, ...] = ()  # Real losses first, then those of running programs.
    refusal: str = ""  # A Spanish sentence about the program that the broker has just refused.
    name_taken: bool = False  # The cause of `refusal` is that one of the kit's queues has the name.
    refusal_details: str = ""  # The page folds these away.
    format_hint: str = ""  # It says that another program has not accepted the kit's event.
    other_format: str = ""  # The format to try then, or "" if that has just failed too.
    sent: tuple[PublisherSummary, ...] = ()
    # The tracker follows a limited number of copies. Beyond it, the steps add up to too little.
    has_missed_messages: bool = False  # Since the last snapshot, one has passed without a step.
    crowded_queues: tuple[str, ...] = ()  # In these, messages may be lost without being counted.
    restart_losses: dict[str, RestartLosses] = field(default_factory=dict)  # By queue.


LogEntry = Step | Snapshot


def as_json(entry: LogEntry) -> dict[str, Any]:
    """Return {"step": {…}} for a Step, and {"scene": {…}} for a Snapshot."""
    return {"step" if isinstance(entry, Step) else "scene": asdict(entry)}
