"""What the scripts print. Nothing that an event carries reaches the terminal unfiltered."""

import errno
import functools
import json
import os
import re
import select
import shutil
import sys
import textwrap
import threading
import time
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from datetime import datetime, timezone
from pathlib import Path
from typing import TextIO

from terminal import windows
from terminal.config import KitError
from terminal.console._backlog import BackgroundWriter

# These are bold and neither light nor dark, so they are readable on white and on black.
_COLOURS = {"ok": "1;38;5;28", "warn": "1;38;5;130", "error": "1;38;5;196", "bold": "1"}
_HIDDEN = re.compile(
    "[\0-\x1f\x7f-\x9f\ud800-\udfff\u2028\u2029"  # C0, C1, surrogates, line ends
    "\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]"  # marks that change the direction of text
)
_REASONS = {
    "EACCES": "sin permiso",
    "EPERM": "sin permiso",
    "ENOSPC": "no queda espacio",
    "EDQUOT": "no queda espacio",
    "EROFS": "es de solo lectura",
    "ENOENT": "no existe",
    "ENOTDIR": "hay un archivo donde iría una carpeta",
    "EISDIR": "es una carpeta",
    "EEXIST": "hay un archivo donde iría una carpeta",
    "ENAMETOOLONG": "el nombre es muy largo",
}
SHORT_ID = 8  # characters
OUTCOMES = {
    "done": "procesados",
    "duplicate": "duplicados",
    "skipped": "de otro tipo",
    "retry": "a reintentar",
    "dead": "a dead_letter_queue",
}
OUTCOME_COLOURS = {"done": "ok", "retry": "warn", "dead": "error"}
_lock = threading.Lock()
_dropped: list[TextIO] = []  # the streams that nobody reads any longer
_backlog: BackgroundWriter | None = None  # It is set within in_background().
json_mode = False
# Whether a closed pipe raises PipeClosed. Otherwise the output is dropped and the work goes on.
ends_at_closed_pipe = True


class OutputError(KitError):
    """stdout or stderr cannot be written, for example because it is redirected to a full disk."""

    exit_code = 78


class PipeClosed(OutputError):
    """The reader of a pipe, such as `| head`, has left.

    This ends a program that would run forever."""

    exit_code = 0


def set_up(as_json: bool = False) -> None:
    """Prepare stdout and stderr. Call it once, at the start."""
    global json_mode
    json_mode = as_json
    for name in ("stdout", "stderr"):
        if getattr(sys, name) is None:  # Whoever started the script has closed it.
            setattr(sys, name, os.fdopen(os.open(os.devnull, os.O_WRONLY), "w", encoding="utf-8"))
        if hasattr(getattr(sys, name), "reconfigure"):
            getattr(sys, name).reconfigure(errors="replace")
            windows.choose_encoding(getattr(sys, name))
    # This enables escape codes on Windows. --watch needs them to redraw, even with NO_COLOR.
    windows.is_terminal(sys.stdout, with_colours=True)


def clean(text: object) -> str:
    """Replace each character that could move the cursor, or hide or reorder text."""
    text = str(text)
    return text if text.isprintable() else _HIDDEN.sub("\ufffd", text)


def paint(text: str, colour: str | None, stream=None) -> str:
    if colour and _takes_colour(stream or out()):
        return f"\x1b[{_COLOURS[colour]}m{text}\x1b[0m"
    return text


def width(stream) -> int | None:
    """Return the number of columns of the terminal, or None without a terminal or with --json."""
    return shutil.get_terminal_size().columns if stream.isatty() and not json_mode else None


def _wrapped(text: str, stream) -> str:
    """Return the text with its long lines broken between words, at the width of the terminal."""
    columns = width(stream)
    return (
        text
        if not columns
        else "\n".join(
            line
            if len(re.sub(r"\x1b\[[0-9;]*[A-Za-z]", "", line)) <= columns
            else textwrap.fill(
                line,
                columns,
                break_long_words=False,
                break_on_hyphens=False,
                subsequent_indent=" " * (len(line) - len(line.lstrip())),
            )
            for line in text.split("\n")
        )
    )


