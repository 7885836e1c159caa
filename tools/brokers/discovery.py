"""Find a broker for the demo: the first in this order that answers.

RABBITMQ_URL if set (use it or fail) -> 127.0.0.1:5672 -> Docker -> a local rabbitmq-server as a
private node -> the same, installed after confirmation -> exit 69 with the choices.

A RABBITMQ_URL in `.env` that points to this machine only says where the broker of docker compose
would be: if nothing answers there, the search continues.
"""

import os
import signal
import socket
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import quote, urlsplit

from terminal import cli, config, console
from common import connection
from terminal.management import default_address
from terminal.problems import sentence
from terminal.urls import BrokerUrl
from tools.brokers import portable
from tools.brokers.install import install_rabbitmq
from tools.brokers.node import POLL_S, find_server, new_node
from tools.brokers.probes import answers_amqp
from tools.brokers.vhosts import isolated_url
from tools.system.packages import has_apt, has_brew
from tools.system.shell import NO_COMPOSE, docker_compose, docker_problem, taken_compose_port

AMQP_PORT = config.AMQP_PORTS["amqp"]
COMPOSE_TIMEOUT_S = 900  # the first start downloads the image
COMPOSE_PORT = "KIT_BROKER_PORT"  # docker-compose.yml publishes the broker there
COMPOSE_MARK = config.ROOT / ".state" / "compose-up"  # exists while the compose broker of `up` runs
COMPOSE_ROOM = config.ROOT / ".state" / "compose-port"  # that port, while a board has AMQP_PORT
COMPOSE_CLASS = config.ROOT / ".state" / "compose-class"  # this computer's address for a class
BOARD_S = 3  # until a board stands in front of a broker that has started
STARTING = "Arrancando un nodo privado de RabbitMQ (tarda unos segundos)…"

CHOICES = f"""No hay ningún broker. Elige una de estas opciones y repite la orden:
  - Docker: abre Docker Desktop (https://docs.docker.com/get-docker/) y espera a que arranque.
  - Instalar RabbitMQ: en Debian o Ubuntu, repite la orden con --yes; en macOS,
    brew install rabbitmq; en Windows, el instalador de
    https://www.rabbitmq.com/docs/install-windows.
  - En Windows, {portable.HOW}.
  - Usar uno que ya tengas: RABBITMQ_URL=amqp://usuario:clave@servidor:5672/%2F, en el entorno
    o en .env."""


class NoBroker(config.KitError):
    exit_code = cli.EXIT_NO_BROKER


@dataclass(frozen=True)
class Broker:
    """A broker that answers. description: where it comes from, in Spanish."""

    url: str
    management_url: str
    description: str


def stop_it_on_signals() -> None:
    """A closed terminal or a cancelled CI job must leave neither a broker nor a program running."""
    for name in ("SIGTERM", "SIGHUP"):
        if hasattr(signal, name):
            signal.signal(getattr(signal, name), lambda number, _: sys.exit(128 + number))


@contextmanager
def find_or_start(yes: bool, delays: str) -> Iterator[str]:
    """Yield the URL of an isolated virtual host; at the end, stop what was started for it."""
    with ExitStack() as stack:
        yield (
            _use_running(stack, delays)
            or _usecompose(stack, delays)
            or _use_private_node(stack, yes)
        )


def _use_running(stack: ExitStack, delays: str) -> str | None:
    configured = configured_url()
    if is_required(configured):
        if not answers(configured):
            raise NoBroker(
                f"RABBITMQ_URL está puesta y ningún broker responde en {config.masked(configured)}."
                " Arráncalo, o quita RABBITMQ_URL para que el kit busque uno."
            )
        broker = Broker(configured, management_of(configured), "el de RABBITMQ_URL")
        return _isolate(stack, broker, delays)
    for url in dict.fromkeys((configured, config.DEFAULTS["RABBITMQ_URL"])):
        try:
            if answers(url):
                broker = Broker(url, management_of(url), "uno que ya estaba en marcha")
                return _isolate(stack, broker, delays)
        except config.KitError as refusal:
            console.print_line(f"{sentence(refusal)} Se busca otro broker.")
    return None


def configured_url() -> str:
    """The first URL of RABBITMQ_URL that answers; if none does, the first one."""
    urls = config.load().urls
    return next(filter(answers, urls), urls[0])


def is_required(url: str) -> bool:
    """Whether RABBITMQ_URL names a broker that must be used (see the module's docstring)."""
    return bool(os.environ.get("RABBITMQ_URL")) or urlsplit(url).hostname not in config.LOCAL_HOSTS


def _usecompose(stack: ExitStack, delays: str) -> str | None:
    if not compose_up():
        return None
    stack.callback(compose_down)
    return _isolate(stack, compose_broker(), delays)


def _use_private_node(stack: ExitStack, yes: bool) -> str:
    require_server(yes)
    console.print_line(STARTING)
    node = stack.enter_context(new_node(Path(tempfile.mkdtemp(prefix="kit-broker-"))))
    console.print_line(f"Broker: un nodo privado, solo para esto, {node.url}")
    return node.url


