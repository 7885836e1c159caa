"""`rabbitmq-en-clase init`: copy the kit into a folder, where it is opened and changed.

What a person has written is never lost: a file that differs stays, or with --update is renamed.
"""

import hashlib
import json
import os
import shlex
from argparse import ArgumentParser, Namespace
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from terminal import config, console
from terminal.exit_codes import EXIT_OK, EXIT_PARTLY
from tools.commands.arguments import KitArgumentParser
from tools.system.own_files import move_to_backup

KIT = Path(__file__).parent / "kit"
FOLDER = "rabbitmq-en-clase"
# The SHA-256 of each file that init wrote. A file that still matches has not been edited.
WRITTEN = ".state/init.json"
UNFINISHED = ".rabbitmq-en-clase.part"  # added to the name of a file while it is being written


def parser() -> ArgumentParser:
    init_parser = KitArgumentParser(
        prog="kit.py init",
        allow_abbrev=False,
        description=(
            "Copia los scripts, los retos y las páginas del kit a una carpeta. No cambia ningún"
            " archivo que ya esté ahí."
        ),
    )
    init_parser.add_argument(
        "folder",
        nargs="?",
        type=Path,
        metavar="CARPETA",
        help=f"por defecto, la del kit que esté aquí o más arriba; si no hay ninguna, {FOLDER}",
    )
    init_parser.add_argument(
        "--update",
        action="store_true",
        help="pone los archivos de esta versión; los que hayas cambiado quedan al"
        " lado, como NOMBRE.orig",
    )
    return init_parser


def main(arguments: Namespace) -> int:
    folder = arguments.folder or nearest() or Path(FOLDER)
    differing = copy(folder, arguments.update)
    console.print_line(f"El kit está en {folder.resolve()}. Ahora escribe:")
    if folder.resolve() != Path.cwd():
        console.print_line(f"  cd {quoted(folder)}")
    console.print_line("  python3 kit.py demo --yes")
    return EXIT_PARTLY if differing else EXIT_OK


def nearest() -> Path | None:
    """Return the kit's folder: this one, one above it, or the default one that init made here."""
    here = Path.cwd()
    return next(filter(is_kit, (here, *here.parents, here / FOLDER)), None)


def is_kit(folder: Path) -> bool:
    return os.path.isfile(folder / "kit.py") and os.path.isfile(folder / "tools/environment.py")


def copy(folder: Path, update: bool = False) -> list[str]:
    """Copy the kit. Print and return the existing files that differ from it and were left alone."""
    try:
        differing = _copy(folder, update)
    except OSError as error:
        raise config.ConfigError(
            f"No se puede usar {error.filename or folder} ({console.reason(error)}):"
            " corrígelo y repite el comando, o elige otra carpeta."
        ) from None
    if differing:
        console.print_line(
            "Estos archivos ya estaban, son distintos y siguen como estaban:\n  "
            + "\n  ".join(differing)
            + "\nCon init --update se cambian, y los tuyos quedan como NOMBRE.orig."
        )
    return differing


def _copy(folder: Path, update: bool) -> list[str]:
    new = digests(KIT, kit_files())
    existing = digests(folder, new)
    written = read_written(folder)
    differing = [name for name in existing if existing[name] != new[name]]
    if is_kit(folder) and written != new and not update:
        return differing  # The folder has another version, and a mix of the two would not run.
    for name in [name for name in new if name not in existing or (update and name in differing)]:
        if name in existing and existing[name] != written.get(name):
            console.print_line(f"Tu {name} se llama ahora {move_to_backup(folder / name).name}.")
        write(folder / name, (KIT / name).read_bytes())
    if update:
        obsolete = digests(folder, written.keys() - new.keys())
        for name in obsolete:
            if obsolete[name] == written[name]:
                remove(folder, name)
            else:
                backup = move_to_backup(folder / name).name
                console.print_line(f"El kit ya no usa {name}, y el tuyo se llama ahora {backup}.")
    write(folder / WRITTEN, json.dumps(new, indent=0).encode())
    return [] if update else differing


def read_written(folder: Path) -> dict[str, str]:
    """Return the record of what init wrote.

    If it is missing or damaged, return {}. Every file that differs then counts as edited."""
    try:
        return dict(json.loads((folder / WRITTEN).read_bytes()))
    except OSError, ValueError, TypeError:
        return {}


def kit_files() -> list[str]:
    """Return the names of the kit's files.

    kit.py is the last, so a folder that has it is complete."""
    names = [
        path.relative_to(KIT).as_posix()
        for path in KIT.rglob("*")
        if path.is_file() and path.suffix != ".pyc"
    ]
    return sorted(names, key=lambda name: (name == "kit.py", name))


def digests(folder: Path, names: Iterable[str]) -> dict[str, str]:
    """Return the SHA-256 of each of these files that exists. A broken link gets ""."""
    return {
        name: hashlib.sha256(file.read_bytes()).hexdigest() if file.exists() else ""
        for name in names
        if os.path.lexists(file := folder / name)
    }


def write(file: Path, content: bytes) -> None:
    """Write a file atomically: an interruption leaves it either complete or unchanged."""
    file.parent.mkdir(parents=True, exist_ok=True)
    part = file.with_name(file.name + UNFINISHED)
    part.write_bytes(content)
    part.replace(file)


def remove(folder: Path, name: str) -> None:
    """Delete a file of an earlier version, its compiled copies, and the folders that this leaves
    empty. Python would import such a folder as a package."""
    file = folder / name
    file.unlink()
    cache = file.parent / "__pycache__"
    if file.suffix == ".py":
        for compiled in cache.glob(f"{file.stem}.*.pyc"):
            compiled.unlink()
    for parent in (cache, *(folder / above for above in Path(name).parents[:-1])):
        with suppress(OSError):  # it is not empty, or not there
            parent.rmdir()


def quoted(folder: Path) -> str:
    """Quote a folder for the shell. On Windows that takes double quotes."""
    return f'"{folder}"' if os.name == "nt" else shlex.quote(str(folder))
