"""Say in one sentence why a script cannot import what it needs."""

import os
import re
import sys
from pathlib import Path
from types import TracebackType

from terminal import config, console
from terminal.console import stopping
from terminal.exit_codes import EXIT_BAD_CONFIG, EXIT_INTERRUPTED
from terminal.sentences import mistakes, moved_venv

NO_PACKAGES = (
    "A este Python le faltan los paquetes del kit. Activa el entorno en esta terminal:"
    " source .venv/bin/activate (PowerShell: .venv\\Scripts\\Activate.ps1; si no te"
    " deja, antes Set-ExecutionPolicy -Scope Process Bypass). Si no hay"
    " .venv, python3 kit.py broker up lo prepara."
)
NO_SQLITE = (
    "A este Python le falta sqlite3, con el que el kit guarda lo procesado: usa el Python"
    " del sistema o el de https://www.python.org/downloads/. Si lo compila pyenv, instala"
    " antes libsqlite3-dev."
)
MISSING = {"pika": NO_PACKAGES, "dotenv": NO_PACKAGES, "_sqlite3": NO_SQLITE}


def old_pika() -> str:
    """Return an error message if the imported pika is too old, and otherwise ""."""
    pika = sys.modules.get("pika")
    version = getattr(pika, "__version__", "0")
    if not pika or [int(part) for part in re.findall(r"\d+", version)] >= [1, 5, 2]:
        return ""
    file = Path(pika.__file__ or "pika").resolve()
    paths = [Path(path).resolve() for path in os.environ.get("PYTHONPATH", "").split(os.pathsep)]
    advice = (
        "quita su carpeta de PYTHONPATH"
        if file.parent.parent in paths
        else "actualízalo con python -m pip install -r requirements.txt"
    )
    return f"El kit necesita pika 1.5.2 o un 1.5 posterior, y {file} es el {version}: {advice}."


def before_run(
    kind: type[BaseException], error: BaseException, traceback: TracebackType | None
) -> None:
    """Explain what ends a script during its imports: Ctrl-C, a missing module or an old pika.

    cli.py makes this sys.excepthook, and each script imports that module before pika."""
    console.set_up()  # Otherwise an old Windows console shows the colour codes as text.
    stopped = isinstance(error, KeyboardInterrupt)
    message = stopping.INTERRUPTED if stopped else ""
    if isinstance(error, ModuleNotFoundError):
        message = MISSING.get(error.name or "", "")
    if message == NO_PACKAGES:
        message = moved_venv.explain_move(config.ROOT / ".venv") or message
    message = message or old_pika()
    if not message:
        sys.__excepthook__(kind, error, traceback)
        return mistakes.print_pika_usage_hint(error)
    console.print_error(message)
    if not stopping.is_interactive():
        os._exit(EXIT_INTERRUPTED if stopped else EXIT_BAD_CONFIG)
