"""For a class that begins with nothing: a broker, and the kit's queues in it."""

from terminal import console
from common import exchange
from common.connection import connect
from ecomarket import CONSUMERS
from terminal.config import KitError, Settings
from terminal.problems import sentence
from terminal.views.status import depth
from tools.brokers import service


def start_broker(yes: bool) -> None:
    """As `kit.py broker up`. If it has a question, that is asked at the terminal."""
    try:
        service.up(yes)
    except KitError as error:
        console.print_error(sentence(error))
        raise KitError(
            "No hay con qué arrancar un broker: la terminal del tablero dice qué hacer."
        ) from None


def create_queues(settings: Settings) -> None:
    """If there is none: the page has a row for each, with the buttons of its consumer."""
    try:
        with connect(settings) as connection:
            if not any(depth(connection, queue) for queue in CONSUMERS.values()):
                exchange.declare(connection.channel(), settings)
                console.print_line("El broker no tenía las colas del kit: se han creado.")
    except KitError as error:
        console.print_error(sentence(error))
