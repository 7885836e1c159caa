"""Which policies of the broker apply to a queue, and what harm they do to it.

A policy also changes a queue that is declared correctly (docs/facts.md, broker 29).
Source: https://www.rabbitmq.com/docs/policies
"""

import re
import time
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from admin.queues.findings import FAILED, NOT_CHECKED, Finding
from common.exchange import DEAD_LETTER_QUEUE, Queue
from terminal.management import ManagementClient

LENGTH_LIMITS = {"max-length": "messages_ready", "max-length-bytes": "message_bytes_ready"}
RISKY_KEYS = ("message-ttl", "expires", "delivery-limit", *LENGTH_LIMITS)
# A queue skips a policy that has one of these keys. They are those of capabilities/0, in RabbitMQ's
# rabbit_quorum_queue.erl and rabbit_classic_queue.erl. A key such as ha-params needs ha-mode.
_STREAM_KEYS = "max-age", "stream-max-segment-size-bytes", "initial-cluster-size"
UNSUPPORTED_KEYS = {
    "quorum": (*_STREAM_KEYS, "ha-mode", "queue-mode", "queue-master-locator"),
    "classic": (*_STREAM_KEYS, "delivery-limit", "dead-letter-strategy", "target-group-size"),
}
_QUORUM_ONLY_KEYS = ("delivery-limit", "delayed-retry-type")
STATISTICS_LAG_S = 8
POLL_S = 0.25
ADVICE = "Quita ese ajuste de la política, o cambia su patrón para que no incluya estas colas."
_OPERATOR_ADVICE = (
    "Una política de operador solo la cambia quien administra el broker, que la ve con rabbitmqctl"
    " list_operator_policies. En un broker alojado suele ser un límite del plan: cuenta con él,"
    " consulta al proveedor o usa otro broker."
)


@dataclass(frozen=True)
class Setting:
    """One key of the definition of a policy, or of an operator policy."""

    policy: str
    key: str
    value: Any
    of_operator: bool = False

    @property
    def source(self) -> str:
        return f"política {'de operador ' * self.of_operator}«{self.policy}»"

    @property
    def advice(self) -> str:
        if self.of_operator:
            return _OPERATOR_ADVICE
        return f"{ADVICE} La muestra rabbitmqctl list_policies."


def policy_settings(
    client: ManagementClient, vhost: str, queues: list[Queue]
) -> dict[str, list[Setting]]:
    """Ask the broker which policy and which operator policy each queue has; return their settings.

    The patterns do not tell: the broker skips a policy with a key that the queue's type lacks.
    They are used only for a queue that does not exist yet."""
    settings: dict[str, list[Setting]] = {queue.name: [] for queue in queues}
    listed = [queue for queue in client.live_queues(vhost) if queue["name"] in settings]
    for field, path in (("policy", "policies"), ("operator_policy", "operator-policies")):
        defined = {policy["name"]: policy for policy in client.request("GET", f"{path}/{vhost}")}
        of_operator = field == "operator_policy"
        if of_operator and defined and not any(field in queue for queue in listed):
            listed = _poll_queue_operator_policies(client, vhost, settings, defined)
        in_effect = {queue["name"]: defined.get(queue.get(field)) for queue in listed}
        for queue in queues:
            exists = queue.name in in_effect
            if (
                policy := in_effect[queue.name]
                if exists
                else _predict_queue_policy(queue, defined.values())
            ):
                settings[queue.name] += [
                    Setting(policy["name"], key, value, of_operator)
                    for key, value in policy["definition"].items()
                ]
    return settings


def _predict_queue_policy(queue: Queue, policies: Iterable[dict]) -> dict | None:
    """Return the policy that a queue will probably get when it is declared."""
    queue_type = queue.arguments["x-queue-type"]
    matching = [
        policy
        for policy in policies
        if policy["apply-to"] in ("all", "queues", f"{queue_type}_queues")
        and re.search(policy["pattern"], queue.name)
        and policy["definition"].keys().isdisjoint(UNSUPPORTED_KEYS[queue_type])
    ]
    return max(matching, key=lambda policy: policy["priority"], default=None)


def _poll_queue_operator_policies(
    client: ManagementClient, vhost: str, names: Iterable[str], operator_policies: dict[str, dict]
) -> list[dict]:
    """Return these queues from the management API, each with its operator policy.

    Older brokers report that policy seconds late. So poll for up to STATISTICS_LAG_S
    while a policy that could do harm matches a queue but is not reported for it.
    """

    def may_have_unreported_policy(queue: dict) -> bool:
        reported = operator_policies.get(queue.get("operator_policy", ""))
        return any(
            policy["definition"].keys() & RISKY_KEYS
            and re.search(policy["pattern"], queue["name"])
            and (not reported or policy["priority"] > reported["priority"])
            for policy in operator_policies.values()
        )

    ends_at = time.monotonic() + STATISTICS_LAG_S
    while True:
        listed = client.request("GET", f"queues/{vhost}?columns=name,operator_policy")
        ours = [queue for queue in listed if queue["name"] in names]
        if not any(map(may_have_unreported_policy, ours)) or time.monotonic() > ends_at:
            return ours
        time.sleep(POLL_S)


