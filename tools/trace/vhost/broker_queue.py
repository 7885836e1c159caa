"""One queue of the broker, and what its arguments say about it."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

_SAME_ARGUMENTS: Mapping[str, Any] = {}  # Recognised by its identity.


@dataclass(frozen=True)
class BrokerQueue:
    """A queue, as the management API lists it."""

    name: str
    arguments: Mapping[str, Any] = field(default_factory=dict)  # Includes those from a policy.
    kind: str = "quorum"  # "quorum", "classic", "stream", or "" if it is not known
    exclusive: bool = False  # No other connection may declare it, not even passively.
    ready: int = 0
    unacked: int = 0
    auto_delete: bool = False
    durable: bool = True
    # Without those from a policy. By default, the same as `arguments`.
    declared_arguments: Mapping[str, Any] = field(default_factory=lambda: _SAME_ARGUMENTS)
    has_unknown_policy: bool = False  # A policy applies, but the user may not read it.
    overdue: int = 0  # Messages that expired a while ago, and that the broker has not moved.
    has_consumers: bool = False

    def __post_init__(self) -> None:
        if self.declared_arguments is _SAME_ARGUMENTS:
            object.__setattr__(self, "declared_arguments", self.arguments)

    @property
    def is_temporary(self) -> bool:
        """Whether it ends with its connection or with its last consumer."""
        return self.exclusive or self.auto_delete

    @property
    def is_counted_from_listing(self) -> bool:
        """Whether a passive declaration would be refused, or would keep it from expiring."""
        # A passive declaration does not renew a quorum queue (docs/facts.md, broker 55).
        would_renew = "x-expires" in self.arguments and self.kind != "quorum"
        return self.exclusive or (would_renew and not self.has_consumers)

    @property
    def ttl_s(self) -> float:
        """The message TTL, or 0 if messages do not expire."""
        ttl_ms = self.arguments.get("x-message-ttl")
        return ttl_ms / 1000 if isinstance(ttl_ms, int) else 0.0

    @property
    def dead_letter_exchange(self) -> str | None:
        """The queue's dead-letter exchange, or None. "" is the default exchange."""
        exchange = self.arguments.get("x-dead-letter-exchange")
        return exchange if isinstance(exchange, str) else None

    @property
    def dead_letter_key(self) -> str | None:
        """The routing key that its dead letters get, or None if they keep their own."""
        key = self.arguments.get("x-dead-letter-routing-key")
        return key if isinstance(key, str) else None

    @property
    def rejects_when_full(self) -> bool:
        """Whether the full queue rejects new messages, instead of dropping the oldest ones."""
        overflow = self.arguments.get("x-overflow")
        if overflow == "reject-publish-dlx":
            return self.kind != "quorum"  # docs/facts.md, broker 29
        return overflow == "reject-publish"

    @property
    def delivery_limit(self) -> int | None:
        """The number of failed deliveries that the broker allows, or None if there is no limit."""
        limit = self.arguments.get("x-delivery-limit")
        if self.kind == "quorum" and isinstance(limit, int) and limit >= 0:
            return limit
        return None

    def find_exceeded_length_limit(self, count: int, size: float) -> str:
        """Return the length limit that `count` messages of this size exceed, or "".

        The result is text such as "x-max-length: 10"."""
        for name, amount in ("x-max-length", count), ("x-max-length-bytes", count * size):
            limit = self.arguments.get(name)
            if isinstance(limit, int) and amount > limit and self.kind != "stream":
                return f"{name}: {limit}"
        return ""
