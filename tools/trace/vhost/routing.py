"""Follow a message from an exchange through the bindings to its queues, as the broker does."""

import operator
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import lru_cache
from itertools import compress
from typing import Any

from ecomarket.topics import topic_matches
from tools.trace.vhost.matching import headers_match

# Used as the alternate exchange when a policy may name one, but the user may not read policies.
UNKNOWN_EXCHANGE = "\0"
MAX_CACHED_ROUTES = 1000  # A publisher may use any number of routing keys.


@dataclass(frozen=True)
class Binding:
    """A binding from an exchange to a queue, or with `to_exchange` to another exchange."""

    source: str
    routing_key: str
    target: str
    to_exchange: bool = False
    arguments: Mapping[str, Any] = field(default_factory=dict)
    is_alternate: bool = False  # It stands for the exchange's alternate exchange.
    # In a path through a direct or a topic exchange: the message's key that has matched.
    matched_key: str = field(default="", compare=False)


PathsByQueue = dict[str, list[Binding]]  # By queue, the bindings that bring a message there.


class UnknownRoute(Exception):
    """The route cannot be predicted. `cause` says why:

    "plugin"    the exchange is of a type that a plugin adds
    "headers"   the route depends on a header that is not known well enough
    "policy"    the user may not read a policy that applies
    "unlisted"  the broker has not listed the queue, or the whole topology is assumed
    "cycle"     the broker may drop a dead letter that returns to a queue in which it has been
    "kept"      a dead letter has no route, but its queue keeps it and tries again later

    `exchange` and `exchange_type` are those of the exchange at which the doubt arises, or ""."""

    def __init__(self, cause: str, exchange: str = "", exchange_type: str = "") -> None:
        super().__init__(cause, exchange, exchange_type)
        self.cause = cause
        self.exchange = exchange
        self.exchange_type = exchange_type


@dataclass(frozen=True)
class RoutingEnvelope:
    """The routing keys and headers by which exchanges route a message."""

    keys: tuple[str, ...]  # The routing key, and then those of the headers CC and BCC.
    headers: Mapping | None  # None if they are not known.
    has_all_keys: bool = True
    uncertain_headers: frozenset[str] = frozenset()  # The broker may have added or removed them.

    @classmethod
    def from_message(cls, routing_key: str, headers: Mapping | None) -> RoutingEnvelope:
        """Return the envelope of a published message (docs/facts.md, broker 46).

        Raises UnknownRoute if the broker refuses the message because of its CC or BCC."""
        if headers is None:
            return cls((routing_key,), None, has_all_keys=False)
        keys = [routing_key]
        for name in "CC", "BCC":
            listed = headers.get(name, [])
            if not isinstance(listed, list):
                raise UnknownRoute("headers")
            keys += [key for key in listed if isinstance(key, str)]
        if "BCC" in headers:
            headers = {name: value for name, value in headers.items() if name != "BCC"}
        return cls(tuple(keys), headers)


class Router:
    """Routes through the given bindings. `has_queue` says whether a queue of some name exists."""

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
        self._matching_keys = lru_cache(MAX_CACHED_ROUTES)(self._bindings_matching_keys)

    def find_paths_to_queues(self, exchange: str, envelope: RoutingEnvelope) -> PathsByQueue:
        """Return a shortest path to each queue that gets the message. Raises UnknownRoute.

        Like the broker, it visits each exchange once (docs/facts.md, broker 45)."""
        if not exchange:
            return self._default_exchange_paths(envelope)
        to_queues: PathsByQueue = {}
        to_exchanges: PathsByQueue = {exchange: []}
        unvisited = deque([exchange])
        while unvisited:
            source = unvisited.popleft()
            for binding in self._matching_bindings(
                source, envelope
            ) or self._alternate_exchange_bindings(source):
                reached = to_exchanges if binding.to_exchange else to_queues
                if binding.target not in reached:
                    reached[binding.target] = [*to_exchanges[source], binding]
                    if binding.to_exchange:
                        unvisited.append(binding.target)
        return to_queues

    def _default_exchange_paths(self, envelope: RoutingEnvelope) -> PathsByQueue:
        """Return the paths through the default exchange, which binds each queue by its name."""
        queues = list(filter(self._has_queue, envelope.keys))
        if not queues and not envelope.has_all_keys:
            raise UnknownRoute("headers", "", "direct")
        return {queue: [Binding("", queue, queue, matched_key=queue)] for queue in queues}

    def _matching_bindings(self, exchange: str, envelope: RoutingEnvelope) -> list[Binding]:
        """Return the exchange's bindings that match. Raises UnknownRoute."""
        exchange_type = self._exchange_type(exchange)
        if exchange_type not in ("fanout", "direct", "topic", "headers"):
            raise UnknownRoute("plugin", exchange, exchange_type)
        bindings = self._bindings.get(exchange, [])
        if exchange_type == "fanout" or not bindings:
            return bindings
        if exchange_type == "headers":
            matches = [
                headers_match(binding.arguments, envelope.headers, envelope.uncertain_headers)
                for binding in bindings
            ]
            matching = list(compress(bindings, matches))
            is_certain = None not in matches
        else:
            matching = self._matching_keys(exchange, envelope.keys)
            is_certain = bool(matching) or envelope.has_all_keys
        if not is_certain:
            raise UnknownRoute("headers", exchange, exchange_type)
        return matching

    def _bindings_matching_keys(self, exchange: str, keys: tuple[str, ...]) -> list[Binding]:
        """Return the bindings of a direct or a topic exchange that match one of the keys."""
        matches = topic_matches if self._exchange_type(exchange) == "topic" else operator.eq
        return [
            replace(binding, matched_key=key)
            for key in keys
            for binding in self._bindings[exchange]
            if matches(binding.routing_key, key)
        ]

    def _alternate_exchange_bindings(self, exchange: str) -> list[Binding]:
        """Return the binding to the exchange's alternate exchange, if it has one."""
        alternate = self._alternates.get(exchange)
        if alternate and alternate.target == UNKNOWN_EXCHANGE:
            raise UnknownRoute("policy", exchange)
        return [alternate] if alternate else []
