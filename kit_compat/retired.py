"""Explain in one sentence that a program uses something that only an earlier release had."""

import re
import sys
import traceback
from collections.abc import Callable
from pathlib import Path
from types import ModuleType, TracebackType

from terminal import console, stopping
from kit_compat.finder import retired_name
from kit_compat.names import GONE
from terminal._packages import PACKAGES

EXIT_BAD_CONFIG = 78
_RETIRED_ATTRIBUTES = {
    "Key": ("message_id",),
    "Ledger": ("disk_problems", "forget_starts", "note_start", "once_elsewhere"),
    "Message": ("sent_at",),
    "Outbox": ("begin", "commit", "disk_problems"),
}
_RETIRED_PARAMETERS = {
    "ConfirmedChannel": ("io",),
    "SQLiteLedger.begin": ("error",),
    "masked": ("url",),
    "obey": ("tries",),
}


def earlier_name(name: str) -> str:
    """Return a retired name as its release spelled it, and any other name unchanged."""
    module_name, _, last = name.rpartition(".")
    return retired_name(module_name, last) or name


def explain(
    kind: type[BaseException],
    error: BaseException,
    trace: TracebackType | None,
    otherwise: Callable[..., None] = sys.__excepthook__,
) -> None:
    """Act as sys.excepthook. Any other error goes to the hook `otherwise`."""
    name = _retired(error)
    if not name:
        return otherwise(kind, error, trace)
    console.set_up()
    console.print_error(
        f"{_place(trace)}: esta versión del kit no tiene {name}; usa el script de esta versión o,"
        " si el programa es tuyo, escríbelo como explica docs/estudiantes/cambiar-el-kit.md."
    )
    if not stopping.is_interactive():
        sys.exit(EXIT_BAD_CONFIG)


def _retired(error: BaseException) -> str:
    """Return what the program has asked for if a release had it, and otherwise ""."""
    if isinstance(error, ImportError) and error.name:
        if wanted := re.match(r"cannot import name '(\w+)'", str(error)):
            return retired_name(error.name, wanted[1])
        return error.name if error.name in GONE else ""
    if isinstance(error, AttributeError):
        if isinstance(error.obj, ModuleType):
            return retired_name(error.obj.__name__, error.name or "")
        owner = type(error.obj)
        is_retired = error.name in _RETIRED_ATTRIBUTES.get(owner.__name__, ())
        if is_retired and _is_of_kit(owner.__module__):
            return f"{owner.__name__}.{error.name}"
    if isinstance(error, TypeError):
        pattern = r"([\w.]+?)(?:\.__init__)?\(\) got an unexpected keyword argument '(\w+)'"
        call = re.match(pattern, str(error))
        if call and call[2] in _RETIRED_PARAMETERS.get(call[1], ()):
            return f"{call[1]}() con esos parámetros"
    return ""


def _is_of_kit(module_name: object) -> bool:
    return str(module_name).partition(".")[0] in PACKAGES


def _place(trace: TracebackType | None) -> str:
    """The line of the program, not of what it imports from the kit."""
    inner = (*PACKAGES, "importlib")
    frames = [
        (frame.f_code.co_filename, line)
        for frame, line in traceback.walk_tb(trace)
        if frame.f_globals.get("__name__", "").partition(".")[0] not in inner
    ]
    file, line = frames[-1] if frames else ("common", 0)
    return f"{Path(file).name}, línea {line}"
