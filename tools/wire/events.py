"""Events that describe the traffic between clients and the broker."""

from dataclasses import dataclass, field
from typing import Any, Literal

# "closed": the client sent connection.close.
# "cut": the broker or the proxy ended the connection.
# "killed": the client's socket closed without notice, as when its process is killed.
CloseCause = Literal["closed", "cut", "killed"]


@dataclass(frozen=True)
class Message:
    """A message as it was published, delivered or returned."""

    id: str  # The message_id property, else the id in the body, else a short hash of the body.
    exchange: str
    routing_key: str
    headers: dict[str, Any] = field(default_factory=dict)
    body: bytes = b""  # Truncated to relay_process.MAX_BODY_BYTES.
    expires_s: float = 0.0  # The expiration property, or 0 if the message has none.
    size: int = field(default=0, compare=False)  # Size of the body before it was truncated.


@dataclass(frozen=True)
class QueueDeclaration:
    """What a client asked for with queue.declare."""

    queue: str
    durable: bool = True
    exclusive: bool = False
    auto_delete: bool = False
    arguments: dict[str, Any] = field(default_factory=dict)


@dataclass(frozen=True)
class WireEvent:
    """Base class of all events.

    Connections are numbered from 1, and a number is never reused. An event that belongs to no
    connection has the number 0."""

    at: float  # time.time()
    connection: int


@dataclass(frozen=True)
class Opened(WireEvent):
    """The broker accepted a client's connection."""

    name: str  # The connection_name property, else the product name of the client library.
    vhost: str
    user: str
    pid: int = 0  # 0 if the client does not send its process id.
    library: str = field(default="", compare=False)  # The product name of the client library.


@dataclass(frozen=True)
class RequestRefused(WireEvent):
    """The broker closed a channel or the connection with an error. A login may be refused too.

    The reply to a passive declaration is not a refusal, because that only asks a question."""

    name: str  # As in Opened. A connection that is refused at its login has no such event.
    library: str
    code: int
    text: str
    declaration: QueueDeclaration | None = None  # Set if the refused request was a queue.declare.
    method: int = field(default=0, compare=False)  # The request's INDEX in pika.spec, or 0.


@dataclass(frozen=True)
class ConnectionClosed(WireEvent):
    """The connection ended. The broker requeues its unacknowledged deliveries."""

    cause: CloseCause = "killed"


@dataclass(frozen=True)
class ChannelClosed(WireEvent):
    """The client or the broker closed a channel."""

    channel: int


@dataclass(frozen=True)
class ConsumerStarted(WireEvent):
    """The client registered a consumer."""

    channel: int
    consumer_tag: str
    queue: str
    manual_ack: bool = field(default=True, compare=False)
    has_prefetch: bool = field(default=True, compare=False)  # basic.qos has set a limit.


@dataclass(frozen=True)
class ConsumerCancelled(WireEvent):
    """The client or the broker cancelled a consumer."""

    channel: int
    consumer_tag: str


@dataclass(frozen=True)
class Published(WireEvent):
    """The client published a message."""

    channel: int
    message: Message
    persistent: bool
    delivery_tag: int = 0  # The tag that its confirm will have, or 0 without publisher confirms.
    mandatory: bool = field(default=False, compare=False)
    in_transaction: bool = field(default=False, compare=False)

    @property
    def expects_confirmation(self) -> bool:
        """Whether a publisher confirm or a commit will acknowledge this message."""
        return bool(self.delivery_tag) or self.in_transaction


@dataclass(frozen=True)
class Confirmed(WireEvent):
    """The broker sent a publisher confirm for these messages."""

    channel: int
    delivery_tags: tuple[int, ...]
    confirmed: bool  # True for basic.ack, False for basic.nack.


@dataclass(frozen=True)
class Returned(WireEvent):
    """The broker returned a mandatory message that it could not route to any queue."""

    channel: int
    message: Message
    reason: str


@dataclass(frozen=True)
class Delivered(WireEvent):
    """The broker delivered a message to the client."""

    channel: int
    delivery_tag: int
    queue: str
    redelivered: bool
    message: Message
    manual_ack: bool = True  # False in automatic acknowledgement mode.


@dataclass(frozen=True)
class Settled(WireEvent):
    """The client acknowledged or rejected these deliveries."""

    channel: int
    delivery_tags: tuple[int, ...]
    verb: str  # "ack", "nack" or "reject"
    requeue: bool = False

    @property
    def is_rejection(self) -> bool:
        """Whether the broker dead-letters or drops the messages."""
        return self.verb != "ack" and not self.requeue


@dataclass(frozen=True)
class TopologyChanged(WireEvent):
    """The client declared, bound, unbound, purged or deleted a queue or an exchange."""

    vhost: str
    declared: str = field(default="", compare=False)  # The queue's name, after queue.declare.
    purged: str = field(default="", compare=False)  # The queue's name, after queue.purge.
    deleted: str = field(default="", compare=False)  # The queue's name, after queue.delete.
    unbound: bool = field(default=False, compare=False)  # A binding or an exchange was removed.
    # The exchange, the routing key and the queue, after queue.bind.
    bound: tuple[str, str, str] | None = field(default=None, compare=False)
    # The flags of the declared queue.
    durable: bool = field(default=True, compare=False)
    exclusive: bool = field(default=False, compare=False)
    auto_delete: bool = field(default=False, compare=False)


@dataclass(frozen=True)
class Blocked(WireEvent):
    """The broker blocked or unblocked the connection because of a memory or disk alarm."""

    blocked: bool


@dataclass(frozen=True)
class Unreadable(WireEvent):
    """The connection is encrypted or is not AMQP 0-9-1. It is forwarded without being decoded."""


@dataclass(frozen=True)
class TrafficCounted(WireEvent):
    """Totals of the traffic that was too heavy to decode, since the previous TrafficCounted event.

    These messages and acknowledgements have no Published, Delivered or Settled event."""

    published: int
    delivered: int
    settled: int


@dataclass(frozen=True)
class BrokerGone(WireEvent):
    """The broker stopped responding."""

    frozen: bool = False  # True if it still accepts TCP connections.


@dataclass(frozen=True)
class BrokerBack(WireEvent):
    """The broker responds again."""

    # When the board began to stop it, if that stop ended in order. Otherwise 0.
    orderly_stop_at: float = 0.0
