"""Decide which broker a command uses.

find_broker() returns the first running broker among the sources that its caller lists:

    broker up, status     LOCAL, COMPOSE, SETTINGS
    broker down           LOCAL, COMPOSE
    board                 LOCAL, COMPOSE, SETTINGS, LAST_BOARD
    demo                  SETTINGS, DEFAULT_URL
    classroom             the source of its broker, else as broker up
    grade, build          SETTINGS, if they cannot start a broker of their own

A RABBITMQ_URL is *required* if it is set in the environment or names another machine. One in `.env`
that names this machine only says where a broker would be, so the search goes on if none answers.
"""

import os
import signal
import sys
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from enum import Enum, auto
from pathlib import Path

from terminal import config, console, questions
from terminal.broker.greeting import read_greeting
from terminal.config import KitError, ScriptSettings
from terminal.sentences.problems import sentence
from terminal.urls import BrokerUrl, masked
from tools.brokers.control.health import is_broker_answering
from tools.brokers.control.management import resolve_management_url
from tools.brokers.control.probes import answers_amqp
from tools.brokers.kinds import compose
from tools.brokers.kinds.base import Broker, NoBroker, url_for_display
from tools.brokers.kinds.compose import ComposeBroker
from tools.brokers.kinds.external import ExternalBroker, load_board_endpoints
from tools.brokers.kinds.local import LocalBroker
from tools.brokers.private import portable
from tools.brokers.private.install import find_server, install_rabbitmq
from tools.brokers.private.node import local_node, new_node, refuse_stray_node
from tools.brokers.vhosts import isolated_url
from tools.system.packages import has_apt, has_brew
from tools.system.piped_input import piped_line

STARTING = "Arrancando un nodo privado de RabbitMQ (tarda unos segundos)…"
CHOICES = f"""No hay ningún broker. Elige una de estas opciones y repite el comando:
  - Docker: abre Docker Desktop (https://docs.docker.com/get-docker/) y espera a que arranque.
  - Instalar RabbitMQ: en Debian o Ubuntu, repite el comando con --yes; en macOS,
    brew install rabbitmq; en Windows, el instalador de
    https://www.rabbitmq.com/docs/install-windows.
  - En Windows, {portable.INSTALL_HINT}.
  - Usar uno que ya tengas: pon en .env
    RABBITMQ_URL=amqp://usuario:clave@servidor:5672/%2F"""
WHOSE_BROKER = (
    " Puede ser un servicio de este equipo, un contenedor de Docker o el de otro proyecto."
)
HOW_TO_AVOID = (
    " Detenlo y repite el comando; o pon otro puerto en .env, como"
    " RABBITMQ_URL=amqp://guest:guest@127.0.0.1:5673/%2F, y el kit arrancará ahí"
    " el suyo, si RabbitMQ está instalado en este equipo."
)


class Source(Enum):
    """Where find_broker() can look."""

    LOCAL = auto()  # the private node that `broker up` started
    COMPOSE = auto()  # the container that `broker up` started
    SETTINGS = auto()  # the URLs of RABBITMQ_URL
    DEFAULT_URL = auto()  # guest at 127.0.0.1:5672, unless RABBITMQ_URL names that already
    LAST_BOARD = auto()  # the broker behind a closed board, if RABBITMQ_URL still names the board


MANAGED = (Source.LOCAL, Source.COMPOSE)


def find_broker(
    sources: Iterable[Source] = (*MANAGED, Source.SETTINGS),
    settings: ScriptSettings | None = None,
    must_answer: bool = True,
) -> Broker | None:
    """Return the first broker of these sources that answers, or None. Start nothing.

    With must_answer=False, also return a broker that is frozen. Raises ConfigError.
    """
    for source in sources:
        for broker in _candidates(source, settings):
            if not must_answer or is_broker_answering(broker.url):
                return broker
    return None


def _candidates(source: Source, settings: ScriptSettings | None) -> Iterator[Broker]:
    if source is Source.LOCAL:
        refuse_stray_node()
        node = local_node()
        if node and node.running:
            yield LocalBroker(node)
    elif source is Source.COMPOSE:
        if compose.is_marked_as_up():
            yield ComposeBroker()
    else:
        # Loaded only here, so that `broker down` can stop a node in spite of a wrong setting.
        yield from _external_candidates(source, settings or config.load())


def _external_candidates(source: Source, settings: ScriptSettings) -> Iterator[Broker]:
    def at(url: str, description: str, needs_consent: bool = False) -> Broker:
        return ExternalBroker(
            url, resolve_management_url(url, settings), description, needs_consent
        )

    def unasked(url: str) -> Broker:
        return at(url, "uno que el kit no arrancó", needs_consent=True)

    default_url = config.DEFAULTS["RABBITMQ_URL"]
    if source is Source.SETTINGS:
        for url in settings.urls:
            yield at(url, "el de RABBITMQ_URL") if is_required(url) else unasked(url)
    elif source is Source.DEFAULT_URL and default_url not in settings.urls:
        yield unasked(default_url)
    elif source is Source.LAST_BOARD:
        last = load_board_endpoints()
        if last and BrokerUrl(settings.urls[0]).address == ("127.0.0.1", last.port):
            yield at(last.url, "el que estaba detrás del último tablero")


def configured_url() -> str:
    """Return the URL that the scripts use: the first that answers, or else the first."""
    settings = config.load()
    broker = find_broker([Source.SETTINGS], settings)
    return broker.url if broker else settings.urls[0]


def is_required(url: str) -> bool:
    """Return whether this URL of the settings must be used (see the module's docstring)."""
    return bool(os.environ.get("RABBITMQ_URL")) or not BrokerUrl(url).is_local


