"""Read the topology of a vhost from the management API, and apply its policies."""

import re
from collections.abc import Collection
from contextlib import suppress
from http import HTTPStatus
from typing import Any
from urllib.error import HTTPError

from common.dead_letters import LOCK_QUEUE
from terminal.config import Settings
from terminal.management import ManagementClient, segment
from terminal.urls import BrokerUrl
from tools.trace.topology import UNKNOWN_EXCHANGE, Binding, BrokerQueue, Topology, sort_key

MAX_QUEUES = 60  # The page displays no more. The kit's own queues take precedence.
EFFECTIVE_POLICY = "effective_policy_definition"


def topology_of(
    settings: Settings, asked_at: float, hidden: Collection[str] = (LOCK_QUEUE,)
) -> Topology:
    """Return the topology of the vhost in the first URL. Raises what ManagementClient raises.

    The `hidden` queues are left out, and so is the ".turn" lock queue of any dead letter queue."""
    client = ManagementClient.for_settings(settings)
    vhost = segment(BrokerUrl(settings.urls[0]).vhost)
    policies = _list_policies(client, vhost)
    listed = _list_queues(client, vhost)
    hidden = {*hidden, *(f"{queue['name']}.turn" for queue in listed)}
    queues = [_parse_queue(queue, policies) for queue in listed if queue["name"] not in hidden]
    queues.sort(key=lambda queue: sort_key(queue.name))
    displayed = queues
    if len(queues) > MAX_QUEUES:  # Keep the last one, which is dead_letter_queue if that exists.
        displayed = [*queues[: MAX_QUEUES - 1], queues[-1]]
    exchanges = client.request("GET", f"exchanges/{vhost}?disable_stats=true")
    topology = Topology(
        queues=displayed,
        exchanges={exchange["name"]: exchange["type"] for exchange in exchanges},
        bindings=[
            _parse_binding(binding)
            for binding in client.request("GET", f"bindings/{vhost}")
            if binding["source"] and binding["destination"] not in hidden
        ],
        alternates={
            exchange["name"]: alternate
            for exchange in exchanges
            if (alternate := _alternate_exchange(exchange, policies))
        },
        asked_at=asked_at,
    )
    topology.omitted = {queue.name for queue in queues} - topology.queues.keys()
    topology.alarm = _has_alarm(client)
    return topology


def _has_alarm(client: ManagementClient) -> bool:
    try:
        client.request("GET", "health/checks/alarms")
    except HTTPError as error:
        return error.code == HTTPStatus.SERVICE_UNAVAILABLE
    return False


def _list_queues(client: ManagementClient, vhost: str) -> list[dict]:
    """Return the queues with their effective policies.

    Before RabbitMQ 4.2.5, the listing without statistics has no policies. They are then taken from
    the full listing, which lags by a few seconds."""
    queues = client.request("GET", f"queues/{vhost}?disable_stats=true&enable_queue_totals=true")
    if all(EFFECTIVE_POLICY in queue for queue in queues):
        return queues
    full = client.request("GET", f"queues/{vhost}?columns=name,delivery_limit,{EFFECTIVE_POLICY}")
    details = {queue["name"]: queue for queue in full}
    return [details.get(queue["name"], {}) | queue for queue in queues]


def _list_policies(client: ManagementClient, vhost: str) -> list[dict] | None:
    """Return the policies, highest priority first, or None if the user may not read them."""
    try:
        policies = client.request("GET", f"policies/{vhost}")
    except HTTPError:
        return None
    return sorted(policies, key=lambda policy: -policy["priority"])


def _parse_queue(queue: dict[str, Any], policies: list[dict] | None) -> BrokerQueue:
    """Return a queue whose arguments include the settings of its policy.

    A policy key is the name of an argument without "x-". If both set a number, the lower one
    applies (docs/facts.md, broker 29). A negative number means that there is no limit."""
    policy = queue.get(EFFECTIVE_POLICY) or _policy_for(
        queue["name"], policies or [], "queues", f"{queue['type']}_queues"
    )
    arguments = dict(queue["arguments"])
    for key, value in policy.items():
        own = arguments.setdefault(f"x-{key}", value)
        if isinstance(own, int) and isinstance(value, int) and (0 <= value < own or own < 0):
            arguments[f"x-{key}"] = value
    arguments.setdefault("x-delivery-limit", queue.get("delivery_limit"))
    return BrokerQueue(
        name=queue["name"],
        arguments=arguments,
        kind=queue["type"],
        exclusive=queue.get("exclusive") is True,
        ready=queue.get("messages_ready") or 0,
        unacked=queue.get("messages_unacknowledged") or 0,
        auto_delete=queue.get("auto_delete") is True,
        durable=queue.get("durable") is not False,
        declared_arguments=queue["arguments"],
    )


def _parse_binding(binding: dict[str, Any]) -> Binding:
    return Binding(
        source=binding["source"],
        routing_key=binding["routing_key"],
        target=binding["destination"],
        to_exchange=binding["destination_type"] == "exchange",
        arguments=binding["arguments"],
    )


def _alternate_exchange(exchange: dict[str, Any], policies: list[dict] | None) -> str:
    """Return the exchange that gets the unroutable messages, UNKNOWN_EXCHANGE, or ""."""
    policy = _policy_for(exchange["name"], policies or [], "exchanges")
    default = UNKNOWN_EXCHANGE if policies is None and exchange.get("policy") else ""
    return (policy | exchange["arguments"]).get("alternate-exchange", default)


def _policy_for(name: str, policies: list[dict], *kinds: str) -> dict[str, Any]:
    """Return the definition of the first policy that matches the name and one of the kinds."""
    for policy in policies:
        with suppress(re.error):  # The pattern uses syntax that only Erlang supports.
            if policy["apply-to"] in ("all", *kinds) and re.search(policy["pattern"], name):
                return policy["definition"]
    return {}
