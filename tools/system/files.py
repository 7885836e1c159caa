"""Read and write the files that commands keep between runs."""

import os
import stat
import tempfile
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from pathlib import Path

from terminal import console, windows
from terminal.config import KitError


def read_or_empty(file: Path) -> str:
    """Return the text of a file, or "" if it does not exist."""
    try:
        return file.read_text(encoding="utf-8", errors="replace")
    except FileNotFoundError:
        return ""


def write_private_file(file: Path, text: str) -> None:
    """Atomically write a file that only its owner can read. Raises KitError.

    Every password that the kit stores is written here. The file and its missing folders are
    private from their creation, so this needs no chmod, which some drives refuse. A link stays a
    link."""
    target = Path(os.path.realpath(file))
    try:
        for folder in reversed(target.parents):  # parents=True would give the mode to the last only
            if not folder.is_dir():
                folder.mkdir(mode=0o700, exist_ok=True)
        with _folder_for_private_file(target.parent) as beside:
            _replace_with_new_file(target, text, beside)
    except OSError as error:
        raise KitError(f"No se puede escribir {file}: {console.reason(error)}.") from None


def _folder_for_private_file(parent: Path) -> AbstractContextManager[str]:
    """Return a folder on the drive of `parent`, in which mkstemp() makes a private file.

    On Windows, a file takes the permissions of the folder in which it is made, and keeps them when
    it moves. There only mkdtemp() sets private ones. No real Windows has tried this."""
    if windows.IS_WINDOWS:
        return tempfile.TemporaryDirectory(dir=parent, ignore_cleanup_errors=True)
    return nullcontext(str(parent))


def _replace_with_new_file(target: Path, text: str, folder: str) -> None:
    handle, unfinished = tempfile.mkstemp(prefix=f"{target.name}.", dir=folder)
    try:
        with open(handle, "w", encoding="utf-8") as opened:
            opened.write(text)
        with suppress(OSError):  # Under sudo, the owner would be locked out of their file.
            if hasattr(os, "chown"):
                os.chown(unfinished, target.stat().st_uid, -1)
        os.replace(unfinished, target)
    except BaseException:
        os.unlink(unfinished)
        raise


def make_private(path: Path) -> None:
    """Leave a file or a folder to its owner alone, if it exists and its drive allows that."""
    with suppress(OSError):
        path.chmod(path.stat().st_mode & stat.S_IRWXU)


@contextmanager
def translate_os_errors(folder: Path) -> Iterator[None]:
    """Turn an OSError about anything in this folder into a KitError that names the file."""
    try:
        yield
    except OSError as error:
        file = Path(str(error.filename))
        if not file.is_relative_to(folder):
            raise
        raise KitError(
            f"No se puede usar {file} ({console.reason(error)}): revisa los permisos y el espacio"
            " libre, o cambia el nombre de lo que esté en su lugar, y repite el comando."
        ) from None
