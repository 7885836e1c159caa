"""The broker's exchanges, queues and bindings at one moment, and where they take a message."""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from functools import cached_property

from common.exchange import topology as topology_of_the_kit
from ecomarket import CONSUMERS
from terminal.config import ScriptSettings
from tools.trace.vhost import dead_lettering, roles
from tools.trace.vhost.broker_queue import BrokerQueue as BrokerQueue
from tools.trace.vhost.routing import UNKNOWN_EXCHANGE as UNKNOWN_EXCHANGE
from tools.trace.vhost.routing import Binding as Binding
from tools.trace.vhost.routing import PathsByQueue, Router, RoutingEnvelope
from tools.trace.vhost.routing import UnknownRoute as UnknownRoute

# The pseudo-queue of direct reply-to. The broker delivers such a reply without using a queue.
DIRECT_REPLY_TO = "amq.rabbitmq.reply-to"


class Topology:
    """The topology of a vhost at one moment.

    `exchanges` maps each exchange to its type, and `alternates` to its alternate exchange.
    `asked_at` is the time.time() just before the broker was asked, so later declarations may be
    missing. `problem` says why the topology had to be assumed, and is "" if the broker listed it.
    `queue_type` is that with which the kit runs.
    """

    def __init__(
        self,
        queues: Iterable[BrokerQueue] = (),
        exchanges: Mapping[str, str] | None = None,
        bindings: Iterable[Binding] = (),
        alternates: Mapping[str, str] | None = None,
        asked_at: float = 0.0,
        problem: str = "",
        queue_type: str = "quorum",
    ) -> None:
        self._queue_type = queue_type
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
        self._bindings_to: dict[str, list[Binding]] = {}  # By queue.
        for binding in self.bindings:
            if not binding.to_exchange:
                self._bindings_to.setdefault(binding.target, []).append(binding)
        self._router = Router(
            self.exchange_type, [*self.bindings, *self.alternate_bindings], self._has_queue
        )

    # ------------------------------------------------------------ routing

    def has_exchange(self, exchange: str) -> bool:
        return not exchange or exchange in self.exchanges

    def exchange_type(self, exchange: str) -> str:
        return self.exchanges.get(exchange, "direct")

    def has_bindings(self, queue: str) -> bool:
        """Return whether the queue is bound to any exchange other than the default one."""
        return queue in self._bindings_to

    def queues_bound_to(self, exchange: str) -> set[str]:
        """Return the queues that are bound directly to an exchange."""
        return {
            binding.target
            for binding in self.bindings
            if binding.source == exchange and not binding.to_exchange
        }

    def route(
        self, exchange: str, routing_key: str, headers: Mapping | None = None
    ) -> tuple[str, ...]:
        """Return the queues that get a copy of a message. Raises UnknownRoute."""
        return tuple(self.find_paths_to_queues(exchange, routing_key, headers))

    def find_paths_to_queues(
        self, exchange: str, routing_key: str, headers: Mapping | None = None
    ) -> PathsByQueue:
        """Return the bindings that bring a message to each of its queues.

        `headers` is None if they are not known; CC and BCC may then add queues. An empty result
        means that certainly no queue gets the message. Raises UnknownRoute."""
        return self._check_and_sort_paths(
            self._router.find_paths_to_queues(
                exchange, RoutingEnvelope.from_message(routing_key, headers)
            )
        )

    def _check_and_sort_paths(self, paths: PathsByQueue) -> PathsByQueue:
        """Return the paths in the order of the page.

        Raises UnknownRoute if there are none and the topology is only assumed, because such a
        topology cannot prove a loss.
        """
        if self.problem and not paths:
            raise UnknownRoute("unlisted")
        return {queue: paths[queue] for queue in sorted(paths, key=self.queue_sort_key)}

    def _has_queue(self, queue: str) -> bool:
        return queue in self.queues or queue in self.omitted

    # ------------------------------------------------------------ dead-lettering

    def dead_letter_exchange(self, queue: str) -> str | None:
        """Return the queue's dead-letter exchange, or None if it has none or is unknown."""
        return self.queues[queue].dead_letter_exchange if queue in self.queues else None

    def dead_letter_paths(
        self,
        queue: str,
        routing_key: str = "",
        headers: Mapping | None = None,
        *,
        rejected: bool = False,
    ) -> PathsByQueue:
        """Return the paths of a message that is rejected, expires or overflows.

        `routing_key` and `headers` are those with which it was published or delivered.
        `rejected` says that a consumer has rejected it, in which case the broker looks for no
        cycle. The result has the same form as that of find_paths_to_queues(). An empty result
        means that the broker certainly drops the message. Raises UnknownRoute.
        """
        if queue not in self.queues:
            raise UnknownRoute("unlisted")
        return self._check_and_sort_paths(
            dead_lettering.route_dead_letter(
                self.queues[queue], routing_key, headers, rejected, self._router
            )
        )

    def dead_letter_key_and_headers(
        self, queue: str, routing_key: str, headers: Mapping | None, *, rejected: bool = False
    ) -> tuple[str, Mapping | None]:
        """Return the routing key and the headers with which a dead letter of `queue` goes on."""
        own_key = self.queues[queue].dead_letter_key if queue in self.queues else None
        new_key = routing_key if own_key is None else own_key
        return new_key, dead_lettering.headers_with_x_death(headers, queue, rejected)

    def dead_letter_target(
        self,
        queue: str,
        routing_key: str = "",
        headers: Mapping | None = None,
        *,
        rejected: bool = False,
    ) -> str:
        """Return the first queue of dead_letter_paths(), or "" for none or unknown."""
        with suppress(UnknownRoute):
            paths = self.dead_letter_paths(queue, routing_key, headers, rejected=rejected)
            return next(iter(paths), "")
        return ""

    def likely_dead_letter_targets(self, queue: BrokerQueue) -> set[str]:
        """Return the queues that this queue's dead letters probably reach.

        A dead letter keeps its routing key, which is usually that of a binding or else the
        queue's name. If those keys lead nowhere, but messages may have any key or header,
        return all queues of the dead-letter exchange.
        """
        exchange = queue.dead_letter_exchange
        if exchange is None:
            return set()
        bindings = self._bindings_to.get(queue.name) or [Binding("", queue.name, queue.name)]
        if queue.dead_letter_key is not None:
            bindings = [Binding("", queue.dead_letter_key, queue.name)]
        targets = set[str]()
        for key in {binding.routing_key for binding in bindings}:
            with suppress(UnknownRoute):
                targets.update(
                    self._router.find_paths_to_queues(exchange, RoutingEnvelope((key,), {}))
                )
        depends_on_message = self.exchange_type(exchange) == "headers" or any(
            self.exchange_type(binding.source) != "direct" for binding in bindings
        )
        return self.queues_bound_to(exchange) if depends_on_message and not targets else targets

    # ------------------------------------------------------------ queues

    @cached_property
    def _queue_roles(self) -> roles.QueueRoles:
        targets = {
            name: self.likely_dead_letter_targets(queue) for name, queue in self.queues.items()
        }
        for_dead_letters = {queue.dead_letter_exchange for queue in self.queues.values()}
        for_dead_letters |= {
            binding.target
            for binding in (*self.bindings, *self.alternate_bindings)
            if binding.to_exchange and binding.source in for_dead_letters
        }
        subscribed = {
            queue
            for queue, bindings in self._bindings_to.items()
            if any(binding.source not in for_dead_letters for binding in bindings)
        }
        return roles.QueueRoles(self.queues, targets, subscribed, self._queue_type)

    def queue_sort_key(self, queue: str) -> tuple[bool, int, str]:
        """Sort the kit's consumer queues first, then others by name, and dead letters last."""
        order = list(CONSUMERS.values())
        position = order.index(queue) if queue in order and self.is_kit_queue(queue) else len(order)
        return self.receives_dead_letters(queue), position, queue

    def is_kit_queue(self, queue: str) -> bool:
        """Return whether the queue has one of the kit's names and the kit's arguments for it."""
        return queue in self._queue_roles.kit_queues

    def is_dead_letter_queue(self, queue: str) -> bool:
        """Return whether this is the dead letter queue of the kit or of a service on common/."""
        return queue in self._queue_roles.dead_letter_queues

    def receives_dead_letters(self, queue: str) -> bool:
        """Return whether this is a dead letter queue of any program."""
        return queue in self._queue_roles.dead_letter_receivers

    def is_retry_queue(self, queue: str) -> bool:
        """Return whether messages wait here for the TTL, and then go to a work queue."""
        return queue in self._queue_roles.work_queues

    def retry_target_queue(self, retry_queue: str) -> str:
        """Return the queue to which a retry queue's messages return, or "" for any other queue."""
        return self._queue_roles.work_queues.get(retry_queue, "")

    def uses_delayed_retry(self, queue: str) -> bool:
        """Return whether the queue uses the delayed retry of RabbitMQ 4.3.

        A requeued message is then not ready for a while, and no count includes it (docs/facts.md,
        broker 19)."""
        definition = self.queues.get(queue)
        return bool(
            definition
            and definition.arguments.get("x-delayed-retry-type", "disabled") != "disabled"
        )

    def has_exact_count(self, queue: str) -> bool:
        """Return whether the queue's count is that of the messages that wait in it."""
        return not (self.uses_delayed_retry(queue) or self.is_stream(queue))

    def is_stream(self, queue: str) -> bool:
        return queue in self.queues and self.queues[queue].kind == "stream"

    def message_ttl_s(self, queue: str) -> float:
        """Return the queue's message TTL, or 0 if it has none or is unknown."""
        return self.queues[queue].ttl_s if queue in self.queues else 0.0


def build_assumed_topology(
    settings: ScriptSettings, asked_at: float, problem: str, *consumer_queues: str
) -> Topology:
    """Return what the kit's scripts declare for these consumer queues, or by default for all."""
    queues = topology_of_the_kit(settings, *consumer_queues)
    return Topology(
        queues=[BrokerQueue(queue.name, queue.arguments, settings.queue_type) for queue in queues],
        exchanges={settings.exchange: settings.exchange_type},
        bindings=[
            Binding(settings.exchange, key, queue.name)
            for queue in queues
            if queue.bound
            for key in settings.keys_of(queue.name)
        ],
        asked_at=asked_at,
        problem=problem,
        queue_type=settings.queue_type,
    )
