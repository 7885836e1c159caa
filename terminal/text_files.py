"""Text files as people save them: in Notepad, PowerShell, cmd or an editor on another system."""

import codecs
import re
from pathlib import Path

_ENCODING_BY_BOM = {codecs.BOM_UTF16_LE: "utf-16-le", codecs.BOM_UTF16_BE: "utf-16-be"}
_CTRL_Z = "\x1a"  # the end of a file for MS-DOS; cmd's copy still writes it
_LINE_IN_UTF16 = re.compile(rb"(?:\xff\xfe)?((?=[^\0]\0)(?:..)*?\n\0)", re.DOTALL)


def read_text(file: Path) -> str:
    """Return the text of a UTF-8 or UTF-16 file, without byte order mark. Lines end in "\\n".

    One ANSI code page cannot be told from another, so letters in any of them become surrogates.
    Call is_readable() on the parts that matter. Raises OSError, and UnicodeError for UTF-16 that is
    cut short."""
    raw = in_one_encoding(file.read_bytes())
    encoding = (
        _ENCODING_BY_BOM.get(raw[:2])
        or (  # Without a mark, UTF-16 shows in a NUL byte in the first letter.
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
    """Convert a file that mixes UTF-16 with single bytes to UTF-8. Return any other unchanged.

    Such files come from `>>`, which appends UTF-16 in PowerShell 5.1 and single bytes in cmd."""
    if b"\r\0\n\0" not in raw or raw.startswith((codecs.BOM_UTF16_BE, b"\0")):
        return raw
    if (raw.startswith(codecs.BOM_UTF16_LE) or raw[1] == 0) and b"\r\n" not in raw:
        return raw
    return _LINE_IN_UTF16.sub(lambda line: line[1].decode("utf-16-le").encode(), raw)


def is_readable(text: str) -> bool:
    """Return whether read_text() could decode every letter in this part of its result."""
    return not any("\ud800" <= letter <= "\udfff" for letter in text)
