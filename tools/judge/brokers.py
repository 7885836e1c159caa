"""Provide the judge's broker: a disposable one or, failing that, the student's virtual host."""

import tempfile
from collections.abc import Collection, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from terminal import config, console
from common import connection
from terminal.broker.class_vhost import at_home, in_class
from terminal.urls import BrokerUrl, masked
from tools.brokers import discovery
from tools.brokers.control.node_errors import NodeError
from tools.brokers.discovery import Source
from tools.brokers.kinds import compose
from tools.brokers.kinds.base import NoBroker
from tools.brokers.kinds.container import Container, temporary_container
from tools.brokers.private.install import find_server
from tools.brokers.private.node import new_node
from tools.brokers.private.node_setup import MAX_COUNT_AGE_MS
from tools.judge.challenges.scenarios import CHALLENGES
from tools.judge.vhost.sandbox import DisposableBroker

CONFIGURATION = f"collect_statistics_interval = {MAX_COUNT_AGE_MS}\n"


@contextmanager
def open_broker(yes: bool, numbers: Collection[int]) -> Iterator[DisposableBroker | str]:
    """Yield a broker for these challenges, and remove it afterwards. Raises KitError.

    In order of preference:

    1. a private node, if RabbitMQ is installed;
    2. a container, if Docker is running;
    3. the URL of the student's virtual host, if some challenge does not kill the broker;
    4. a private node, after installing RabbitMQ.

    Yield "" if there is nothing to grade, or if every challenge kills the broker and none can be
    started. The judge then reports each challenge as not graded.
    """
    discovery.stop_it_on_signals()
    with ExitStack() as stack:
        yield _start_or_find_broker(stack, yes, numbers) if numbers else ""


def _start_or_find_broker(
    stack: ExitStack, yes: bool, numbers: Collection[int]
) -> DisposableBroker | str:
    all_kill_broker = all(CHALLENGES[number].kills_broker for number in numbers)
    if not find_server():
        if container := _start_container(stack):
            return container
        if not all_kill_broker and (url := _student_vhost_url()):
            console.print_line(
                "En este equipo no hay RabbitMQ: el juez trabaja en tu vhost,"
                f" {masked(url)}, con colas suyas, y no toca las tuyas."
            )
            return url
    try:
        discovery.require_server(yes)
    except NoBroker:
        if all_kill_broker:
            return ""
        raise
    console.print_line(discovery.STARTING)
    folder = Path(tempfile.mkdtemp(prefix="kit-grade-"))
    return stack.enter_context(new_node(folder, CONFIGURATION))


def _start_container(stack: ExitStack) -> Container | None:
    """Start a broker in a container, and return it.

    Return None without Docker, or after printing why it could not start the broker."""
    if compose.find_engine_problem():
        return None
    console.print_line(
        "Arrancando con Docker un RabbitMQ solo para el juez (la primera vez descarga la imagen)…"
    )
    try:
        return stack.enter_context(temporary_container())
    except NodeError as error:
        console.print_error(f"{error}\nSe busca otro broker.")
        return None


def _student_vhost_url() -> str:
    """Return the URL of the student's own virtual host, or "" if no broker is there.

    It is never the virtual host that the class shares. Raises ConfigError or BrokerUnavailable."""
    settings = config.load()
    if in_class(settings):
        settings = at_home(settings)
    url = settings.urls[0]
    if BrokerUrl(url).scheme != "amqp":  # the judge cannot read encrypted traffic
        return ""
    if not (discovery.is_required(url) or discovery.find_broker([Source.SETTINGS], settings)):
        return ""
    with connection.connect(settings):
        return url
