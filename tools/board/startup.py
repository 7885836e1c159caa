"""Start a broker when the board has none."""

from terminal import console
from terminal.config import KitError
from terminal.sentences.problems import sentence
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
