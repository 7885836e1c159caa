"""Which broker the judge works on: a node of its own, or that of the class."""

import tempfile
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import urlsplit

from terminal import config, console
from common import connection
from terminal.class_vhost import at_home, in_class
from tools.brokers import discovery
from tools.brokers.node import Node, find_server, new_node
from tools.judge.challenges import CHALLENGES

CONFIGURATION = "collect_statistics_interval = 1000\n"  # message counts at most a second old


@contextmanager
def opened(yes: bool, numbers: Collection[int]) -> Iterator[Node | str]:
    """A node for these challenges. On a machine without RabbitMQ, the URL of the student's vhost:
    enough for those that kill no broker. "" if there is nothing that it could be used for."""
    discovery.stop_it_on_signals()
    kill_it = all(CHALLENGES[number].kills_broker for number in numbers)
    if not find_server() and not kill_it and (url := _student_url()):
        console.print_line(
            "En este equipo no hay RabbitMQ: el juez trabaja en tu vhost,"
            f" {config.masked(url)}, con colas suyas, y no toca las tuyas."
        )
        yield url
        return
    try:
        if numbers:
            discovery.require_server(yes)
    except discovery.NoBroker:
        if not kill_it:
            raise
        numbers = ()  # grade() says of each why it needs a RabbitMQ here
    if not numbers:
        yield ""
        return
    console.print_line(discovery.STARTING)
    with new_node(Path(tempfile.mkdtemp(prefix="kit-grade-")), CONFIGURATION) as node:
        yield node


def _student_url() -> str:
    """That of RABBITMQ_URL, but never the vhost that the class shares; "" without a broker there.
    Raises ConfigError, BrokerUnavailable."""
    settings = config.load()
    if in_class(settings):
        settings = at_home(settings)
    url = settings.urls[0]
    if urlsplit(url).scheme != "amqp" or not (discovery.is_required(url) or discovery.answers(url)):
        return ""  # the wire reads no TLS
    with connection.connect(settings):
        return url
