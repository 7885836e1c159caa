"""A message that is published with confirms, and the answers that it can get."""

from collections.abc import Set
from dataclasses import dataclass, field
from threading import Event
from typing import Any

import pika

from .retry import without_history

ACK, NACK, RETURN, TIMEOUT = "ack", "nack", "return", "timeout"


class EncodedProperties(pika.BasicProperties):
    """Properties as they were at the call: the caller may change its object for the next one."""

    def __init__(self, properties: pika.BasicProperties) -> None:
        self._encoded = b"".join(properties.encode())

    def encode(self) -> list[bytes]:
        return [self._encoded]


@dataclass(slots=True, eq=False)
class Message:
    """A message and the future of its answer: `answered` is set when it has one."""

    id: str
    exchange: str
    routing_key: str
    body: bytes
    properties: pika.BasicProperties
    mandatory: bool
    noted: bool = False  # in the outbox, if there is one
    answer: str = ""
    failed: str = ""  # NACK or RETURN, until it is sent again
    refused_at: float = 0.0  # its first nack on this connection; 0: none
    abandoned: bool = False  # the caller no longer waits for it, so it is not sent again
    answered: Event = field(default_factory=Event)
    resend_after: Set[str] = frozenset()  # the loop resends it after each NACK, or one RETURN
    owns_error: bool = False  # its caller gets an error only if this message has caused it
    error: Exception | None = None  # why its answer is TIMEOUT before its time
    alone: bool = False  # it may be one that the broker refuses, so no other travels with it
    encoded: EncodedProperties = field(init=False, repr=False)

    def __post_init__(self) -> None:
        self.id = as_text(self.id)
        self.encoded = EncodedProperties(self.properties)  # raises for a wrong property

    @classmethod
    def of_event(cls, exchange: str, key: str, body: bytes, id: str, **more: Any) -> "Message":
        """It is persistent, and begins at its first attempt, whatever headers were passed on."""
        new = pika.BasicProperties(message_id=id, delivery_mode=2, **more)
        new.headers = new.headers and without_history(new.headers)
        return cls(id, exchange, key, body, new, True, resend_after={NACK, RETURN}, owns_error=True)


def as_text(name: object) -> str:
    """pika sends a name that is given as bytes, and returns it as text."""
    return name.decode(errors="replace") if isinstance(name, bytes) else str(name)
