"""Provide a broker and the kit's queues when the board starts without them."""

from terminal import console
from common import exchange
from common.connection import connect
from ecomarket import CONSUMERS
from terminal.config import KitError, Settings
from terminal.problems import sentence
from terminal.views.status import depth
from tools.brokers import lifecycle


def start_broker(yes: bool) -> None:
    """Start a broker as `kit.py broker up` does. Any question is asked at the terminal."""
    try:
        lifecycle.up(yes)
    except KitError as error:
        console.print_error(sentence(error))
        raise KitError(
            "No hay con qué arrancar un broker: la terminal del tablero dice qué hacer."
        ) from None


def create_queues(settings: Settings) -> None:
    """Declare the kit's queues if none of them exists, so that the page has its consumers' rows."""
    try:
        with connect(settings) as connection:
            if not any(depth(connection, queue) for queue in CONSUMERS.values()):
                exchange.declare(connection.channel(), settings)
                console.print_line("El broker no tenía las colas del kit: se han creado.")
    except KitError as error:
        console.print_error(sentence(error))
