"""`kit.py broker up|down|status`: a broker that stays up for the terminals of the class."""

import os
import time
from urllib.parse import unquote, urlsplit

from terminal import cli, config, console
from terminal.urls import BrokerUrl
from tools.brokers import discovery
from tools.brokers.compose import Compose
from tools.brokers.discovery import (
    AMQP_PORT,
    STARTING,
    Broker,
    NoBroker,
    answers,
    compose_broker,
    compose_port,
    compose_up,
    configured_url,
    display_url,
    is_required,
    management_of,
    require_server,
    with_placeholder,
)
from tools.brokers.external import ExternalBroker, behind_the_last_board
from tools.brokers.local import LocalBroker
from tools.brokers.node import KEPT_NODE, Node, OldData, kept_node
from tools.brokers.probes import answers_amqp, broker_property
from tools.brokers.protocols import Behind
from tools.system.ports import free_port

FOREIGN = "uno que el kit no arrancó"
THAW_S = 10


def up(yes: bool) -> int:
    """Start a broker and leave it running."""
    node = kept_node()
    if node and node.running:
        node.thaw()  # a board that was killed may have left it frozen, or just now without its port
        node.answers_within(THAW_S)
    running = running_broker()
    if running:
        if running.description == FOREIGN and not may_use(running, yes):
            return cli.EXIT_CHECK_FAILED
        console.print_line("Ya hay un broker en marcha; no se cambia nada.")
        return _describe(running)
    configured = configured_url()
    if urlsplit(configured).hostname not in config.LOCAL_HOSTS:
        raise NoBroker(
            f"RABBITMQ_URL apunta a {config.masked(configured)}, que no responde y que"
            " desde aquí no se puede arrancar: arráncalo en ese equipo o quita"
            " RABBITMQ_URL."
        )
    if compose_up():
        discovery.COMPOSE_MARK.parent.mkdir(exist_ok=True)
        discovery.COMPOSE_MARK.touch()
        return _describe(compose_broker())
    require_server(yes)
    console.print_line(STARTING)
    node = start(kept_node() or _new_kept_node(configured), configured, yes)
    return _describe(LocalBroker(node).broker)


def start(node: Node, url: str, yes: bool) -> Node:
    """Start the kept node. If an older RabbitMQ wrote its data, a new one takes its place, with the
    user and the port of `url`."""
    try:
        return _started(node)
    except OldData:
        _set_aside(yes)
        return _started(_new_kept_node(url))


def may_use(broker: Broker, yes: bool) -> bool:
    """Say whose the broker may be that was found; at a terminal, ask."""
    host, port = BrokerUrl(broker.url).address
    name = broker_property(host, port, "cluster_name")
    console.print_line(
        f"En {host}:{port} hay un broker que este kit no arrancó"
        f"{f', {console.clean(name)}' * bool(name)}. Puede ser un servicio de este"
        " equipo, un contenedor de Docker o el de otro proyecto."
    )
    if yes or not cli.at_terminal():
        console.print_line("Los scripts lo usarán y crearán en él sus colas.")
        return True
    if cli.confirm("Los scripts crearán en él sus colas. ¿Usarlo?"):
        return True
    console.print_line(
        "No se usa. Detenlo y repite la orden; o pon otro puerto en .env, como"
        " RABBITMQ_URL=amqp://guest:guest@127.0.0.1:5673/%2F, y el kit arrancará ahí"
        " el suyo, si RabbitMQ está instalado en este equipo."
    )
    return False


def started() -> LocalBroker | Compose | None:
    """The broker that `up` has started and nobody has stopped. It may be frozen."""
    node = kept_node()
    if node and node.running:
        return LocalBroker(node)
    return Compose() if discovery.COMPOSE_MARK.exists() else None


def is_up() -> bool:
    return started() is not None


def down(yes: bool) -> int:
    """Stop the broker that `up` started, and no other."""
    if own := started():
        return cli.EXIT_OK if own.shut_down() else cli.EXIT_CHECK_FAILED
    if node := kept_node():
        node.close(keep_data=True)  # its epmd outlives a node that was killed
    console.print_line("No hay nada que parar: ningún broker de kit.py broker up está en marcha.")
    return cli.EXIT_OK


def status(yes: bool) -> int:
    """Print whether a broker answers; the exit code is 0 or 69."""
    running = running_broker()
    if running:
        return _describe(running)
    console.print_line(
        f"Ningún broker responde en {config.masked(configured_url())}."
        " Arráncalo con python kit.py broker up o revisa RABBITMQ_URL."
    )
    return cli.EXIT_NO_BROKER