def _isolate(stack: ExitStack, broker: Broker, delays: str) -> str:
    url = stack.enter_context(isolated_url(broker.url, broker.management_url, delays))
    console.print_line(f"Broker: {broker.description}, {display_url(url)}")
    return url


def require_server(yes: bool) -> None:
    """Ensure a local rabbitmq-server; install it if `yes` or the user agrees. Raises NoBroker."""
    portable.unpack()
    if find_server():
        return
    if not (has_apt() or has_brew()) or os.name == "nt":
        raise NoBroker(CHOICES)
    if not yes and not cli.confirm("No hay RabbitMQ en este equipo. ¿Instalarlo?"):
        raise NoBroker(CHOICES)
    install_rabbitmq()
    if not find_server():
        raise NoBroker(CHOICES)


def answers(url: str) -> bool:
    """Whether an AMQP broker answers there; with amqps, whether it accepts a connection."""
    if urlsplit(url).scheme == "amqps":
        return _connects(url)
    return answers_amqp(*BrokerUrl(url).address)


def _connects(url: str) -> bool:
    try:
        with connection.connect(config.load({"RABBITMQ_URL": url})):
            return True
    except connection.BrokerUnavailable:
        return False


def management_of(url: str) -> str:
    return config.load().management_url or default_address(url)


def display_url(url: str) -> str:
    """The URL for the screen, without its password unless that is guest's well-known one."""
    return url if url.startswith("amqp://guest:guest@") else config.masked(url)


def with_placeholder(url: str) -> str:
    """The URL without its password, unless that is guest's well-known one."""
    return display_url(url).replace("@", ":CONTRASEÑA@") if url != display_url(url) else url


# ---------------------------------------------------------------- Docker


def compose_up() -> bool:
    """Start docker-compose.yml and wait until it is healthy; on failure print why, return False."""
    if answers_amqp("127.0.0.1", AMQP_PORT):
        return False  # another broker has the port that compose publishes
    problem = docker_problem()
    if problem == NO_COMPOSE:  # without Docker, or with a stopped one, nobody expects compose
        console.print_error(f"{problem}. Mientras tanto se busca otro broker.")
    if problem:
        return False
    console.print_line(
        "Arrancando RabbitMQ con docker compose (la primera vez descarga la imagen)…"
    )
    try:
        failure = compose("up", "-d", "--wait")
        if failure is None and not _is_within_reach():
            COMPOSE_ROOM.unlink()  # its board was killed
            failure = compose("up", "-d", "--wait")
    except BaseException:  # Ctrl-C: the container starts without us
        compose_down()
        raise
    if failure is None:
        return True
    compose_down()
    # Only now: a container that was still starting had these ports itself.
    taken = taken_compose_port()
    console.print_error(
        f"Docker no arrancó el broker: {taken}. Ciérralo para usar el de Docker;"
        " mientras tanto se busca otro broker."
        if taken
        else f"docker compose up -d --wait no funcionó:\n{failure}"
    )
    return False


def compose_down() -> bool:
    """Stop the container; the volume with its data stays. On failure print why, return False."""
    failure = compose("down")
    if failure is not None:
        console.print_error(f"docker compose down no funcionó:\n{failure}")
    return failure is None


def _is_within_reach() -> bool:
    """Whether the broker has its port, or a board that leads to it."""
    deadline = time.monotonic() + BOARD_S
    while compose_port() != AMQP_PORT and not answers_amqp("127.0.0.1", AMQP_PORT):
        if time.monotonic() > deadline:
            return False
        time.sleep(POLL_S)
    return True


def compose_port() -> int:
    """Where docker compose publishes the broker; not on AMQP_PORT while a board stands there."""
    try:
        return int(COMPOSE_ROOM.read_text(encoding="utf-8"))
    except (OSError, ValueError):
        return AMQP_PORT


def compose_broker() -> Broker:
    """The broker of docker-compose.yml, with its user: that of `.env`, else guest."""
    values = config.dotenv() | os.environ
    user, password = (
        quote(values.get(name) or "guest", safe="")
        for name in ("RABBITMQ_USER", "RABBITMQ_PASSWORD")
    )
    url = f"amqp://{user}:{password}@127.0.0.1:{AMQP_PORT}/%2F"
    return Broker(url, management_of(url), "el de docker compose")


def compose(*words: str) -> str | None:
    """Run docker compose; return None on success, else its last lines."""
    os.environ[COMPOSE_PORT] = str(compose_port())  # what `.env` says does not count then
    if COMPOSE_ROOM.exists() and words[0] in ("up", "stop", "down"):  # a board may have frozen it
        docker_compose(["unpause"], COMPOSE_TIMEOUT_S)
    files: tuple[str, ...] = ()
    if COMPOSE_CLASS.exists() and _is_own(host := COMPOSE_CLASS.read_text(encoding="utf-8")):
        os.environ["CLASSROOM_HOST"] = host
        files = "-f", "docker-compose.yml", "-f", "docker-compose.classroom.yml"
    return docker_compose([*files, *words], COMPOSE_TIMEOUT_S)


def _is_own(address: str) -> bool:
    """Whether this computer still has it. In another network it has not, and Docker starts nothing
    that publishes a port there."""
    with suppress(OSError), socket.socket() as probe:
        probe.bind((address, 0))
        return True
    return False