def takes_escape_codes(stream: TextIO) -> bool:
    """Return whether the stream is a terminal that can show colours and move its cursor."""
    return windows.is_terminal(stream, with_colours=True) and os.environ.get("TERM") != "dumb"


@functools.cache
def _takes_colour(stream) -> bool:
    return takes_escape_codes(stream) and not os.environ.get("NO_COLOR")


def out():
    """Return the stream for messages to people. With --json that is stderr: stdout is for data."""
    return sys.stderr if json_mode else sys.stdout


def print_line(text: str, colour: str | None = None, end: str = "\n") -> None:
    """Print a line for people. Raises OutputError."""
    _write(out(), paint(_wrapped(windows.as_typed_here(text), out()), colour) + end)


def print_question(text: str) -> None:
    """Print a question on the terminal, even if stdout goes to a file. Raises OutputError."""
    stream = sys.stderr if sys.stderr.isatty() and not out().isatty() else out()
    _write(stream, _wrapped(text, stream) + " ")
    if stream in _dropped:
        raise OutputError("No se puede mostrar la pregunta: repite el comando sin la tubería (|).")


def print_notice(text: str) -> None:
    """Print a line for people, and ignore a failure to print it."""
    with suppress(OutputError):
        print_line(text)


def print_error(text: str) -> None:
    """Print on stderr what went wrong and what to do. Ignore a failure to print it."""
    with suppress(OutputError):
        lines = windows.as_typed_here(text).splitlines()
        shown = _wrapped("\n".join(map(clean, lines)), sys.stderr)
        _write(sys.stderr, paint(shown, "error", sys.stderr) + "\n")


def print_json(*records: dict) -> None:
    """Print each object on stdout as one line of ASCII, and flush the stream."""
    _write(sys.stdout, "".join(json.dumps(record) + "\n" for record in records), is_data=True)


def print_deliveries(consumer: str, deliveries: list) -> None:
    """Print the outcome of each delivery, all in one write.

    Each delivery gets a line, and a second one if it failed. With --json, it gets an object."""
    if json_mode:
        return print_json(
            *(
                {
                    "time": f"{datetime.now(timezone.utc):%Y-%m-%dT%H:%M:%S.%f}"[:-3] + "Z",
                    "consumer": consumer,
                    "event_id": delivery.event_id,
                    "attempt": delivery.attempt,
                    "outcome": delivery.outcome,
                    "detail": delivery.line,
                    "why": delivery.why,
                }
                for delivery in deliveries
            )
        )
    now = time.strftime("%H:%M:%S")
    text = ""
    colours = OUTCOME_COLOURS if _takes_colour(sys.stdout) else {}
    for delivery in deliveries:
        line = paint(clean(delivery.line), colours.get(delivery.outcome), sys.stdout)
        text += (
            f"{now} {line} · id"
            f" {clean(delivery.event_id)[-SHORT_ID:] or '-'} · intento {delivery.attempt}\n"
        )
        if delivery.why:
            text += f"         {clean(delivery.why)}\n"
    _write(sys.stdout, _wrapped(text, sys.stdout) if sys.stdout.isatty() else text)


def print_totals(consumer: str, counts: Mapping[str, int]) -> None:
    """Print one line with the count of each outcome that occurred."""
    totals = [
        f"{label} {counts[outcome]}"
        for outcome, label in OUTCOMES.items()
        if counts[outcome] or outcome == "done"
    ]
    print_line(f"{consumer}: {', '.join(totals)}.")


def print_report(db, report: Callable, draw: Callable) -> None:
    """Print what a consumer has stored: report(db) with --json, or else the lines of draw(db)."""
    if json_mode:
        return print_json(report(db))
    for line in draw(db):
        print_line(line)


@contextmanager
def in_background() -> Iterator[None]:
    """Print from another thread, so that within the block printing never waits and never raises.

    On Windows, a click can pause the terminal. The end of the block waits until all is printed."""
    global _backlog
    previous = _backlog
    backlog = BackgroundWriter(_print_gap)
    _backlog = backlog
    try:
        yield
    finally:
        _backlog = previous
        backlog.close()


