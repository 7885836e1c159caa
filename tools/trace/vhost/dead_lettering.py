"""What the broker does to a message that is rejected, expires or overflows in a queue."""

from collections.abc import Mapping
from dataclasses import replace

from tools.trace.vhost.broker_queue import BrokerQueue
from tools.trace.vhost.routing import PathsByQueue, Router, RoutingEnvelope, UnknownRoute

# The broker writes these headers itself.
BROKER_HEADERS = frozenset(
    {"x-death", "x-delivery-count", "x-acquired-count"}
    | {
        f"x-{which}-death-{detail}"
        for which in ("first", "last")
        for detail in ("exchange", "queue", "reason")
    }
)


def route_dead_letter(
    queue: BrokerQueue, routing_key: str, headers: Mapping | None, rejected: bool, router: Router
) -> PathsByQueue:
    """Return the paths of a dead letter of this queue. Raises UnknownRoute."""
    exchange = queue.dead_letter_exchange
    if queue.has_unknown_policy and (exchange is None or queue.dead_letter_key is None):
        raise UnknownRoute("policy")
    if exchange is None:
        return {}
    paths = router.find_paths_to_queues(
        exchange, _build_dead_letter_envelope(queue, routing_key, headers)
    )
    if not paths and queue.arguments.get("x-dead-letter-strategy") == "at-least-once":
        raise UnknownRoute("kept", exchange)  # docs/facts.md, broker 2
    if not rejected and paths.keys() & {queue.name, *list_non_rejection_deaths(headers)}:
        raise UnknownRoute("cycle", exchange)  # docs/facts.md, broker 48
    return paths


def headers_with_x_death(headers: Mapping | None, queue: str, rejected: bool) -> Mapping | None:
    """Return the headers with as much of a new entry in x-death as routing depends on."""
    if headers is None:
        return None
    death = {"queue": queue, "reason": "rejected" if rejected else "expired"}
    earlier = [entry for entry in list_deaths(headers) if entry != death]
    return {**headers, "x-death": [death, *earlier]}


def _build_dead_letter_envelope(
    queue: BrokerQueue, routing_key: str, headers: Mapping | None
) -> RoutingEnvelope:
    """Return the envelope with which a dead letter leaves the queue. Raises UnknownRoute.

    A dead letter keeps its keys, unless its queue replaces them (docs/facts.md, broker 46)."""
    envelope = RoutingEnvelope.from_message(routing_key, headers)
    if queue.dead_letter_key is not None:
        return RoutingEnvelope(
            keys=(queue.dead_letter_key,),
            headers=envelope.headers,
            uncertain_headers=BROKER_HEADERS | ({"CC"} & set(headers or ())),
        )
    if list_deaths(headers) and {"CC", "BCC"} & set(headers or ()):
        raise UnknownRoute("headers")  # An earlier queue may have replaced those keys.
    return replace(envelope, uncertain_headers=BROKER_HEADERS)


def list_non_rejection_deaths(headers: Mapping | None) -> set[str]:
    """Return the queues that have dead-lettered the message although nobody had rejected it."""
    return {
        str(death.get("queue"))
        for death in list_deaths(headers)
        if death.get("reason") != "rejected"
    }


def list_deaths(headers: Mapping | None) -> list[dict]:
    listed = (headers or {}).get("x-death")
    return (
        [death for death in listed if isinstance(death, dict)] if isinstance(listed, list) else []
    )
