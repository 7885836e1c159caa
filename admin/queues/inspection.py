"""Compare the kit's queues on a broker with what they should be, without changing anything.

`setup_queues.py --check` and `kit.py smoke` both use this.
"""

import re
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import partial
from http.client import HTTPException
from typing import Any
from urllib.error import HTTPError

from pika.exceptions import ChannelClosedByBroker
from pika.spec import ACCESS_REFUSED, NOT_FOUND, RESOURCE_LOCKED

from terminal import console
from admin.queues import other_queues, policies, transit
from admin.queues.findings import FAILED, NOT_CHECKED, WARNING, Finding
from admin.queues.policies import policy_settings
from common import exchange
from common.plumbing.channels import Channel, Connection
from terminal.broker.asking import SpareChannel, reply_code
from terminal.broker.queue_arguments import main_queue
from terminal.config import ScriptSettings
from terminal.management import ManagementClient, NoApiAnswers, ask_any_api
from terminal.ownership import Declaration, Probe
from terminal.sentences.declarations import (
    ALTERNATE_ADVICE,
    WAYS_TO_KEEP,
    difference,
    differences,
    is_about_alternate_exchange,
)

TYPES_WITH_KEYS = "direct", "topic"  # The other types of exchange do not route by a binding's key.
# RabbitMQ also answers 404 for a queue that exists, if its node or its process is down.
NOT_ANSWERING = re.compile("home node|has crashed|process is stopped|due to timeout")
CREATE = "Lo que falta lo crea python setup_queues.py."
RESET = f"{WAYS_TO_KEEP} Para borrarlo todo y crearlo de nuevo: python setup_queues.py --reset."


