"""What the management API says about the nodes, and about the user's permissions."""

import re
from urllib.error import HTTPError

from admin.queues.findings import FAILED, NOT_CHECKED, OK, Finding
from common import exchange
from terminal.config import ScriptSettings
from terminal.management import ManagementClient, segment
from tools.brokers.readiness import check_disk_monitors

UNAUTHORIZED = 401
DISKS_NOT_CHECKED = "sin la etiqueta monitoring, no se ha comprobado si vigilan su disco"


def check_nodes(client: ManagementClient, vhost: str) -> list[Finding]:
    """Return a finding for each node that is down, or may not watch its disk.

    Raises one of API_ERRORS."""
    try:
        nodes = client.request("GET", "nodes")
        down = {node["name"] for node in nodes if not node["running"]}
        disks = check_disk_monitors(nodes)
    except HTTPError as error:
        if error.code != UNAUTHORIZED:
            raise
        # Without the tag `monitoring`, the replicas of the quorum queues tell the same.
        queues = client.request("GET", f"queues/{segment(vhost)}")
        replicated = [queue for queue in queues if queue.get("members") and "online" in queue]
        if not replicated:
            detail = "este usuario no puede ver los nodos: le falta la etiqueta monitoring"
            return [Finding(NOT_CHECKED, "no_api", detail)]
        down = {node for queue in replicated for node in {*queue["members"]} - {*queue["online"]}}
        disks = [] if down else [Finding(OK, "", DISKS_NOT_CHECKED)]
    return [
        Finding(
            FAILED,
            "node",
            f"el nodo {name} está parado o no responde",
            "Arráncalo: si cae la mayoría de los nodos, las colas quorum dejan de funcionar.",
        )
        for name in sorted(down)
    ] + disks


def check_permissions(
    client: ManagementClient, vhost: str, settings: ScriptSettings
) -> list[Finding]:
    """Check the user's permissions on the kit's real names, which the round trip does not use.

    Raises one of API_ERRORS."""
    try:
        patterns = client.request("GET", f"permissions/{segment(vhost)}/{segment(client.user)}")
    except HTTPError as error:
        if error.code != UNAUTHORIZED:
            raise
        detail = (
            f"solo un administrador puede leer los permisos sobre {settings.exchange} y sus colas"
        )
        return [Finding(NOT_CHECKED, "no_api", detail)]
    names = [settings.exchange, *(queue.name for queue in exchange.topology(settings))]
    needed = {"configure": names, "write": [*names, "amq.default"], "read": names}
    findings = []
    for permission, resources in needed.items():
        pattern = patterns[permission] or "^$"  # to RabbitMQ, an empty pattern allows nothing
        if lacking := [name for name in resources if not re.search(pattern, name)]:
            and_others = f" y {len(lacking) - 1} más" if lacking[1:] else ""
            detail = f"al usuario le falta el permiso {permission} sobre {lacking[0]}{and_others}"
            findings.append(
                Finding(FAILED, "permission", detail, "Dáselo con rabbitmqctl set_permissions.")
            )
    return findings
