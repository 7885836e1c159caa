"""Read the topology of a vhost: from the management API, or else by probing for queues."""

from collections.abc import Callable, Collection
from contextlib import suppress
from http import HTTPStatus
from typing import Any
from urllib.error import HTTPError

from admin.queues import transit
from common.dead_letters import LOCK_QUEUE
from common.exchange import DEAD_LETTER_QUEUE, retry_queue
from ecomarket import CONSUMERS
from terminal.config import ScriptSettings
from terminal.management import ManagementClient, segment
from terminal.urls import BrokerUrl
from tools.trace.vhost import roles
from tools.trace.vhost.control_traffic import is_celery_control_name
from tools.trace.vhost.topology import (
    UNKNOWN_EXCHANGE,
    Binding,
    BrokerQueue,
    Topology,
    build_assumed_topology,
)

MAX_QUEUES = 60  # The page displays no more.
EFFECTIVE_POLICY = "effective_policy_definition"

Policies = dict[str, dict[str, Any]]  # The definitions, by name.


def fetch_topology(
    settings: ScriptSettings, asked_at: float, hidden: Collection[str] = ()
) -> Topology:
    """Return the topology of the vhost in the first URL. Raises what ManagementClient raises.

    The `hidden` queues are left out, and so are a framework's control queues and the lock queues
    of common/dead_letters.py."""

    def is_shown(name: str) -> bool:
        return name not in hidden and not is_celery_control_name(name)

    client = ManagementClient.for_settings(settings)
    vhost = segment(BrokerUrl(settings.urls[0]).vhost)
    policies = _list_policies(client, vhost)
    queues = {
        queue["name"]: _parse_queue(queue, policies, _count_overdue(client, vhost, queue))
        for queue in _list_queues(client, vhost)
        if is_shown(queue["name"])
    }
    exchanges = client.request("GET", f"exchanges/{vhost}?disable_stats=true")
    exchanges = [exchange for exchange in exchanges if not is_celery_control_name(exchange["name"])]
    bindings = [
        _parse_binding(binding)
        for binding in client.request("GET", f"bindings/{vhost}")
        if binding["source"] and is_shown(binding["destination"])
    ]
    for name in _find_lock_queues(queues, bindings):
        del queues[name]
    topology = Topology(
        queues=_displayed_queues(queues, settings.queue_type),
        exchanges={exchange["name"]: exchange["type"] for exchange in exchanges},
        bindings=bindings,
        alternates={
            exchange["name"]: alternate
            for exchange in exchanges
            if (alternate := _alternate_exchange(exchange, policies))
        },
        asked_at=asked_at,
        queue_type=settings.queue_type,
    )
    topology.omitted = queues.keys() - topology.queues.keys()
    topology.alarm = _has_alarm(client)
    return topology


def probe_topology(
    settings: ScriptSettings, asked_at: float, problem: str, exists: Callable[[str], bool]
) -> Topology:
    """Build a topology by checking which of the kit's queue names exist.

    This is the fallback when the management API does not respond, so the queues'
    arguments cannot be read. A consumer queue is assumed to be the kit's if the kit's
    retry queues for it exist too. For any other queue, only the name is known.
    """
    existing = list(filter(exists, [*CONSUMERS.values(), DEAD_LETTER_QUEUE]))
    of_the_kit = [
        queue
        for queue in CONSUMERS.values()
        if queue in existing
        and all(exists(retry_queue(queue, delay_s)) for delay_s in settings.delays_of(queue))
    ]
    kit = (
        build_assumed_topology(settings, asked_at, problem, *of_the_kit)
        if of_the_kit
        else Topology()
    )
    queues = {name: BrokerQueue(name, kind="") for name in existing} | kit.queues
    if DEAD_LETTER_QUEUE not in existing:
        queues.pop(DEAD_LETTER_QUEUE, None)
    return Topology(
        queues.values(),
        kit.exchanges,
        kit.bindings,
        asked_at=asked_at,
        problem=problem,
        queue_type=settings.queue_type,
    )


def _find_lock_queues(queues: dict[str, BrokerQueue], bindings: list[Binding]) -> set[str]:
    """Return the locks of dead letter queues. A lock is exclusive and unbound, and stays empty."""
    names = {LOCK_QUEUE, *(f"{name}.turn" for name in roles.find_dead_letter_queues(queues))}
    bound = {binding.target for binding in bindings if not binding.to_exchange}
    return {
        name
        for name in (names & queues.keys()) - bound
        if queues[name].exclusive and not (queues[name].ready or queues[name].unacked)
    }


