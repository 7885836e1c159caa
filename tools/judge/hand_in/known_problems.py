"""Why a program cannot run: what its file shows beforehand, or its output afterwards."""

import re
import warnings
from contextlib import suppress
from pathlib import Path

from tools.judge.hand_in.source_code import (
    MAX_SOURCE_MB,
    PYTHON_SUFFIXES,
    is_too_large,
    read_source,
)

NOTEBOOK_MESSAGE = (
    "lleva comandos de un cuaderno (los que empiezan por ! o %), que no son Python: quítalos"
)
DOCUMENT_MESSAGE = "es un documento, no un programa: hace falta el archivo .py"
ARCHIVE_SUFFIXES = ".zip", ".rar", ".7z", ".gz", ".tgz", ".tar", ".xz", ".bz2"
NOT_PROGRAMS = {
    (".ipynb",): "es un cuaderno: descárgalo como archivo .py",
    ARCHIVE_SUFFIXES: "es un archivo comprimido: extrae el programa",
    (".pdf", ".doc", ".docx", ".odt", ".rtf", ".pptx", ".mp4", ".png", ".jpg"): DOCUMENT_MESSAGE,
}
KNOWN_ERRORS = {
    "EOFError: EOF when reading a line": "el programa pregunta algo con input(), y aquí nadie"
    " contesta: quita la pregunta",
    "name 'get_ipython' is not defined": f"el programa {NOTEBOOK_MESSAGE}",
    "has no attribute 'start_consuming'": "start_consuming() es de BlockingConnection, la de los"
    " tutoriales de RabbitMQ; con pika.Connection los mensajes llegan sin llamarla: quita esa"
    " línea, y deja el programa en marcha como hace el esqueleto",
    "Cannot find (module|package) 'amqplib['/]": "a Node le falta amqplib: en la carpeta del"
    " programa, npm install amqplib",
    "package com.rabbitmq.client does not exist": "a Java le falta el cliente de RabbitMQ: pon sus"
    " .jar en la carpeta lib, junto al programa",
}


def explain_why_cannot_run(file: Path) -> str:
    """Return a problem that is visible without running the file, or an empty string."""
    for suffixes, sentence in NOT_PROGRAMS.items():
        if file.suffix.lower() in suffixes:
            return sentence
    if file.name.lower().endswith(PYTHON_SUFFIXES) and is_too_large(file):
        return f"pasa de {MAX_SOURCE_MB} MB, que es lo que el juez lee de un programa"
    try:
        with warnings.catch_warnings(), suppress(ValueError, RecursionError, MemoryError):
            warnings.simplefilter("ignore")
            compile(read_source(file), "", "exec")
    except SyntaxError as error:
        if file.name.lower().endswith(PYTHON_SUFFIXES) and re.match(r"\s*[!%]", error.text or ""):
            return f"la línea {error.lineno} {NOTEBOOK_MESSAGE}"
    return ""


def explain_error(output: str) -> str:
    """Return the explanation of a known error in the program's output, or an empty string."""
    return next(
        (words for pattern, words in KNOWN_ERRORS.items() if re.search(pattern, output)), ""
    )