def harmful(queues: list[Queue], settings: dict[str, list[Setting]], version: str) -> list[Finding]:
    """Return a finding for each setting that deletes or delays messages wrongly."""
    affected = defaultdict(list)
    for queue in queues:
        for setting in settings[queue.name]:
            if harm := _describe_harmful_effect(queue, setting, settings[queue.name], version):
                text = f"la {setting.source} pone {setting.key} = {setting.value}"
                affected[text, harm, setting.advice].append(queue.name)
    return [
        Finding(FAILED, "policy", f"{text} en {', '.join(names)}: {harm}", advice)
        for (text, harm, advice), names in affected.items()
    ]


def suspects(settings: dict[str, list[Setting]]) -> list[str]:
    """Describe each setting that can delay, refuse or delete a message in one of the queues."""
    return sorted(
        {
            f"{setting.key} = {setting.value} ({setting.source})"
            for of_queue in settings.values()
            for setting in of_queue
            if setting.key in RISKY_KEYS
        }
    )


def advice_on_suspects(settings: dict[str, list[Setting]]) -> str:
    """Return what to do about the settings that suspects() describes."""
    risky = [each for of_queue in settings.values() for each in of_queue if each.key in RISKY_KEYS]
    return " ".join(sorted({setting.advice for setting in risky}))


def _describe_harmful_effect(
    queue: Queue, setting: Setting, all_settings: list[Setting], version: str
) -> str:
    if setting.key == "delivery-limit" and setting.value < 0 and not version.startswith("3."):
        return ""  # no limit; RabbitMQ 3 takes it literally (docs/facts.md, broker 4)
    declared = queue.arguments.get(f"x-{setting.key}")
    if setting.key in ("message-ttl", "delivery-limit") and declared and setting.value >= declared:
        return ""  # The lower of the two values applies.
    if setting.key == "message-ttl" and declared:
        return "los reintentos vuelven antes de tiempo"
    if (
        setting.key == "overflow"
        and declared
        and not _rejects_publish_when_full(queue, all_settings)
    ):
        # The queue falls back from at-least-once (docs/facts.md, broker 1).
        return "un reintento o un mensaje fallido puede perderse al pasar a otra cola"
    if setting.key in LENGTH_LIMITS and _rejects_publish_when_full(queue, all_settings):
        return ""
    if setting.key in _QUORUM_ONLY_KEYS and queue.arguments["x-queue-type"] == "classic":
        return ""
    delays_nacks = setting.key == "delayed-retry-type" and setting.value in ("all", "returned")
    if delays_nacks and queue.name == DEAD_LETTER_QUEUE:  # docs/facts.md, broker 19
        return "cada lectura oculta los mensajes fallidos durante un tiempo, sin borrarlos"
    if setting.key in RISKY_KEYS:
        has_target = "x-dead-letter-exchange" in queue.arguments and setting.key != "expires"
        return "puede sacar mensajes sin procesar" if has_target else "puede borrar mensajes"
    return ""


def _rejects_publish_when_full(queue: Queue, settings: list[Setting]) -> bool:
    """Return whether the full queue rejects new messages.

    A policy's overflow takes precedence over the argument (docs/facts.md, broker 29)."""
    of_policies = [setting.value for setting in settings if setting.key == "overflow"]
    overflow = of_policies[-1] if of_policies else queue.arguments.get("x-overflow")
    is_classic = queue.arguments["x-queue-type"] == "classic"
    return overflow == "reject-publish" or (is_classic and overflow == "reject-publish-dlx")


def full(queue: Queue, settings: list[Setting], counts: dict[str, Any]) -> list[Finding]:
    """Return a finding if the queue is at a length limit and so refuses messages, or may be."""
    findings = []
    for setting in settings:
        if setting.key not in LENGTH_LIMITS or not _rejects_publish_when_full(queue, settings):
            continue
        length = counts.get(LENGTH_LIMITS[setting.key])
        limit = f"{setting.key} = {setting.value}, de la {setting.source}"
        if length is None and counts.get("messages_ready"):
            detail = f"sin estadísticas no se sabe si {queue.name} está llena ({limit})"
            findings.append(Finding(NOT_CHECKED, "statistics", detail))
        elif (length or 0) >= setting.value:
            detail = f"{queue.name} está llena ({limit}) y no admite más mensajes"
            raise_limit = "sube ese límite en la política, si administras el broker"
            if setting.of_operator:
                raise_limit = "pide a quien administra el broker que suba ese límite"
            advice = f"Arranca su consumidor, o {raise_limit}."
            findings.append(Finding(FAILED, "full", detail, advice))
    return findings