def _displayed_queues(queues: dict[str, BrokerQueue], queue_type: str) -> list[BrokerQueue]:
    """Return the queues that fit on the page: first the kit's and those for dead letters."""
    preferred = roles.find_kit_queues(queues, queue_type) | roles.find_dead_letter_queues(queues)
    names = sorted(queues, key=lambda name: (name not in preferred, name))
    return [queues[name] for name in names[:MAX_QUEUES]]


def _has_alarm(client: ManagementClient) -> bool:
    try:
        client.request("GET", "health/checks/alarms")
    except HTTPError as error:
        return error.code == HTTPStatus.SERVICE_UNAVAILABLE
    return False


def _list_queues(client: ManagementClient, vhost: str) -> list[dict]:
    """Return the queues, with their effective policies as far as those are known.

    The listing without statistics lacks the consumers, and often the definition of a policy. Those
    are taken from the full listing, unless this still lags and names another policy."""
    queues = client.live_queues(vhost)
    columns = f"name,consumers,policy,operator_policy,delivery_limit,{EFFECTIVE_POLICY}"
    full = {
        queue["name"]: queue for queue in client.request("GET", f"queues/{vhost}?columns={columns}")
    }
    for queue in queues:
        details = full.get(queue["name"], {})
        if (details.get("policy") or "") == (queue.get("policy") or ""):
            queue.update(details | queue)
    return queues


def _list_policies(client: ManagementClient, vhost: str) -> Policies:
    """Return the policies, or none if the user may not read them."""
    try:
        policies = client.request("GET", f"policies/{vhost}")
    except HTTPError:
        return {}
    return {policy["name"]: policy["definition"] for policy in policies}


def _count_overdue(client: ManagementClient, vhost: str, queue: dict[str, Any]) -> int:
    if "x-message-ttl" in queue["arguments"]:
        with suppress(HTTPError):  # The queue has just been deleted.
            return transit.count_overdue(client, vhost, queue)
    return 0


def _parse_queue(queue: dict[str, Any], policies: Policies, overdue: int = 0) -> BrokerQueue:
    """Return a queue whose arguments include the settings of its policy.

    A policy key is the name of an argument without "x-". If both set a number, the lower one
    applies, and a quorum queue takes the policy's overflow (docs/facts.md, broker 29). A negative
    number means that there is no limit."""
    named = policies.get(queue.get("policy") or "", {})
    effective = queue.get(EFFECTIVE_POLICY) or {}
    if named and not queue.get("operator_policy"):
        effective = {}  # It adds nothing, and may be from before the policy was edited.
    arguments = dict(queue["arguments"])
    for key, value in (*named.items(), *effective.items()):
        declared = arguments.setdefault(f"x-{key}", value)
        if (key == "overflow" and queue.get("type") == "quorum") or (
            isinstance(declared, int)
            and isinstance(value, int)
            and (0 <= value < declared or declared < 0)
        ):
            arguments[f"x-{key}"] = value
    arguments.setdefault("x-delivery-limit", queue.get("delivery_limit"))
    return BrokerQueue(
        name=queue["name"],
        arguments=arguments,
        kind=queue.get("type", ""),  # LavinMQ lists no type.
        exclusive=queue.get("exclusive") is True,
        ready=queue.get("messages_ready") or 0,
        unacked=queue.get("messages_unacknowledged") or 0,
        auto_delete=queue.get("auto_delete") is True,
        durable=queue.get("durable") is not False,
        declared_arguments=queue["arguments"],
        has_unknown_policy=bool(queue.get("policy")) and not (named or effective),
        overdue=overdue,
        has_consumers=bool(queue.get("consumers")),
    )


def _parse_binding(binding: dict[str, Any]) -> Binding:
    return Binding(
        source=binding["source"],
        routing_key=binding["routing_key"],
        target=binding["destination"],
        to_exchange=binding["destination_type"] == "exchange",
        arguments=binding["arguments"],
    )


def _alternate_exchange(exchange: dict[str, Any], policies: Policies) -> str:
    """Return the exchange that gets the unroutable messages, UNKNOWN_EXCHANGE, or ""."""
    policy = {}
    if name := exchange.get("policy"):
        policy = policies.get(name, {"alternate-exchange": UNKNOWN_EXCHANGE})
    return (policy | exchange["arguments"]).get("alternate-exchange", "")
