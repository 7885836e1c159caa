"""Read the file `.env`, as people save it."""

import os
import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from difflib import get_close_matches
from functools import cache
from io import StringIO
from pathlib import Path
from typing import TYPE_CHECKING

from common.errors import ConfigError
from terminal.config._values import CHECKED_ON_USE, NAMES
from terminal.config.sources import warn
from terminal.text_files import MB, UnreadableText, is_readable, read_text

if TYPE_CHECKING:  # kit.py loads this module before python-dotenv is installed.
    from dotenv.parser import Binding

COMPOSE_NAMES = {"RABBITMQ_USER", "RABBITMQ_PASSWORD"}  # docker-compose.yml reads them too.
_SINGLE_QUOTED = re.compile(r"'((?:\\.|[^'\\])*)'", re.DOTALL)
# A setting's name, also with a space or a hyphen for an underscore
_KIT_NAME = re.compile(rf"\b({'|'.join(NAMES).replace('_', '[ _-]')})\b", re.IGNORECASE)
# It also matches without the closing brace. Otherwise each ${ would be read to the value's end.
_VARIABLE = re.compile(r"\$\{([^}:]*)(?::-([^}]*))?(\})?")
MAX_BYTES = 1 * MB  # of the file, and also of all its values once their variables are expanded
_MAX_LISTED = 3  # the unused lines that the warning names
_MAIL_SETTING = re.compile("(?i)SMTP|MAIL.")  # of other programs, such as SMTP_HOST or MAIL_SERVER
_NO_MAIL = (
    " Sin SMTP_URL no sale ningún correo, solo se guarda: escribe"
    " SMTP_URL=smtp://usuario:contraseña@servidor:587."
)


@dataclass(frozen=True)
class Dotenv:
    # All that the file sets, also for other programs
    values: dict[str, str] = field(default_factory=dict)
    # The error for each setting of CHECKED_ON_USE whose line cannot be read
    problems: dict[str, str] = field(default_factory=dict)
    # The number of each line that is not the kit's, and its name if that is safe to show
    unused: dict[int, str] = field(default_factory=dict)


def read(folder: Path) -> Dotenv:
    """Return the content of `.env`, which is empty without a file. Raises ConfigError."""
    if os.path.isdir(folder / ".env"):
        raise ConfigError(
            "Aquí .env es una carpeta, y el kit guarda sus ajustes en un archivo"
            " llamado así: cámbiale el nombre (su entorno de Python es .venv)."
        )
    try:
        text = read_text(folder / ".env", max_bytes=MAX_BYTES)
    except FileNotFoundError:
        if (folder / ".env.txt").exists():
            warn(
                "hay un .env.txt, y el kit solo lee .env: cámbiale el nombre (Windows"
                " oculta el .txt si no le pides que muestre las extensiones)."
            )
        return Dotenv()
    except UnreadableText as error:
        raise ConfigError(error.sentence()) from None
    except OSError:
        raise ConfigError("No se puede leer el archivo .env: revisa sus permisos.") from None
    # It is imported here because kit.py runs before the packages are installed.
    from dotenv.parser import parse_stream  # noqa: PLC0415

    found = Dotenv()
    values = found.values
    size = 0  # of the values so far, in bytes
    for line in parse_stream(StringIO(text)):
        name = line.key
        value = _value_as_in_compose(line.original.string, line.value)
        number = _line_number(line)
        if line.error or (name and value is None):
            problem = f"La línea {number} de .env no se entiende: escribe NOMBRE=valor."
            _note_bad_line(found, number, line.original.string, problem)
            continue
        if name is None or value is None:
            continue  # a comment
        if not is_readable(name + value):
            problem = UnreadableText(".env", number).sentence()
            _note_bad_line(found, number, line.original.string, problem)
            continue
        found.problems.pop(name, None)  # The last line for a name counts.
        if name not in NAMES and name != "TZ":  # docker-compose.yml passes TZ to its services.
            # It may be a URL with a password, or a line of a private key.
            found.unused[number] = name if name.isidentifier() and len(name) <= 40 else ""
        if name in NAMES and re.search(r"[\x07-\x0d]", value):
            warn(
                f"{name}, en .env, tiene un carácter de control, como el que da \\t o \\n entre"
                " comillas dobles: si es una ruta de Windows, ponla entre comillas simples."
            )
        if name in NAMES and re.match(r"[^=]*=[ \t]+#", line.original.string):
            warn(
                f"{name}, en .env, empieza por #, y eso es su valor, igual que para docker compose:"
                " si es un comentario, ponlo en otra línea."
            )
        in_single_quotes = re.match(r"[^=]*=\s*'", line.original.string)  # taken literally
        parts = []
        for part in [value] if in_single_quotes else _expanded_parts(value, values):
            parts.append(part)
            size += len(part.encode(errors="replace"))
            if size > MAX_BYTES:
                raise ConfigError(
                    f"Al sustituir los ${{…}} de su línea {number}, .env ocupa más de"
                    f" {MAX_BYTES // MB} MB: quita las variables que se repiten unas a otras."
                )
        values[name] = "".join(parts)
    return found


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


