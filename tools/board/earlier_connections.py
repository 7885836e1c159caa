"""Handle the connections that were opened before the board started, and so bypass its relay.

The kit's consumers reconnect by themselves, so their connections are closed. Other programs are
left connected and named in a notice.
"""

from collections import defaultdict
from contextlib import suppress
from typing import Any
from urllib.error import HTTPError

from terminal import console
from common.exchange import DEAD_LETTER_QUEUE
from ecomarket.scripts import VIEW_SCRIPTS
from terminal.management import ManagementClient, segment
from tools.brokers.kinds.base import Broker

CLOSE_REASON = "el tablero se pone delante del broker"  # sent as an HTTP header, so ASCII only
EPHEMERAL_PREFIX = "amq.gen-"  # of a queue that is deleted with its connection


def redirect_to_relay(broker: Broker) -> str:
    """Make the kit's consumers reconnect. Return a notice that names the other programs, or "".

    Raises what ManagementClient.request() raises."""
    client = ManagementClient.for_url(broker.url, broker.management_url)
    queues_by_connection = defaultdict(set)
    for consumer in client.request("GET", "consumers"):
        if channel := consumer.get("channel_details"):
            queues_by_connection[channel["connection_name"]].add(consumer["queue"]["name"])
    others = set()
    for connection in client.request("GET", "connections"):
        if connection.get("port") != broker.public_port:
            continue  # it already passes through the relay
        if _is_safe_to_close(connection, queues_by_connection[connection["name"]]):
            path = f"connections/{segment(connection['name'])}"
            with suppress(HTTPError):  # it has just closed
                client.request("DELETE", path, headers={"X-Reason": CLOSE_REASON})
        elif _program_name(connection) not in VIEW_SCRIPTS:  # it misses nothing of those
            others.add(_program_name(connection))
    return _format_restart_notice(sorted(others))


def _is_safe_to_close(connection: dict[str, Any], queues: set[str]) -> bool:
    """Return whether this is the consuming connection of a kit script that loses nothing.

    A reader of dead letters does not reconnect, and an ephemeral queue would be deleted."""
    properties = connection.get("client_properties") or {}
    return (
        str(properties.get("connection_name")).endswith(".py")
        and "pid" in properties
        and bool(queues - {DEAD_LETTER_QUEUE})
        and not any(queue.startswith(EPHEMERAL_PREFIX) for queue in queues)
    )


def _program_name(connection: dict[str, Any]) -> str:
    properties = connection.get("client_properties") or {}
    return console.clean(
        str(properties.get("connection_name") or properties.get("product") or connection["name"])
    )


def _format_restart_notice(names: list[str]) -> str:
    if not names:
        return ""
    if len(names) == 1:
        return (
            f"{names[0]} se conectó antes que el tablero y no se ve en él: arráncalo otra vez"
            " para verlo."
        )
    return (
        "Estos programas se conectaron antes que el tablero y no se ven en él:"
        f" {', '.join(names)}. Arráncalos otra vez para verlos."
    )
