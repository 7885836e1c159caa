"""Read a program's source, and tell from it what kind of program it seems to be."""

import hashlib
import os
import re
from contextlib import suppress
from pathlib import Path

from terminal.text_files import read_text
from tools.judge.hand_in.modules import NODEJS_SUFFIXES, parse_with_local_imports

PYTHON_SUFFIXES = ".py", ".pyw", ".py.txt"  # Windows hides the .txt that an editor appends
SOURCE_SUFFIXES = (*PYTHON_SUFFIXES, *NODEJS_SUFFIXES, ".java")
MAX_SOURCE_MB = 1
# How pika, amqplib, Java's client, aio-pika, kombu, FastStream and common/ take messages
CONSUMES = re.compile(
    r"consume\(|basic_?get\(|\.iterator\(\) as |ConsumerMixin|subscriber\(", re.IGNORECASE
)
FLAT_FIELD = re.compile(r"""["'](event_type|event_id|user_id|nombre|email)["']""")
# What a program that was written for the judge has: its files, or the `data` of a CloudEvent.
WRITTEN_FOR_JUDGE = re.compile(r"""EFFECTS_FILE|STATE_DIR|SERVICE_URL|\[["']data["']\]""")


def read_source(file: Path, other_suffixes: tuple[str, ...] = ()) -> str:
    """Return the source code, or an empty string if the file is not a readable program."""
    with suppress(OSError, ValueError):
        is_source = file.name.lower().endswith(SOURCE_SUFFIXES + other_suffixes)
        if is_source and os.path.isfile(file) and not is_too_large(file):
            return read_text(file)
    return ""


def is_too_large(file: Path) -> bool:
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
