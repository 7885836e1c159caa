"""What a private node needs to know about its folder, which people rename, copy and delete.

Standard library only.
"""

import hashlib
import os
import re
import sys
import tempfile
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from terminal.config import KitError

GROUP_AND_OTHER_BITS = 0o077
# Erlang writes a path as text or, if it has unusual characters, as a list of their numbers.
DATA_DIR_PATTERN = re.compile(r'(?<=data_dir =>)\s*(?:"(.+)"|\[([\d,\s]+)\])')
SHELL_SYNTAX = re.compile(r"""[\n'"`$&;<>|()\\]| #""")
UNQUOTED_VERSIONS = "3.9.", "3.10."
WILDCARD_SYNTAX = re.compile(r"[\[{\\]")
QUEUE_CONFIGURATIONS = "data/*/quorum/*/*/config"


def runtime_folder(folder: Path) -> Path:
    """Return a folder outside the kit for the node of `folder`. It may not exist. Raises KitError.

    It holds what must outlast a deletion of `folder`, and what must be private on any disk."""
    user_id = 0 if sys.platform == "win32" else os.getuid()  # Windows reports 0 as every owner.
    digest = hashlib.sha256(os.fsencode(f"{user_id} {folder.resolve()}")).hexdigest()
    runtime = Path(tempfile.gettempdir(), f"kit-node-{digest[:16]}")
    with suppress(FileNotFoundError):
        if runtime.lstat().st_uid != user_id:
            raise KitError(f"La carpeta {runtime} es de otro usuario: pide que la borre.")
    return runtime


def erlang_cookie_folder(folder: Path) -> Path:
    """Return the folder for Erlang's cookie. Erlang refuses a cookie that others can read."""
    if os.name == "nt" or _supports_file_permissions(folder):
        return folder
    runtime = runtime_folder(folder)
    runtime.mkdir(mode=0o700, exist_ok=True)
    return runtime


def _supports_file_permissions(folder: Path) -> bool:
    """Return whether the folder's disk can keep a file private to its owner.

    A USB stick or a shared folder may ignore chmod.
    """
    with tempfile.NamedTemporaryFile(dir=folder) as trial:
        return not os.stat(trial.name).st_mode & GROUP_AND_OTHER_BITS


def breaks_disk_monitor(folder: Path, ask_version: Callable[[], str]) -> bool:
    """Return whether RabbitMQ's disk monitor would run a part of this path as shell code.

    The monitor passes the path to a shell: without quotes up to 3.10, and in single quotes since
    then (docs/facts.md, broker 53). Asking for the version takes a second, so that comes last.
    """
    if os.name == "nt" or not SHELL_SYNTAX.search(str(folder)):
        return False
    return "'" in str(folder) or ask_version().startswith(UNQUOTED_VERSIONS)


def breaks_restart(folder: Path, ask_version: Callable[[], str]) -> bool:
    """Return whether RabbitMQ would not find its data at a restart (docs/facts.md, broker 54)."""
    return has_wildcard_syntax(folder) and ask_version().startswith("3.")


def has_wildcard_syntax(folder: Path) -> bool:
    return bool(WILDCARD_SYNTAX.search(folder.as_posix()))


def find_previous_location(folder: Path) -> Path | None:
    """Return the folder in which the node's queues were created, if it is not this one.

    They would look for their messages there: on an old RabbitMQ, each quorum queue stores
    its absolute path (docs/facts.md, broker 50).
    """
    for file in folder.glob(QUEUE_CONFIGURATIONS):
        if match := DATA_DIR_PATTERN.search(file.read_text(encoding="latin-1")):
            former = Path(_decode_erlang_path(*match.groups())).parents[3]
            if not (os.path.exists(former) and former.samefile(folder)):
                return former
    return None


def update_stored_paths(folder: Path) -> None:
    """Make the quorum queues of a stopped node look for their messages in this folder."""
    for file in folder.glob(QUEUE_CONFIGURATIONS):
        path = str([ord(letter) for letter in file.parents[1].as_posix()])
        text = DATA_DIR_PATTERN.sub(path, file.read_bytes().decode("latin-1"))
        draft = file.with_suffix(".new")
        draft.write_bytes(text.encode("latin-1"))
        draft.replace(file)


def _decode_erlang_path(text: str | None, numbers: str) -> str:
    if text is None:
        path = "".join(chr(int(number)) for number in numbers.split(","))
    else:
        path = re.sub(r"\\(.)", r"\1", text)
    with suppress(UnicodeError):  # Depending on the locale, these characters are bytes of UTF-8.
        return path.encode("latin-1").decode()
    return path
