"""Check, for `kit.py doctor`, whether the scripts can work on a broker. No change is left."""

import uuid
from contextlib import suppress
from functools import partial
from operator import itemgetter
from typing import Any

from pika.exceptions import ChannelClosedByBroker
from pika.spec import ACCESS_REFUSED, NOT_FOUND
from pika.spec import Connection as Alarm

from admin.queues.findings import FAILED, NOT_CHECKED, OK, WARNING, Finding
from admin.queues.inspection import Inspection
from common import exchange
from common.connection import CLOSE_TIMEOUT_S, connect, open_connection
from common.plumbing.channels import Connection
from common.plumbing.pika_patches import closing_reason
from common.plumbing.refusals import LOST
from common.plumbing.waiting import breakable
from terminal.broker.asking import ask
from terminal.broker.class_vhost import at_home, in_class
from terminal.broker.safe_deletion import delete_queues
from terminal.config import KitError, ScriptSettings
from terminal.management import API_ERRORS, ManagementClient
from terminal.sentences.problems import sentence
from tools.system.wait import wait_until

ANSWER_TIMEOUT_S = 10
TRIAL_EXPIRES_MS = 60_000  # The broker deletes the trial queue of a doctor that was killed.
ALARMS = {
    "memory": ("memoria", "Libera memoria en el broker, o sube vm_memory_high_watermark."),
    "disk": ("disco", "Libera espacio en el disco del broker, o baja disk_free_limit."),
}
NO_ALARM = "el broker no tiene ninguna alarma de memoria ni de disco"
WATCH_THE_DISK = (
    "Funciona, pero no avisará si el disco se llena: vigílalo tú. Suele deberse a"
    " un espacio, un acento, un paréntesis o un apóstrofo en la ruta de sus datos."
)
WAIT_FOR_STATISTICS = "Si acaba de arrancar, repite el comando en unos segundos."
NO_CONFLICT = "ninguna cola del broker choca con estos ajustes"
HOW_TO_DECLARE = (  # The broker tells only the program that it refuses.
    "Si tu programa recibe un 406 al declarar {exchange}, decláralo como el kit: {kind}, durable"
    " y sin alternate-exchange."
)
CODES_FIXED_BY_CONSUMERS = "missing", "binding"  # each consumer declares and binds what it needs


def check_alarm(settings: ScriptSettings, url: str) -> Finding:
    """Check whether the broker has a memory or disk alarm.

    A broker reports alarms only to publishers, so this sends a message that no queue receives."""
    answers: list[object] = []
    with suppress(*LOST):
        connection = breakable(partial(open_connection, url, settings.ca_file))
        try:
            connection.add_on_connection_blocked_callback(lambda _, of: answers.append(of.method))
            channel = connection.channel()
            channel.confirm_delivery(lambda frame: answers.append(frame.method))
            # An alarm stops the broker before it reads the body, so there must be one.
            channel.basic_publish("", f"kit-doctor-{uuid.uuid4().hex}", b"?")
            wait_until(lambda: answers or not channel.is_open, ANSWER_TIMEOUT_S)
            # The broker checks the permission only after it has read the whole message.
            if (refusal := closing_reason(channel)) and refusal.reply_code == ACCESS_REFUSED:
                answers.append(refusal)
        finally:
            connection.close(CLOSE_TIMEOUT_S)
    if blocked := next((answer for answer in answers if isinstance(answer, Alarm.Blocked)), None):
        return diagnose_alarm(str(blocked.reason))
    if answers:
        return _report_no_alarm(ManagementClient.for_settings(settings, url))
    detail = "el broker no contesta a un mensaje de prueba"
    return Finding(FAILED, "timeout", detail, "Mira por qué con python kit.py smoke.")


def _report_no_alarm(client: ManagementClient) -> Finding:
    """Ask the API whether the nodes watch their disks. One that does not has no disk alarm."""
    disk_not_checked = Finding(OK, "", f"{NO_ALARM}; no se ha comprobado si vigila su disco")
    try:
        findings = check_disk_monitors(client.request("GET", "nodes"))
    except API_ERRORS:  # A student's account, for example, may not list the nodes.
        return disk_not_checked
    if not findings:
        return Finding(OK, "", NO_ALARM)
    return next((finding for finding in findings if finding.status == WARNING), disk_not_checked)


