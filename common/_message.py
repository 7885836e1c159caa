"""What a ConfirmedChannel works with: a message, its possible answers, and the outbox."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Protocol

import pika

ACK, NACK, RETURN, TIMEOUT = "ack", "nack", "return", "timeout"


class Outbox(Protocol):
    """Where messages are written before they are sent, until their ack. What a crash leaves there
    can be sent again."""

    def write(self, messages: Iterable[tuple[str, bytes]], confirmed: Iterable[str]) -> object:
        """In one transaction, add messages, as (id, body), and remove the ids that have an ack."""


class EncodedProperties(pika.BasicProperties):
    """Properties as they were at the call. The caller may change its own object for the next
    message before this one is sent."""

    def __init__(self, properties: pika.BasicProperties) -> None:
        self._encoded = b"".join(properties.encode())

    def encode(self) -> list[bytes]:
        return [self._encoded]


@dataclass(slots=True, eq=False)
class Message:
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
    encoded: EncodedProperties = field(init=False, repr=False)

    def __post_init__(self) -> None:
        self.encoded = EncodedProperties(self.properties)  # raises for a wrong property
