"""Read an answer from a standard input that is not a terminal, without waiting for ever."""

import io
import os
import select
import sys
from functools import cache
from typing import TextIO

from tools.system.wait import wait_until

SILENCE_S = 2  # an input that is open and silent for this long has no answer
MAX_BYTES = 100


def piped_line() -> str | None:
    """Return the first line of the input, or None if it is closed, empty or silent."""
    try:
        text = _read_stdin_once(sys.stdin) if sys.stdin else ""
    except OSError, ValueError:
        return None
    # PowerShell may put a byte order mark before what it pipes.
    return text.partition("\n")[0].strip("\ufeff \t\r") if text else None


@cache  # a no must still be there if the question is asked again
def _read_stdin_once(stdin: TextIO) -> str:
    try:
        descriptor = stdin.fileno()
    except io.UnsupportedOperation:  # a program has put another object in its place
        return stdin.readline()
    if not wait_until(lambda: _is_readable(descriptor), SILENCE_S):
        return ""
    return os.read(descriptor, MAX_BYTES).decode(errors="replace")


def _is_readable(descriptor: int) -> bool:
    """Return whether a read would return at once."""
    if sys.platform == "win32":  # where select() works on sockets only
        import ctypes
        import msvcrt

        handle = ctypes.c_void_p(msvcrt.get_osfhandle(descriptor))
        waiting = ctypes.c_ulong()
        peek = ctypes.windll.kernel32.PeekNamedPipe
        # It fails for a file, for NUL, and for a pipe that has been closed.
        is_open_pipe = peek(handle, None, 0, None, ctypes.byref(waiting), None)
        return not is_open_pipe or waiting.value > 0
    return bool(select.select([descriptor], [], [], 0)[0])
