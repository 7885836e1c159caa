"""What a Subscriber works with: a delivery, the event in it, and the ledger that records it."""

import json
from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum, auto
from typing import Any, Protocol

import pika

from .connection import Channel
from .errors import PermanentError


class Ledger(Protocol):
    """Which events are done. It lives in the database of their effects, so that one transaction
    writes both.

    It may also have attach(queue, stop_wanted), which is called before each event, and the methods
    undo_event() and rollback() of SQLiteLedger."""

    def once(self, event: Any, handler: Callable[[Any, Any], Any]) -> Any:
        """Call handler(event, database) and note the event, both or neither. Return what it
        returns; None for a duplicate. Raise FatalError if the open transaction is lost."""

    def knows(self, event: Any) -> object:
        """Whether it is done."""

    def commit(self) -> object:
        """All that was done since the last commit is on disk when this returns."""


class State(Enum):
    RECEIVED = auto()
    WORKING = auto()  # within once()
    WORKED = auto()  # once() has called the handler, and the ledger has noted the event
    SKIPPED = auto()  # once() had nothing to do
    FAILED = auto()  # once() has raised
    TRUSTED = auto()  # basic_ack() without once(): nothing tells whether its work was committed
    ENDED = auto()  # any other verb


# What each call does in each state; "fail" stands for retry() and dead_letter(). A call is refused
# if it could lose the event, and the first verb holds.
ACTIONS = {
    State.RECEIVED: {"once": "work", "ack": "trust", "fail": "copy"},
    State.WORKING: {"once": "refuse", "ack": "ack", "fail": "refuse"},
    State.WORKED: {"once": "refuse", "ack": "ack", "fail": "undo and copy"},
    State.SKIPPED: {"once": "work", "ack": "ack", "fail": "copy"},
    State.FAILED: {"once": "work", "ack": "dead letter", "fail": "copy"},
    State.TRUSTED: {"once": "refuse", "ack": "ignore", "fail": "refuse"},
    State.ENDED: {"once": "refuse", "ack": "ignore", "fail": "ignore"},
}


@dataclass(slots=True)
class Delivery:
    """A message as it arrived, and what becomes of it. It belongs to its channel: once that is
    closed, its tag means nothing, and the broker delivers the message again."""

    channel: Channel
    tag: int  # its number on the channel: 1, 2, 3 …
    redelivered: bool
    properties: pika.BasicProperties
    body: bytes
    event_id: str
    attempt: int
    outcome: str = ""  # done, duplicate, retry or dead
    line: str = ""  # what basic_ack() was given
    why: str = ""  # the error, as text
    copy: tuple[str, pika.BasicProperties] | None = None  # of a failed one: queue, properties
    error: Exception | None = None  # what once() raised, or what a verb was given
    event: Any = None  # the body, decoded by once()
    has_verb: bool = False  # basic_ack(), retry() or dead_letter() was called for it
    waits_since: float = 0.0  # for the confirm of the copy, of time.monotonic()
    routing_key: str = ""  # the publisher's, also after a retry or a replay
    state: State = State.RECEIVED
    noted: Any = None  # the event as the ledger gets it: without what `before` writes into it

    def __str__(self) -> str:
        """For a log. It leaves out the body, which may be long or private."""
        to = f" -> {self.copy[0]}" if self.copy else ""
        shown = self.why or self.line
        return f"{self.event_id}, attempt {self.attempt}: {self.outcome}{to} {shown}"


def from_json(body: bytes, _properties: pika.BasicProperties) -> Any:
    try:
        return json.loads(body)
    except (ValueError, RecursionError) as error:
        raise PermanentError(f"the body is not JSON: {error}") from error
