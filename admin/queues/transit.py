"""Messages in transit: they have expired or were rejected, and have not reached the next queue.

A quorum queue keeps such a message until that queue has it (docs/facts.md, broker 51). It is
neither ready nor unacked, so only the total of the management API includes it.
"""

from typing import Any

from admin.queues.findings import FAILED, NOT_CHECKED, Finding
from common.exchange import retry_delay_s
from terminal.broker.queue_arguments import main_queue
from terminal.management import ManagementClient, segment

OVERDUE_S = 10  # A move normally takes milliseconds.
SAMPLE_S = 5  # The broker records the counts of a queue this often.
COUNTS = "messages", "messages_ready", "messages_unacknowledged"
MEANING = "En tránsito: mensajes que el broker ya debía pasar a otra cola, y aún guarda."
UNKNOWN = "Sin la API de gestión no se ha comprobado si hay reintentos atascados."
ADVICE = (
    "Repite la comprobación dentro de 3 minutos, cuando el broker lo haya intentado de nuevo. Si"
    " entonces siguen ahí, reinicia el broker, que los conserva."
)
MISSING = "Falta {queue}. Cuando exista, el broker le devolverá sus reintentos en unos 3 minutos."
FULL = "{queue} está llena. Cuando tenga sitio, el broker le devolverá sus reintentos."


def count(queue: dict[str, Any]) -> int:
    """Return how many messages are in transit in a queue, as the management API has listed it."""
    total, ready, unacked = (queue.get(name) or 0 for name in COUNTS)
    return max(0, total - ready - unacked)


def has_statistics(queue: dict[str, Any]) -> bool:
    """Return whether the broker keeps samples and rates of a queue, besides its counts."""
    return "messages_details" in queue


def count_overdue(client: ManagementClient, vhost: str, queue: dict[str, Any]) -> int:
    """Return how many have been in transit for all of OVERDUE_S. Raises the client's errors."""
    if not count(queue):
        return 0
    period = f"lengths_age={OVERDUE_S}&lengths_incr={SAMPLE_S}"
    history = client.request("GET", f"queues/{vhost}/{segment(queue['name'])}?{period}")
    series = [history.get(f"{name}_details", {}).get("samples", []) for name in COUNTS]
    newest_first = [
        queue,
        *({name: each["sample"] for name, each in zip(COUNTS, row)} for row in zip(*series)),
    ]
    in_transit = [count(sample) for sample in newest_first]
    # A busy queue always has some messages in transit, but not the same ones. There the count also
    # falls, and it stays below the number of messages that expire in a second.
    has_fallen = in_transit != sorted(in_transit, reverse=True)
    delay_s = max(1, retry_delay_s(queue["name"]) or 0)
    is_busy = any(
        count(sample) <= (sample.get("messages_ready") or 0) / delay_s for sample in newest_first
    )
    return 0 if has_fallen or is_busy else in_transit[-1]


def check(
    client: ManagementClient,
    vhost: str,
    queues: list[dict[str, Any]],
    obstacles: dict[str, str] | None = None,
) -> list[Finding]:
    """Return a finding for each retry queue among these that has overdue messages, or may have.

    `obstacles` has the consumers' queues that take no message, each as MISSING or FULL."""
    findings = []
    for queue in queues:
        name, target = queue["name"], main_queue(queue["name"])
        if not retry_delay_s(name) or not count(queue):
            continue
        advice = (obstacles or {}).get(target, ADVICE).format(queue=target)
        if not has_statistics(queue):
            detail = f"sin estadísticas no se sabe si están atascados los reintentos de {name}"
            findings.append(Finding(NOT_CHECKED, "statistics", detail, advice))
        elif overdue := count_overdue(client, vhost, queue):
            detail = (
                f"{name} tiene reintentos atascados ({overdue}): han cumplido su espera, y el"
                " broker no los devuelve a su cola"
            )
            findings.append(Finding(FAILED, "stalled", detail, advice))
    return findings
