"""Change settings in `.env`. Its other lines stay, and the file is saved in UTF-8."""

import logging
import re
import tempfile
from io import StringIO
from pathlib import Path

from terminal import config, console
from terminal.text_files import UnreadableText, read_text, require_readable
from tools.system.files import make_private, write_private_file


def write(file: Path, values: dict[str, str]) -> bool:
    """Set these values, all or none; "" removes a setting. Return whether the text changed.

    Afterwards only its owner can read the file. Raises ConfigError."""
    current = config.dotenv() if file.exists() else {}
    changes = {name: value for name, value in values.items() if current.get(name, "") != value}
    if not changes:
        make_private(file)
        return False
    try:
        text = require_readable(file, read_text(file)) if file.exists() else ""
        edited = _with_changes(text, changes)
    except UnreadableText as error:
        raise config.ConfigError(error.sentence()) from None
    except OSError as error:
        raise config.ConfigError(f"No se puede cambiar {file}: {console.reason(error)}.") from None
    try:
        write_private_file(file, edited)
    except config.KitError as error:
        raise config.ConfigError(f"{error} Corrígelo y repite el comando.") from None
    return True


def _with_changes(text: str, changes: dict[str, str]) -> str:
    """Return the text with the new values. Raises OSError.

    python-dotenv edits only files, and fails on a drive that refuses chmod. So it gets a copy, in a
    private folder on the system's drive."""
    from dotenv import set_key, unset_key  # `join` imports this module before it is installed.

    # The kit has warned of the lines that python-dotenv cannot parse, and in Spanish.
    logging.getLogger("dotenv").setLevel(logging.ERROR)
    with tempfile.TemporaryDirectory() as folder:
        copy = Path(folder, ".env")
        write_private_file(copy, _with_values_as_comments(text, changes))
        for name, value in changes.items():
            if value:
                set_key(copy, name, _quoted(name, value), quote_mode="never")
            else:
                unset_key(copy, name)
        return copy.read_text(encoding="utf-8")


def _with_values_as_comments(text: str, changes: dict[str, str]) -> str:
    """Return the text with a copy of each line that will change, as a comment above it, once."""
    from dotenv.parser import parse_stream

    result = ""
    for line in parse_stream(StringIO(text)):
        written = line.original.string  # It includes the empty lines above it.
        comment = re.sub(r"(?m)^(?=.*\S)", "#", written.rstrip()) + "\n"
        if line.key in changes and f"\n{comment.lstrip()}" not in f"\n{text}\n":
            result += comment
        result += written
    return result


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
