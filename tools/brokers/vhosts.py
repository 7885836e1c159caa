"""Isolate the demo on a shared broker, so that it changes nothing that others use.

The demo gets its own virtual host if the management API can create one. Otherwise it uses the
URL's virtual host, provided that none of the kit's queues exist there, or that it is a student's
own and they are empty. Afterwards the demo's queues are deleted, and a student's are declared
again.
"""

import secrets
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from terminal import config, console
from common import connection, exchange
from terminal.class_vhost import is_students_own
from terminal.cli import EXIT_NO_BROKER
from terminal.config import KitError, Settings, masked
from terminal.management import ManagementClient
from terminal.urls import BrokerUrl
from terminal.views import status
from tools.brokers.node import HTTP_TIMEOUT_S


class IsolationError(KitError):
    """The demo cannot run on this broker without touching other people's queues."""

    exit_code = EXIT_NO_BROKER


@contextmanager
def isolated_url(url: str, management_url: str, delays: str) -> Iterator[str]:
    """Yield a URL where the demo may declare, publish and delete. Raises IsolationError."""
    vhost = f"kit-demo-{secrets.token_hex(4)}"
    management = ManagementClient.for_url(url, management_url, timeout_s=HTTP_TIMEOUT_S)
    vhost_url = BrokerUrl(url).with_vhost(vhost)
    if _create(vhost_url, management, vhost):
        try:
            yield vhost_url
        finally:
            try:
                management.delete_vhost(vhost)
            except Exception:  # the broker may have stopped
                console.print_notice(
                    f"Quizá queda el vhost {vhost}: bórralo en su página de gestión."
                )
        return
    settings = config.load({"RABBITMQ_URL": url, "RETRY_DELAYS": delays})
    is_own = is_students_own(url)
    _refuse_if_used(settings, is_own)
    if is_own:
        _delete_all(settings)  # or queues that an act does not consume would collect events
    try:
        yield url
    finally:
        _delete_all(settings)
        if is_own:
            with connection.connect(settings) as opened:
                exchange.declare(opened.channel(), config.load({"RABBITMQ_URL": url}))


def _create(vhost_url: str, management: ManagementClient, vhost: str) -> bool:
    """Create the virtual host and connect to it; return whether both worked."""
    if BrokerUrl(vhost_url).scheme != "amqp":  # the client was not given RABBITMQ_CA_FILE
        return False
    try:
        management.create_vhost(vhost)
        # Connecting proves that the management API belongs to the same broker.
        with connection.connect(config.load({"RABBITMQ_URL": vhost_url})):
            return True
    except Exception:  # no management plugin, no administrator, or another program answers there
        with suppress(Exception):
            management.delete_vhost(vhost)
        return False


def _refuse_if_used(settings: Settings, is_own: bool) -> None:
    with connection.connect(settings) as opened:
        found = {
            queue.name: status.sure_depth(opened, queue.name)
            for queue in exchange.topology(settings)
        }
        used = [name for name, depth in found.items() if depth and (any(depth) or not is_own)]
        if status.has_exchange(opened) and not is_own:
            used.append(exchange.EXCHANGE)
    if used and is_own:
        raise IsolationError(
            f"En tu vhost, {used[0]} tiene eventos o un consumidor: para la demo, detén tus"
            " consumidores y vacíalo con python setup_queues.py --reset."
        )
    if used:
        raise IsolationError(
            f"En {masked(settings.urls[0])} ya existe {used[0]} y no se puede crear un vhost aparte"
            " (hace falta el plugin de gestión y un usuario administrador): la demo no toca colas"
            " ajenas. Activa el plugin o usa otro broker."
        )


def _delete_all(settings: Settings) -> None:
    with connection.connect(settings) as opened:
        channel = opened.channel()
        for queue in exchange.topology(settings):
            channel.queue_delete(queue=queue.name)
        channel.exchange_delete(exchange=exchange.EXCHANGE)
