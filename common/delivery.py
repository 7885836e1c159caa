"""What a Subscriber works with: a delivery, the event in it, and the ledger that records it."""

import json
from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum
from typing import Any, Protocol

import pika

from .connection import Channel
from .errors import PermanentError


class Ledger(Protocol):
    """Which events are done. It lives in the database of their effects, so that one transaction
    writes both. It may also have attach(queue, stop_wanted), which is called before each event,
    and the methods undo_event() and rollback() of SQLiteLedger."""

    def once(self, event: Any, handler: Callable[[Any, Any], Any]) -> Any:
        """Call handler(event, database) and note the event, both or neither. Return what it
        returns; None for a duplicate. Raise FatalError if the open transaction is lost."""

    def knows(self, event: Any) -> object:
        """Whether it is done."""

    def commit(self) -> object:
        """All that was done since the last commit is on disk when this returns."""


class State(Enum):
    """The states of a delivery. Each says what once() does in it, what basic_ack() does, and what
    retry() and dead_letter() do. A call that could lose the event is refused."""

    RECEIVED = "work", "trust", "copy"
    WORKING = "refuse", "ack", "refuse"  # within once()
    WORKED = "refuse", "ack", "undo and copy"  # the handler has returned
    SKIPPED = "work", "ack", "copy"  # once() had nothing to do
    FAILED = "work", "dead letter", "copy"  # once() has raised
    TRUSTED = "refuse", "ignore", "refuse"  # acked without once(): its work may not be committed
    ENDED = "refuse", "ignore", "ignore"  # it has any other verb, and the first verb holds

    def __init__(self, on_once: str, on_ack: str, on_failure: str) -> None:
        self.on_once, self.on_ack, self.on_failure = on_once, on_ack, on_failure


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
        outcome = f"{self.outcome} -> {self.copy[0]}" if self.copy else self.outcome
        return f"{self.event_id}, attempt {self.attempt}: {outcome} {self.why or self.line}"


def from_json(body: bytes, _properties: pika.BasicProperties) -> Any:
    try:
        return json.loads(body)
    except (ValueError, RecursionError) as error:
        raise PermanentError(f"the body is not JSON: {error}") from error