def _note_bad_line(found: Dotenv, number: int, text: str, problem: str) -> None:
    """Note a line that cannot be read. Raise ConfigError if every script may depend on it.

    After an unclosed quote, `text` holds several lines of the file."""
    assignment = re.match(r"\s*(?:export\s+)?([\w.-]+)\s*(=|$)", text)
    names = set(_KIT_NAME.findall(text))
    if assignment and names == {assignment[1]} and assignment[1] in CHECKED_ON_USE:
        found.problems[assignment[1]] = problem
    elif names or (not assignment and re.search("(amqp|smtp)s?://", text)):
        raise ConfigError(problem)
    else:
        found.unused[number] = ""


def _line_number(line: Binding) -> int:
    """Return the line's number in the file.

    If empty lines precede it, python-dotenv gives the number of the first of those.
    """
    text = line.original.string
    return line.original.line + text[: len(text) - len(text.lstrip())].count("\n")


def _expanded_parts(value: str, earlier: dict[str, str]) -> Iterator[str]:
    """Yield the value in parts, with `${NAME}` and `${NAME:-default}` expanded.

    As in python-dotenv, the lines above take precedence over the environment. For the broker's
    login, the environment takes precedence, as in docker compose. An unknown name stays as it is,
    because it may be part of a password."""

    def resolve_variable(match: re.Match) -> str:
        name, default, closing_brace = match.groups()
        if not closing_brace:
            return match[0]
        if name in COMPOSE_NAMES and os.environ.get(name):
            return os.environ[name]
        return earlier.get(name, os.environ.get(name, match[0] if default is None else default))

    done = 0
    for match in _VARIABLE.finditer(value):
        yield value[done : match.start()]
        yield resolve_variable(match)
        done = match.end()
    yield value[done:]


def warn_of_unused_lines(folder: Path, found: Dotenv, has_smtp_url: bool) -> None:
    """Warn in one line of all that is not a setting. It is mistyped, or another program's."""
    if found.unused:
        expects_mail = not has_smtp_url and any(map(_MAIL_SETTING.search, found.unused.values()))
        _warn_once(folder, tuple(found.unused.items()), _NO_MAIL if expects_mail else "")


@cache  # A command may load the settings many times.
def _warn_once(folder: Path, unused: tuple[tuple[int, str], ...], advice: str) -> None:
    labels = [name or f"la línea {number}" for number, name in unused]
    meant = _misspelt_settings([name for _, name in unused])
    if len(labels) == 1:
        question = "".join(f" ¿Querías escribir {setting}?" for setting in meant)
        return warn(f"{labels[0]}, en .env, no es un ajuste del kit y no se usa.{question}{advice}")
    listed = ", ".join(labels[:_MAX_LISTED])
    if len(labels) > _MAX_LISTED:
        listed += f" y {len(labels) - _MAX_LISTED} más"
    pairs = ", y ".join(f"{setting} en lugar de {name}" for setting, name in meant.items())
    question = f" ¿Querías escribir {pairs}?" if meant else ""
    problem = f"{len(labels)} líneas de .env no son ajustes del kit y no se usan: {listed}."
    warn(f"{problem}{question}{advice}")


def _misspelt_settings(names: list[str]) -> dict[str, str]:
    """Return each setting that one of these names resembles, with the first such name."""
    meant: dict[str, str] = {}
    for name in names:
        for setting in get_close_matches(name.upper(), NAMES, n=1, cutoff=0.85):
            meant.setdefault(setting, name)
    return meant
