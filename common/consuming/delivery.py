"""What a Subscriber works with: a delivery, the event in it, and the ledger that records it."""

import json
from collections.abc import Callable
from enum import Enum
from typing import Any, Protocol

import pika

from ..errors import PermanentError
from ..plumbing.channels import Channel


class Ledger(Protocol):
    """The record of the events that are done.

    It lives in the database of their effects, so that one transaction writes both. A ledger may
    also have attach(queue, stop_wanted), which is called before each event; rollback(), which
    undoes the batch; and undo_event(event), which undoes the last once() and says whether it could.
    """

    def once(self, event: Any, handler: Callable[[Any, Any], Any]) -> Any:
        """Call handler(event, database) and record the event: both happen, or neither.

        Return what the handler returns, or None if the event was already done. Raise FatalError if
        the open transaction is lost.
        """

    def knows(self, event: Any) -> object:
        """Return whether the event is done."""

    def commit(self) -> object:
        """Write to disk everything done since the last commit.

        What it returns is ignored."""


class State(Enum):
    """Where a delivery is. Each state has a meaning, an outcome, and says whether it is settled.

    The program settles each delivery with one call of basic_ack(), retry() or dead_letter().
    """

    # once() moves a delivery through these states.
    RECEIVED = "Its work has not begun.", "", False
    WORKING = "once() has begun, and has not called the handler.", "", False
    WORKED = "once() has called the handler.", "done", False
    SKIPPED = "once() had no reason to call the handler.", "duplicate", False
    FAILED = "once() has raised an error.", "", False
    # Settling moves it to one of these, in which it stays.
    ENDED = "basic_ack() has followed the handler.", "done", True
    DUPLICATE = "basic_ack() has followed a once() that skipped it.", "duplicate", True
    TRUSTED = "basic_ack() was called without once().", "done", True
    RETRIED = "A copy of it goes to a retry queue.", "retry", True
    DEAD = "A copy of it goes to the dead letter queue.", "dead", True

    def __init__(self, meaning: str, outcome: str, is_settled: bool) -> None:
        self.__doc__ = meaning
        self.outcome = outcome
        self.is_settled = is_settled


class Delivery:
    """A message as it arrived from the broker, and what becomes of it. A Subscriber creates it.

    A delivery belongs to its channel. Once that channel is closed, the tag means nothing, and the
    broker delivers the message again.

    Attributes:
        channel: The channel on which the message arrived.
        tag: Its number on that channel: 1, 2, 3 …
        redelivered: Whether the broker has delivered it before and got no ack.
        properties: Its AMQP properties, with the headers.
        body: Its body, as bytes.
        routing_key: The publisher's routing key, also after a retry or a replay.
        event_id: Its message_id, or "" if it has none.
        attempt: 1 for the first attempt, 2 for the first retry, and so on.
        event: The decoded body. It is None until once() or run() decodes it.
        noted: The decoded event that is passed to the ledger. It is copied before `before` runs.
        state: Where the delivery is. `outcome` follows from it.
        line: The text that basic_ack() was given.
        error: What once() raised, or what retry() or dead_letter() was given.
        why: That error as text, once the delivery is settled.
        copy: For a failed event, the queue to which its copy goes and the copy's properties.
        waits_since: The time.monotonic() at which that copy was published.
    """

    __slots__ = (
        "_outcome_for_the_log",
        "attempt",
        "body",
        "channel",
        "copy",
        "error",
        "event",
        "event_id",
        "line",
        "noted",
        "properties",
        "redelivered",
        "routing_key",
        "state",
        "tag",
        "waits_since",
        "why",
    )

    def __init__(
        self,
        channel: Channel,
        tag: int,
        redelivered: bool,
        properties: pika.BasicProperties,
        body: bytes,
        event_id: str,
        attempt: int,
    ) -> None:
        self.channel = channel
        self.tag = tag
        self.redelivered = redelivered
        self.properties = properties
        self.body = body
        self.routing_key = ""
        self.event_id = event_id
        self.attempt = attempt
        self.event: Any = None
        self.noted: Any = None
        self.state = State.RECEIVED
        self.line = ""
        self.error: Exception | None = None
        self.why = ""
        self.copy: tuple[str, pika.BasicProperties] | None = None
        self.waits_since = 0.0
        self._outcome_for_the_log = ""

    @property
    def outcome(self) -> str:
        """One word for the log: "done", "duplicate", "retry" or "dead", or "" if it is too early.

        You may set another word for an event that has not failed.
        """
        if self.error is not None and self.state.outcome:
            return self.state.outcome
        return self._outcome_for_the_log or self.state.outcome

    @outcome.setter
    def outcome(self, outcome: str) -> None:
        self._outcome_for_the_log = outcome

    def __str__(self) -> str:
        """Return a line for a log. It leaves out the body, which may be long or private."""
        outcome = f"{self.outcome} -> {self.copy[0]}" if self.copy else self.outcome
        return f"{self.event_id}, attempt {self.attempt}: {outcome} {self.why or self.line}"

    def __repr__(self) -> str:
        return f"<Delivery {self.tag} of {self.event_id!r}: {self.state.name}>"


def from_json(body: bytes, _properties: pika.BasicProperties) -> Any:
    """Return the value in a JSON body. Raise PermanentError if the body is not JSON."""
    try:
        return json.loads(body)
    except (ValueError, RecursionError) as error:
        raise PermanentError(f"the body is not JSON: {error}") from error
