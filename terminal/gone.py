"""A program asks for a name of the kit that this version does not have: one sentence."""

import re
import sys
import traceback
from collections.abc import Callable
from pathlib import Path
from types import ModuleType, TracebackType

from terminal import console, stopping

EXIT_BAD_CONFIG = 78
PACKAGES = ("common", "terminal", "ecomarket")


def _as_it_is(name: str) -> str:
    return name


# Returns a name as the program wrote it. common/_earlier_names.py replaces this function as soon as
# a program imports a module of an earlier version.
earlier_name: Callable[[str], str] = _as_it_is


def explain(kind: type[BaseException], error: BaseException, trace: TracebackType | None) -> None:
    """As sys.excepthook: what the program asks for, where, and what to write instead."""
    name = _missing_name(error) or _changed_call(error, trace)
    if not name:
        return sys.__excepthook__(kind, error, trace)
    console.print_error(
        f"{_place(trace)}: esta versión del kit no tiene {name}; usa el script de esta versión o,"
        " si el programa es tuyo, escríbelo como explica docs/estudiantes/nuevo-consumidor.md."
    )
    if not stopping.is_interactive():
        sys.exit(EXIT_BAD_CONFIG)


def _missing_name(error: BaseException) -> str:
    """`common.letters`, `common.state.unwritable`; "" if the error is another one."""
    name = ""
    if isinstance(error, AttributeError) and isinstance(error.obj, ModuleType):
        name = f"{error.obj.__name__}.{error.name}"
    elif isinstance(error, ImportError):
        wanted = re.match(r"cannot import name '(\w+)'", str(error))
        name = f"{error.name}.{wanted[1]}" if wanted else error.name or ""
    return earlier_name(name) if "." in name and _is_of_kit(name) else ""


def _changed_call(error: BaseException, trace: TracebackType | None) -> str:
    """`Ledger.note_start`, `obey() con esos parámetros`; "" unless the program itself asks the kit
    for it."""
    frames = [frame for frame, _ in traceback.walk_tb(trace)]
    if not frames or _is_of_kit(frames[-1].f_globals.get("__name__")):
        return ""
    if isinstance(error, AttributeError) and _is_of_kit(type(error.obj).__module__):
        return f"{type(error.obj).__name__}.{error.name}"
    call = re.match(r"((\w+)[\w.]*)\(\) (got an unexpected|missing|takes)", str(error))
    if not (isinstance(error, TypeError) and call):
        return ""
    scopes = [
        frames[-1].f_locals,
        frames[-1].f_globals,
        *(vars(module) for name, module in sys.modules.items() if _is_of_kit(name)),
    ]
    called = next((scope[call[2]] for scope in scopes if call[2] in scope), None)
    is_ours = _is_of_kit(getattr(called, "__module__", ""))
    return f"{call[1].partition('.__')[0]}() con esos parámetros" if is_ours else ""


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
