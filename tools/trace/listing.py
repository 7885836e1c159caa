"""The topology as the management API lists it, with what policies change in it."""

import re
from collections.abc import Collection
from contextlib import suppress
from typing import Any
from urllib.error import HTTPError

from common.dead_letters import TURN
from terminal.config import Settings
from terminal.management import ManagementClient, segment
from terminal.urls import BrokerUrl
from tools.trace.topology import UNKNOWN, Binding, BrokerQueue, Topology, order

MAX_QUEUES = 60  # on the page; those of the kit first
POLICY = "effective_policy_definition"


def topology_of(settings: Settings, asked_at: float, hidden: Collection[str] = (TURN,)) -> Topology:
    """Without the hidden queues, and the turn of any dead letter queue. Raises whatever urllib
    raises."""
    policies, listed = _policies(settings), _queues(settings)
    hidden = {*hidden, *(f"{found['name']}.turn" for found in listed)}
    queues = sorted(
        (_queue(found, policies) for found in listed if found["name"] not in hidden),
        key=lambda queue: order(queue.name),
    )
    exchanges = _ask(settings, "exchanges/{}?disable_stats=true")
    alternates = {
        found["name"]: other for found in exchanges if (other := _alternate(found, policies))
    }
    bindings = [
        Binding(
            found["source"],
            found["routing_key"],
            found["destination"],
            found["destination_type"] == "exchange",
            found["arguments"],
        )
        for found in _ask(settings, "bindings/{}")
        if found["source"] and found["destination"] not in hidden
    ]
    topology = Topology(
        [*queues[: MAX_QUEUES - 1], *queues[MAX_QUEUES - 1 :][-1:]],
        {found["name"]: found["type"] for found in exchanges},
        bindings,
        alternates,
        asked_at,
    )
    topology.unshown = {queue.name for queue in queues} - topology.queues.keys()
    topology.alarm = _has_alarm(settings)
    return topology


def _ask(settings: Settings, path: str) -> Any:
    """{} in the path is the vhost."""
    vhost = segment(BrokerUrl(settings.urls[0]).vhost)
    return ManagementClient.for_settings(settings).request("GET", path.format(vhost))


def _has_alarm(settings: Settings) -> bool:
    try:
        _ask(settings, "health/checks/alarms")
    except HTTPError as answer:
        return answer.code == 503
    return False


def _queues(settings: Settings) -> list[dict]:
    """Before 4.2.5 the quick list has no policies. The full one has them, some seconds late."""
    quick = _ask(settings, "queues/{}?disable_stats=true&enable_queue_totals=true")
    if all(POLICY in found for found in quick):
        return quick
    full = _ask(settings, "queues/{}?columns=name,delivery_limit," + POLICY)
    late = {found["name"]: found for found in full}
    return [late.get(found["name"], {}) | found for found in quick]


def _queue(found: dict[str, Any], policies: list[dict] | None) -> BrokerQueue:
    """A policy's settings are named like the arguments, without the x- in front. Of two numbers the
    lower one counts (docs/facts.md, broker 29)."""
    policy = found.get(POLICY) or _policy_for(
        found["name"], policies or [], "queues", f"{found['type']}_queues"
    )
    arguments = dict(found["arguments"])
    for name, value in policy.items():
        own = arguments.setdefault(f"x-{name}", value)
        if isinstance(own, int) and isinstance(value, int) and (0 <= value < own or own < 0):
            arguments[f"x-{name}"] = value
    arguments.setdefault("x-delivery-limit", found.get("delivery_limit"))
    return BrokerQueue(
        found["name"],
        arguments,
        found["type"],
        found.get("exclusive") is True,
        found.get("messages_ready") or 0,
        found.get("messages_unacknowledged") or 0,
        found.get("auto_delete") is True,
    )


def _alternate(exchange: dict[str, Any], policies: list[dict] | None) -> str:
    """Where it sends what no queue takes."""
    policy = _policy_for(exchange["name"], policies or [], "exchanges")
    unreadable = UNKNOWN if policies is None and exchange.get("policy") else ""
    return (policy | exchange["arguments"]).get("alternate-exchange", unreadable)


def _policies(settings: Settings) -> list[dict] | None:
    """The highest priority first; None for a user who may not read them."""
    with suppress(HTTPError):
        return sorted(_ask(settings, "policies/{}"), key=lambda policy: -policy["priority"])
    return None


def _policy_for(name: str, policies: list[dict], *kinds: str) -> dict[str, Any]:
    for policy in policies:
        with suppress(re.error):  # a pattern that only Erlang reads
            if policy["apply-to"] in ("all", *kinds) and re.search(policy["pattern"], name):
                return policy["definition"]
    return {}
