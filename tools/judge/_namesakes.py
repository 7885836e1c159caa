"""Name the files beside a program that Python has loaded instead of a library, such as queue.py.

Such a file may be another student's program, or a module of this one that works. So it stays in
the working copy, and is named only if the program does not pass.
"""

from importlib.util import cache_from_source
from pathlib import Path

from terminal.namesakes import LIBRARIES
from tools.judge._modules import parse_module


def find_namesakes(folder: Path) -> list[Path]:
    """Return the folder's modules and packages that have the name of a library."""
    return sorted(
        [file for file in folder.glob("*.py") if file.stem in LIBRARIES]
        + [file for file in folder.glob("*/__init__.py") if file.parent.name in LIBRARIES]
    )


def explain_namesakes(folder: Path, files: list[Path]) -> str:
    """Name those of the files that the program has loaded, or return an empty string.

    Python leaves bytecode for each file that it imports, unless the file has a syntax error.
    """
    names = [
        file.relative_to(folder).as_posix()
        for file in files
        if Path(cache_from_source(str(file))).exists() or not parse_module(file)
    ]
    if not names:
        return ""
    return (
        "la causa puede ser un archivo de su carpeta que oculta un módulo de Python"
        f" ({', '.join(names)}): cambia el nombre de ese archivo y repite el comando"
    )
