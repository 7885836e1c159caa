"""What the page is told: a log of steps and scenes, each a JSON object.

The page shows any moment of the log: the last scene before it, and the last step of each copy. It
decides nothing; every sentence, in Spanish, is written on this side.

A message is published once and has a copy in each queue that took it. A copy is a dot.
"""

from dataclasses import asdict, dataclass, field
from typing import Any

# Step.state, and the colour, sign and words of a dot:
PUBLISHED = "published"  # on its way from a publisher to the exchange
QUEUED = "queued"  # in a queue, listo
HELD = "held"  # delivered, sin ack: in the consumer
DONE = "done"  # acked; the dot leaves
FAILED = "failed"  # the consumer gave up this try; its copy waits or is a dead letter. It leaves
WAITING = "waiting"  # in a retry queue, until `due`
DEAD = "dead"  # in dead_letter_queue
LOST = "lost"  # no queue took it, or the broker lost it. It leaves
GONE = "gone"  # purged, discarded, or the queue was deleted. It leaves
LEAVING = {DONE, FAILED, LOST, GONE}

# Values of Step.reason. Code tests these, and never the Spanish text of `why` or `word`.
SURVIVED = "survived"  # The copy is still in its queue after a restart of the broker.
EFFECT = "effect"  # The consumer did the work for the message. Only the judge can see that.


@dataclass(frozen=True)
class Step:
    """A copy moved. place: "exchange", "queue:NAME" or "program:ID". why: one sentence that says
    what happened and why. word: for something else that happened to it where it is."""

    n: int  # of this entry in the log, from 1; also a Scene has one
    at: float  # time.time()
    copy: str
    message: str  # its whole id
    short: str  # the id that the terminals print
    name: str  # the user's name in the event, "" if there is none
    state: str
    place: str
    why: str
    again: bool = False  # reentregado
    due: float = 0.0  # WAITING: when it returns
    attempt: int = 1
    replays: int = 0
    origin: str = ""  # the copy that this one was made from: one that failed, or a dead letter
    word: str = ""
    reason: str = ""  # SURVIVED or EFFECT; empty if the state says enough


@dataclass(frozen=True)
class Program:
    """A process that is connected, or was a moment ago, so that the class sees who it was and what
    it had. queue: from which it has messages. ours: the board started it, so it can be killed.
    gone: how it lost its last connection, in a word or two; "" while it has one."""

    id: str
    name: str
    role: str  # "publisher", "consumer", "viewer" (of dead letters) or "other"
    queue: str = ""
    ours: bool = False
    slow: bool = False
    gone: str = ""


@dataclass(frozen=True)
class Queue:
    """retries: its retry queues, the shortest delay first. ready and unacked: as the broker counts
    them; they are right also when dots are missing. bound: the exchange puts copies into it."""

    name: str
    ready: int = 0
    unacked: int = 0
    delay_s: float = 0.0  # of a retry queue
    retries: tuple["Queue", ...] = ()
    bound: bool = True


@dataclass(frozen=True)
class Snapshot:
    """All that stands still. broker: "up", "down" or "frozen". busy: more passes than can be drawn;
    then there are no steps, `rates` says how many a second, and the queues' counts are the picture.
    notice: one sentence for the whole class, "" for none."""

    n: int
    at: float
    broker: str
    exchange: str
    queues: tuple[Queue, ...]  # bound ones first, then others; dead_letter_queue is the last
    programs: tuple[Program, ...]
    busy: bool = False
    rates: dict[str, float] = field(default_factory=dict)  # published, delivered, settled
    notice: str = ""


Entry = Step | Snapshot


def as_json(entry: Entry) -> dict[str, Any]:
    """{"step": {…}} or {"scene": {…}}."""
    return {"step" if isinstance(entry, Step) else "scene": asdict(entry)}
