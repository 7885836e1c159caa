"""Change settings in `.env` and nothing else in it: not its comments, encoding or line ends."""

import codecs
import os
import re
import shutil
from io import StringIO
from pathlib import Path

from terminal import config, console
from terminal.text_files import in_one_encoding

CTRL_Z = b"\x1a"  # the end of a file for MS-DOS


def write(file: Path, wanted: dict[str, str]) -> bool:
    """Set these values; "" removes one. Whether anything had to change. Raises ConfigError."""
    there = config.dotenv() if file.exists() else {}
    changes = {name: value for name, value in wanted.items() if there.get(name, "") != value}
    if not changes:
        return False
    try:
        encoding, text, end = decoded(in_one_encoding(file.read_bytes() if file.exists() else b""))
        for name, value in changes.items():
            text = with_setting(text, name, value)
        _replace(file.resolve(), text.encode(encoding, "surrogateescape") + end)
    except OSError as error:
        raise config.ConfigError(
            f"No se puede escribir el archivo {file} ({console.reason(error)})"
            ": corrígelo y repite la orden."
        ) from None
    return True


def decoded(raw: bytes) -> tuple[str, str, bytes]:
    """Encoding, text and MS-DOS end of a file that terminal/text_files.py reads. Encoded
    again it has the same bytes."""
    encoding, body = "utf-8", raw.rstrip(CTRL_Z)
    if raw[:2] == codecs.BOM_UTF16_LE or raw[1:2] == b"\0":
        encoding = "utf-16-le"
    elif raw[:2] == codecs.BOM_UTF16_BE or raw[:1] == b"\0":
        encoding = "utf-16-be"
    if encoding != "utf-8":
        body = raw[: len(raw) // 2 * 2]
    return encoding, body.decode(encoding, "surrogateescape"), raw[len(body) :]


def with_setting(text: str, name: str, value: str) -> str:
    """The text with NAME=value where it had another, which stays there as a comment (once)."""
    from dotenv.parser import parse_stream  # late: kit.py runs before the packages are installed

    mark = "\ufeff" * text.startswith("\ufeff")
    lines = [*parse_stream(StringIO(text.removeprefix("\ufeff")))]  # each with those empty above it
    noted = {line.original.string.strip() for line in lines}
    before, after = "", ""  # the new line goes between them
    for line in lines:
        string = line.original.string
        if line.key == name:
            comment = _commented(string)
            empty = string[: -len(string.lstrip())]
            before, after = before + after + (empty if comment.strip() in noted else comment), ""
        else:
            after += string
    if all(line.key != name for line in lines):
        before, after = after, ""
    if value:
        [line_end, *_] = re.findall(r"\r\n|\n|\r", text) or [os.linesep]
        before += line_end * (before[-1:] not in ("", "\r", "\n")) + f"{name}={value}{line_end}"
    return mark + before + after


def _commented(string: str) -> str:
    """With a # before each line that is not empty."""
    return re.sub(r"(?:^|(?<=[\r\n]))(?=[^\r\n]*\S)", "#", string)


def _replace(file: Path, content: bytes) -> None:
    """All or nothing: a full disk must not cost the old file. A new one is for its owner alone."""
    new = file.with_name(f"{file.name}.{os.getpid()}")
    try:
        with open(os.open(new, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as stream:
            stream.write(content)
        if file.exists():
            shutil.copymode(file, new)
        os.replace(new, file)
    finally:
        new.unlink(missing_ok=True)
