"""A submitted program: how to run it, which files it needs, and why it may be unable to run."""

import hashlib
import os
import re
import shlex
import shutil
import stat
import sys
import warnings
from collections import deque
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from terminal.text_files import UnreadableText, read_text
from tools.judge.hand_in.launches import MAX_BYTES
from tools.judge.hand_in.modules import NODEJS_SUFFIXES, parse_with_local_imports
from tools.system.shell import BATCH_SUFFIXES

PYTHON_SUFFIXES = ".py", ".pyw", ".py.txt"  # Windows hides the .txt that an editor appends
SOURCE_SUFFIXES = (*PYTHON_SUFFIXES, *NODEJS_SUFFIXES, ".java")
DEPENDENCY_FOLDERS = {"venv", "env", "node_modules", "site-packages"}  # also .venv, __pycache__
MAX_FILES = 500  # of the copy for `build`: the program may be in a large folder, such as Downloads
MAX_SOURCE_MB = 1
NOTEBOOK_MESSAGE = (
    "lleva comandos de un cuaderno (los que empiezan por ! o %), que no son Python: quítalos"
)
DOCUMENT_MESSAGE = "es un documento, no un programa: hace falta el archivo .py"
NOT_PROGRAMS = {
    (".ipynb",): "es un cuaderno: descárgalo como archivo .py",
    (".zip", ".rar", ".7z", ".gz"): "es un archivo comprimido: extrae el programa",
    (".pdf", ".doc", ".docx", ".odt", ".rtf", ".png", ".jpg"): DOCUMENT_MESSAGE,
}
# How pika, amqplib, Java's client, aio-pika, kombu, FastStream and common/ take messages
CONSUMES = re.compile(
    r"consume\(|basic_?get\(|\.iterator\(\) as |ConsumerMixin|subscriber\(", re.IGNORECASE
)
FLAT_FIELD = re.compile(r"""["'](event_type|event_id|user_id|nombre|email)["']""")
# What a program that was written for the judge has: its files, or the `data` of a CloudEvent.
WRITTEN_FOR_JUDGE = re.compile(r"""EFFECTS_FILE|STATE_DIR|SERVICE_URL|\[["']data["']\]""")
KNOWN_ERRORS = {
    "EOFError: EOF when reading a line": "el programa pregunta algo con input(), y aquí nadie"
    " contesta: quita la pregunta",
    "name 'get_ipython' is not defined": f"el programa {NOTEBOOK_MESSAGE}",
    "has no attribute 'start_consuming'": "start_consuming() es de BlockingConnection, la de los"
    " tutoriales de RabbitMQ; con pika.Connection los mensajes llegan sin llamarla: quita esa"
    " línea, y deja el programa en marcha como hace el esqueleto",
    "Cannot find (module|package) 'amqplib'": "a Node le falta amqplib: en la carpeta del programa,"
    " npm install amqplib",
    "package com.rabbitmq.client does not exist": "a Java le falta el cliente de RabbitMQ: pon sus"
    " .jar en la carpeta lib, junto al programa",
}


def read_source(file: Path, other_suffixes: tuple[str, ...] = ()) -> str:
    """Return the source code, or an empty string if the file is not a readable program."""
    with suppress(OSError, ValueError):
        is_source = file.name.lower().endswith(SOURCE_SUFFIXES + other_suffixes)
        if is_source and os.path.isfile(file) and not _is_too_large(file):
            return read_text(file)
    return ""


def _is_too_large(file: Path) -> bool:
    with suppress(OSError):
        return file.stat().st_size > MAX_SOURCE_MB * 1_000_000
    return False


def fingerprint(file: Path) -> str:
    """Return a digest of the file, and of the sources beside it that it mentions."""
    digest = hashlib.sha256()
    text = read_source(file)
    with suppress(OSError):  # some editors remove the file for a moment when they save it
        for other in sorted(file.parent.iterdir()):
            if other.name == file.name or (
                other.name.endswith(SOURCE_SUFFIXES) and other.stem in text
            ):
                digest.update(f"{other.name} {other.stat().st_size}".encode(errors="replace"))
                digest.update(read_source(other).encode(errors="replace"))
    return digest.hexdigest()


def is_for_build_command(file: Path) -> bool:
    """Return whether the file is a consumer for `kit.py build`."""
    return "EFFECTS_FILE" in read_source(file)


def defines_skeleton_functions(file: Path) -> bool:
    """Return whether the file defines the skeleton's functions, which the solution needs."""
    text = read_source(file)
    return all(re.search(rf"(def|function) {name}\(", text) for name in ("start", "work"))


def is_course_consumer(file: Path) -> bool:
    """Return whether the file is a consumer of flat events that knows nothing of the kit."""
    modules = parse_with_local_imports(file) if read_source(file) else []
    source = "\n".join(module.text for module in modules)
    consumes = "consume(" in source
    return consumes and bool(FLAT_FIELD.search(source)) and not WRITTEN_FOR_JUDGE.search(source)


def is_workshop_consumer(file: Path) -> bool:
    """Return whether the file is made like the kit's consumers, which read flat events too."""
    return bool(re.search(r"ecomarket(\.| import .*)\bconsumer\b", read_source(file)))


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


def explain_why_cannot_run(file: Path) -> str:
    """Return a problem that is visible without running the file, or an empty string."""
    for suffixes, sentence in NOT_PROGRAMS.items():
        if file.suffix.lower() in suffixes:
            return sentence
    if file.name.lower().endswith(PYTHON_SUFFIXES) and _is_too_large(file):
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
