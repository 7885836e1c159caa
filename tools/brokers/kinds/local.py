"""The private node that `kit.py broker up` starts. Its data is kept from one start to the next."""

import time

from terminal import console, questions
from terminal.config import KitError
from terminal.management import PORT_OFFSET
from terminal.urls import AMQP_PORTS, BrokerUrl
from tools.brokers.control import accounts
from tools.brokers.control.node_errors import MovedData, OldData
from tools.brokers.control.probes import answers_amqp
from tools.brokers.kinds.base import Broker, NoBroker, default_guest_login
from tools.brokers.private import node as nodes
from tools.brokers.private.node import Node, local_node, refuse_stray_node
from tools.system.ports import free_port

RECLAIM_TIMEOUT_S = 10


class LocalBroker(Broker):
    kind = "node"
    is_managed = True

    def __init__(self, node: Node) -> None:
        super().__init__(node.url, node.management_url, f"nodo privado en {node.folder}")
        self.node = node
        self.public_port = node.port
        self.inner_address = "127.0.0.1", node.inner_port

    @property
    def login_to_show(self) -> tuple[str, str] | None:
        return None if self.node.class_listener.host else default_guest_login(self.url)

    def holds_public_port(self) -> bool:
        return (
            self.node.running
            and not self.node.has_released_port()
            and answers_amqp("127.0.0.1", self.public_port)
        )

    def release_port(self) -> None:
        self.node.thaw()
        self.node.release_port()

    def reclaim_port(self) -> None:
        """Wait for the node, which reclaims the port by itself when it is free."""
        if not self.node.running:
            self.node.cancel_release()
        elif not self.node.answers_within(RECLAIM_TIMEOUT_S):
            raise KitError(
                f"El broker no ha recuperado el puerto {self.public_port}: si lo tiene otro"
                " programa, ciérralo."
            )

    def start(self) -> None:
        self.node.start()
        self.update_course_accounts()
        self.restore_classroom_access()

    def stop(self) -> bool:
        return self.node.stop()

    def kill(self) -> None:
        self.node.kill()

    def freeze(self) -> None:
        self.node.freeze()

    def thaw(self) -> None:
        self.node.thaw()

    def shut_down(self) -> bool:
        self.node.stop()
        self.node.close(keep_data=True)
        console.print_line(
            f"Nodo parado; sus datos siguen en la carpeta {self.node.folder};"
            " bórrala para empezar de cero."
        )
        return True

    def update_course_accounts(self) -> None:
        try:
            accounts.update_course_accounts(self.node.ctl, bool(self.node.class_listener.host))
        except KitError as error:  # The node is of use without them.
            console.print_line(f"No se han comprobado las cuentas del curso. {error}", "warn")

    @property
    def classroom_host(self) -> str:
        return self.node.class_listener.host

    def listen_for_classroom(self, host: str) -> None:
        self.node.class_listener.listen(host)


def start_local_broker(url: str, yes: bool) -> LocalBroker:
    """Start the node. If there is none yet, create it with the login and the port of `url`.

    If RabbitMQ cannot read its data, offer to set that data aside and create a new node."""
    refuse_stray_node()
    try:
        return _start_node(local_node() or _create_node(url))
    except OldData:
        console.print_line(
            f"Los datos de {nodes.LOCAL_NODE} son de un RabbitMQ más antiguo, y el de ahora no los"
            " lee."
        )
        _move_data_to_backup(yes, needed="el RabbitMQ de antes")
    except MovedData as error:
        console.print_line(str(error))
        _move_data_to_backup(yes, needed="que el kit esté donde estaba")
    return _start_node(_create_node(url))


def _create_node(url: str) -> Node:
    """Create a node, if possible on the ports at which the scripts look for the broker."""
    configured = BrokerUrl(url)
    port = free_port(configured.port if configured.scheme == "amqp" else AMQP_PORTS["amqp"])
    management_port = free_port(port + PORT_OFFSET)
    return Node(
        nodes.LOCAL_NODE, port, management_port, user=configured.user, password=configured.password
    )


def _start_node(node: Node) -> LocalBroker:
    try:
        node.start()
    except KeyboardInterrupt, OldData:
        node.close(keep_data=True)
        raise
    return LocalBroker(node)


def _move_data_to_backup(yes: bool, needed: str) -> None:
    """Rename the node's folder, after confirmation. `needed` says what it takes to read its data.

    Quorum queues store their own path, so the data is readable only under its original name."""
    folder = nodes.LOCAL_NODE
    backup = folder.with_name(time.strftime("broker-%Y%m%d-%H%M%S"))
    if not yes and not questions.confirm(
        f"¿Apartarlos en {backup.name}, sin borrar nada, y empezar con un broker vacío?"
    ):
        raise NoBroker(
            "No se ha cambiado nada. Para empezar con un broker vacío: python kit.py"
            f" broker up --yes. Para leer esos datos hace falta {needed}."
        )
    folder.rename(backup)
    console.print_line(
        f"Quedan en {backup}; bórrala cuando no te haga falta. Para leerlos hace"
        f" falta {needed}, y que la carpeta tenga otra vez su nombre."
    )
