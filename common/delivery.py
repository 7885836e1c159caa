"""What a Subscriber works with: a delivery, the event in it, and the ledger that records it."""

import json
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Protocol

import pika

from .connection import Channel
from .errors import PermanentError


class Ledger(Protocol):
    """Which events are done. It lives in the database of their effects, so that one transaction
    writes both.

    If it also has a method attach(queue, stop_wanted), that is called before each event."""

    def once(self, event: Any, handler: Callable[[Any, Any], Any]) -> Any:
        """Call handler(event, database) and note the event, both or neither. Return what it
        returns; None for a duplicate. Raise FatalError if the open transaction is lost."""

    def knows(self, event: Any) -> object:
        """Whether it is done."""

    def commit(self) -> object:
        """All that was done since the last commit is on disk when this returns."""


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
