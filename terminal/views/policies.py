"""Which policies of the broker apply to a queue, and what harm they do to it.

A policy also changes a queue that is declared correctly (docs/facts.md, broker 29).
Source: https://www.rabbitmq.com/docs/policies
"""

import re
from collections import defaultdict
from dataclasses import dataclass
from typing import Any

from common.exchange import Queue
from terminal.views.findings import FAILED, Finding

LENGTH_LIMITS = {"max-length": "messages_ready", "max-length-bytes": "message_bytes_ready"}
RISKY_KEYS = ("message-ttl", "expires", "delivery-limit", *LENGTH_LIMITS)
ADVICE = (
    "Quita ese ajuste de la política, o cambia su patrón para que no incluya estas colas"
    " (rabbitmqctl list_policies la muestra)."
)


@dataclass(frozen=True)
class Setting:
    """One key of a policy's definition."""

    policy: str
    key: str
    value: Any


def settings_for(queue: Queue, policies: list[dict]) -> list[Setting]:
    """Return the settings of the matching policy with the highest priority.

    They are worked out here because the management API shows them on a queue seconds late."""
    kinds = ("all", "queues", f"{queue.arguments['x-queue-type']}_queues")
    matching = [
        policy
        for policy in policies
        if policy["apply-to"] in kinds and re.search(policy["pattern"], queue.name)
    ]
    highest = max((policy["priority"] for policy in matching), default=0)
    # Between equal priorities the broker's choice is not defined, so all of them count.
    return [
        Setting(policy["name"], key, value)
        for policy in matching
        if policy["priority"] == highest
        for key, value in policy["definition"].items()
    ]


def harmful(queues: list[Queue], settings: dict[str, list[Setting]], version: str) -> list[Finding]:
    """Return a finding for each setting that deletes or delays messages wrongly."""
    affected = defaultdict(list)
    for queue in queues:
        for setting in settings[queue.name]:
            if harm := _harm(queue, setting, settings[queue.name], version):
                affected[setting.policy, f"{setting.key} = {setting.value}", harm].append(
                    queue.name
                )
    return [
        Finding(
            FAILED,
            "policy",
            f"la política «{policy}» pone {text} en {', '.join(names)}: {harm}",
            ADVICE,
        )
        for (policy, text, harm), names in affected.items()
    ]


def suspects(settings: dict[str, list[Setting]]) -> list[str]:
    """Describe each setting that can delay, refuse or delete a message in one of the queues."""
    return sorted(
        {
            f"{setting.key} = {setting.value} (política «{setting.policy}»)"
            for of_queue in settings.values()
            for setting in of_queue
            if setting.key in RISKY_KEYS
        }
    )


def _harm(queue: Queue, setting: Setting, all_settings: list[Setting], version: str) -> str:
    if setting.key == "delivery-limit" and setting.value < 0 and not version.startswith("3."):
        return ""  # no limit; RabbitMQ 3 takes it literally (docs/facts.md, broker 4)
    own = queue.arguments.get(f"x-{setting.key}")
    if setting.key in ("message-ttl", "delivery-limit") and own and setting.value >= own:
        return ""  # the lower of the two counts
    if setting.key == "message-ttl" and own:
        return "los reintentos vuelven antes de tiempo"
    if setting.key in LENGTH_LIMITS and _refuses_when_full(queue, all_settings):
        return ""
    if setting.key == "delivery-limit" and queue.arguments["x-queue-type"] == "classic":
        return ""
    if setting.key in RISKY_KEYS:
        has_target = "x-dead-letter-exchange" in queue.arguments and setting.key != "expires"
        return "puede sacar mensajes sin procesar" if has_target else "puede borrar mensajes"
    return ""


def _refuses_when_full(queue: Queue, settings: list[Setting]) -> bool:
    of_policy = next((setting.value for setting in settings if setting.key == "overflow"), "")
    return str(queue.arguments.get("x-overflow") or of_policy).startswith("reject-publish")


def full(queue: Queue, settings: list[Setting], counts: dict[str, Any]) -> list[Finding]:
    """Return a finding if the queue is at a length limit, so that it refuses what is published."""
    return [
        Finding(
            FAILED,
            "full",
            f"{queue.name} está llena ({setting.key} = {setting.value}, de la política"
            f" «{setting.policy}») y no admite más mensajes",
            "Arranca su consumidor, o sube ese límite en la política.",
        )
        for setting in settings
        if setting.key in LENGTH_LIMITS
        and _refuses_when_full(queue, settings)
        and (counts.get(LENGTH_LIMITS[setting.key]) or 0) >= setting.value
    ]
