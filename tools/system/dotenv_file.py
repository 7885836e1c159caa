"""Change settings in `.env`. Its other lines stay, and the file is saved in UTF-8."""

import logging
import os
import re
import shutil
import tempfile
from io import StringIO
from pathlib import Path

from terminal import config, console
from terminal.text_files import UnreadableText, read_text, require_readable


def write(file: Path, values: dict[str, str]) -> bool:
    """Set these values; "" removes a setting. Return whether the file changed.

    Raises ConfigError."""
    current = config.dotenv() if file.exists() else {}
    changes = {name: value for name, value in values.items() if current.get(name, "") != value}
    if not changes:
        return False
    try:
        text = require_readable(file, read_text(file)) if file.exists() else ""
        _save(file.resolve(), _with_values_as_comments(text, changes), changes)
    except UnreadableText as error:
        raise config.ConfigError(error.sentence()) from None
    except OSError as error:
        raise config.ConfigError(
            f"No se puede escribir el archivo {file} ({console.reason(error)})"
            ": corrígelo y repite el comando."
        ) from None
    return True


def _with_values_as_comments(text: str, changes: dict[str, str]) -> str:
    """Return the text with a copy of each line that will change, as a comment above it, once."""
    from dotenv.parser import parse_stream  # `join` imports this module before it is installed.

    result = ""
    for line in parse_stream(StringIO(text)):
        written = line.original.string  # It includes the empty lines above it.
        comment = re.sub(r"(?m)^(?=.*\S)", "#", written.rstrip()) + "\n"
        if line.key in changes and f"\n{comment.lstrip()}" not in f"\n{text}\n":
            result += comment
        result += written
    return result


def _save(file: Path, text: str, changes: dict[str, str]) -> None:
    """Make the changes in a copy that then replaces the file, so that it gets all or none.

    An existing file keeps its mode. A new one is readable by its owner only."""
    from dotenv import set_key, unset_key

    # The kit has warned of the lines that python-dotenv cannot parse, and in Spanish.
    logging.getLogger("dotenv").setLevel(logging.ERROR)
    descriptor, copy = tempfile.mkstemp(prefix=f"{file.name}.", dir=file.parent)
    try:
        with open(descriptor, "w", encoding="utf-8") as stream:
            stream.write(text)
        for name, value in changes.items():
            if value:
                set_key(copy, name, _quoted(name, value), quote_mode="never")
            else:
                unset_key(copy, name)
        if file.exists():
            shutil.copymode(file, copy)
        os.replace(copy, file)
    finally:
        Path(copy).unlink(missing_ok=True)


def _quoted(name: str, value: str) -> str:
    """Return the value in a form that the kit, python-dotenv and Docker Compose read alike.

    set_key's own quoting doubles a backslash between single quotes, and Compose then reads two."""
    if not re.search(r"""[\s$#'"\\]""", value):
        return value
    if "$" not in value:
        return '"' + re.sub(r'["\\]', r"\\\g<0>", value) + '"'
    if re.search(r"\$\{|\\([\\']|$)", value):  # They disagree on these between any quotes.
        raise config.ConfigError(
            f"El valor de {name} no se puede guardar en .env: elige uno sin el signo $."
        )
    return "'" + value.replace("'", "\\'") + "'"
