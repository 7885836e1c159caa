"""The programs that connected to the broker before the board stood in front of it.

What passes on such a connection is on no board. The kit's consumers connect again by themselves, so
theirs is closed; all others are left alone and named.
"""

import base64
import urllib.request
from collections import defaultdict
from contextlib import suppress
from typing import Any
from urllib.error import HTTPError
from urllib.parse import quote, unquote, urlsplit

from terminal import console
from common.exchange import DEAD_LETTER_QUEUE
from terminal.views.management import TIMEOUT_S, ask

REASON = "el tablero se pone delante del broker"  # ASCII: a consumer prints it
VIEWS = {"setup_queues.py", "dead_letter_consumer.py"}  # nothing of theirs is missed on the board
EPHEMERAL = "amq.gen-"  # a queue that is deleted with its connection


class Earlier:
    """url, management_url: of the broker. port: where those programs have connected to it."""

    def __init__(self, url: str, management_url: str, port: int) -> None:
        parts = urlsplit(url)
        self._login = unquote(parts.username or "guest"), unquote(parts.password or "guest")
        self._management_url, self._port = management_url, port

    def bring_in(self) -> str:
        """Let the kit's consumers connect again; return a sentence that names the others, "" if
        there are none. Raises OSError, and what else urllib raises."""
        consumed = defaultdict(set)  # queues by connection
        for consumer in self._ask("consumers"):
            if consumer.get("channel_details"):
                consumed[consumer["channel_details"]["connection_name"]].add(
                    consumer["queue"]["name"]
                )
        others = set()
        for connection in self._ask("connections"):
            if connection.get("port") != self._port:
                continue  # it passes through the board
            if _connects_again(connection, consumed[connection["name"]]):
                self._close(connection["name"])
            elif _name_of(connection) not in VIEWS:
                others.add(_name_of(connection))
        return _sentence(sorted(others))

    def _ask(self, what: str) -> Any:
        return ask("GET", self._management_url, *self._login, what)

    def _close(self, name: str) -> None:
        credentials = base64.b64encode(":".join(self._login).encode()).decode()
        request = urllib.request.Request(
            f"{self._management_url}/api/connections/{quote(name, safe='')}",
            method="DELETE",
            headers={"Authorization": f"Basic {credentials}", "X-Reason": REASON},
        )
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with suppress(HTTPError):  # it has just ended by itself
            direct.open(request, timeout=TIMEOUT_S).close()


def _connects_again(connection: dict[str, Any], consumed: set[str]) -> bool:
    """Whether it is the one on which a consumer of the kit consumes. Not the look at the dead
    letters, which does it once, nor a consumer whose queue would go with the connection."""
    program = connection.get("client_properties") or {}
    return (
        str(program.get("connection_name")).endswith(".py")
        and "pid" in program
        and bool(consumed - {DEAD_LETTER_QUEUE})
        and not any(queue.startswith(EPHEMERAL) for queue in consumed)
    )


def _name_of(connection: dict[str, Any]) -> str:
    program = connection.get("client_properties") or {}
    return console.clean(
        str(program.get("connection_name") or program.get("product") or connection["name"])
    )


def _sentence(names: list[str]) -> str:
    if not names:
        return ""
    if len(names) == 1:
        return (
            f"{names[0]} se conectó antes que el tablero y no se ve en él: arráncalo otra vez"
            " para verlo."
        )
    return (
        f"Estos programas se conectaron antes que el tablero y no se ven en él:"
        f" {', '.join(names)}. Arráncalos otra vez para verlos."
    )
