"""Free the names of the kit's queues for another program, for `setup_queues.py --free` and for the
board's button. Only queues with the kit's name and arguments are deleted, and never the exchange.
A classic one may be the user's all the same, so it needs a yes.

A program that would declare them again is found through the management API, which may take a few
seconds to list a new one. Without that API, only the programs that read the queues are seen.
"""

import os
import time
from argparse import Namespace
from collections.abc import Collection

from terminal import cli, config, console
from admin.queues import status
from admin.queues.deletion import delete_queues
from admin.queues.queue_statistics import Management
from admin.queues.status import Found
from common.connection import connect
from common.plumbing.channels import Connection
from ecomarket.scripts import VIEW_SCRIPTS
from terminal.config import KitError, ScriptSettings
from terminal.management import ManagementClient, NoApiAnswers, ask_any_api
from terminal.ownership import Probe

LESSON_DELAYS_S = (1, 2, 4)
# The connection names of the kit's programs that only look, and so take no name.
VIEWS = {*VIEW_SCRIPTS, "kit.py", "kit.py board", "El tablero"}
LISTING_LAG_S = 3  # The management API may list a closed connection for this long.
POLL_S = 0.2
NO_API = (
    "Sin la API de gestión no se ven los demás programas del kit, que pueden crearlas otra vez, ni"
    " todas las colas de reintento."
)


def free_names(options: Namespace) -> int:
    """Run `setup_queues.py --free`, and return its exit code. Raises KitError."""
    settings = options.settings

    def find_queues_to_delete(connection: Connection) -> list[Found]:
        states = kit_queues(connection, settings)
        if states:
            refuse_if_in_use(settings, [state.queue.name for state in states if state.consumers])
        return states

    had_any = has_kit_queues(settings)
    if had_any and (code := delete_queues(options, find_queues_to_delete, fit_kit=True)):
        return code
    console.print_notice(outcome(settings, had_any))
    return cli.EXIT_OK


def with_kit_names(
    connection: Connection, settings: ScriptSettings, surely: bool = True
) -> list[Found]:
    """Return the existing queues that have the kit's names, with the retry queues of any delay.

    The usual delays are tried by name, in case the management API does not answer. Without
    `surely` it is faster, but the counts will not do for a deletion."""
    default = map(float, config.DEFAULTS["RETRY_DELAYS"].split(","))
    wider = settings.with_more_delays(*default, *LESSON_DELAYS_S)
    states = status.look(connection, wider, Management(settings), surely)
    return [state for state in states if state.ready is not None]


def kit_queues(
    connection: Connection, settings: ScriptSettings, surely: bool = True
) -> list[Found]:
    """Return the existing queues that have the kit's names and arguments."""
    states = with_kit_names(connection, settings, surely)
    with Probe(connection) as probe:
        return [state for state in states if probe.may_be_kits(settings, state.queue.name)]


def has_kit_queues(settings: ScriptSettings) -> bool:
    with connect(settings) as connection:
        return bool(kit_queues(connection, settings, surely=False))


def refuse_if_in_use(
    settings: ScriptSettings, consumed: Collection[str], own_pids: Collection[int] = ()
) -> None:
    """Raise KitError if a running program would lose its queue, or would declare it again.

    `consumed` are the queues that have consumers. The caller stops `own_pids` itself."""
    if consumed:
        raise KitError(
            f"No se borra nada: hay programas que leen de {', '.join(consumed)}, y los del kit"
            " crean sus colas otra vez. Detenlos y repítelo."
        )
    ends_at = time.monotonic() + LISTING_LAG_S
    while programs := _declaring_programs(settings, own_pids):
        if time.monotonic() > ends_at:
            raise KitError(
                "No se borra nada: siguen en marcha programas que pueden crear otra vez las colas"
                f" del kit ({', '.join(programs)}). Detenlos y repítelo."
            )
        time.sleep(POLL_S)


def _declaring_programs(
    settings: ScriptSettings, own_pids: Collection[int] = ()
) -> list[str] | None:
    """Return the connected programs that use common/, or None if the API does not tell."""

    def read_names(client: ManagementClient, vhost: str) -> list[str]:
        listed = client.request("GET", f"vhosts/{vhost}/connections")
        programs = [connection.get("client_properties") or {} for connection in listed]
        names = {
            console.clean(program.get("connection_name", ""))
            for program in programs
            if program.get("pid") not in (None, os.getpid(), *own_pids)  # common/ sends it
        }
        return sorted(names - VIEWS)

    try:
        return ask_any_api(settings, read_names)
    except NoApiAnswers:
        return None


def outcome(settings: ScriptSettings, has_deleted: bool) -> str:
    """Look again, and return what to say. Raises KitError if the kit still has a queue."""
    with connect(settings) as connection:
        names = [state.queue.name for state in with_kit_names(connection, settings, surely=False)]
        with Probe(connection) as probe:
            back = [name for name in names if probe.passes_for_kits(settings, name)]
    if back:
        raise KitError(
            f"Los nombres no están libres: un programa ha creado otra vez {', '.join(back)}."
            " Detenlo y repítelo."
        )
    sentences = ["No hay nada que liberar: este vhost no tiene colas del kit."]
    if has_deleted:
        sentences = ["Las colas están borradas: tu programa ya puede usar sus nombres."]
    if names:
        sentences.append(f"Se conserva lo que no consta como del kit: {', '.join(names)}.")
    if has_deleted and _declaring_programs(settings) is None:
        sentences.append(NO_API)
    return " ".join(sentences)
