"""Isolate the demo on a shared broker, so that it changes nothing that others use.

The demo gets its own virtual host if the management API can create one. Otherwise it uses the
URL's virtual host, provided that the kit's exchange and queues do not exist there, or that a class
gave it to this user and they are unused. Afterwards the demo's queues are deleted, and a student's
are declared again. What a killed demo left is deleted by the next one.
"""

import re
import secrets
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from http import HTTPStatus
from urllib.error import HTTPError

from terminal import config, console
from admin.queues.foreign_bindings import bound_to_exchange
from common import exchange
from common.connection import connect
from common.plumbing.channels import Connection
from terminal.broker.asking import has_exchange
from terminal.broker.class_vhost import is_given_by_a_class, refuse_in_class
from terminal.config import EXCHANGE, ConfigError, KitError, ScriptSettings
from terminal.management import ALL_PERMISSIONS, API_ERRORS, ManagementClient, segment
from terminal.urls import BrokerUrl, masked
from tools.brokers import demo_queues
from tools.brokers.demo_queues import IsolationError
from tools.brokers.private.node import HTTP_TIMEOUT_S

NAME = re.compile("kit-demo-[0-9a-f]{8}")
DESCRIPTION = "Creado por kit.py demo, que lo borra"  # it proves that a demo made the vhost
# Another demo may take a new vhost for a killed demo's, in the moment before it is locked.
MAX_CREATE_ATTEMPTS = 3
MAX_DELETE_ATTEMPTS = 3  # Only a deletion that ends in a server error is repeated.
REMOVED = "Se ha borrado lo que dejó una demo interrumpida"


@contextmanager
def isolated_url(url: str, management_url: str, delays: str) -> Iterator[str]:
    """Yield a URL where the demo may declare, publish and delete. Raises KitError."""
    settings = config.load(
        {"RABBITMQ_URL": url, "RABBITMQ_MANAGEMENT_URL": management_url, "RETRY_DELAYS": delays}
    )
    management = ManagementClient.for_url(url, management_url, timeout_s=HTTP_TIMEOUT_S)
    with ExitStack() as stack:
        yield _enter_new_vhost(stack, settings, management) or stack.enter_context(
            _vhost_of_url(settings)
        )


# ---------------------------------------------------------------- a vhost of its own


def _enter_new_vhost(
    stack: ExitStack, settings: ScriptSettings, management: ManagementClient
) -> str:
    """Return the URL of a new vhost that is deleted with `stack`, or "" if there can be none."""
    if BrokerUrl(settings.urls[0]).scheme != "amqp":  # the client was not given RABBITMQ_CA_FILE
        return ""
    for _ in range(MAX_CREATE_ATTEMPTS):
        vhost = f"kit-demo-{secrets.token_hex(4)}"
        inside = _in_vhost(settings, vhost)
        with ExitStack() as attempt:
            # This comes first: the broker finishes creating a vhost after a Ctrl-C or a timeout.
            attempt.callback(_delete_vhost, management, vhost)
            try:
                management.request("PUT", f"vhosts/{vhost}", {"description": DESCRIPTION})
            except API_ERRORS as error:
                if not (isinstance(error, TimeoutError) or _is_server_error(error)):
                    attempt.pop_all()  # There is no management API, or no administrator.
                return ""
            try:
                path = f"permissions/{vhost}/{segment(management.user)}"
                management.request("PUT", path, ALL_PERMISSIONS)
                # Connecting proves that the management API belongs to the same broker.
                attempt.enter_context(demo_queues.lock_vhost(inside))
            except (KitError, *API_ERRORS):
                continue
            stack.push(attempt.pop_all())
        _delete_abandoned_vhosts(settings, management)
        return inside.urls[0]
    return ""


def _in_vhost(settings: ScriptSettings, vhost: str) -> ScriptSettings:
    return replace(settings, urls=(BrokerUrl(settings.urls[0]).with_vhost(vhost),))


def _delete_vhost(management: ManagementClient, vhost: str) -> None:
    for _ in range(MAX_DELETE_ATTEMPTS):
        try:
            management.delete_vhost(vhost)
        except API_ERRORS as error:
            if isinstance(error, HTTPError) and error.code == HTTPStatus.NOT_FOUND:
                return
            if not _is_server_error(error):  # The broker may have stopped.
                break
        else:
            return
    console.print_notice(f"Quizá queda el vhost {vhost}: la próxima demo lo borra.")


