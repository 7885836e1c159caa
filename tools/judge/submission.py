"""A program as people hand it in: how it is run, beside which files, and why it cannot be."""

import os
import re
import shutil
import sys
import warnings
from collections import deque
from contextlib import suppress
from pathlib import Path

from terminal.text_files import read_text
from tools.judge import address

PYTHON = ".py", ".pyw", ".py.txt"  # Windows hides the last
NODE = ".js", ".mjs", ".cjs"
SOURCES = (*PYTHON, *NODE, ".java")
NOT_THEIRS = {"venv", "env", "node_modules", "site-packages"}  # beside .venv and __pycache__
MAX_FILES, MAX_BYTES = 500, 50_000_000  # that are copied: it may lie among all downloads
NOTEBOOK = "lleva órdenes de un cuaderno (las que empiezan por ! o %), que no son Python: quítalas"
OTHER_KINDS = {
    (".ipynb",): "es un cuaderno: descárgalo como archivo .py",
    (".zip", ".rar", ".7z", ".gz"): "es un archivo comprimido: extrae el programa",
    (".pdf", ".doc", ".docx", ".odt", ".rtf", ".png", ".jpg"): "es un documento, no un programa:"
    " hace falta el archivo .py",
}
ENDINGS = {
    "EOFError: EOF when reading a line": "el programa pregunta algo con input(), y aquí nadie"
    " contesta: quita la pregunta",
    "name 'get_ipython' is not defined": f"el programa {NOTEBOOK}",
    "Cannot find (module|package) 'amqplib'": "a Node le falta amqplib: en la carpeta del programa,"
    " npm install amqplib",
    "package com.rabbitmq.client does not exist": "a Java le falta el cliente de RabbitMQ: pon sus"
    " .jar en la carpeta lib, junto al programa",
}


def text_of(file: Path) -> str:
    """Empty for what is no program."""
    with suppress(OSError, ValueError):
        return read_text(file) if file.name.lower().endswith(SOURCES) else ""
    return ""


def is_built(file: Path) -> bool:
    """Whether it is one for `kit.py build`."""
    return "EFFECTS_FILE" in text_of(file)


def command_for(file: Path) -> list[str]:
    """Raises ValueError with the reason."""
    name, file = file.name.lower(), file.resolve()
    if name.endswith(PYTHON):
        return [sys.executable, str(file)]
    if not name.endswith(SOURCES):
        raise ValueError(why_not(file) or f"di con --program cómo se ejecuta {file.name}")
    words = ["node"] if name.endswith(NODE) else ["java", "-cp", str(file.parent / "lib" / "*")]
    if not shutil.which(words[0]):
        raise ValueError(f"para {file.name} hace falta {words[0]}, que no está en este equipo")
    return [*words, str(file)]


def why_not(file: Path) -> str:
    """What shows without running it; "" for nothing."""
    for suffixes, sentence in OTHER_KINDS.items():
        if file.suffix.lower() in suffixes:
            return sentence
    try:
        with warnings.catch_warnings(), suppress(ValueError, RecursionError, MemoryError):
            warnings.simplefilter("ignore")
            compile(text_of(file), "", "exec")
    except SyntaxError as error:
        if file.name.lower().endswith(PYTHON) and re.match(r"\s*[!%]", error.text or ""):
            return f"la línea {error.lineno} {NOTEBOOK}"
    return address.written_in(file)


def why_it_ended(output: str) -> str:
    """A sentence in the place of its error; "" for an error of its own."""
    return next((words for sign, words in ENDINGS.items() if re.search(sign, output)), "")


def copy_folder(file: Path, work: Path) -> Path:
    """Where to run it: a copy of its folder. It finds what lies beside it, and what it writes
    reaches neither the next grading nor another student's. What it names is copied first."""
    home, copy, text = file.resolve().parent, work / "carpeta", text_of(file)
    waiting, room = deque([home]), MAX_BYTES
    for _ in range(MAX_FILES):
        if not waiting:
            break
        path = waiting.popleft()
        with suppress(OSError):
            if path.is_dir():
                (copy / path.relative_to(home)).mkdir()
                for name in sorted(set(os.listdir(path)) - NOT_THEIRS - {work.name}):
                    if name in text and name != ".state":  # the judge gives it an empty one
                        waiting.appendleft(path / name)
                    elif not name.startswith((".", "__")):
                        waiting.append(path / name)
            elif path.is_file() and path.stat().st_size <= room:
                room -= path.stat().st_size
                shutil.copy(path, copy / path.relative_to(home))
    return copy
