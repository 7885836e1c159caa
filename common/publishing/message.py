"""A message that is published with confirms: its states, and each step from one to the next.

    NEW -> UNSENT -> SENT -> ACKED, NACKED, RETURNED or TIMED_OUT

A message goes back to UNSENT to be published again: after a lost connection, a nack, or a call of
publish_again(). If the broker has returned it, it goes through AWAITS_QUEUE first.
"""

import time
import uuid
from collections.abc import Set
from enum import StrEnum
from threading import Event
from typing import Any

import pika

from ..history import without_history
from ..plumbing.waiting import InterruptibleEvent

ACK = "ack"
"""The answer to a message that is in every queue that it was routed to."""
NACK = "nack"
"""The answer to a message that a queue cannot take now, for example because it is full."""
RETURN = "return"
"""The answer to a mandatory message that no queue is there to take."""
TIMEOUT = "timeout"
"""The answer to a message for which the wait has ended. The broker may or may not have it."""


class PublishState(StrEnum):
    """The state of a message that is published with confirms."""

    NEW = "new"  # It is not yet in the outbox, nor in the ConfirmLoop.
    UNSENT = "unsent"  # It waits for its turn to be published.
    AWAITS_QUEUE = "awaits queue"  # It was returned, and waits until the queues are declared again.
    SENT = "sent"  # It waits for its confirm.
    ACKED = "acked"
    NACKED = "nacked"
    RETURNED = "returned"
    TIMED_OUT = "timed out"


_STATE_OF_ANSWER = {
    ACK: PublishState.ACKED,
    NACK: PublishState.NACKED,
    RETURN: PublishState.RETURNED,
    TIMEOUT: PublishState.TIMED_OUT,
}
_ANSWER_OF_STATE = {state: answer for answer, state in _STATE_OF_ANSWER.items()}


class EncodedProperties(pika.BasicProperties):
    """Properties as they were at the call: the caller may change its object for the next one."""

    def __init__(self, properties: pika.BasicProperties) -> None:
        self._encoded = b"".join(properties.encode())

    def encode(self) -> list[bytes]:
        return [self._encoded]