class Inspection:
    """Compares the topology of `settings` with what the broker has.

    Its methods raise one of LOST."""

    def __init__(self, connection: Connection, settings: ScriptSettings) -> None:
        self._connection = connection
        self._settings = settings
        self._spare = SpareChannel(connection)
        self._queues = exchange.topology(settings)
        self._answers = {
            queue.name: self._spare.ask(partial(_declare_passively, queue.name))
            for queue in self._queues
        }
        self.counts = {  # only for the queues that exist
            name: answer
            for name, answer in self._answers.items()
            if not isinstance(answer, ChannelClosedByBroker)
        }
        self._listed: dict[str, dict] = {}

    @property
    def finds_no_queue(self) -> bool:
        return all(reply_code(answer) == NOT_FOUND for answer in self._answers.values())

    def declarations(self) -> list[Finding]:
        """Check that each thing exists. Declaring it again then compares its arguments."""
        name = self._settings.exchange
        kind = self._settings.exchange_type
        results = [
            self._check_declaration(
                f"el exchange {name}",
                self._spare.ask(lambda channel: channel.exchange_declare(name, passive=True)),
                partial(exchange.declare_exchange, name=name, exchange_type=kind),
            )
        ]
        for queue in self._queues:
            declare = partial(exchange.declare_queue, queue=queue)
            finding = self._check_declaration(
                f"la cola {queue.name}", self._answers[queue.name], declare
            )
            results.append(self._add_argument_differences(finding, queue))
        findings = [finding for finding in results if finding]
        refused = [finding.detail for finding in findings if finding.status == NOT_CHECKED]
        if not refused:
            return findings
        unchecked = Finding(
            NOT_CHECKED,
            "permission",
            f"este usuario no tiene permiso para comparar la definición de: {', '.join(refused)}",
            "Repite la comprobación con el usuario de los consumidores.",
        )
        return [*(finding for finding in findings if finding.status != NOT_CHECKED), unchecked]

    def _check_declaration(
        self, subject: str, answer: Any, declare: Callable[[Channel], Any]
    ) -> Finding | None:
        if not isinstance(answer, ChannelClosedByBroker):
            answer = self._spare.ask(declare)
        if not isinstance(answer, ChannelClosedByBroker):
            return None
        if answer.reply_code == ACCESS_REFUSED:
            return Finding(NOT_CHECKED, "permission", subject)
        if answer.reply_code == RESOURCE_LOCKED:
            detail = f"otro programa tiene {subject} en exclusiva"
            return Finding(FAILED, "exclusive", detail, "Cierra ese programa.")
        if answer.reply_code == NOT_FOUND and NOT_ANSWERING.search(answer.reply_text):
            detail = f"{subject} existe y no responde ({answer.reply_text})"
            return Finding(FAILED, "node", detail, "Arranca el nodo del broker que la tiene.")
        if answer.reply_code == NOT_FOUND:
            return Finding(FAILED, "missing", f"falta {subject}", CREATE)
        advice = ALTERNATE_ADVICE if is_about_alternate_exchange(answer.reply_text) else RESET
        return Finding(FAILED, "arguments", difference(answer.reply_text), advice)

    def _add_argument_differences(
        self, finding: Finding | None, queue: exchange.Queue
    ) -> Finding | None:
        if not finding or finding.code != "arguments":
            return finding
        with Probe(self._connection) as probe:
            reply_texts = probe.differences(Declaration(queue.name, arguments=queue.arguments))
        return replace(finding, detail=differences(reply_texts)) if reply_texts else finding

    def bindings_and_policies(self) -> list[Finding]:
        """Check what only the management API shows."""
        try:
            return ask_any_api(self._settings, self._check_via_management_api)
        except NoApiAnswers as failure:
            return [without_api(failure.client, failure.error)]

    def _check_via_management_api(self, client: ManagementClient, vhost: str) -> list[Finding]:
        listed = list_queues(client, vhost)
        if self.counts.keys() - listed.keys():
            raise LookupError("this API belongs to another broker")
        self._listed = listed
        settings = policy_settings(client, vhost, self._queues)
        bindings = _ExchangeBindings(client, vhost, self._settings)
        findings = self._check_bindings(bindings)
        running = running_queues(client, vhost)
        findings += [
            _build_stopped_queue_finding(name) for name in self.counts if name not in running
        ]
        version = client.request("GET", "overview").get("rabbitmq_version", "")
        findings += policies.harmful(self._queues, settings, version)
        obstacles = dict.fromkeys(self._answers.keys() - listed.keys(), transit.MISSING)
        for queue in self._queues:
            if answer := self.counts.get(queue.name):  # AMQP's count is newer than the API's
                counts = self._listed[queue.name] | {"messages_ready": answer.message_count}
                of_limits = policies.full(queue, settings[queue.name], counts)
                findings += of_limits
                if any(finding.status == FAILED for finding in of_limits):
                    obstacles[queue.name] = transit.FULL
        own = [listed[name] for name in listed if main_queue(name) in self._settings.queues]
        findings += transit.check(client, vhost, own, obstacles)
        others = other_queues.find(self._settings, bindings.queues, list(listed.values()))
        return findings + [queue.as_finding() for queue in others]

    def _check_bindings(self, bindings: _ExchangeBindings) -> list[Finding]:
        findings = []
        for name in [name for name in self._settings.queues if name in self.counts]:
            if keys := bindings.missing_keys(name):
                detail = f"{name} no está enlazada a {self._settings.exchange}"
                if keys == [""] and len(self._settings.keys_of(name)) == 1:
                    detail += ": no recibe eventos"
                else:
                    detail += f" con {named_keys(keys)}: no recibe esos eventos"
                advice = "El enlace lo crea python setup_queues.py, sin borrar nada."
                findings.append(Finding(FAILED, "binding", detail, advice))
            if keys := bindings.unexpected_keys(name):
                detail = f"{name} está enlazada también con {quoted_keys(keys)}"
                advice = (
                    f"Si {name} necesita {named_keys(keys)}, escribe todas sus claves en CONSUMERS,"
                    f" con key=[{quoted_keys([*self._settings.keys_of(name), *keys])}]. Si no,"
                    " quita lo que sobra en la página de gestión. Tras python setup_queues.py"
                    f" --reset, ya no estaría enlazada con {quoted_keys(keys)}."
                )
                findings.append(Finding(FAILED, "other_key", detail, advice))
        return findings

    def consumers(self) -> list[Finding]:
        """Warn of queues without a consumer. After bindings_and_policies(), also of stuck ones."""
        names = [queue.name for queue in self._queues if queue.bound and queue.name in self.counts]
        idle = [
            f"{name} (listos: {self.counts[name].message_count})"
            for name in names
            if not self.counts[name].consumer_count
        ]
        findings = []
        if idle:
            detail = f"ningún consumidor lee de {', '.join(idle)}"
            findings.append(Finding(WARNING, "no_consumer", detail, "Arranca los que falten."))
        for name in names:
            if self.counts[name].consumer_count:
                findings += _check_for_stuck_consumer(name, self._listed.get(name, {}))
        return findings


def _declare_passively(queue: str, channel: Channel) -> Any:
    return channel.queue_declare(queue, passive=True).method


def _build_stopped_queue_finding(name: str) -> Finding:
    detail = f"la cola {name} existe, pero está parada: no recibe ni entrega mensajes"
    advice = (
        "Arranca los nodos del broker que estén parados. Si todos están en marcha, busca la causa"
        " en su log y reinicia los que tienen la cola."
    )
    return Finding(FAILED, "stopped", detail, advice)


