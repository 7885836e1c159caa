"""Tell the files that the kit wrote from those that a person has written or changed.

The kit records the digest of a file that it may want to replace later. Standard library only.
"""

import hashlib
import os
from collections.abc import Callable
from contextlib import suppress
from itertools import count
from pathlib import Path

from terminal import console
from terminal.text_files import FileTooLarge, read_bytes

DIGESTS_FOLDER = (
    "written"  # in a state folder: one file for each path, with the digest of its content
)


def record_digest(file: Path, state: Path) -> None:
    """Save the file's digest in the folder `state`, as proof that the kit wrote it."""
    # Without a digest the file is still useful. At worst, it is not replaced later.
    with suppress(OSError, FileTooLarge):
        entry = _digest_path(file, state)
        entry.parent.mkdir(parents=True, exist_ok=True)
        entry.write_bytes(_sha256_digest(read_bytes(file)))


def is_safe_to_overwrite(file: Path, state: Path, has_kit_format: Callable[[bytes], bool]) -> bool:
    """Return whether the file is missing, empty, or as the kit wrote it. Raises OSError.

    Earlier releases recorded nothing, so a file without a record is judged by its format."""
    try:
        if not file.exists() or not (content := read_bytes(file)):
            return True
    except FileTooLarge:  # The kit writes nothing of that size.
        return False
    try:
        return _digest_path(file, state).read_bytes() == _sha256_digest(content)
    except OSError:
        return has_kit_format(content)


def move_to_backup_if_changed(
    file: Path, state: Path, has_kit_format: Callable[[bytes], bool]
) -> None:
    """Move the file to a backup and print its new name, unless it is safe to overwrite.

    Raises OSError.
    """
    if not is_safe_to_overwrite(file, state, has_kit_format):
        console.print_line(f"Tu {file} se llama ahora {move_to_backup(file).name}.")


def move_to_backup(file: Path) -> Path:
    """Rename the file to its backup_path(), and return that path."""
    return file.rename(backup_path(file))


def backup_path(file: Path) -> Path:
    """Return NAME.orig beside the file or, if that name is taken, NAME.orig2, and so on."""
    names = (f"{file.name}.orig{number if number > 1 else ''}" for number in count(1))
    return next(path for path in map(file.with_name, names) if not os.path.lexists(path))


def _digest_path(file: Path, state: Path) -> Path:
    return state / DIGESTS_FOLDER / _sha256_digest(os.fsencode(file.resolve())).decode()[:16]


def _sha256_digest(content: bytes) -> bytes:
    return hashlib.sha256(content).hexdigest().encode()