class Message:
    """A message that ConfirmedChannel.basic_publish() has accepted.

    Its methods are only for ConfirmedChannel and its loop.

    Attributes:
        exchange, routing_key, body, properties, mandatory: Those of that call.
        id: The message_id of its properties, as text.
        answer: ACK, NACK, RETURN or TIMEOUT. It is empty while the message has no answer.
        failed: NACK or RETURN, from such a refusal until the message is sent again.
        error: The error that has ended it with TIMEOUT, or None.
        outbox_id: Its id in an outbox.
    """

    __slots__ = (
        "_state",
        "abandoned",
        "alone",
        "answered",
        "body",
        "encoded",
        "error",
        "exchange",
        "failed",
        "id",
        "is_resumed",
        "mandatory",
        "outbox_id",
        "owns_error",
        "properties",
        "refused_at",
        "resend_after",
        "routing_key",
        "times_sent",
        "was_sent",
    )

    def __init__(
        self,
        id: str,
        exchange: str,
        routing_key: str,
        body: bytes,
        properties: pika.BasicProperties,
        mandatory: bool,
        *,
        answered: Event | None = None,
        resend_after: Set[str] = frozenset(),
        owns_error: bool = False,
    ) -> None:
        self.id = decode_name(id)
        self.exchange = exchange
        self.routing_key = routing_key
        self.body = body
        self.properties = properties
        self.mandatory = mandatory
        self.encoded = EncodedProperties(properties)  # This raises for a wrong property.
        self._state = PublishState.NEW

        # Its id in an outbox. Two messages without a message_id must not share one.
        self.outbox_id = self.id if id else str(uuid.uuid4())
        self.is_resumed = False  # It was read from an outbox, which still has it.

        # What its caller wants
        self.answered = answered or InterruptibleEvent()  # Each confirm sets it, as does a timeout.
        # The loop publishes it again after any of these answers, but only once after a RETURN.
        self.resend_after = resend_after
        # If this is true, an error that it causes is stored on the message, for its own caller.
        self.owns_error = owns_error
        self.abandoned = False  # Its caller no longer waits, so it is not sent again.

        # What has gone wrong so far
        self.times_sent = 0
        self.was_sent = False  # Unlike times_sent, restart() does not clear it.
        self.failed = ""
        self.refused_at = 0.0  # The time of its first nack on this connection, or 0.
        self.alone = False  # The broker may be refusing it, so no other travels with it.
        self.error: Exception | None = None  # The error that has ended it with TIMEOUT, if any.

    @classmethod
    def of_event(cls, exchange: str, key: str, body: bytes, id: str, **properties: Any) -> Message:
        """Return a persistent, mandatory message that the loop resends until a queue has it.

        It begins at its first attempt, even if the headers of a failed event were passed on."""
        persistent = pika.BasicProperties(message_id=id, delivery_mode=2, **properties)
        if persistent.headers:
            persistent.headers = without_history(persistent.headers)
        return cls(
            id,
            exchange,
            key,
            body,
            persistent,
            mandatory=True,
            resend_after={NACK, RETURN},
            owns_error=True,
        )

    def __repr__(self) -> str:
        address = f"exchange={self.exchange!r}, routing_key={self.routing_key!r}"
        return f"Message(id={self.id!r}, {address}, state={self._state.name})"

    @property
    def answer(self) -> str:
        """ACK, NACK, RETURN or TIMEOUT. It is empty while the message has no answer."""
        return _ANSWER_OF_STATE.get(self._state, "")

    @property
    def noted(self) -> bool:
        """Whether it has been passed to the ConfirmLoop, after being written to any outbox."""
        return self._state is not PublishState.NEW

    @property
    def awaits_queue(self) -> bool:
        """Whether the queues have to be declared again before the message is sent."""
        return self._state is PublishState.AWAITS_QUEUE

    # The transitions. Nothing else changes the state.

    def restart(self) -> None:
        """Forget the answer, because the caller publishes the message again."""
        self.error = None
        self.abandoned = False
        if self._state is PublishState.TIMED_OUT:
            self.times_sent = 0
        if self._state is not PublishState.NEW:
            self.mark_unsent()

    def mark_unsent(self) -> None:
        """Let the message wait to be published, for the first time or again."""
        self._state = PublishState.AWAITS_QUEUE if self.failed == RETURN else PublishState.UNSENT

    def mark_queues_declared(self) -> None:
        """Let a returned message be published again, unless it has timed out meanwhile."""
        self.failed = ""
        if self._state is PublishState.AWAITS_QUEUE:
            self._state = PublishState.UNSENT

    def mark_sent(self) -> None:
        """Note that the message is being published."""
        self.failed = ""
        self.times_sent += 1
        self.was_sent = True
        self._state = PublishState.SENT

    def mark_returned(self) -> None:
        """Note a return. The message stays SENT, as an ack follows (docs/facts.md, broker 12)."""
        self.failed = RETURN

    def confirm(self, is_nack: bool) -> bool:
        """Take the broker's ack or nack. Return False if the loop has to send the message again."""
        if is_nack:
            self.failed = self.failed or NACK
            self.refused_at = self.refused_at or time.monotonic()
        if self.failed not in self.resend_after:
            self._state = _STATE_OF_ANSWER[self.failed or ACK]
            return True
        if self.failed == RETURN:  # A second return is final.
            self.resend_after = self.resend_after - {RETURN}
        return False

    def time_out(self) -> None:
        """Give the message the answer TIMEOUT, unless it has an answer already."""
        if not self.answer:
            self._state = PublishState.TIMED_OUT


class OutboxEntry(tuple[str, bytes]):
    """The pair (id, body) that an outbox stores. `message` has the rest of what was published."""

    message: Message

    @classmethod
    def from_message(cls, message: Message) -> OutboxEntry:
        entry = cls((message.outbox_id, message.body))
        entry.message = message
        return entry


def decode_name(name: object) -> str:
    """Return a name as text. pika sends a name that is given as bytes, but returns it as text."""
    return name.decode(errors="replace") if isinstance(name, bytes) else str(name)
