"""Read and write the files that commands keep between runs."""

import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from terminal import console
from terminal.config import KitError


def read_or_empty(file: Path) -> str:
    """Return the text of a file, or "" if it does not exist."""
    try:
        return file.read_text(encoding="utf-8", errors="replace")
    except FileNotFoundError:
        return ""


def write_private_file(file: Path, text: str) -> None:
    """Atomically write a file that only its owner can read. Raises KitError."""
    try:
        file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        handle, unfinished = tempfile.mkstemp(dir=file.parent)  # created with mode 0600
        try:
            with open(handle, "w", encoding="utf-8") as opened:
                opened.write(text)
            os.replace(unfinished, file)
        except BaseException:
            os.unlink(unfinished)
            raise
    except OSError as error:
        raise KitError(f"No se puede escribir {file}: {console.reason(error)}.") from None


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
