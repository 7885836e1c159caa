"""Recognize a `.venv` whose folder was renamed or copied: its activate script has the old path."""

import os
import re
import shlex
from pathlib import Path


def find_original_path(venv: Path) -> str:
    """Return the path in the activate script if the environment has moved, or else ""."""
    script = venv / ("Scripts/activate.bat" if os.name == "nt" else "bin/activate")
    try:
        text = script.read_text(encoding="utf-8")
        values = re.findall(r"^[^#\n]*\bVIRTUAL_ENV=(.+)$", text, re.MULTILINE)
        # A value with $ or % is computed when the script runs, as in a relocatable environment.
        paths = [_unquote(value) for value in values if not re.search("[$%]", value)]
    except OSError, ValueError:
        return ""
    if not paths or any(os.path.exists(path) and venv.samefile(path) for path in paths):
        return ""
    return paths[-1]


def explain_move(venv: Path) -> str:
    """Return the cause and its remedy, or "" if the environment has not moved."""
    former = find_original_path(venv)
    if former and venv.is_symlink():  # The kit does not repair what a link leads to.
        return (
            f"El enlace {venv.name} lleva a un entorno que se creó en {former}, y al activarlo se"
            " sigue buscando allí: quita el enlace, y python3 kit.py broker up creará otro entorno."
        )
    return former and (
        f"El entorno {venv.name} se creó en {former}, y al activarlo se sigue buscando allí, aunque"
        " la carpeta del kit es ahora otra. Repáralo con python3 kit.py broker up, que conserva"
        " sus paquetes, y actívalo de nuevo en cada terminal."
    )


def _unquote(value: str) -> str:
    return value.strip('" ') if os.name == "nt" else " ".join(shlex.split(value))
