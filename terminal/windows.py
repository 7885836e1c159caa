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
# For a code page without these signs
PLAIN = {"✔": "OK", "✘": "X", "→": "->", "←": "<-", "…": "...", "×": "x", "•": "*", "▶": ">"}
NO_NAME = re.compile(r'.*[<>:"|?*\0-\x1f].*|(con|prn|aux|nul|(com|lpt)[1-9])(\..*)?', re.I | re.S)
BAD_NAME = 'Windows no admite < > : " | ? * ni nombres como CON o AUX; elige otro nombre'
# `python` opens the Store until .venv is active. But the Store's own Python may have no `py`.
PYTHON = "python" if "WindowsApps" in sys.base_prefix and not shutil.which("py") else "py"

if sys.platform == "win32":
    import ctypes  # a Python that was built on Linux may lack it
    import msvcrt

    def _console_mode(stream: Any, add: int = 0) -> bool:
        """Whether it is a console, and has those modes now. Raises OSError."""
        kernel, mode = ctypes.windll.kernel32, ctypes.c_ulong()
        handle = ctypes.c_void_p(msvcrt.get_osfhandle(stream.fileno()))
        return bool(
            kernel.GetConsoleMode(handle, ctypes.byref(mode))
            and (not add or kernel.SetConsoleMode(handle, mode.value | add))
        )

    def _console_code_page() -> int:
        return ctypes.windll.kernel32.GetConsoleOutputCP()

else:

    def _console_mode(stream: Any, add: int = 0) -> bool:
        return True

    def _console_code_page() -> int:
        return 0


def is_terminal(stream: Any, with_colours: bool = False) -> bool:
    """Windows says isatty() of NUL, too. with_colours: switch them on, if it has them."""
    try:
        stream.fileno()
    except (OSError, AttributeError):
        # In IDLE a person reads and types, but escape codes are shown as text.
        return stream.isatty() and not with_colours
    with suppress(OSError):  # it has no handle of Windows
        return stream.isatty() and _console_mode(stream, ESCAPE_CODES if with_colours else 0)
    return True


def choose_encoding(stream: Any) -> None:
    """Python would write redirected output in the ANSI code page, which nobody reads it in. A file
    and Git Bash get UTF-8. PowerShell and `more` read a pipe in the code page of their console."""
    if not IS_WINDOWS or stream.isatty() or sys.flags.utf8_mode or os.getenv("PYTHONIOENCODING"):
        return
    at_console = any(other and is_terminal(other) for other in (sys.stdin, sys.stdout, sys.stderr))
    is_read_there = at_console and _size(stream) is None and not os.getenv("MSYSTEM")
    codecs.register_error("plain", _plain)
    with suppress(LookupError):
        stream.reconfigure(
            encoding=f"cp{_console_code_page()}" if is_read_there else "utf-8", errors="plain"
        )


def _plain(error: Any) -> tuple[str, int]:
    return PLAIN.get(error.object[error.start], "?"), error.start + 1


def mark_for(stream: Any) -> str:
    """The byte order mark at the start of a file: PowerShell reads one without it as ANSI."""
    return "\ufeff" if IS_WINDOWS and stream.errors == "plain" and _size(stream) == 0 else ""


def _size(stream: Any) -> int | None:
    """Of the file that it leads to; None for a pipe."""
    with suppress(OSError):
        found = os.fstat(stream.fileno())
        return found.st_size if stat.S_ISREG(found.st_mode) else None
    return None


def as_typed_here(text: str) -> str:
    """A sentence or a help, with the command that starts kit.py on this system."""
    return re.sub(r"\bpython3?(?= kit\.py)", PYTHON, text) if IS_WINDOWS else text


def is_bad_name(path: Path) -> bool:
    return IS_WINDOWS and any(map(NO_NAME.fullmatch, path.parts[bool(path.anchor) :]))
