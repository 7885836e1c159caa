"""How the commands of kit.py keep something for their next call: passwords, progress."""

import os
import tempfile
from pathlib import Path

from terminal import console
from terminal.config import KitError


def write_private(file: Path, text: str) -> None:
    """Write a file that only its owner reads, whole or not at all. Raises KitError."""
    try:
        file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        handle, unfinished = tempfile.mkstemp(dir=file.parent)  # 0600
        try:
            with open(handle, "w", encoding="utf-8") as opened:
                opened.write(text)
            os.replace(unfinished, file)
        except BaseException:
            os.unlink(unfinished)
            raise
    except OSError as error:
        raise KitError(f"No se puede escribir {file}: {console.reason(error)}.") from None
