"""Show a mistake in somebody's code: Python's own message, with the file and the line."""

import re
from pathlib import Path
from traceback import FrameSummary, TracebackException

from terminal import console
from common.plumbing import locations
from terminal.config import TOPOLOGY_FILE
from terminal.namesakes import PACKAGES
from terminal.urls import masked

_ROOT = Path(__file__).parents[2]  # It is not resolved, because a frame's path is not either.
_SHOP = _ROOT / "ecomarket"
_TOPOLOGY = _ROOT / TOPOLOGY_FILE
_KIT_FOLDERS = [_ROOT / name for name in (*PACKAGES, "tools")]
_MAX_LINE_LENGTH = 1000
# What to write instead of a habit from pika, by the text of Python's error
_PIKA_USAGE_HINTS = {
    r"'(Consumer|Subscriber|Delivery)' object has no attribute '(basic_)?(nack|reject)'": (
        "Aquí un evento no se rechaza con basic_nack ni con basic_reject: escribe"
        " consumer.retry(delivery, error) para reintentarlo, o consumer.dead_letter(delivery,"
        " error) para enviarlo a dead_letter_queue."
    ),
    r"(Consumer|Subscriber)\.\w+\(\) got an unexpected keyword argument 'auto_ack'": (
        "Aquí el ack es siempre manual: quita auto_ack, y llama a consumer.basic_ack(delivery,"
        " line) después del trabajo."
    ),
    r"(Consumer|Subscriber)\b.*'(on_message_callback|start_consuming)'": (
        "Aquí no hay callback ni start_consuming: escribe for delivery in"
        " consumer.basic_consume(QUEUE), y el trabajo dentro del bucle."
    ),
    r"(Subscriber|Delivery)\b.*'delivery_tag'": (
        "Aquí no hace falta el delivery_tag: escribe consumer.basic_ack(delivery, line)."
    ),
}


def deepest_user_frame(error: BaseException) -> FrameSummary | None:
    """Return the deepest frame of the user's code, which includes the scripts and the topology."""
    if isinstance(error, SyntaxError) and error.filename and error.filename.endswith(".py"):
        return FrameSummary(error.filename, error.lineno, "<module>")
    return locations.deepest_user_frame(error, *_KIT_FOLDERS, kept=_TOPOLOGY)


def describe_error_location(error: BaseException) -> str:
    """Return the file, the number and the text of the user's line, or "" if there is none."""
    frame = deepest_user_frame(error)
    if not frame:
        return ""
    file = Path(frame.filename)
    name = TOPOLOGY_FILE if file == _TOPOLOGY else file.name
    return console.clean(masked(f"{name}, línea {frame.lineno}: {frame.line}"))


def format_error_summary(error: BaseException) -> str:
    """Return one line with the error's type, message and location."""
    message = console.clean(masked(f"{type(error).__name__}: {error}"))[:_MAX_LINE_LENGTH]
    return " · ".join(filter(None, (message, describe_error_location(error))))


def print_pika_usage_hint(error: BaseException) -> None:
    """Print what to write instead, if the error comes from using the kit like pika."""
    for pattern, advice in _PIKA_USAGE_HINTS.items():
        if isinstance(error, AttributeError | TypeError) and re.search(pattern, str(error)):
            console.print_error(advice)


class TracebackPrinter:
    """Prints the errors after which a program goes on."""

    def __init__(self) -> None:
        self._printed: set[str] = set()

    def print_error(self, error: BaseException) -> None:
        """Print the line that raised the error and, the first time it does, the traceback."""
        line = describe_error_location(error)
        if line:
            console.print_notice(f"         {line}")
        if line not in self._printed:
            self._printed.add(line)
            traceback = TracebackException.from_exception(error)
            _remove_kit_frames(traceback)
            # An error may quote an event, so its lines are indented: none passes for the kit's own.
            lines = masked("".join(traceback.format())).splitlines()
            console.print_error("\n".join(f"  {line[:_MAX_LINE_LENGTH]}" for line in lines))
            print_pika_usage_hint(error)


def _remove_kit_frames(traceback: TracebackException) -> None:
    """Remove the kit's frames from a traceback and from those chained to it.

    A frame of ecomarket/ stays if it raised the error, because students edit that too.
    """
    traceback.stack[:] = [
        frame
        for frame in traceback.stack
        if not any(map(Path(frame.filename).is_relative_to, _KIT_FOLDERS))
        or (frame is traceback.stack[-1] and Path(frame.filename).is_relative_to(_SHOP))
    ]
    for earlier in filter(None, (traceback.__cause__, traceback.__context__)):
        _remove_kit_frames(earlier)
