"""What is different on Windows: the console, redirected output, names of files, `py`.

Source: https://learn.microsoft.com/windows/console/setconsolemode
"""

import codecs
import os
import re
import shutil
import stat
import sys
from contextlib import suppress
from pathlib import Path
from typing import Any

IS_WINDOWS = sys.platform == "win32"
ESCAPE_CODES = 0x0005  # ENABLE_PROCESSED_OUTPUT and ENABLE_VIRTUAL_TERMINAL_PROCESSING
# Replacements for a code page that lacks these signs.
PLAIN = {"✔": "OK", "✘": "X", "→": "->", "←": "<-", "…": "...", "×": "x", "•": "*", "▶": ">"}
NO_NAME = re.compile(r'.*[<>:"|?*\0-\x1f].*|(con|prn|aux|nul|(com|lpt)[1-9])(\..*)?', re.I | re.S)
BAD_NAME = 'Windows no admite < > : " | ? * ni nombres como CON o AUX; elige otro nombre'
# Until .venv is active, `python` opens the Microsoft Store, so the kit advises `py`. But the
# Store's own Python may have no `py`.
PYTHON = "python" if "WindowsApps" in sys.base_prefix and not shutil.which("py") else "py"

if sys.platform == "win32":
    import ctypes  # a Python that was built on Linux may lack it
    import msvcrt

    def _add_console_mode(stream: Any, add: int = 0) -> bool:
        """Add modes to a console. Return False for any other stream, or if that fails.

        Raises OSError."""
        kernel = ctypes.windll.kernel32
        mode = ctypes.c_ulong()
        handle = ctypes.c_void_p(msvcrt.get_osfhandle(stream.fileno()))
        return bool(
            kernel.GetConsoleMode(handle, ctypes.byref(mode))
            and (not add or kernel.SetConsoleMode(handle, mode.value | add))
        )

    def _console_code_page() -> int:
        return ctypes.windll.kernel32.GetConsoleOutputCP()

else:

    def _add_console_mode(stream: Any, add: int = 0) -> bool:
        return True

    def _console_code_page() -> int:
        return 0


def is_terminal(stream: Any, with_colours: bool = False) -> bool:
    """Return whether the stream is a terminal.

    isatty() is not enough: on Windows it is true for NUL.

    With `with_colours`, also enable escape codes, and return False if the terminal has none."""
    try:
        stream.fileno()
    except OSError, AttributeError:
        # In IDLE a person reads and types, but escape codes are shown as text.
        return stream.isatty() and not with_colours
    with suppress(OSError):  # The stream may have no Windows handle.
        return stream.isatty() and _add_console_mode(stream, ESCAPE_CODES if with_colours else 0)
    return True


def choose_encoding(stream: Any) -> None:
    """Choose the encoding of redirected output on Windows.

    Python would use the ANSI code page, which no reader expects. A file and Git Bash get UTF-8. A
    pipe gets the code page of the console, which is what PowerShell and `more` read."""
    if not IS_WINDOWS or stream.isatty() or _has_user_chosen_encoding():
        return
    at_console = any(other and is_terminal(other) for other in (sys.stdin, sys.stdout, sys.stderr))
    is_read_there = at_console and _file_size(stream) is None and not os.getenv("MSYSTEM")
    codecs.register_error("plain", _replace_unencodable)
    with suppress(LookupError):
        stream.reconfigure(
            encoding=f"cp{_console_code_page()}" if is_read_there else "utf-8", errors="plain"
        )


def _has_user_chosen_encoding() -> bool:
    """Return whether a variable or -X sets the encoding. UTF-8 mode is Python's default."""
    is_mode_chosen = os.getenv("PYTHONUTF8") or "utf8" in sys._xoptions
    return bool(os.getenv("PYTHONIOENCODING") or (sys.flags.utf8_mode and is_mode_chosen))


def _replace_unencodable(error: Any) -> tuple[str, int]:
    return PLAIN.get(error.object[error.start], "?"), error.start + 1


def mark_for(stream: Any) -> str:
    """Return a byte order mark at the start of a file. Without it, PowerShell assumes ANSI."""
    return "\ufeff" if IS_WINDOWS and stream.errors == "plain" and _file_size(stream) == 0 else ""


def _file_size(stream: Any) -> int | None:
    """Return the size of the file that the stream writes to, or None for a pipe."""
    with suppress(OSError):
        status = os.fstat(stream.fileno())
        return status.st_size if stat.S_ISREG(status.st_mode) else None
    return None


def as_typed_here(text: str) -> str:
    """Return the text with the command that starts kit.py on this system."""
    return re.sub(r"\bpython3?(?= kit\.py)", PYTHON, text) if IS_WINDOWS else text


def is_bad_name(path: Path) -> bool:
    return IS_WINDOWS and any(map(NO_NAME.fullmatch, path.parts[bool(path.anchor) :]))
