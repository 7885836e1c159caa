"""The broker's exchanges, queues and bindings, and how they route a message."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from common.exchange import DEAD_LETTER_DELIVERY_LIMIT, DEAD_LETTER_QUEUE, EXCHANGE
from common.exchange import topology as topology_of_the_kit
from ecomarket import CONSUMERS
from terminal.config import Settings

# The pseudo-queue of direct reply-to. The broker delivers such a reply without using a queue.
REPLY_TO = "amq.rabbitmq.reply-to"
# Used as the alternate exchange when a policy may name one, but the user may not read policies.
UNKNOWN_EXCHANGE = "\0"
MAX_CACHED_ROUTES = 1000  # A publisher may use any number of routing keys.


@dataclass(frozen=True)
class BrokerQueue:
    """A queue, as the management API lists it."""

    name: str
    arguments: Mapping[str, Any] = field(default_factory=dict)  # Includes those from a policy.
    kind: str = "quorum"  # "quorum", "classic" or "stream"
    exclusive: bool = False  # No other connection may declare it, not even passively.
    ready: int = 0
    unacked: int = 0
    auto_delete: bool = False

    @property
    def ttl_s(self) -> float:
        """The message TTL, or 0 if messages do not expire."""
        ttl_ms = self.arguments.get("x-message-ttl")
        return ttl_ms / 1000 if isinstance(ttl_ms, int) else 0.0

    @property
    def rejects_when_full(self) -> bool:
        """Whether the full queue rejects new messages, instead of dropping the oldest ones."""
        return str(self.arguments.get("x-overflow")).startswith("reject-publish")

    @property
    def delivery_limit(self) -> int | None:
        """The number of failed deliveries that the broker allows, or None if there is no limit."""
        limit = self.arguments.get("x-delivery-limit")
        if self.kind == "quorum" and isinstance(limit, int) and limit >= 0:
            return limit
        return None

    def exceeded_limit(self, count: int, size: float) -> str:
        """Return the length limit that `count` messages of this size exceed, or "".

        The result is text such as "x-max-length: 10"."""
        for name, amount in ("x-max-length", count), ("x-max-length-bytes", count * size):
            limit = self.arguments.get(name)
            if isinstance(limit, int) and amount > limit and self.kind != "stream":
                return f"{name}: {limit}"
        return ""


@dataclass(frozen=True)
class Binding:
    """A binding from an exchange to a queue, or with `to_exchange` to another exchange."""

    source: str
    routing_key: str
    target: str
    to_exchange: bool = False
    arguments: Mapping[str, Any] = field(default_factory=dict)
    is_alternate: bool = False  # It stands for the exchange's alternate exchange.


class UnknownRoute(Exception):
    """The route cannot be predicted.

    `exchange_type` is the unsupported type, or "" if the cause is a policy that cannot be read."""

    def __init__(self, exchange_type: str = "") -> None:
        super().__init__(exchange_type)
        self.exchange_type = exchange_type


class Topology:
    """The topology of a vhost at one moment.

    `exchanges` maps each exchange to its type, and `alternates` to its alternate exchange.
    `asked_at` is the time.time() just before the broker was asked, so later declarations may be
    missing. `problem` says why the topology had to be assumed, and is "" if the broker listed it.
    """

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
        self.asked_at = asked_at
        self.problem = problem
        self.omitted = set[str]()  # Queues that exist but do not fit on the page.
        self.alarm = False  # A memory or disk alarm is in effect.
        self.exchanges = dict(exchanges or {})
        self.bindings = list(bindings)
        self.alternate_bindings = [
            Binding(exchange, "", alternate, to_exchange=True, is_alternate=True)
            for exchange, alternate in (alternates or {}).items()
        ]
        self._bindings: dict[str, list[Binding]] = {}  # By source exchange.
        for binding in self.bindings:
            self._bindings.setdefault(binding.source, []).append(binding)
        self._bound_queues = {each.target for each in self.bindings if not each.to_exchange}
        # Cached routes are not used if they can depend on the headers.
        self._routes_by_headers = any(
            self.exchanges.get(source) == "headers" for source in self._bindings
        )
        self._route_cache: dict[tuple[str, str], dict[str, list[Binding]]] = {}

    # ------------------------------------------------------------ routing

    def has_exchange(self, exchange: str) -> bool:
        return not exchange or exchange in self.exchanges

    def exchange_type(self, exchange: str) -> str:
        return self.exchanges.get(exchange, "direct")

    def has_bindings(self, queue: str) -> bool:
        """Return whether the queue is bound to any exchange other than the default one."""
        return queue in self._bound_queues

    def bound(self, exchange: str) -> set[str]:
        """Return the queues that are bound directly to an exchange."""
        return {
            binding.target
            for binding in self._bindings.get(exchange, ())
            if not binding.to_exchange
        }

    def route(
        self, exchange: str, routing_key: str, headers: Mapping | None = None
    ) -> tuple[str, ...]:
        """Return the queues that get a copy of a message. Raises UnknownRoute."""
        return tuple(self.paths(exchange, routing_key, headers))

    def paths(
        self, exchange: str, routing_key: str, headers: Mapping | None = None
    ) -> dict[str, list[Binding]]:
        """Return the bindings that bring a message to each of its queues. Raises UnknownRoute."""
        key = exchange, routing_key
        if key not in self._route_cache or self._routes_by_headers:
            if len(self._route_cache) >= MAX_CACHED_ROUTES:
                self._route_cache.clear()
            paths: dict[str, list[Binding]] = {}
            for path in self._find_paths(exchange, routing_key, headers, visited=set()):
                paths.setdefault(path[-1].target, []).extend(path)
            self._route_cache[key] = {queue: paths[queue] for queue in sorted(paths, key=sort_key)}
        return self._route_cache[key]

    def has_route(self, exchange: str, routing_key: str) -> bool:
        """Return False only if this topology routes the message to no queue."""
        if routing_key.startswith(REPLY_TO):
            return True
        try:
            return bool(self.route(exchange, routing_key))
        except UnknownRoute:
            return True

    def _find_paths(
        self, exchange: str, routing_key: str, headers: Mapping | None, visited: set[str]
    ) -> Iterator[list[Binding]]:
        """Follow the matching bindings. `visited` guards against cycles between exchanges."""
        if not exchange:  # Every queue is bound to the default exchange by its own name.
            if routing_key in self.queues or routing_key in self.omitted:
                yield [Binding("", routing_key, routing_key)]
            return
        for binding in self._matching_bindings(exchange, routing_key, headers):
            if not binding.to_exchange:
                yield [binding]
            elif binding.target not in visited:
                onward = self._find_paths(
                    binding.target, routing_key, headers, visited | {exchange}
                )
                yield from ([binding, *rest] for rest in onward)

    def _matching_bindings(
        self, exchange: str, routing_key: str, headers: Mapping | None
    ) -> list[Binding]:
        """Return the bindings that match. If none does, return one to the alternate exchange."""
        exchange_type = self.exchange_type(exchange)
        bindings = self._bindings.get(exchange, [])
        if exchange_type == "fanout":
            matching = bindings
        elif exchange_type == "direct":
            matching = [each for each in bindings if each.routing_key == routing_key]
        elif exchange_type == "topic":
            matching = [each for each in bindings if _topic_matches(each.routing_key, routing_key)]
        elif exchange_type == "headers" and headers is not None:
            matching = [each for each in bindings if _headers_match(each.arguments, headers)]
        else:
            raise UnknownRoute(exchange_type)
        if matching:
            return matching
        alternates = [each for each in self.alternate_bindings if each.source == exchange]
        if alternates and alternates[0].target == UNKNOWN_EXCHANGE:
            raise UnknownRoute
        return alternates

    # ------------------------------------------------------------ queues

    def dead_letter_exchange(self, queue: str) -> str | None:
        """Return the queue's dead-letter exchange, or None if it has none or is unknown."""
        arguments = self.queues[queue].arguments if queue in self.queues else {}
        exchange = arguments.get("x-dead-letter-exchange")
        return exchange if isinstance(exchange, str) else None

    def dead_letter_paths(self, queue: str, routing_key: str = "") -> dict[str, list[Binding]]:
        """Return the paths of the expired and rejected messages of `queue`, as paths() does.

        `routing_key` is that of the message. It applies unless x-dead-letter-routing-key is set."""
        exchange = self.dead_letter_exchange(queue)
        if exchange is None:
            return {}
        arguments = self.queues[queue].arguments
        routing_key = str(arguments.get("x-dead-letter-routing-key", routing_key))
        try:
            return self.paths(exchange, routing_key)
        except UnknownRoute:
            return {}

    def dead_letter_target(self, queue: str, routing_key: str = "") -> str:
        """Return the first queue of dead_letter_paths(), or "" if there is none."""
        return next(iter(self.dead_letter_paths(queue, routing_key)), "")

    def overflow_target(self, queue: str, routing_key: str) -> str:
        """Return the queue that gets the messages that `queue` rejects when it is full, or ""."""
        found = self.queues.get(queue)
        if found and found.arguments.get("x-overflow") == "reject-publish-dlx":
            return self.dead_letter_target(queue, routing_key)
        return ""

    def is_dead_letter_queue(self, queue: str) -> bool:
        """Return whether this is the dead letter queue of the kit or of another service.

        That of another service is recognised by the delivery limit that common/ gives it."""
        return queue == DEAD_LETTER_QUEUE or (
            queue in self.queues and self.queues[queue].delivery_limit == DEAD_LETTER_DELIVERY_LIMIT
        )

    def is_retry_queue(self, queue: str) -> bool:
        """Return whether the queue has a TTL and dead-letters its messages to another queue."""
        return bool(self.ttl_s(queue) and self.dead_letter_target(queue))

    def delays_requeues(self, queue: str) -> bool:
        """Return whether the queue uses the delayed retry of RabbitMQ 4.3.

        A requeued message is then not ready for a while, and no count includes it (docs/facts.md,
        broker 19)."""
        found = self.queues.get(queue)
        return bool(found and found.arguments.get("x-delayed-retry-type", "disabled") != "disabled")

    def is_stream(self, queue: str) -> bool:
        return queue in self.queues and self.queues[queue].kind == "stream"

    def ttl_s(self, queue: str) -> float:
        """Return the queue's message TTL, or 0 if it has none or is unknown."""
        return self.queues[queue].ttl_s if queue in self.queues else 0.0


