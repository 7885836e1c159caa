"""Text files as people save them: in Notepad, PowerShell, cmd or an editor on another system."""

import json
import re
from pathlib import Path

MB = 1_000_000
MAX_BYTES = 10 * MB  # A list of 200 students, with all that a school exports, has under 0.1 MB.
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


class FileTooLarge(UnreadableText):
    """A file is far larger than any of its kind, so it is probably another one."""

    def __init__(self, name: str, max_bytes: int) -> None:
        ValueError.__init__(self, f"El archivo {name} ocupa más de {max_bytes / MB:g} MB")

    def sentence(self, how: str = IN_NOTEPAD) -> str:
        return f"{self}, que es el máximo: comprueba que es el archivo correcto."


def read_bytes(file: Path, *, max_bytes: int = MAX_BYTES) -> bytes:
    """Return the content of a file. Raises OSError and FileTooLarge.

    A file that is too large is not read. A pipe or a device has no size, so it is read up to the
    limit."""
    size = file.stat().st_size
    content = bytearray()
    with file.open("rb") as stream:
        while size <= max_bytes and (chunk := stream.read(MB)):
            content += chunk
            size = len(content)
    if size > max_bytes:
        raise FileTooLarge(file.name, max_bytes)
    return bytes(content)


def read_text(file: Path, *, max_bytes: int = MAX_BYTES) -> str:
    """Return the text of a file. Raises what read_bytes() and decode() do."""
    return decode(file, read_bytes(file, max_bytes=max_bytes))


def decode(file: Path, raw: bytes) -> str:
    """Return the text of a UTF-8 or UTF-16 file, without byte order mark. Lines end in "\\n".

    One 8-bit code page cannot be told from another, so letters in any of them become surrogates.
    Call is_readable() or require_readable() on the parts that matter. Raises UnreadableText for a
    file that mixes encodings and for UTF-16 that is cut short."""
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
