"""The exchanges, bindings and queues that the broker has, and where they take a message."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from common.exchange import DEAD_LETTER_DELIVERY_LIMIT, DEAD_LETTER_QUEUE, EXCHANGE
from common.exchange import topology as topology_of_the_kit
from ecomarket import CONSUMERS
from terminal.config import Settings

REPLY_TO = "amq.rabbitmq.reply-to"  # no queue: the broker hands an answer straight to who asked
UNKNOWN = "\0"  # as an alternate exchange: a policy may name one, and this user cannot read it
ROUTES_KEPT = 1000  # answers of Topology.route(), for a publisher with many routing keys


@dataclass(frozen=True)
class BrokerQueue:
    """arguments: also those that a policy gives it. unacked: as the management API counts them.
    private: exclusive, so no other connection may ask for it."""

    name: str
    arguments: Mapping[str, Any] = field(default_factory=dict)
    kind: str = "quorum"  # or "classic", "stream"
    private: bool = False
    ready: int = 0
    unacked: int = 0
    auto_delete: bool = False

    @property
    def delay_s(self) -> float:
        milliseconds = self.arguments.get("x-message-ttl")
        return milliseconds / 1000 if isinstance(milliseconds, int) else 0.0

    @property
    def refuses(self) -> bool:
        """Whether, when it is full, it refuses the newest instead of removing the oldest."""
        return str(self.arguments.get("x-overflow")).startswith("reject-publish")

    def exceeded(self, count: int, size: float) -> str:
        """The limit that so many messages of this size are beyond; "" for none."""
        for name, amount in ("x-max-length", count), ("x-max-length-bytes", count * size):
            most = self.arguments.get(name)
            if isinstance(most, int) and amount > most and self.kind != "stream":
                return f"{name}: {most}"
        return ""

    @property
    def limit(self) -> int | None:
        """How many failed deliveries the broker permits."""
        limit = self.arguments.get("x-delivery-limit")
        return limit if self.kind == "quorum" and isinstance(limit, int) and limit >= 0 else None


@dataclass(frozen=True)
class Binding:
    source: str
    routing_key: str
    target: str
    to_exchange: bool = False
    arguments: Mapping[str, Any] = field(default_factory=dict)


class UnknownRoute(Exception):
    """The exchange routes in a way that is not read here."""


class Topology:
    """One reading of them. asked_at: time.time() before the broker was asked; what was declared
    later may be missing. problem: why the bindings are only supposed, "" if the broker told."""

    def __init__(
        self,
        queues: Iterable[BrokerQueue] = (),
        exchanges: Mapping[str, str] | None = None,
        bindings: Iterable[Binding] = (),
        alternates: Mapping[str, str] | None = None,
        asked_at: float = 0.0,
        problem: str = "",
    ) -> None:
        self.queues = {queue.name: queue for queue in queues}
        self.asked_at, self.problem = asked_at, problem
        self.unshown = set[str]()  # queues that are too many for the page
        self.alarm = False  # of memory or disk
        self._exchanges = dict(exchanges or {})  # name -> type
        self._alternates = dict(alternates or {})  # for what no queue takes
        self._bindings: dict[str, list[Binding]] = {}  # by source
        for binding in bindings:
            self._bindings.setdefault(binding.source, []).append(binding)
        self._reads_headers = "headers" in map(self._exchanges.get, self._bindings)
        self._routes: dict[tuple[str, str], tuple[str, ...]] = {}

    def has_exchange(self, exchange: str) -> bool:
        return not exchange or exchange in self._exchanges

    def route(
        self, exchange: str, routing_key: str, headers: Mapping | None = None
    ) -> tuple[str, ...]:
        """The queues that get a copy. Raises UnknownRoute."""
        key = exchange, routing_key
        if key not in self._routes or self._reads_headers:
            if len(self._routes) >= ROUTES_KEPT:
                self._routes.clear()
            found = set(self._targets(exchange, routing_key, headers, set()))
            self._routes[key] = tuple(sorted(found, key=order))
        return self._routes[key]

    def has_way(self, exchange: str, routing_key: str) -> bool:
        """Whether some queue is known to take it."""
        if routing_key.startswith(REPLY_TO):
            return True
        try:
            return bool(self.route(exchange, routing_key))
        except UnknownRoute:
            return True

    def _targets(
        self, exchange: str, routing_key: str, headers: Mapping | None, passed: set[str]
    ) -> Iterator[str]:
        """passed: the exchanges on the way, which may lead in a circle."""
        if not exchange:  # the default exchange: each queue is bound to it by its own name
            yield from (routing_key,) if routing_key in {*self.queues, *self.unshown} else ()
            return
        kind = self._exchanges.get(exchange, "direct")
        if kind not in ("fanout", "direct", "topic") and (kind != "headers" or headers is None):
            raise UnknownRoute(f"de tipo {kind}")
        matching = [
            binding
            for binding in self._bindings.get(exchange, ())
            if kind == "fanout"
            or (
                _has_headers(binding.arguments, headers or {})
                if kind == "headers"
                else _matches(kind, binding.routing_key, routing_key)
            )
        ]
        if not matching and self._alternates.get(exchange) == UNKNOWN:
            raise UnknownRoute("con una política que este usuario no puede leer")
        if not matching and exchange in self._alternates:
            matching = [Binding(exchange, "", self._alternates[exchange], to_exchange=True)]
        for binding in matching:
            if not binding.to_exchange:
                yield binding.target
            elif binding.target not in passed:
                yield from self._targets(binding.target, routing_key, headers, passed | {exchange})

    def bound(self, exchange: str) -> set[str]:
        return {
            binding.target
            for binding in self._bindings.get(exchange, ())
            if not binding.to_exchange
        }

    def after(self, queue: str, routing_key: str = "") -> str:
        """Where the broker moves what expires in this queue or is rejected there; "": nowhere.
        routing_key: the message's own, which it keeps where the queue has no other for it."""
        arguments = self.queues[queue].arguments if queue in self.queues else {}
        exchange = arguments.get("x-dead-letter-exchange")
        if not isinstance(exchange, str):
            return ""
        try:
            targets = self.route(
                exchange, str(arguments.get("x-dead-letter-routing-key", routing_key))
            )
        except UnknownRoute:
            return ""
        return targets[0] if targets else ""

    def after_refusal(self, queue: str, routing_key: str) -> str:
        """The same for what a full queue refuses."""
        found = self.queues.get(queue)
        moves_it = found and found.arguments.get("x-overflow") == "reject-publish-dlx"
        return self.after(queue, routing_key) if moves_it else ""

    def holds_dead_letters(self, queue: str) -> bool:
        """A service's own dead letter queue is known by the limit that common/ gives it."""
        return queue == DEAD_LETTER_QUEUE or (
            queue in self.queues and self.queues[queue].limit == DEAD_LETTER_DELIVERY_LIMIT
        )

    def is_stream(self, queue: str) -> bool:
        return queue in self.queues and self.queues[queue].kind == "stream"

    def delay_s(self, queue: str) -> float:
        """How long a message may wait in it; 0: for ever."""
        return self.queues[queue].delay_s if queue in self.queues else 0.0

    def delays(self, queue: str) -> bool:
        """Whether messages only wait in it, until the broker moves them on: a retry queue."""
        return bool(self.delay_s(queue) and self.after(queue))


