"""Text files as people save them: in Notepad, PowerShell, cmd or an editor on another system."""

import codecs
import re
from pathlib import Path

_MARKS = {codecs.BOM_UTF16_LE: "utf-16-le", codecs.BOM_UTF16_BE: "utf-16-be"}
_CTRL_Z = "\x1a"  # the end of a file for MS-DOS; cmd's copy still writes it
_LINE_IN_UTF16 = re.compile(rb"(?:\xff\xfe)?((?=[^\0]\0)(?:..)*?\n\0)", re.DOTALL)


def read_text(file: Path) -> str:
    """The text of a file in UTF-8 or UTF-16, without its byte order mark; lines end with "\\n".

    Nothing tells one ANSI code page from another, so letters in one stay unread: ask is_readable()
    about the parts that matter (comments do not). Raises OSError, UnicodeError (UTF-16, cut)."""
    raw = in_one_encoding(file.read_bytes())
    encoding = (
        _MARKS.get(raw[:2])
        or (  # or a first letter of two bytes, one of them NUL
            "utf-16-le" if raw[1:2] == b"\0" else "utf-16-be" if raw[:1] == b"\0" else ""
        )
    )
    if encoding:
        text = (raw.removesuffix(b"\x1a") if len(raw) % 2 else raw).decode(encoding)
    else:
        text = raw.decode("utf-8", "surrogateescape")
    lines = text.removeprefix("\ufeff").replace("\r\n", "\n").replace("\r", "\n")
    return lines.rstrip(_CTRL_Z)


def in_one_encoding(raw: bytes) -> bytes:
    """The `>>` of PowerShell 5.1 adds UTF-16 to any file, and that of cmd single bytes. A file with
    both becomes UTF-8; any other stays as it is."""
    if b"\r\0\n\0" not in raw or raw.startswith((codecs.BOM_UTF16_BE, b"\0")):
        return raw
    if (raw.startswith(codecs.BOM_UTF16_LE) or raw[1] == 0) and b"\r\n" not in raw:
        return raw
    return _LINE_IN_UTF16.sub(lambda line: line[1].decode("utf-16-le").encode(), raw)


def is_readable(text: str) -> bool:
    """Whether read_text() knew every letter of this part of its text."""
    return not any("\ud800" <= letter <= "\udfff" for letter in text)