def _headers_match(arguments: Mapping[str, Any], headers: Mapping) -> bool:
    """Return whether a message matches the arguments of a binding to a headers exchange.

    x-match is "all" or "any". Names that begin with "x-" count only with the suffix "-with-x"."""
    mode = str(arguments.get("x-match", "all"))
    matches = [
        name in headers and value in (None, "undefined", headers[name])
        for name, value in arguments.items()
        if name != "x-match" and (mode.endswith("-with-x") or not name.startswith("x-"))
    ]
    return any(matches) if mode.startswith("any") else all(matches)


def _topic_matches(pattern: str, routing_key: str) -> bool:
    """Return whether a routing key matches. "*" matches one word, and "#" any number of words."""
    words = routing_key.split(".") if routing_key else []
    parts = pattern.split(".") if pattern else []
    positions = {0}  # Each number of words that the parts so far can match.
    for part in parts:
        if not positions:
            return False
        if part == "#":
            positions = set(range(min(positions), len(words) + 1))
        else:
            positions = {
                position + 1
                for position in positions
                if position < len(words) and part in ("*", words[position])
            }
    return len(words) in positions


def sort_key(queue: str) -> tuple[bool, int, str]:
    """Sort the kit's queues first, then other queues by name, and dead_letter_queue last."""
    kit_queues = list(CONSUMERS.values())
    position = kit_queues.index(queue) if queue in kit_queues else len(kit_queues)
    return queue == DEAD_LETTER_QUEUE, position, queue


def assumed_topology(
    settings: Settings, asked_at: float, problem: str, *consumer_queues: str
) -> Topology:
    """Return what the kit's scripts declare, for use when the management API does not respond.

    It covers the given consumer queues, or by default those of all consumers."""
    queues = topology_of_the_kit(settings, *consumer_queues)
    return Topology(
        queues=[BrokerQueue(queue.name, queue.arguments, settings.queue_type) for queue in queues],
        exchanges={EXCHANGE: "fanout"},
        bindings=[Binding(EXCHANGE, "", queue.name) for queue in queues if queue.bound],
        asked_at=asked_at,
        problem=problem,
    )
