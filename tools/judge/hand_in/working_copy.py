"""Copy a program's folder, and give the copy the judge's variables and Node's packages."""

import os
import shutil
import stat
from collections import deque
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from terminal.text_files import UnreadableText, read_text
from tools.judge.hand_in.launches import MAX_BYTES
from tools.judge.hand_in.modules import NODEJS_SUFFIXES
from tools.judge.hand_in.source_code import read_source

DEPENDENCY_FOLDERS = {"venv", "env", "node_modules", "site-packages"}  # also .venv, __pycache__
MAX_FILES = 500  # of the copy for `build`: the program may be in a large folder, such as Downloads


def prepare_working_copy(
    command: list[str] | str, file: Path, work: Path, variables: Mapping[str, str]
) -> tuple[list[str] | str, Path]:
    """Copy the program's folder into `work`. Return the command for the copy, and its folder.

    This is for a student's own program: it finds there all that was beside it, and what it writes
    does not affect the next run. A hand-in gets an IsolatedCopy instead.
    """
    file = file.resolve()
    copy = work / "carpeta"
    _copy_folder(file, copy)
    write_variables_to_dotenv(copy, variables)
    can_run = (copy / file.name).is_file() and link_node_modules(file, copy)
    if isinstance(command, str) or not can_run:
        return command, copy
    return [str(copy / file.name) if word == str(file) else word for word in command], copy


def write_variables_to_dotenv(copy: Path, variables: Mapping[str, str]) -> None:
    """Give the judge's variables their values in the .env file of this folder, if it has one."""
    if (dotenv := copy / ".env").is_file():
        # The last line for a name wins, also with load_dotenv(override=True).
        lines = [f"{name}='{_escape_string(value)}'" for name, value in variables.items()]
        with suppress(OSError, ValueError):
            with suppress(UnreadableText):  # Such a file stays as it is, and gets the lines too.
                dotenv.write_text(read_text(dotenv), encoding="utf-8", errors="surrogateescape")
            with dotenv.open("a", encoding="utf-8", errors="surrogateescape") as stream:
                stream.write("\n".join(["", *lines, ""]))


def _escape_string(value: str) -> str:
    return value.replace("\\", "\\\\").replace("'", "\\'")


def find_node_modules(file: Path) -> Path | None:
    """Return the folder in which Node finds the packages of this program."""
    folders = file.parents if file.name.endswith(NODEJS_SUFFIXES) else ()
    return next(filter(Path.is_dir, (folder / "node_modules" for folder in folders)), None)


def link_node_modules(file: Path, copy: Path) -> bool:
    """Let Node find the program's packages from the copy. Return False if that is impossible."""
    if modules := find_node_modules(file):
        try:
            (copy / "node_modules").symlink_to(modules, target_is_directory=True)
        except OSError:  # Windows allows links only to some users
            return False
    return True


def copy_file(file: Path, target: Path) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    shutil.copyfile(file, target)
    target.chmod(file.stat().st_mode | stat.S_IWUSR)  # The judge writes to .env.


def _copy_folder(file: Path, copy: Path) -> None:
    """Copy the file, then what its source mentions, and then the rest, up to the limits."""
    source = file.parent
    text = read_source(file)
    pending = deque([source])
    bytes_left = MAX_BYTES
    for _ in range(MAX_FILES):
        if not pending:
            break
        path = pending.popleft()
        with suppress(OSError):
            if path.is_dir():
                (copy / path.relative_to(source)).mkdir()
                for name in sorted(set(os.listdir(path)) - DEPENDENCY_FOLDERS - {copy.parent.name}):
                    if name == ".env" or (name in text and name != ".state"):
                        pending.appendleft(path / name)
                    elif not name.startswith((".", "__pycache__")):
                        pending.append(path / name)
                if path == source:
                    pending.appendleft(file)
            elif path.is_file() and path.stat().st_size <= bytes_left:
                bytes_left -= path.stat().st_size
                copy_file(path, copy / path.relative_to(source))
    # Part of a Python package would hide the whole one, which is on the program's PYTHONPATH.
    for name in {path.relative_to(source).parts[0] for path in pending}:
        if (source / name / "__init__.py").exists():
            shutil.rmtree(copy / name, ignore_errors=True)
