"""Write to stdout and stderr, which may be a terminal, a file or a pipe that its reader leaves."""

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
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import TextIO

from terminal import windows
from terminal.config import KitError
from terminal.console._backlog import BackgroundWriter
from terminal.console._text import clean, clock, reason

CUT_SHORT = "El comando no ha terminado, porque su salida se cerró: repítelo sin la tubería (|)."
# These are bold and neither light nor dark, so they are readable on white and on black.
_COLOURS = {"ok": "1;38;5;28", "warn": "1;38;5;130", "error": "1;38;5;196", "bold": "1"}
_lock = threading.Lock()
_dropped: list[TextIO] = []  # the streams that nobody reads any longer
_backlog: BackgroundWriter | None = None  # It is set within in_background().
_json_mode = False
_ends_at_closed_pipe = True


class OutputError(KitError):
    """stdout or stderr cannot be written, for example because it is redirected to a full disk."""

    exit_code = 78


class PipeClosed(OutputError):
    """The reader of a pipe, such as `| head`, has left.

    This ends a program that would run forever."""

    exit_code = 0


def set_up(as_json: bool = False) -> None:
    """Prepare stdout and stderr. Call it once, at the start."""
    global _json_mode
    _json_mode = as_json
    for name in ("stdout", "stderr"):
        if getattr(sys, name) is None:  # Whoever started the script has closed it.
            setattr(sys, name, os.fdopen(os.open(os.devnull, os.O_WRONLY), "w", encoding="utf-8"))
        if hasattr(getattr(sys, name), "reconfigure"):
            getattr(sys, name).reconfigure(errors="replace")
            windows.choose_encoding(getattr(sys, name))
    # This enables escape codes on Windows. --watch needs them to redraw, even with NO_COLOR.
    windows.is_terminal(sys.stdout, with_colours=True)


def is_json_mode() -> bool:
    return _json_mode


def end_at_closed_pipe(ends: bool) -> None:
    """Choose whether a closed pipe raises PipeClosed. If not, the work goes on without output."""
    global _ends_at_closed_pipe
    _ends_at_closed_pipe = ends


def paint(text: str, colour: str | None, stream: TextIO | None = None) -> str:
    if colour and takes_colour(stream or out()):
        return f"\x1b[{_COLOURS[colour]}m{text}\x1b[0m"
    return text


def width(stream: TextIO) -> int | None:
    """Return the number of columns of the terminal, or None without a terminal or with --json."""
    return shutil.get_terminal_size().columns if stream.isatty() and not _json_mode else None


def wrapped(text: str, stream: TextIO) -> str:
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
def takes_colour(stream: TextIO) -> bool:
    return takes_escape_codes(stream) and not os.environ.get("NO_COLOR")


def out() -> TextIO:
    """Return the stream for messages to people. With --json that is stderr: stdout is for data."""
    return sys.stderr if _json_mode else sys.stdout


def print_line(text: str, colour: str | None = None, end: str = "\n") -> None:
    """Print a line for people. Raises OutputError."""
    write(out(), paint(wrapped(windows.as_typed_here(text), out()), colour) + end)


def print_question(text: str) -> None:
    """Print a question on the terminal, even if stdout goes to a file. Raises OutputError."""
    stream = sys.stderr if sys.stderr.isatty() and not out().isatty() else out()
    write(stream, wrapped(text, stream) + " ")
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
        shown = wrapped("\n".join(map(clean, lines)), sys.stderr)
        write(sys.stderr, paint(shown, "error", sys.stderr) + "\n")


def print_json(*records: dict) -> None:
    """Print each object on stdout as one line of ASCII, and flush the stream."""
    write(sys.stdout, "".join(json.dumps(record) + "\n" for record in records), is_data=True)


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


def write(stream: TextIO, text: str, is_data: bool = False) -> None:
    backlog = _backlog
    later = functools.partial(_write_or_drop, stream, text, is_data)
    if not (backlog and backlog.add(later, text.count("\n"), is_data)):
        _write_now(stream, text, is_data)


def _write_or_drop(stream: TextIO, text: str, is_data: bool) -> None:
    with suppress(OutputError):
        _write_now(stream, text, is_data)


def _write_now(stream: TextIO, text: str, is_data: bool) -> None:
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
    if _ends_at_closed_pipe and stream in _dropped:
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
