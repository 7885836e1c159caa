"""The command that runs a program."""

import os
import shlex
import shutil
import sys
from pathlib import Path

from tools.judge.hand_in.known_problems import explain_why_cannot_run
from tools.judge.hand_in.modules import NODEJS_SUFFIXES
from tools.judge.hand_in.source_code import PYTHON_SUFFIXES, SOURCE_SUFFIXES
from tools.system.shell import BATCH_SUFFIXES


def build_run_command(file: Path) -> list[str]:
    """Return the command that runs the file. Raises ValueError with a sentence for the user."""
    name = file.name.lower()
    file = file.resolve()
    if name.endswith(PYTHON_SUFFIXES):
        return [sys.executable, str(file)]
    if not name.endswith(SOURCE_SUFFIXES):
        raise ValueError(
            explain_why_cannot_run(file) or f"di con --program cómo se ejecuta {file.name}"
        )
    is_nodejs = name.endswith(NODEJS_SUFFIXES)
    words = ["node", str(file)] if is_nodejs else build_java_command(file, file.parent)
    if not shutil.which(words[0]):
        raise ValueError(f"para {file.name} hace falta {words[0]}, que no está en este equipo")
    return words


def build_java_command(file: Path, folder: Path) -> list[str]:
    return ["java", "-cp", str(folder / "lib" / "*"), str(file)]


def split_command(command: str, flag: str) -> list[str] | str:
    """Split the value of `flag` as this system's shell would. Windows takes it as one string.

    Raises ValueError with a sentence for the user.
    """
    try:
        words = shlex.split(command, posix=os.name != "nt")
    except ValueError:
        raise ValueError(f"a {flag} le falta cerrar una comilla") from None
    program = shutil.which(words[0].strip('"')) if words else None
    if not program:
        raise ValueError(f"no se encuentra el programa de {flag}: {' '.join(words[:1])}")
    if os.name != "nt":
        return words
    if program.lower().endswith(BATCH_SUFFIXES):  # Windows does not find npm.cmd by the name npm.
        return f'"{os.path.abspath(program)}"{command.lstrip().removeprefix(words[0])}'
    return command
