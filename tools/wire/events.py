"""What passes between the programs and the broker, as the board reads it on the wire."""

from dataclasses import dataclass, field
from typing import Any


@dataclass(frozen=True)
class Message:
    """id: message_id; if the publisher gave none, the id in the body, or a few digits of its hash.
    body: at most its first BODY_BYTES. expires_s: how long it may wait in a queue, as its own
    property says; 0: for ever."""

    id: str
    exchange: str
    routing_key: str
    headers: dict[str, Any] = field(default_factory=dict)
    body: bytes = b""
    expires_s: float = 0.0
    size: int = field(default=0, compare=False)  # of the whole body


@dataclass(frozen=True)
class WireEvent:
    at: float  # time.time()
    connection: int  # counted from 1, never used again; 0: of no connection


@dataclass(frozen=True)
class Opened(WireEvent):
    """The broker accepted a program. name: connection_name, else the library's product; pid: 0 if
    the program does not tell it."""

    name: str
    vhost: str
    user: str
    pid: int = 0


@dataclass(frozen=True)
class Closed(WireEvent):
    """The connection ended, in whatever way: what it held without ack returns to its queue. how:
    "cut" by the board or the broker; "closed" if the program said so before (connection.close);
    else "", as when its process is killed."""

    how: str = ""


@dataclass(frozen=True)
class ChannelClosed(WireEvent):
    channel: int


@dataclass(frozen=True)
class Consuming(WireEvent):
    channel: int
    tag: str
    queue: str


@dataclass(frozen=True)
class Cancelled(WireEvent):
    channel: int
    tag: str


@dataclass(frozen=True)
class Published(WireEvent):
    """number: of the message on its channel, as Answered counts it; 0 without confirms."""

    channel: int
    message: Message
    persistent: bool
    delivery_tag: int = 0
    mandatory: bool = field(default=False, compare=False)


@dataclass(frozen=True)
class Confirmed(WireEvent):
    """The broker confirmed (or refused, with a nack) these published messages."""

    channel: int
    delivery_tags: tuple[int, ...]
    confirmed: bool


@dataclass(frozen=True)
class Returned(WireEvent):
    """No queue took a mandatory message."""

    channel: int
    message: Message
    reason: str


@dataclass(frozen=True)
class Delivered(WireEvent):
    """number: the delivery tag. held: False if the program consumes without acks."""

    channel: int
    delivery_tag: int
    queue: str
    redelivered: bool
    message: Message
    manual_ack: bool = True


@dataclass(frozen=True)
class Settled(WireEvent):
    """The program answered for these deliveries. verb: "ack", "nack" or "reject"."""

    channel: int
    delivery_tags: tuple[int, ...]
    verb: str
    requeue: bool = False


@dataclass(frozen=True)
class TopologyChanged(WireEvent):
    """A program declared, bound, purged or deleted something. declared, purged: which queue."""

    vhost: str
    declared: str = field(default="", compare=False)
    purged: str = field(default="", compare=False)


@dataclass(frozen=True)
class Blocked(WireEvent):
    """For an alarm of memory or disk, the broker stops reading this connection, or reads again."""

    blocked: bool


@dataclass(frozen=True)
class Unreadable(WireEvent):
    """The connection is encrypted or no AMQP 0-9-1: it is passed on unread."""


@dataclass(frozen=True)
class Counted(WireEvent):
    """Too many to be read one by one: how many since the last Counted. Deliveries and acks that are
    only counted have no Delivered and no Settled."""

    published: int
    delivered: int
    settled: int


@dataclass(frozen=True)
class BrokerGone(WireEvent):
    """frozen: it accepts connections but answers none."""

    frozen: bool = False


@dataclass(frozen=True)
class BrokerBack(WireEvent):
    pass
