"""A submitted program: how to run it, which files it needs, and why it may be unable to run."""

import os
import re
import shlex
import shutil
import sys
import warnings
from collections import deque
from contextlib import suppress
from pathlib import Path

from terminal.text_files import read_text
from tools.judge import address

PYTHON = ".py", ".pyw", ".py.txt"  # Windows hides the .txt that an editor appends
NODE = ".js", ".mjs", ".cjs"
SOURCES = (*PYTHON, *NODE, ".java")
DEPENDENCY_FOLDERS = {"venv", "env", "node_modules", "site-packages"}  # also .venv, __pycache__
# Limits of copy_folder(): the program may be in a large folder, such as Downloads.
MAX_FILES, MAX_BYTES = 500, 50_000_000
NOTEBOOK = "lleva órdenes de un cuaderno (las que empiezan por ! o %), que no son Python: quítalas"
NOT_PROGRAMS = {
    (".ipynb",): "es un cuaderno: descárgalo como archivo .py",
    (".zip", ".rar", ".7z", ".gz"): "es un archivo comprimido: extrae el programa",
    (".pdf", ".doc", ".docx", ".odt", ".rtf", ".png", ".jpg"): "es un documento, no un programa:"
    " hace falta el archivo .py",
}
KNOWN_ERRORS = {
    "EOFError: EOF when reading a line": "el programa pregunta algo con input(), y aquí nadie"
    " contesta: quita la pregunta",
    "name 'get_ipython' is not defined": f"el programa {NOTEBOOK}",
    "Cannot find (module|package) 'amqplib'": "a Node le falta amqplib: en la carpeta del programa,"
    " npm install amqplib",
    "package com.rabbitmq.client does not exist": "a Java le falta el cliente de RabbitMQ: pon sus"
    " .jar en la carpeta lib, junto al programa",
}


def text_of(file: Path) -> str:
    """Return the source code, or an empty string if the file is not a readable program."""
    with suppress(OSError, ValueError):
        return read_text(file) if file.name.lower().endswith(SOURCES) else ""
    return ""


def is_for_build(file: Path) -> bool:
    """Return whether the file is a consumer for `kit.py build`."""
    return "EFFECTS_FILE" in text_of(file)


def command_for(file: Path) -> list[str]:
    """Return the command that runs the file. Raises ValueError with a sentence for the user."""
    name, file = file.name.lower(), file.resolve()
    if name.endswith(PYTHON):
        return [sys.executable, str(file)]
    if not name.endswith(SOURCES):
        raise ValueError(why_cannot_run(file) or f"di con --program cómo se ejecuta {file.name}")
    words = ["node"] if name.endswith(NODE) else ["java", "-cp", str(file.parent / "lib" / "*")]
    if not shutil.which(words[0]):
        raise ValueError(f"para {file.name} hace falta {words[0]}, que no está en este equipo")
    return [*words, str(file)]


def split_command(command: str, flag: str) -> list[str] | str:
    """Split the value of `flag` as this system's shell would. Windows takes it as one string.

    Raises ValueError with a sentence for the user.
    """
    try:
        words = shlex.split(command, posix=os.name != "nt")
    except ValueError:
        raise ValueError(f"a {flag} le falta cerrar una comilla") from None
    if not words or not shutil.which(words[0].strip('"')):
        raise ValueError(f"no se encuentra el programa de {flag}: {' '.join(words[:1])}")
    return command if os.name == "nt" else words


def why_cannot_run(file: Path) -> str:
    """Return a problem that is visible without running the file, or an empty string."""
    for suffixes, sentence in NOT_PROGRAMS.items():
        if file.suffix.lower() in suffixes:
            return sentence
    try:
        with warnings.catch_warnings(), suppress(ValueError, RecursionError, MemoryError):
            warnings.simplefilter("ignore")
            compile(text_of(file), "", "exec")
    except SyntaxError as error:
        if file.name.lower().endswith(PYTHON) and re.match(r"\s*[!%]", error.text or ""):
            return f"la línea {error.lineno} {NOTEBOOK}"
    return address.why_hard_coded(file)


def explain_error(output: str) -> str:
    """Return the explanation of a known error in the program's output, or an empty string."""
    return next(
        (words for pattern, words in KNOWN_ERRORS.items() if re.search(pattern, output)), ""
    )


def copy_folder(file: Path, work: Path) -> Path:
    """Copy the program's folder into `work`, and return the copy.

    The program runs there, so it finds its own files, and what it writes affects neither the
    next run nor another student. Files that its source mentions are copied first.
    """
    source, copy, text = file.resolve().parent, work / "carpeta", text_of(file)
    pending, bytes_left = deque([source]), MAX_BYTES
    for _ in range(MAX_FILES):
        if not pending:
            break
        path = pending.popleft()
        with suppress(OSError):
            if path.is_dir():
                (copy / path.relative_to(source)).mkdir()
                for name in sorted(set(os.listdir(path)) - DEPENDENCY_FOLDERS - {work.name}):
                    if name in text and name != ".state":  # it gets an empty state folder
                        pending.appendleft(path / name)
                    elif not name.startswith((".", "__")):
                        pending.append(path / name)
            elif path.is_file() and path.stat().st_size <= bytes_left:
                bytes_left -= path.stat().st_size
                shutil.copy(path, copy / path.relative_to(source))
    return copy