def _has_headers(wanted: Mapping[str, Any], headers: Mapping) -> bool:
    """x-match is all or any; with -with-x, names that begin with x- count too."""
    how = str(wanted.get("x-match", "all"))
    found = [
        name in headers and value in (None, "undefined", headers[name])
        for name, value in wanted.items()
        if name != "x-match" and (how.endswith("-with-x") or not name.startswith("x-"))
    ]
    return any(found) if how.startswith("any") else all(found)


def _matches(kind: str, pattern: str, routing_key: str) -> bool:
    if kind == "direct":
        return pattern == routing_key
    words = routing_key.split(".") if routing_key else []
    used = {0}  # how many of the words the pattern may have used up
    for part in pattern.split(".") if pattern else ():
        if part == "#":  # any number of words
            used = set(range(min(used, default=len(words) + 1), len(words) + 1))
        else:
            used = {
                number + 1
                for number in used
                if number < len(words) and part in ("*", words[number])
            }
    return len(words) in used


def order(queue: str) -> tuple:
    """The kit's queues as common/exchange.py has them, then others, then the dead letters."""
    kit = list(CONSUMERS.values())
    return queue == DEAD_LETTER_QUEUE, kit.index(queue) if queue in kit else len(kit), queue


def supposed(settings: Settings, asked_at: float, problem: str, *queues_of: str) -> Topology:
    """What the kit's scripts declare, for a broker whose management API does not answer. queues_of:
    the consumers' queues, by default all."""
    queues = topology_of_the_kit(settings, *queues_of)
    return Topology(
        [BrokerQueue(queue.name, queue.arguments, settings.queue_type) for queue in queues],
        {EXCHANGE: "fanout"},
        [Binding(EXCHANGE, "", queue.name) for queue in queues if queue.bound],
        {},
        asked_at,
        problem,
    )
