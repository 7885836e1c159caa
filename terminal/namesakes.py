"""Detect a student's file, such as queue.py or email.py, that hides a module of the same name.

When the kit needs that module, it ends with one sentence instead of running the file. This module
imports only what Python loads at its start, because any other module may be the hidden one.
"""

import os
import sys

# The kit's own packages, apart from tools/. A script needs all of them beside it.
PACKAGES = ("admin", "common", "ecomarket", "terminal")
EXIT_BAD_CONFIG = 78
LIBRARIES = {*sys.stdlib_module_names, "pika", "dotenv"}
KIT = {*PACKAGES, "tools"}


class Namesakes:
    """A finder for sys.meta_path.

    It stops the kit's and libraries' imports, but not a program's own."""

    def __init__(self, files: dict[str, str]) -> None:
        self._files = files

    def find_spec(self, name: str, path: object = None, target: object = None) -> None:
        if name in self._files and _importing_package() in LIBRARIES | KIT:
            print(
                f"El archivo {self._files[name]} se llama como un módulo que el kit necesita, y"
                f" Python lo carga en su lugar: cámbiale el nombre, por ejemplo a mi_{name}.py.",
                file=sys.stderr,
            )
            sys.exit(EXIT_BAD_CONFIG)


def watch() -> None:
    folder = os.path.abspath(sys.path[0])  # the script's folder
    try:
        names = {file[:-3] for file in os.listdir(folder) if file.endswith(".py")} & LIBRARIES
    except OSError:
        return
    files = {
        name: os.path.join(folder, f"{name}.py") for name in names - set(sys.builtin_module_names)
    }
    for name, file in files.items():
        if getattr(sys.modules.get(name), "__file__", "") == file:
            # The script has already imported it. Make the kit's import reach the finder.
            del sys.modules[name]
    if files:
        sys.meta_path.insert(0, Namesakes(files))


def _importing_package() -> str:
    """Return the name of the package whose import statement is running."""
    frame = sys._getframe(2)
    while frame.f_back and "importlib" in frame.f_code.co_filename:
        frame = frame.f_back
    return frame.f_globals.get("__name__", "").partition(".")[0]
