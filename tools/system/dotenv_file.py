"""Change settings in `.env`. Its other lines stay, and the file is saved in UTF-8."""

import re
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
    except UnreadableText as error:
        raise config.ConfigError(error.sentence()) from None
    except OSError as error:
        raise config.ConfigError(f"No se puede leer {file}: {console.reason(error)}.") from None
    edited = _with_changes(text, changes)
    try:
        write_private_file(file, edited)
    except config.KitError as error:
        raise config.ConfigError(f"{error} Corrígelo y repite el comando.") from None
    return True


def _with_changes(text: str, changes: dict[str, str]) -> str:
    """Return the text with the new values. Each line that changes stays as a comment, once.

    python-dotenv's set_key edits only files, and fails on a drive that refuses chmod."""
    from dotenv.parser import parse_stream  # `join` imports this module before it is installed.

    new_lines = {
        name: f"{name}={_quoted(name, value)}\n" if value else "" for name, value in changes.items()
    }
    missing = dict(new_lines)
    result = ""
    for line in parse_stream(StringIO(text)):
        written = line.original.string  # It includes the empty lines above it.
        if line.key is None or line.key not in changes:
            result += written
            continue
        comment = re.sub(r"(?m)^(?=.*\S)", "#", written.rstrip()) + "\n"
        if f"\n{comment.lstrip()}" not in f"\n{text}\n":
            result += comment
        result += new_lines[line.key]
        missing.pop(line.key, None)
    if missing and result and not result.endswith("\n"):
        result += "\n"
    return result + "".join(missing.values())


def _quoted(name: str, value: str) -> str:
    """Return the value in a form that the kit, python-dotenv and Docker Compose read alike."""
    if not re.search(r"""[\s$#'"\\]""", value):
        return value
    if "$" not in value:
        return '"' + re.sub(r'["\\]', r"\\\g<0>", value) + '"'
    if re.search(r"\$\{|\\([\\']|$)", value):  # They disagree on these between any quotes.
        raise config.ConfigError(
            f"El valor de {name} no se puede guardar en .env: elige uno sin el signo $."
        )
    return "'" + value.replace("'", "\\'") + "'"