def check_disk_monitors(nodes: list[dict[str, Any]]) -> list[Finding]:
    """Return a finding for each running node of the API's list that may not watch its disk.

    A node without a monitor reports no free space, and yet no alarm (docs/facts.md, broker 53)."""
    findings = []
    for node in filter(itemgetter("running"), nodes):
        if not node.get("mem_used"):
            detail = f"no se sabe si el nodo {node['name']} vigila su disco: no da estadísticas"
            findings.append(Finding(NOT_CHECKED, "disk", detail, WAIT_FOR_STATISTICS))
        elif not node.get("disk_free") and not node.get("disk_free_alarm"):
            detail = f"el nodo {node['name']} no vigila su disco"
            findings.append(Finding(WARNING, "disk", detail, WATCH_THE_DISK))
    return findings


def diagnose_alarm(reason: str) -> Finding:
    """Explain the reason with which the broker blocked a connection, such as "low on disk"."""
    active = [words for resource, words in ALARMS.items() if resource in reason]
    kinds = " y de ".join(kind for kind, _ in active) or "memoria o de disco"
    advice = " ".join(advice for _, advice in active) or "Mira el log del broker."
    detail = f"el broker tiene una alarma de {kinds} y no admite mensajes"
    return Finding(FAILED, "alarm", detail, advice)


def check_queues(settings: ScriptSettings) -> list[Finding]:
    """Return what is wrong with those of the kit's queues that exist, and what is not known."""
    if in_class(settings):  # its consumers keep their failed events in the student's own vhost
        settings = at_home(settings)
    try:
        with connect(settings) as connection:
            inspection = Inspection(connection, settings)
            findings = [*inspection.declarations(), *inspection.bindings_and_policies()]
    except KitError as problem:
        return [Finding(NOT_CHECKED, "lost", "no se han comprobado las colas", sentence(problem))]
    findings = [finding for finding in findings if finding.code not in CODES_FIXED_BY_CONSUMERS]
    if any(finding.status in (FAILED, NOT_CHECKED) for finding in findings):
        return findings
    advice = HOW_TO_DECLARE.format(exchange=settings.exchange, kind=settings.exchange_type)
    return [Finding(OK, "", NO_CONFLICT, advice), *findings]


def check_queue_creation(settings: ScriptSettings) -> Finding:
    """Check that a consumer could create its queues and use the exchange.

    The check declares a retry queue with a unique name, and deletes it afterwards.
    """
    if in_class(settings):
        settings = at_home(settings)
    target = f"{settings.queues[0]}.doctor-{uuid.uuid4().hex[:8]}"
    delay_s = settings.retry_delays[0]
    name = exchange.retry_queue(target, delay_s)
    arguments = exchange.retry_arguments(settings, target, delay_s)
    arguments["x-expires"] = TRIAL_EXPIRES_MS
    try:
        with connect(settings) as connection:
            connection.channel().queue_declare(name, durable=True, arguments=arguments)
            try:
                _check_exchange_permissions(connection, settings.exchange, name)
            finally:
                delete_queues(connection, [name])
    except KitError as problem:
        # A user may be allowed to use exactly the kit's names, or only to consume.
        status = NOT_CHECKED if problem.code == "permission" else FAILED
        return Finding(status, "trial", "no se pudo usar una cola de prueba", sentence(problem))
    return Finding(OK, "", "el broker crea una cola de reintento de prueba, que ya está borrada")


def _check_exchange_permissions(connection: Connection, name: str, unused_key: str) -> None:
    """Raise ChannelClosedByBroker unless the user may write to and read from the exchange.

    The check removes a binding that does not exist, which needs both permissions.
    """
    answer = ask(connection, lambda channel: channel.exchange_unbind(name, name, unused_key))
    if isinstance(answer, ChannelClosedByBroker) and answer.reply_code != NOT_FOUND:
        raise answer
