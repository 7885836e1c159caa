"""Which broker a class uses: the one of its last call; one that RABBITMQ_URL names on another
computer; else that of `kit.py broker up`, which is started if nothing runs."""

import sys
from urllib.parse import urlsplit

from terminal.config import KitError, Settings, endpoints
from terminal.urls import LOCAL_HOSTS, BrokerUrl
from tools.brokers import discovery, service
from tools.brokers.compose import Compose
from tools.brokers.discovery import NoBroker, answers
from tools.brokers.external import ExternalBroker, for_class
from tools.brokers.local import LocalBroker, allow_many_connections
from tools.brokers.node import kept_node
from tools.brokers.protocols import Room
from tools.classroom.network import chosen_host
from tools.classroom.store import Classroom
from tools.system.ports import accepts


def prepare(
    kept: Classroom | None, settings: Settings, named: bool, host: str | None, yes: bool
) -> tuple[Room, bool]:
    """The broker for `up`, and whether it was started for the class. named: the command line names
    the broker. Raises KitError."""
    is_here = urlsplit(settings.urls[0]).hostname in LOCAL_HOSTS
    is_other = kept is not None and kept.where == ExternalBroker.where
    if kept and is_other and (named or not is_here or any(map(answers, settings.urls))):
        return _reachable(_of_today(kept, settings, host)), False
    if kept and named:
        raise KitError(
            f"Ya hay una clase en {kept.server}: quítala antes con python kit.py classroom down."
        )
    if not kept and (named or not is_here):
        return _reachable(for_class(settings, host)), False
    started = kept.started if kept and not is_other else service.running_broker() is None
    return _on_this_computer(kept, settings, host, yes), started


def _of_today(kept: Classroom, settings: Settings, host: str | None) -> ExternalBroker:
    """At another address, if the network has given this computer another one."""
    room = _of_class(kept, settings, host)
    if (
        not host
        and BrokerUrl(room.url).host in LOCAL_HOSTS
        and not accepts(*BrokerUrl(room.address).address)
    ):
        return _of_class(kept, settings, chosen_host(None))
    return room


def _on_this_computer(
    kept: Classroom | None, settings: Settings, host: str | None, yes: bool
) -> Room:
    """The broker that runs, or a new one, as `kit.py broker up` finds it. Raises KitError."""
    chosen = chosen_host(host, kept.host if kept else "")
    allow_many_connections()
    node = kept_node()
    if node and node.running:
        node.start()  # it may be frozen
        return LocalBroker(node, chosen)
    if node and kept and kept.where == LocalBroker.where:
        return LocalBroker(service.start(node, node.url, yes), chosen)
    if code := service.up(yes):
        sys.exit(code)
    node = kept_node()
    if node and node.running:
        return LocalBroker(node, chosen)
    if discovery.COMPOSE_MARK.exists():
        return Compose(chosen)
    return _reachable(for_class(settings, host))


def _reachable(room: ExternalBroker) -> ExternalBroker:
    """Raise KitError if the students would meet a closed port."""
    host, port = BrokerUrl(room.address).address
    if not accepts(host, port):
        raise KitError(
            f"El broker no escucha en {host}:{port}, adonde irán los alumnos: ábrelo a"
            " la red (listeners.tcp.default en rabbitmq.conf, y el cortafuegos), o"
            " páralo y el kit arrancará el suyo."
        )
    return room


def running(kept: Classroom, settings: Settings) -> Room:
    """The broker of a class that there is. Raises KitError."""
    if kept.where == ExternalBroker.where:
        return _of_class(kept, settings)
    node = kept_node()
    room: Room | None = None
    if kept.where == Compose.where:
        room = Compose(kept.host)
    elif node and node.running:
        room = LocalBroker(node, kept.host)
    if not room or not answers(room.url):
        raise NoBroker(
            "El broker de la clase está parado: arráncalo con python kit.py classroom up"
            " y repite la orden."
        )
    return room


def _of_class(kept: Classroom, settings: Settings, host: str | None = None) -> ExternalBroker:
    """RABBITMQ_URL may name another broker by now."""
    room = for_class(settings, host or kept.host)
    if endpoints([room.url]) != kept.reached:
        raise KitError(
            f"La clase está en {kept.reached} y RABBITMQ_URL nombra otro broker,"
            f" {endpoints([room.url])}: pon ahí el enlace de un administrador del"
            " primero."
        )
    return room
