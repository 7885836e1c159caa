"""Choose the broker of a class, and open or close it to the students' computers."""

import re
import sys
from dataclasses import dataclass
from urllib.parse import urlsplit

from terminal import config, console
from terminal.config import KitError, ScriptSettings
from terminal.exit_codes import EXIT_CHECK_FAILED
from terminal.urls import LOCAL_HOSTS, BrokerUrl, endpoints, url_host
from terminal.usage import wrong_usage
from tools.brokers import lifecycle
from tools.brokers.control.accounts import GUEST_HASH_PARAMETER
from tools.brokers.control.health import is_broker_answering
from tools.brokers.control.management import AdminClient
from tools.brokers.discovery import Source, find_broker
from tools.brokers.kinds import compose
from tools.brokers.kinds.base import Broker, NoBroker
from tools.brokers.kinds.compose import ComposeBroker
from tools.brokers.kinds.external import ExternalBroker
from tools.brokers.kinds.local import LocalBroker, start_local_broker
from tools.brokers.private.node import local_node
from tools.classroom.network import choose_host_for_students
from tools.classroom.passwords import generate_password
from tools.classroom.store import Classroom
from tools.system import dotenv_file
from tools.system.ports import can_connect


@dataclass(frozen=True)
class ClassroomBroker:
    """A broker, and the host name or address at which the students reach it."""

    broker: Broker
    host: str

    @property
    def amqp_url(self) -> str:
        """The students' AMQP URL, without a login or a virtual host."""
        url = BrokerUrl(self.broker.url)
        return f"{url.scheme}://{url_host(self.host)}:{url.port}"

    @property
    def management_url(self) -> str:
        """The address of the management UI for the students."""
        parts = urlsplit(self.broker.management_url)
        if parts.hostname not in LOCAL_HOSTS:
            return self.broker.management_url
        port = f":{parts.port}" if parts.port else ""
        return f"{parts.scheme}://{url_host(self.host)}{port}"

    def open_to_students(self, administrator: AdminClient) -> None:
        """Accept connections from the students' computers. Raises KitError."""
        login = BrokerUrl(self.broker.url)
        # Behind Docker's port mapping the broker cannot tell local clients from remote ones, so
        # guest's well-known password would work from the whole network.
        if isinstance(self.broker, ComposeBroker) and login.user == login.password == "guest":
            change_guest_password(administrator)
        self.broker.listen_for_classroom(self.host)

    def close_to_students(self) -> None:
        """Accept connections from this computer only. Raises KitError."""
        self.broker.listen_for_classroom("")


def prepare_broker(
    existing: Classroom | None,
    settings: ScriptSettings,
    has_url_flag: bool,
    host: str | None,
    yes: bool,
) -> tuple[ClassroomBroker, bool]:
    """Return the broker for `classroom up`, and whether it runs only for the class.

    An existing class keeps its broker. A new one uses the broker of --url, or of a RABBITMQ_URL
    on another computer, or else that of `kit.py broker up`. Raises KitError.
    """
    wants_external = has_url_flag or not BrokerUrl(settings.urls[0]).is_local
    if not existing and wants_external:
        return _check_reachable(_require_external_broker(settings, host)), False
    if existing and existing.where == ExternalBroker.kind:
        if wants_external or find_broker([Source.SETTINGS], settings):
            return _check_reachable(_refresh_external_broker_host(existing, settings, host)), False
        # It was a broker on this computer that has been stopped. Continue with the kit's own.
        is_for_class = find_broker() is None
    elif existing and has_url_flag:
        raise KitError(
            f"Ya hay una clase en {existing.host_and_port}: quítala antes con"
            " python kit.py classroom down."
        )
    else:
        is_for_class = existing.started if existing else find_broker() is None
    return _ensure_local_broker(existing, settings, host, yes), is_for_class


def require_running_broker(classroom: Classroom, settings: ScriptSettings) -> ClassroomBroker:
    """Return the running broker of an existing class. Raises NoBroker or KitError."""
    if classroom.where == ExternalBroker.kind:
        return _require_same_external_broker(classroom, settings, classroom.host)
    is_compose = classroom.where == ComposeBroker.kind  # it may have been started by hand
    broker = ComposeBroker() if is_compose else find_broker([Source.LOCAL])
    if not broker or not is_broker_answering(broker.url):
        raise NoBroker(
            "El broker de la clase está parado: arráncalo con python kit.py classroom up"
            " y repite el comando."
        )
    return ClassroomBroker(broker, classroom.host)