def _is_server_error(error: Exception) -> bool:
    """Return whether the broker has failed in the middle of a request."""
    return isinstance(error, HTTPError) and error.code == HTTPStatus.INTERNAL_SERVER_ERROR


def _delete_abandoned_vhosts(settings: ScriptSettings, management: ManagementClient) -> None:
    """Delete each vhost that a demo made, in which none runs and which nobody else has used."""
    made = []
    with suppress(*API_ERRORS):
        made = [
            vhost["name"]
            for vhost in management.request("GET", "vhosts?columns=name,description")
            if NAME.fullmatch(vhost["name"]) and vhost.get("description") == DESCRIPTION
        ]
    for vhost in made:
        inside = _in_vhost(settings, vhost)
        # One that is locked, or that this user may not enter, stays.
        with suppress(KitError, *API_ERRORS), demo_queues.lock_vhost(inside):
            if _is_abandoned(inside, management, vhost):
                management.delete_vhost(vhost)
                console.print_line(f"{REMOVED}: el vhost {vhost}.")


def _is_abandoned(settings: ScriptSettings, management: ManagementClient, vhost: str) -> bool:
    with connect(settings) as connection:
        if demo_queues.is_used_by_others(connection, settings):
            return False
    of_demo = {demo_queues.LOCK_QUEUE, f"{settings.dead_letter_queue}.turn"}
    of_demo.update(queue.name for queue in exchange.topology(settings))
    return all(queue["name"] in of_demo for queue in management.request("GET", f"queues/{vhost}"))


# ---------------------------------------------------------------- the vhost of the URL


@contextmanager
def _vhost_of_url(settings: ScriptSettings) -> Iterator[str]:
    try:
        refuse_in_class(settings)
    except ConfigError as refusal:
        raise IsolationError(str(refusal)) from None
    is_students = is_given_by_a_class(settings)
    with demo_queues.lock_vhost(settings), ExitStack() as undo:
        with connect(settings) as connection:
            if demo_queues.has_marker_exchange(
                connection
            ) and demo_queues.delete_unless_used_by_others(connection, settings):
                console.print_line(f"{REMOVED}: sus colas.")
            if is_students:
                _make_room(connection, settings, undo)
            else:
                _refuse_if_anything_exists(connection, settings)
            demo_queues.declare_marker_exchange(connection)
        undo.callback(_clean_up, settings)
        yield settings.urls[0]


def _refuse_if_anything_exists(connection: Connection, settings: ScriptSettings) -> None:
    names = [state.queue.name for state in demo_queues.existing_queues(connection, settings)]
    if names or has_exchange(connection, EXCHANGE):
        raise IsolationError(
            f"En {masked(settings.urls[0])} ya existe {names[0] if names else EXCHANGE} y no se"
            " puede crear un vhost aparte (hace falta el plugin de gestión y un usuario"
            " administrador): la demo no toca colas ajenas. Usa un vhost vacío, o quita"
            " RABBITMQ_URL para que el kit arranque un broker."
        )


def _make_room(connection: Connection, settings: ScriptSettings, undo: ExitStack) -> None:
    """Delete a student's unused queues until `undo` ends, or they would collect events."""
    existing = demo_queues.existing_queues(connection, settings)
    used = [
        state.queue.name for state in existing if state.ready or state.in_transit or state.consumers
    ]
    if used:
        raise IsolationError(
            f"En tu vhost, {used[0]} tiene eventos o un consumidor: para la demo, detén tus"
            " consumidores y vacíalo con python setup_queues.py --reset --force."
        )
    others = bound_to_exchange(settings)
    if not others:
        undo.callback(_declare_as_usual, settings)
        demo_queues.delete_queues_and_exchange(connection, [state.queue.name for state in existing])
    if has_exchange(connection, EXCHANGE):
        raise IsolationError(
            f"En tu vhost, {others[0] if others else 'otra cola'} tiene un enlace con {EXCHANGE},"
            " y la demo no toca lo que no es suyo: quita ese enlace en la página de gestión, o"
            " quita RABBITMQ_URL para que el kit arranque un broker."
        )


def _clean_up(settings: ScriptSettings) -> None:
    with connect(settings) as connection:
        if not demo_queues.delete_unless_used_by_others(connection, settings):
            console.print_notice("Las colas de la demo se quedan: otro programa las ha usado.")


def _declare_as_usual(settings: ScriptSettings) -> None:
    with connect(settings) as connection:
        exchange.declare(connection.channel(), config.load({"RABBITMQ_URL": settings.urls[0]}))
