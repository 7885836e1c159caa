"""Text files as people save them: in Notepad, PowerShell, cmd or an editor on another system."""

import json
import re
from pathlib import Path

IN_NOTEPAD = "en el Bloc de notas, con Guardar como"
_OTHER_LETTERS = "tiene letras que no están en UTF-8"
_MIXED = "está en otra codificación que el principio del archivo, como pasa al añadirla con >>"
_CUT = "está cortada a mitad de una letra"
_SURROGATE = re.compile("[\ud800-\udfff]")
# `>>` appends UTF-16 in PowerShell 5.1, and single bytes in cmd. In UTF-16, a line end and the
# name of a setting have a NUL beside each sign. In UTF-8, nothing has.
_NUL = re.compile(rb"\0")
_MISSING_NUL = re.compile(rb"\r\n|[^\0]\n\Z|[A-Z_]{8} *=")
_SWAPPED_LINE_END = "\u0a00"  # It is no letter, but "\n" in UTF-16 of the other byte order.


class UnreadableText(ValueError):
    """A line of a file can be read only by guessing its encoding."""

    def __init__(self, name: str, line: int, problem: str = _OTHER_LETTERS) -> None:
        super().__init__(f"La línea {line} de {name} {problem}")

    def sentence(self, how: str = IN_NOTEPAD) -> str:
        """Return what happened and what to do. It quotes nothing, as a line may hold a password."""
        return f"{self}: guarda el archivo en UTF-8 ({how}) y revísalo desde esa línea."


def read_text(file: Path) -> str:
    """Return the text of a UTF-8 or UTF-16 file, without byte order mark. Lines end in "\\n".

    One 8-bit code page cannot be told from another, so letters in any of them become surrogates.
    Call is_readable() or require_readable() on the parts that matter. Raises OSError, and
    UnreadableText for a file that mixes encodings and for UTF-16 that is cut short."""
    raw = file.read_bytes()
    if len(raw) % 2:  # cmd's copy ends a file with Ctrl-Z, which is one byte also in UTF-16.
        raw = raw.removesuffix(b"\x1a")
    encoding = json.detect_encoding(raw)
    if mixed := (_NUL if encoding.startswith("utf-8") else _MISSING_NUL).search(raw):
        raise UnreadableText(file.name, _last_line(raw[: mixed.start()]), _MIXED)
    try:
        text = raw.decode(encoding, "surrogateescape")
    except UnicodeDecodeError as error:
        raise UnreadableText(file.name, _last_line(raw[: error.start]), _CUT) from None
    text = text.replace("\r\n", "\n").replace("\r", "\n").rstrip("\x1a")
    if encoding.startswith("utf-16") and (at := text.find(_SWAPPED_LINE_END)) >= 0:
        raise UnreadableText(file.name, text.count("\n", 0, at) + 1, _MIXED)
    return text


def is_readable(text: str) -> bool:
    """Return whether read_text() could decode every letter in this part of its result."""
    return not _SURROGATE.search(text)


def require_readable(file: Path, text: str) -> str:
    """Return the text of this file if read_text() could decode all of it. Raises UnreadableText."""
    if letter := _SURROGATE.search(text):
        raise UnreadableText(file.name, text.count("\n", 0, letter.start()) + 1)
    return text


def _last_line(raw: bytes) -> int:
    """Return the number of the line in which these bytes end, in UTF-8 or UTF-16."""
    return len(re.findall(rb"\r\0?\n|[\r\n]", raw)) + 1
