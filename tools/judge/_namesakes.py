"""Name the files beside a program that Python has loaded instead of a library, such as queue.py.

Such a file may be another student's program, or a module of this one that works. So it stays in
the working copy, and is named only if the program does not pass.
"""

from pathlib import Path

from terminal.namesakes import LIBRARIES
from tools.judge._modules import parse_module


def find_namesakes(folder: Path) -> list[Path]:
    """Return the folder's modules and packages that have the name of a library."""
    folder = folder.resolve()
    return sorted(
        [file for file in folder.glob("*.py") if file.stem in LIBRARIES]
        + [file for file in folder.glob("*/__init__.py") if file.parent.name in LIBRARIES]
    )


def explain_namesakes(files: list[Path], bytecode: Path) -> str:
    """Name those of the files that the program has loaded, or return an empty string.

    Python leaves bytecode for each file that it imports, unless the file has a syntax error.
    `bytecode` is the program's PYTHONPYCACHEPREFIX.
    """
    names = {
        f"{file.parent.name}/{file.name}" if file.stem == "__init__" else file.name
        for file in files
        if _has_bytecode(file, bytecode) or not parse_module(file)
    }
    if not names:
        return ""
    return (
        "la causa puede ser un archivo de su carpeta que oculta un módulo de Python"
        f" ({', '.join(sorted(names))}): cambia el nombre de ese archivo y repite el comando"
    )


def _has_bytecode(file: Path, bytecode: Path) -> bool:
    """Below the prefix, Python repeats the folders of the file's path."""
    return any(bytecode.joinpath(*file.parent.parts[1:]).glob(f"{file.stem}.*.pyc"))
