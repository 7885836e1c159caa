"""A student's queue.py or email.py beside the scripts hides Python's own module of that name. When
the kit needs that module, it ends with one sentence instead of running the file.

It imports only what Python has loaded at its start: any other module may be the hidden one.
"""

import os
import sys

EXIT_BAD_CONFIG = 78
LIBRARIES = {*sys.stdlib_module_names, "pika", "dotenv"}
KIT = {"common", "ecomarket", "terminal", "tools"}


class Namesakes:
    """For sys.meta_path. A program may import its own file of such a name."""

    def __init__(self, files: dict[str, str]) -> None:
        self._files = files

    def find_spec(self, name: str, path: object = None, target: object = None) -> None:
        if name in self._files and _importer() in LIBRARIES | KIT:
            print(
                f"El archivo {self._files[name]} se llama como un módulo que el kit necesita, y"
                f" Python lo carga en su lugar: cámbiale el nombre, por ejemplo a mi_{name}.py.",
                file=sys.stderr,
            )
            sys.exit(EXIT_BAD_CONFIG)


def watch() -> None:
    folder = os.path.abspath(sys.path[0])  # of the script
    try:
        names = {file[:-3] for file in os.listdir(folder) if file.endswith(".py")} & LIBRARIES
    except OSError:
        return
    files = {
        name: os.path.join(folder, f"{name}.py") for name in names - set(sys.builtin_module_names)
    }
    for name, file in files.items():
        if getattr(sys.modules.get(name), "__file__", "") == file:
            del sys.modules[name]  # the script has imported it already: let the kit ask again
    if files:
        sys.meta_path.insert(0, Namesakes(files))


def _importer() -> str:
    """The package whose import statement runs."""
    frame = sys._getframe(2)
    while frame.f_back and "importlib" in frame.f_code.co_filename:
        frame = frame.f_back
    return frame.f_globals.get("__name__", "").partition(".")[0]
