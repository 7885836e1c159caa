"""The queues, exchanges and bindings that have been declared in a sandbox."""

import math
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from pika.spec import Exchange, Queue

from common.exchange import EXCHANGE
from tools.trace.vhost.roles import DEAD_LETTER_NAME
from tools.trace.vhost.topology import Binding, BrokerQueue, Topology, UnknownRoute

SERVER_NAMED_PREFIX = "amq.gen-"  # how the name of a queue begins if its client did not choose one


@dataclass(frozen=True)
class DeclaredQueue(BrokerQueue):
    @property
    def has_dead_letter_exchange(self) -> bool:
        """Whether the broker moves its expired and rejected messages to an exchange."""
        return "x-dead-letter-exchange" in self.arguments


class DeclarationTracker:
    """Tracks the topology that the clients' requests declare.

    The proxies call apply_request() from their threads.
    """

    def __init__(self) -> None:
        self.queues: dict[str, DeclaredQueue] = {}
        self._exchanges: dict[str, str] = {"amq.fanout": "fanout", "amq.topic": "topic"}  # -> type
        self._bindings: list[Binding] = []
        self._last_queue = ""  # in AMQP, an empty name means the queue that was declared last

    def apply_request(self, request: Any) -> None:
        match request:
            case Queue.Declare(passive=False):
                name = str(request.queue)
                self._last_queue = name
                arguments = request.arguments or {}
                self.queues[name] = DeclaredQueue(
                    name,
                    arguments,
                    arguments.get("x-queue-type", "classic"),
                    exclusive=request.exclusive,
                    auto_delete=request.auto_delete,
                    durable=request.durable,
                )
            case Exchange.Declare(passive=False):
                self._exchanges.setdefault(str(request.exchange), str(request.type))
            case Queue.Bind() if self._binding_from_request(request).target not in self.queues:
                pass  # the broker answers 404, and the client may go on without the binding
            case Queue.Bind() | Exchange.Bind():
                if (binding := self._binding_from_request(request)) not in self._bindings:
                    self._bindings.append(binding)
            case Queue.Unbind() | Exchange.Unbind():
                removed = self._binding_from_request(request)
                self._bindings = [binding for binding in self._bindings if binding != removed]
            case Queue.Delete():
                name = str(request.queue) or self._last_queue
                self.queues.pop(name, None)
                self._bindings = [binding for binding in self._bindings if binding.target != name]
            case Exchange.Delete():
                self._exchanges.pop(str(request.exchange), None)
                self._bindings = [
                    binding for binding in self._bindings if binding.source != request.exchange
                ]

    def build_topology(self) -> Topology:
        queues = list(self.queues.values())
        return Topology(queues, self._exchanges, self._bindings.copy(), asked_at=math.inf)

    def route(self, exchange: str, routing_key: str, headers: dict) -> tuple[str, ...]:
        """Return the queues that get a message, or none if that cannot be predicted."""
        with suppress(UnknownRoute):
            return self.build_topology().route(exchange, routing_key, headers)
        return ()

    @property
    def subscribed_queues(self) -> set[str]:
        """The declared queues to which the events' exchange routes."""
        return set(self.route(EXCHANGE, "", {})) & set(self.queues.copy())

    def is_dead_letter_queue(self, queue: str) -> bool:
        """Return whether a queue seems to be a dead letter queue.

        Its consumer need not declare the queues that fill it, so the names of the queue and
        of its exchanges count too.
        """
        names = [queue, *(binding.source for binding in self._bindings if binding.target == queue)]
        is_named_so = any(map(DEAD_LETTER_NAME.search, names))
        return is_named_so or self.build_topology().receives_dead_letters(queue)

    def wrongly_bound_exchanges(self, consumed: Collection[str]) -> list[str]:
        """Return the exchanges other than EXCHANGE from which the program expects events.

        These are the exchanges bound to the queues that it consumes. If it does not consume
        yet, they are those bound to any queue, except dead letter exchanges.
        """
        queues = self.queues.copy()
        bindings = [binding for binding in self._bindings if binding.target in queues]
        if consumed := queues.keys() & consumed:
            sources = {binding.source for binding in bindings if binding.target in consumed}
        else:
            dead = [queue.arguments.get("x-dead-letter-exchange") for queue in queues.values()]
            sources = {binding.source for binding in bindings if binding.source not in dead}
        return sorted(sources - {EXCHANGE})

    def _binding_from_request(self, request: Any) -> Binding:
        key = str(request.routing_key)
        arguments = request.arguments or {}
        if isinstance(request, (Exchange.Bind, Exchange.Unbind)):
            return Binding(str(request.source), key, str(request.destination), True, arguments)
        queue = str(request.queue) or self._last_queue
        return Binding(str(request.exchange), key, queue, False, arguments)
