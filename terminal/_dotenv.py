"""Read the file `.env`, as people save it."""

import os
import re
from collections.abc import Iterable
from difflib import get_close_matches
from io import StringIO
from pathlib import Path

from common.errors import ConfigError
from terminal._sources import warn
from terminal._values import NAMES
from terminal.text_files import UnreadableText, is_readable, read_text

COMPOSE_NAMES = {"RABBITMQ_USER", "RABBITMQ_PASSWORD"}  # docker-compose.yml reads them too.
_SINGLE_QUOTED = re.compile(r"'((?:\\.|[^'\\])*)'", re.DOTALL)


def read(folder: Path) -> dict[str, str]:
    """Return all that `.env` sets, also for other programs, or {} without a file.

    Raises ConfigError."""
    if os.path.isdir(folder / ".env"):
        raise ConfigError(
            "Aquí .env es una carpeta, y el kit guarda sus ajustes en un archivo"
            " llamado así: cámbiale el nombre (su entorno de Python es .venv)."
        )
    try:
        text = read_text(folder / ".env")
    except FileNotFoundError:
        if (folder / ".env.txt").exists():
            warn(
                "hay un .env.txt, y el kit solo lee .env: cámbiale el nombre (Windows"
                " oculta el .txt si no le pides que muestre las extensiones)."
            )
        return {}
    except UnreadableText as error:
        raise ConfigError(error.sentence()) from None
    except OSError:
        raise ConfigError("No se puede leer el archivo .env: revisa sus permisos.") from None
    # It is imported here because kit.py runs before the packages are installed.
    from dotenv.parser import parse_stream

    values: dict[str, str] = {}
    for line in parse_stream(StringIO(text)):
        name = line.key
        value = _value_as_in_compose(line.original.string, line.value)
        is_broken = line.error or (name and value is None)
        is_unreadable = not is_readable(f"{name}{value}")
        if (is_broken or is_unreadable) and _is_unrelated_variable(line.original.string):
            warn(f"la línea {_line_number(line)} de .env no se entiende y no se usa.")
            continue
        if is_broken:
            raise ConfigError(
                f"La línea {_line_number(line)} de .env no se entiende: escribe NOMBRE=valor."
            )
        if name is None or value is None:
            continue  # a comment
        if is_unreadable:
            raise ConfigError(UnreadableText(".env", _line_number(line)).sentence())
        if name in NAMES and re.search(r"[\x07-\x0d]", value):
            warn(
                f"{name}, en .env, tiene un carácter de control, como el que da \\t o \\n entre"
                " comillas dobles: si es una ruta de Windows, ponla entre comillas simples."
            )
        in_single_quotes = re.match(r"[^=]*=\s*'", line.original.string)  # taken literally
        values[name] = value if in_single_quotes else _expand_variables(value, values)
    return values


def _value_as_in_compose(line: str, value: str | None) -> str | None:
    """Correct python-dotenv's value of a line where Docker Compose reads another.

    Between single quotes, Compose keeps both of two backslashes. A # that begins a value is part
    of it, also after a space."""
    written = line.partition("=")[2].strip()
    if value is None:
        return None
    if quoted := _SINGLE_QUOTED.match(written):
        return quoted[1].replace("\\'", "'")
    return written.partition(" #")[0].rstrip() if written.startswith("#") else value


def _is_unrelated_variable(text: str) -> bool:
    """Return whether a line begins with a name, and has none of the kit's names.

    After an unclosed quote, `text` holds several lines of the file."""
    has_name = re.match(r"\s*(export\s+)?[\w.-]+\s*(=|$)", text)
    return bool(has_name) and not any(name in text.upper() for name in NAMES)


def _line_number(line) -> int:
    """Return the line's number in the file.

    If empty lines precede it, python-dotenv gives the number of the first of those.
    """
    text = line.original.string
    return line.original.line + text[: len(text) - len(text.lstrip())].count("\n")


def _expand_variables(value: str, earlier: dict[str, str]) -> str:
    """Expand `${NAME}` and `${NAME:-default}`.

    As in python-dotenv, the lines above take precedence over the environment. For the broker's
    login, the environment takes precedence, as in docker compose. An unknown name stays as it is,
    because it may be part of a password."""

    def resolve_variable(match: re.Match) -> str:
        name, default = match.groups()
        if name in COMPOSE_NAMES and os.environ.get(name):
            return os.environ[name]
        return earlier.get(name, os.environ.get(name, match[0] if default is None else default))

    return re.sub(r"\$\{([^}:]*)(?::-([^}]*))?\}", resolve_variable, value)


def warn_of_unknown_settings(names: Iterable[str]) -> None:
    """Warn of each name in `.env` that is not a setting. It is mistyped, or another program's."""
    for name in names:
        if name in NAMES:
            continue
        shown = name if name.isidentifier() else "una línea"  # It may be a URL with a password.
        similar = get_close_matches(name.upper(), NAMES, n=1, cutoff=0.85)
        question = f" ¿Querías escribir {similar[0]}?" if similar else ""
        warn(f"{shown}, en .env, no es un ajuste del kit y no se usa.{question}")