def _check_for_stuck_consumer(name: str, listed: dict[str, Any]) -> list[Finding]:
    unacked = listed.get("messages_unacknowledged")
    if unacked is None or (unacked and not transit.has_statistics(listed)):
        detail = f"no se sabe si el consumidor de {name} avanza: faltan sus estadísticas"
        return [Finding(NOT_CHECKED, "statistics", detail)]
    if unacked and not listed.get("message_stats", {}).get("ack_details", {}).get("rate"):
        detail = (
            f"el consumidor de {name} tiene mensajes sin ack ({unacked}) y no ha confirmado ninguno"
            " en los últimos segundos"
        )
        return [Finding(WARNING, "stuck_consumer", detail, "Mira si está atascado.")]
    return []


def list_queues(client: ManagementClient, vhost: str) -> dict[str, dict[str, Any]]:
    """Return what the management API says of each queue, by name.

    The counts are those of live_queues(), which a broker without statistics also has."""
    listed = {queue["name"]: queue for queue in client.request("GET", f"queues/{vhost}")}
    for queue in client.live_queues(vhost):
        counts = {name: queue[name] for name in transit.COUNTS if isinstance(queue.get(name), int)}
        listed.setdefault(queue["name"], queue).update(counts)
    return listed


def running_queues(client: ManagementClient, vhost: str) -> set[str]:
    """Return the queues that run. A quorum queue needs a majority of its nodes for that.

    A stopped quorum queue still answers a declaration, so AMQP does not show this."""
    return {
        queue["name"]
        for queue in client.live_queues(vhost)
        if queue.get("type") != "quorum" or len(queue["online"]) > len(queue["members"]) / 2
    }


def _find_reachable_queues(bindings: list[dict[str, Any]], source: str) -> set[str]:
    exchanges = [source]
    queues = set()
    for name in exchanges:
        for binding in bindings:
            if binding["source"] != name:
                continue
            if binding["destination_type"] == "queue":
                queues.add(binding["destination"])
            elif binding["destination"] not in exchanges:
                exchanges.append(binding["destination"])
    return queues


class _ExchangeBindings:
    """The bindings that the kit's exchange has on the broker, compared with the settings."""

    def __init__(self, client: ManagementClient, vhost: str, settings: ScriptSettings) -> None:
        listed = client.request("GET", f"bindings/{vhost}")
        self.queues = _find_reachable_queues(listed, settings.exchange)
        self._settings = settings
        self._keys: dict[str, set[str]] = {}
        if settings.exchange_type in TYPES_WITH_KEYS:
            for binding in listed:
                if (binding["source"], binding["destination_type"]) == (settings.exchange, "queue"):
                    self._keys.setdefault(binding["destination"], set()).add(binding["routing_key"])

    def missing_keys(self, queue: str) -> list[str]:
        if queue in self.queues and queue not in self._keys:
            return []  # The exchange ignores keys, or reaches the queue through another exchange.
        return [
            key for key in self._settings.keys_of(queue) if key not in self._keys.get(queue, ())
        ]

    def unexpected_keys(self, queue: str) -> list[str]:
        return sorted(self._keys.get(queue, set()).difference(self._settings.keys_of(queue)))


def bindings_of(
    client: ManagementClient, vhost: str, settings: ScriptSettings
) -> tuple[set[str], dict[str, list[str]]]:
    """Return the queues that are bound as the settings say, and each queue's other keys."""
    bindings = _ExchangeBindings(client, vhost, settings)
    bound = {queue for queue in bindings.queues if not bindings.missing_keys(queue)}
    return bound, {queue: bindings.unexpected_keys(queue) for queue in bindings.queues}


def quoted_keys(keys: Iterable[str]) -> str:
    return ", ".join(f'"{console.clean(key)}"' for key in keys)


def named_keys(keys: Sequence[str]) -> str:
    return f"{'la clave' if len(keys) == 1 else 'las claves'} {quoted_keys(keys)}"


def without_api(client: ManagementClient, error: BaseException) -> Finding:
    why, advice = why_no_api(client, error)
    detail = (
        "no se han comprobado los enlaces, las políticas ni las colas llenas, paradas o con"
        f" reintentos atascados: {why}"
    )
    return Finding(NOT_CHECKED, "no_api", detail, advice)


def why_no_api(client: ManagementClient, error: BaseException) -> tuple[str, str]:
    """Return why the management API did not tell something, as a clause, and what to do."""
    api = f"la API de gestión de {client.address}"
    advice = "Di dónde está con RABBITMQ_MANAGEMENT_URL."
    if isinstance(error, HTTPError) and error.code == 401:
        return (
            f"{api} no admite al usuario {client.user}",
            f"Dale la etiqueta management: rabbitmqctl set_user_tags {client.user} management",
        )
    if isinstance(error, OSError | HTTPException) and not isinstance(error, HTTPError):
        return f"{api} no responde", advice
    return f"{api} no da los datos de este broker", advice