def running_broker() -> Broker | None:
    url, node = configured_url(), kept_node()  # the settings first: they may be wrong
    if node and node.running and answers(node.url):
        return LocalBroker(node).broker
    if discovery.COMPOSE_MARK.exists() and answers(compose_broker().url):
        return compose_broker()
    if answers(url):
        description = "el de RABBITMQ_URL" if is_required(url) else FOREIGN
        return Broker(url, management_of(url), description)
    return None


def for_board(yes: bool) -> Behind:
    """The broker that runs. Raises NoBroker."""
    node = kept_node()
    if node and node.running and not _scripts_use_another(node):  # it may be frozen
        return LocalBroker(node)
    if discovery.COMPOSE_MARK.exists() and answers_amqp("127.0.0.1", compose_port()):
        return Compose()
    running = running_broker() or behind_the_last_board()
    if not running:
        raise NoBroker("No hay ningún broker en marcha.")
    if urlsplit(running.url).scheme == "amqps":
        raise config.KitError(
            "El tablero lee lo que pasa entre los programas y el broker, y con amqps://"
            " va cifrado: usa otro broker, como el de kit.py broker up."
        )
    if running.description == FOREIGN and not may_use(running, yes):
        raise config.KitError("El tablero necesita un broker.")
    return ExternalBroker(running)


def _scripts_use_another(node: Node) -> bool:
    url = configured_url()
    return BrokerUrl(url).port != node.port and is_required(url) and answers(url)


def _new_kept_node(configured: str) -> Node:
    """With the user, and if it is free the port, that the scripts use anyway."""
    parts = urlsplit(configured)
    wanted = BrokerUrl(configured).port if parts.scheme == "amqp" else AMQP_PORT
    port = free_port(wanted)
    return Node(
        KEPT_NODE,
        port,
        free_port(port + 10_000),  # where setup_queues.py looks for it
        user=unquote(parts.username or "guest"),
        password=unquote(parts.password or "guest"),
    )


def _started(node: Node) -> Node:
    try:
        node.start()
    except (KeyboardInterrupt, OldData):
        node.close(keep_data=True)
        raise
    return node


def _set_aside(yes: bool) -> None:
    """Rename the folder of an older RabbitMQ. Its messages stay in it, to be read where it was:
    quorum queues know their path."""
    kept = KEPT_NODE.with_name(time.strftime("broker-%Y%m%d-%H%M%S"))
    console.print_line(
        f"Los datos de {KEPT_NODE} son de un RabbitMQ más antiguo, y el de ahora no los lee."
    )
    if not yes and not cli.confirm(
        f"¿Apartarlos en {kept.name}, sin borrar nada, y empezar con un broker vacío?"
    ):
        raise NoBroker(
            "No se ha cambiado nada. Para empezar con un broker vacío: python kit.py"
            " broker up --yes. Para leer esos datos hace falta el RabbitMQ de antes."
        )
    KEPT_NODE.rename(kept)
    console.print_line(
        f"Quedan en {kept}; bórrala cuando no te haga falta. Para leerlos hace"
        " falta el RabbitMQ de antes, y que la carpeta tenga otra vez su nombre."
    )


def _describe(broker: Broker) -> int:
    console.print_line(f"Broker:   {display_url(broker.url)}  ({broker.description})")
    console.print_line(f"Gestión:  {broker.management_url}  ({_account(broker.url)})")
    unknown = []
    if _login(configured_url()) != _login(broker.url):
        unknown.append(f"  RABBITMQ_URL={with_placeholder(broker.url)}")
    if broker.management_url != management_of(broker.url):
        unknown.append(f"  RABBITMQ_MANAGEMENT_URL={broker.management_url}")
    if unknown:
        console.print_line("Para que los scripts lo encuentren, pon en .env (créalo si no existe):")
        console.print_line("\n".join(unknown))
        if os.environ.get("RABBITMQ_URL"):
            console.print_line(
                "y quita la variable RABBITMQ_URL de cada terminal, que tiene prioridad sobre .env."
            )
    return cli.EXIT_OK


def _account(url: str) -> str:
    if url == display_url(url):
        return "usuario guest, contraseña guest"
    return f"usuario {unquote(urlsplit(url).username or 'guest')}; la contraseña, en .env"


def _login(url: str) -> tuple:
    """What the scripts have to know of a broker; two URLs may say the same."""
    parts, (host, port) = urlsplit(url), BrokerUrl(url).address
    return (
        parts.scheme,
        "127.0.0.1" if host in config.LOCAL_HOSTS else host,
        port,
        unquote(parts.username or "guest"),
        unquote(parts.password or "guest"),
        unquote(parts.path[1:]) or "/",
    )
