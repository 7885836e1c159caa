"""Change settings in `.env`, preserving its other lines, its encoding and its line ends."""

import codecs
import os
import re
import secrets
import shutil
from io import StringIO
from pathlib import Path

from terminal import config, console
from terminal.text_files import in_one_encoding

CTRL_Z = b"\x1a"  # MS-DOS's end-of-file marker


def write(file: Path, values: dict[str, str]) -> bool:
    """Set these values; "" removes a setting. Return whether the file changed.

    Raises ConfigError."""
    current = config.dotenv() if file.exists() else {}
    changes = {name: value for name, value in values.items() if current.get(name, "") != value}
    if not changes:
        return False
    try:
        encoding, text, end = decode_file(
            in_one_encoding(file.read_bytes() if file.exists() else b"")
        )
        for name, value in changes.items():
            text = update_setting_in_text(text, name, value)
        _write_atomically(file.resolve(), text.encode(encoding, "surrogateescape") + end)
    except OSError as error:
        raise config.ConfigError(
            f"No se puede escribir el archivo {file} ({console.reason(error)})"
            ": corrígelo y repite el comando."
        ) from None
    return True


def decode_file(raw: bytes) -> tuple[str, str, bytes]:
    """Return the encoding, the text and the trailing bytes of a file.

    Encoding the text again and appending the trailing bytes gives the original content."""
    encoding = "utf-8"
    body = raw.rstrip(CTRL_Z)
    if raw[:2] == codecs.BOM_UTF16_LE or raw[1:2] == b"\0":
        encoding = "utf-16-le"
    elif raw[:2] == codecs.BOM_UTF16_BE or raw[:1] == b"\0":
        encoding = "utf-16-be"
    if encoding != "utf-8":
        body = raw[: len(raw) // 2 * 2]
    return encoding, body.decode(encoding, "surrogateescape"), raw[len(body) :]


def update_setting_in_text(text: str, name: str, value: str) -> str:
    """Return the text with NAME=value. An earlier value is kept as a comment, once."""
    from dotenv.parser import parse_stream  # not at the top: it may not be installed yet

    mark = "\ufeff" if text.startswith("\ufeff") else ""
    # Each parsed line includes the empty lines above it.
    lines = [*parse_stream(StringIO(text.removeprefix("\ufeff")))]
    present = {line.original.string.strip() for line in lines}
    # The new line goes between these two.
    before = ""
    after = ""
    for line in lines:
        string = line.original.string
        if line.key == name:
            comment = _comment_out(string)
            empty = string[: -len(string.lstrip())]
            before = before + after + (empty if comment.strip() in present else comment)
            after = ""
        else:
            after += string
    if all(line.key != name for line in lines):
        before = after
        after = ""
    if value:
        [line_end, *_] = re.findall(r"\r\n|\n|\r", text) or [os.linesep]
        if before and not before.endswith(("\r", "\n")):
            before += line_end
        before += f"{name}={value}{line_end}"
    return mark + before + after


def _comment_out(string: str) -> str:
    """Put a # before each line that is not empty."""
    return re.sub(r"(?:^|(?<=[\r\n]))(?=[^\r\n]*\S)", "#", string)


def _write_atomically(file: Path, content: bytes) -> None:
    """Replace the file atomically, so that a full disk cannot destroy the old one.

    An existing file keeps its mode. A new one is readable by its owner only."""
    new = file.with_name(f"{file.name}.{secrets.token_hex(4)}")
    descriptor = os.open(new, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    try:
        with open(descriptor, "wb") as stream:
            stream.write(content)
        if file.exists():
            shutil.copymode(file, new)
        os.replace(new, file)
    finally:
        new.unlink(missing_ok=True)
