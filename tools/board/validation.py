"""Validate the requests that the page's buttons send."""

from collections.abc import Callable, Collection, Mapping
from typing import Any

from ecomarket.formats.fields import BAD_NAME, NAME
from terminal.config import KitError
from terminal.exit_codes import EXIT_USAGE

MAX_EVENTS = 100_000  # published by one request
MAX_NAMES = 10  # in one request; the publisher runs once for each

# The JSON object of a POST to /do. It is untrusted: any key may be missing or have any type.
Request = dict[str, Any]
# Executes a request, and returns one sentence for the page. Raises KitError.
RequestHandler = Callable[[Request], str]


class InvalidRequest(KitError):
    """The request is not one that a button of the page sends."""

    exit_code = EXIT_USAGE


class ConfirmationRequired(KitError):
    """The request would delete something or reach somebody else, as the message describes.

    The page asks the user, and repeats the request with "sure": true and with the question's id in
    "asked". consent.py makes these exceptions, and knows what such a yes covers."""

    def __init__(self, message: str, title: str, yes: str, question_id: str) -> None:
        super().__init__(message)
        self.id = question_id
        self.title = title  # of the dialog
        self.yes = yes  # the label of the button that confirms


def parse_choice(request: Request, name: str, choices: Collection[Any], default: Any = None) -> Any:
    """Return the value of a field, which must be one of `choices`."""
    value = request.get(name, default)
    if type(value) not in (str, int) or value not in choices:
        raise InvalidRequest(
            f"El tablero no conoce ese valor de {name}. Vale uno de estos:"
            f" {', '.join(map(str, choices))}."
        )
    return value


def parse_event_count(request: Request) -> int:
    """Return how many events to publish."""
    count = request.get("count", 1)
    if type(count) is not int or not 1 <= count <= MAX_EVENTS:
        raise InvalidRequest(f"El número de eventos va de 1 a {MAX_EVENTS}.")
    return count


def parse_user_names(request: Request) -> list[str]:
    """Return the name in "nombre", or those in "nombres" if each event is to have its own."""
    names = request.get("nombres", [request.get("nombre")])
    is_list = isinstance(names, list) and len(names) <= MAX_NAMES
    if not is_list or len(names) not in (1, parse_event_count(request)):
        raise InvalidRequest(f"Hace falta un nombre por evento, y {MAX_NAMES} como mucho.")
    if not all(isinstance(name, str) and NAME.fullmatch(name) for name in names):
        raise InvalidRequest(f"{BAD_NAME}.")
    return list(names)


def build_integer_flag(request: Mapping[str, Any], name: str) -> list[str]:
    """Return the command-line flag for an optional integer field. The script checks its range."""
    if name not in request:
        return []
    if type(request[name]) is not int:
        raise InvalidRequest(f"El valor de {name} tiene que ser un número entero.")
    return [f"--{name}={request[name]}"]
