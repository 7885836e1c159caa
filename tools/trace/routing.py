"""Follow a message from an exchange through the bindings to its queues, as the broker does."""

from collections import deque
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from tools.trace.matching import headers_match, topic_matches

# Used as the alternate exchange when a policy may name one, but the user may not read policies.
UNKNOWN_EXCHANGE = "\0"


@dataclass(frozen=True)
class Binding:
    """A binding from an exchange to a queue, or with `to_exchange` to another exchange."""

    source: str
    routing_key: str
    target: str
    to_exchange: bool = False
    arguments: Mapping[str, Any] = field(default_factory=dict)
    is_alternate: bool = False  # It stands for the exchange's alternate exchange.
    matched_key: str = field(
        default="", compare=False
    )  # In a path, the message's key that matched.


Paths = dict[str, list[Binding]]  # By queue, the bindings that bring a message there.


class UnknownRoute(Exception):
    """The route cannot be predicted. `cause` says why:

    "plugin"    the exchange is of a type that a plugin adds
    "headers"   the route depends on a header that is not known well enough
    "policy"    the user may not read a policy that applies
    "unlisted"  the broker has not listed the queue, or the whole topology is assumed
    "cycle"     the broker may drop a dead letter that returns to a queue in which it has been

    `exchange` and `exchange_type` are those of the exchange at which the doubt arises, or ""."""

    def __init__(self, cause: str, exchange: str = "", exchange_type: str = "") -> None:
        super().__init__(cause, exchange, exchange_type)
        self.cause = cause
        self.exchange = exchange
        self.exchange_type = exchange_type


@dataclass(frozen=True)
class Envelope:
    """What exchanges look at in a message."""

    keys: tuple[str, ...]  # The routing key, and then those of the headers CC and BCC.
    headers: Mapping | None  # None if they are not known.

    @classmethod
    def of(cls, routing_key: str, headers: Mapping | None) -> "Envelope":
        keys = [routing_key]
        for name in "CC", "BCC":
            listed = (headers or {}).get(name)
            if isinstance(listed, list):
                keys += [key for key in listed if isinstance(key, str)]
        return cls(tuple(keys), headers)


class Router:
    """The exchanges of a vhost. `has_queue` says whether there is a queue of some name."""

    def __init__(
        self,
        exchange_type: Callable[[str], str],
        bindings: Iterable[Binding],
        has_queue: Callable[[str], bool],
    ) -> None:
        self._exchange_type = exchange_type
        self._has_queue = has_queue
        self._bindings: dict[str, list[Binding]] = {}  # By source exchange.
        self._alternates: dict[str, Binding] = {}
        for binding in bindings:
            if binding.is_alternate:
                self._alternates[binding.source] = binding
            else:
                self._bindings.setdefault(binding.source, []).append(binding)

    def paths(self, exchange: str, envelope: Envelope) -> Paths:
        """Return a shortest path to each queue that gets the message. Raises UnknownRoute."""
        if not exchange:  # Every queue is bound to the default exchange by its own name.
            queues = filter(self._has_queue, envelope.keys)
            return {queue: [Binding("", queue, queue, matched_key=queue)] for queue in queues}
        to_queues: Paths = {}
        to_exchanges: Paths = {exchange: []}
        unvisited = deque([exchange])
        while unvisited:
            source = unvisited.popleft()
            for binding in self._matching(source, envelope) or self._alternate(source):
                reached = to_exchanges if binding.to_exchange else to_queues
                if binding.target not in reached:
                    reached[binding.target] = [*to_exchanges[source], binding]
                    if binding.to_exchange:
                        unvisited.append(binding.target)
        return to_queues

    def _matching(self, exchange: str, envelope: Envelope) -> list[Binding]:
        """Return the exchange's bindings that match. Raises UnknownRoute."""
        exchange_type = self._exchange_type(exchange)
        bindings = self._bindings.get(exchange, [])
        if exchange_type == "fanout":
            return bindings
        if exchange_type in ("direct", "topic"):
            matches = topic_matches if exchange_type == "topic" else str.__eq__
            return [
                replace(binding, matched_key=key)
                for key in envelope.keys
                for binding in bindings
                if matches(binding.routing_key, key)
            ]
        if exchange_type != "headers":
            raise UnknownRoute("plugin", exchange, exchange_type)
        if envelope.headers is None:
            raise UnknownRoute("headers", exchange, exchange_type)
        return [each for each in bindings if headers_match(each.arguments, envelope.headers)]

    def _alternate(self, exchange: str) -> list[Binding]:
        """Return the binding to the exchange's alternate exchange, if it has one."""
        alternate = self._alternates.get(exchange)
        if alternate and alternate.target == UNKNOWN_EXCHANGE:
            raise UnknownRoute("policy", exchange)
        return [alternate] if alternate else []