def came_across(broker: Broker) -> bool:
    """Return whether the kit found this broker running, without being told to use it."""
    return isinstance(broker, ExternalBroker) and broker.needs_consent


def may_use(broker: Broker, yes: bool) -> bool:
    """Return whether the scripts may use a broker. Ask only about one that the kit came across."""
    if not came_across(broker):
        return True
    answer = ask_to_use(broker, "Los scripts crearán en él sus colas.", yes)
    if yes or answer is None:
        console.print_line("Los scripts lo usarán y crearán en él sus colas.")
    return answer is not False


def ask_to_use(broker: Broker, consequence: str, yes: bool) -> bool | None:
    """Describe a broker that the kit did not start, and ask whether to use it.

    Without a terminal, the answer may be piped. Return None if there is no answer at all."""
    host, port = BrokerUrl(broker.url).address
    name = read_greeting(broker.url).cluster_name
    named = f", {name}" if name else ""
    console.print_line(
        f"En {host}:{port} hay un broker que este kit no arrancó{named}."
        + (WHOSE_BROKER if came_across(broker) else "")
    )
    if yes:
        return True
    if questions.at_terminal():
        agreed = questions.confirm(f"{consequence} ¿Usarlo?")
    elif (line := piped_line()) is not None:
        agreed = line.lower() in questions.YES
    else:
        return None
    if not agreed:
        console.print_line("No se usa." + (HOW_TO_AVOID if came_across(broker) else ""))
    return agreed


# ---------------------------------------------------------------- the board


def find_for_board(yes: bool) -> Broker:
    """Return the broker whose traffic the board intercepts. Raises NoBroker or KitError."""
    managed = find_broker(MANAGED, must_answer=False)
    if isinstance(managed, LocalBroker) and not _scripts_use_another(managed):
        return managed
    # After a board was killed, the container answers on its inner port only.
    if isinstance(managed, ComposeBroker) and answers_amqp("127.0.0.1", compose.published_port()):
        return managed
    broker = find_broker([Source.SETTINGS, Source.LAST_BOARD])
    if not broker:
        raise NoBroker("No hay ningún broker en marcha.")
    if BrokerUrl(broker.url).scheme == "amqps":
        raise KitError(
            "El tablero lee lo que pasa entre los programas y el broker, y con amqps://"
            " va cifrado: usa otro broker, como el de kit.py broker up."
        )
    if not may_use(broker, yes):
        raise KitError("El tablero necesita un broker.")
    return broker


def _scripts_use_another(broker: Broker) -> bool:
    url = configured_url()
    return (
        BrokerUrl(url).port != broker.public_port and is_required(url) and is_broker_answering(url)
    )


# ---------------------------------------------------------------- the demo


@contextmanager
def find_or_start(yes: bool, delays: str) -> Iterator[str]:
    """Yield the URL of an isolated virtual host, and afterwards stop what was started for it.

    Try a running broker, then docker compose, then a private node. Raises NoBroker."""
    with ExitStack() as stack:
        yield (
            _use_running(stack, delays)
            or _use_compose(stack, delays)
            or _use_private_node(stack, yes)
        )


def _use_running(stack: ExitStack, delays: str) -> str | None:
    configured = configured_url()
    if is_required(configured):
        broker = find_broker([Source.SETTINGS])
        if not broker:
            raise NoBroker(
                f"RABBITMQ_URL está puesta y ningún broker responde en {masked(configured)}."
                " Arráncalo, o quita RABBITMQ_URL para que el kit busque uno."
            )
        return _isolate(stack, broker, broker.description, delays)
    for source in Source.SETTINGS, Source.DEFAULT_URL:
        try:
            if broker := find_broker([source]):
                return _isolate(stack, broker, "uno que ya estaba en marcha", delays)
        except KitError as refusal:
            console.print_line(f"{sentence(refusal)} Se busca otro broker.")
    return None


def _use_compose(stack: ExitStack, delays: str) -> str | None:
    if not compose.up():
        return None
    stack.callback(compose.down)
    broker = ComposeBroker()
    return _isolate(stack, broker, broker.description, delays)


def _use_private_node(stack: ExitStack, yes: bool) -> str:
    require_server(yes)
    console.print_line(STARTING)
    node = stack.enter_context(new_node(Path(tempfile.mkdtemp(prefix="kit-broker-"))))
    console.print_line(f"Broker: un nodo privado, solo para esto, {node.url}")
    return node.url


def _isolate(stack: ExitStack, broker: Broker, description: str, delays: str) -> str:
    url = stack.enter_context(isolated_url(broker.url, broker.management_url, delays))
    console.print_line(f"Broker: {description}, {url_for_display(url)}")
    return url


# ---------------------------------------------------------------- before a private node starts


def require_server(yes: bool) -> None:
    """Make sure that `rabbitmq-server` is installed; install it with consent. Raises NoBroker."""
    portable.unpack_archives()
    if find_server():
        return
    if not (has_apt() or has_brew()) or os.name == "nt":
        raise NoBroker(CHOICES)
    if not yes and not questions.confirm("No hay RabbitMQ en este equipo. ¿Instalarlo?"):
        raise NoBroker(CHOICES)
    install_rabbitmq()
    if not find_server():
        raise NoBroker(CHOICES)


def stop_it_on_signals() -> None:
    """Turn SIGTERM and SIGHUP into SystemExit, so that brokers and programs are cleaned up."""
    for name in ("SIGTERM", "SIGHUP"):
        if hasattr(signal, name):
            signal.signal(getattr(signal, name), lambda number, _: sys.exit(128 + number))