def change_guest_password(administrator: AdminClient) -> None:
    """Give guest a random password, and write it to `.env` for the scripts."""
    password = generate_password()
    url = BrokerUrl(config.load().urls[0]).with_login("guest", password)
    file = config.ROOT / ".env"
    # Write the file first: a password that only the broker has could not be recovered.
    dotenv_file.write(file, {"RABBITMQ_PASSWORD": password, "RABBITMQ_URL": url})
    administrator.request("PUT", "users/guest", {"password": password, "tags": "administrator"})
    console.print_line(
        f"El usuario guest tiene ahora otra contraseña, que está en {file}: los"
        " scripts de esta carpeta la usan solos."
    )
    # This records that no person chose the password, for when the class has ended.
    guest = AdminClient(url, administrator.address, config.load())
    password_hash = guest.request("GET", "users/guest")["password_hash"]
    guest.request("PUT", f"global-parameters/{GUEST_HASH_PARAMETER}", {"value": password_hash})


def _ensure_local_broker(
    existing: Classroom | None, settings: ScriptSettings, host: str | None, yes: bool
) -> ClassroomBroker:
    """Return the broker of `kit.py broker up`, and start it if necessary."""
    chosen = choose_host_for_students(host, existing.host if existing else "")
    node = local_node()
    # A class on the private node stays there, even if Docker is available by now.
    if node and (node.running or (existing and existing.where == LocalBroker.kind)):
        return ClassroomBroker(start_local_broker(node.url, yes), chosen)
    broker = find_broker()
    if broker and not broker.is_managed and _is_kit_compose_broker(broker):
        return ClassroomBroker(ComposeBroker(), chosen)
    # The caller asks about a broker that the kit did not start, once it knows what it would create.
    if not broker or broker.is_managed:
        broker = lifecycle.up(yes, reopens_class=False)
    if not broker:
        sys.exit(EXIT_CHECK_FAILED)
    if broker.is_managed:
        return ClassroomBroker(broker, chosen)
    return _check_reachable(_require_external_broker(settings, host))


def _is_kit_compose_broker(broker: Broker) -> bool:
    """Return whether a person has started this broker from the kit's docker-compose.yml."""
    url = BrokerUrl(broker.url)
    return url.is_local and url.port == compose.AMQP_PORT and compose.has_running_container()


def _require_external_broker(settings: ScriptSettings, host: str | None) -> ClassroomBroker:
    """Return the broker that the settings name. Raises NoBroker."""
    broker = find_broker([Source.SETTINGS], settings)
    if not broker:
        raise NoBroker(
            f"Ningún broker responde en {endpoints(settings.urls)}: revisa"
            " RABBITMQ_URL, o quítala para que el kit arranque uno en este equipo."
        )
    url = BrokerUrl(broker.url)
    host = host or (choose_host_for_students(None) if url.is_local else url.host)
    if not re.fullmatch(r"[\w.-]+|[\da-fA-F:]+", host):
        wrong_usage(f"--host {host} no vale: escribe el nombre o la dirección del broker")
    return ClassroomBroker(broker, host)


def _require_same_external_broker(
    classroom: Classroom, settings: ScriptSettings, host: str
) -> ClassroomBroker:
    """Return the broker that the settings name, which must be the classroom's broker.

    Raises NoBroker if it does not answer, and KitError if it is another broker.
    """
    target = _require_external_broker(settings, host)
    endpoint = endpoints([target.broker.url])
    if endpoint != classroom.reached:
        raise KitError(
            f"La clase está en {classroom.reached} y RABBITMQ_URL nombra otro broker,"
            f" {endpoint}: pon ahí el enlace de un administrador del primero."
        )
    return target


def _refresh_external_broker_host(
    classroom: Classroom, settings: ScriptSettings, host: str | None
) -> ClassroomBroker:
    """Return the classroom's external broker, with an up-to-date host for the students.

    A new host is chosen if the broker is on this computer and its address has changed.
    """
    target = _require_same_external_broker(classroom, settings, host or classroom.host)
    if host or not BrokerUrl(target.broker.url).is_local:
        return target
    if can_connect(*BrokerUrl(target.amqp_url).address):
        return target
    return ClassroomBroker(target.broker, choose_host_for_students(None))


def _check_reachable(target: ClassroomBroker) -> ClassroomBroker:
    """Raise KitError if the broker does not listen at the students' address."""
    host, port = BrokerUrl(target.amqp_url).address
    if not can_connect(host, port):
        raise KitError(
            f"El broker no escucha en {host}:{port}, adonde irán los estudiantes: ábrelo a"
            " la red (listeners.tcp.default en rabbitmq.conf, y el cortafuegos), o"
            " páralo y el kit arrancará el suyo."
        )
    return target