def _print_gap(lines: int) -> None:
    text = f"{clock()} Líneas omitidas aquí: {lines}. La terminal estaba en pausa o iba muy lenta."
    _write_or_drop(out(), paint(text, "warn") + "\n", False)


def _write(stream, text: str, is_data: bool = False) -> None:
    backlog = _backlog
    later = functools.partial(_write_or_drop, stream, text, is_data)
    if not (backlog and backlog.add(later, text.count("\n"), is_data)):
        _write_now(stream, text, is_data)


def _write_or_drop(stream, text: str, is_data: bool) -> None:
    with suppress(OutputError):
        _write_now(stream, text, is_data)


def _write_now(stream, text: str, is_data: bool) -> None:
    try:
        with _lock:  # Several threads may print.
            stream.write(text if is_data else windows.mark_for(stream) + text)
            stream.flush()
    except OSError as error:
        if error.errno != errno.EPIPE and (os.name, error.errno) != ("nt", errno.EINVAL):
            raise OutputError(
                f"No se puede escribir en la salida ({reason(error)}):"
                " libera espacio o redirige a otro archivo."
            ) from None
        drop_output(stream)
    if ends_at_closed_pipe and stream in _dropped:
        raise PipeClosed


def has_closed_pipe() -> bool:
    """Return whether the reader of stdout or of stderr has gone. Windows cannot be asked that."""
    streams = sys.stdout, sys.stderr
    if _dropped or not hasattr(select, "poll"):
        return bool(_dropped) or not all(stream.isatty() for stream in streams)
    pipes = select.poll()
    for stream in streams:
        with suppress(OSError, ValueError):  # It may not be a file.
            pipes.register(stream, select.POLLOUT)
    return any(events & (select.POLLERR | select.POLLHUP) for _, events in pipes.poll(0))


def drop_output(stream: TextIO) -> None:
    """Redirect the stream to the null device. Otherwise its buffer would raise again at exit."""
    with open(os.devnull, "wb") as nowhere:
        os.dup2(nowhere.fileno(), stream.fileno())
    _dropped.append(stream)


def reason(error: OSError) -> str:
    """Return, in Spanish, why a file or folder cannot be used."""
    if isinstance(error.filename, str) and windows.is_bad_name(Path(error.filename)):
        return "Windows no admite ese nombre"
    name = errno.errorcode.get(error.errno or 0, "")
    return _REASONS.get(name, error.strerror or "error de disco")


def clock() -> str:
    return time.strftime("%H:%M:%S")


def short(identifier: object) -> str:
    """Return the end of an id. Ids that are made at the same time differ only there."""
    return clean(identifier or "-")[-SHORT_ID:]


def bar(count: int, most: int, width: int = 24) -> str:
    """Return a bar for `count`, on a scale where `most` fills `width`. Only 0 gets an empty bar."""
    return "█" * max(1, round(width * count / most)) if count else ""


def bars(counts: dict[str, int]) -> list[str]:
    """Return a line with a bar for each name."""
    most = max(counts.values(), default=0)
    return table(
        [(f"  {name}", number, bar(number, most)) for name, number in counts.items()], right={1}
    )


def table(rows: list[tuple], right: Collection[int] = ()) -> list[str]:
    """Return the rows as lines with aligned columns.

    `right` has the indexes of right-aligned ones."""
    cells = [[clean(cell) for cell in row] for row in rows]
    widths = [max(map(len, column)) for column in zip(*cells)]
    return [
        "  ".join(
            cell.rjust(width) if index in right else cell.ljust(width)
            for index, (cell, width) in enumerate(zip(row, widths))
        ).rstrip()
        for row in cells
    ]


def format_number(number: float) -> str:
    """Return the number with a decimal comma, and with fewer decimals the larger it is."""
    if number >= 10:
        return f"{number:.0f}"
    return f"{round(number, 1 if number >= 1 else 2):g}".replace(".", ",")
