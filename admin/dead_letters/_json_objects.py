"""The JSON objects of an exported file, read one at a time, so that its size does not matter.

An object may take one line or, as jq writes it, many. The objects may also form one array."""

import codecs
import io
import json
import re
from collections.abc import Iterator
from typing import Any, BinaryIO

from terminal import console
from admin.dead_letters import _exact_json

# The line of RabbitMQ 3's largest message, 128 MiB, fits: it has the body twice.
MAX_OBJECT_CHARACTERS = 300_000_000
CHUNK_BYTES = 1 << 20
CONTEXT_CHARACTERS = 30  # shown before a syntax error
NO_EXPORT = "no es de --export"
# Only its body makes an object long. The other fields come from headers, which fit in one frame.
_MAX_CHARACTERS_BEFORE_BODY = 2_000_000
_BODY_FIELD = re.compile(r'"body(_json|_base64|_controls)?"\s*:')
_CTRL_Z = b"\x1a"  # cmd's copy ends a file with it, as one byte also in UTF-16.
_ARRAY = re.compile(r"\s*\[\s*\{")
_OBJECT_START = re.compile(r"[^\s\x1a]")
_ARRAY_ITEM_START = re.compile(r"[^\s\x1a,\[\]]")
# What an object begins with if it is UTF-16 read as UTF-8, or the other way round
_OTHER_ENCODING = re.compile("[\0\ud800-\udfff\u227b\u7b22\u7b00]")
_WRONG_ENCODING = "está cortada o en otra codificación; guarda el archivo en UTF-8"
_DECODER = json.JSONDecoder()


class BadLine(Exception):
    """A line of the file cannot be replayed. `why` is a Spanish clause."""

    def __init__(self, number: int, why: str) -> None:
        super().__init__(number, why)
        self.number = number
        self.why = why


class _Window:
    """The part of a UTF-8 or UTF-16 file that is in memory. Other letters become surrogates."""

    def __init__(self, stream: BinaryIO) -> None:
        self._stream = stream
        self._unread = stream.read(4)
        encoding = json.detect_encoding(self._unread)
        self._letters = codecs.getincrementaldecoder(encoding)("surrogateescape")
        self._decoder = io.IncrementalNewlineDecoder(self._letters, translate=True)
        self.text = ""
        self.at = 0  # All text before this position is done with.
        self.line = 1  # the number of the line of that position
        self._columns_dropped = 0  # of the line in which `text` begins

    def move_to(self, position: int) -> None:
        self.line += self.text.count("\n", self.at, position)
        self.at = position

    def column_of(self, position: int) -> int:
        line_end = self.text.rfind("\n", 0, position)
        return position - line_end + (self._columns_dropped if line_end < 0 else 0)

    def read_more(self) -> bool:
        """Drop the text that is done with, and read on. Return False at the end of the file."""
        pending = len(self.text) - self.at
        # The window doubles, because a long object is parsed anew after each read.
        size = max(CHUNK_BYTES, min(pending, MAX_OBJECT_CHARACTERS - pending))
        raw = self._unread + self._stream.read(size)
        self._unread = b""
        try:
            if not raw:
                if self._letters.getstate()[0] != _CTRL_Z:
                    self._decoder.decode(b"", final=True)
                return False
            more = self._decoder.decode(raw)
        except UnicodeDecodeError as error:
            before = bytes(error.object[: error.start]).decode(error.encoding, "replace")
            line = self.line + self.text.count("\n", self.at) + before.count("\n")
            raise BadLine(line, _WRONG_ENCODING) from None
        self._columns_dropped = self.column_of(self.at) - 1
        self.text = self.text[self.at :] + more
        self.at = 0
        return True


def read_objects(stream: BinaryIO) -> Iterator[tuple[int, Any, Any]]:
    """Yield each object's line number, the object, and the object as _exact_json parses it.

    Raises BadLine and OSError."""
    window = _Window(stream)
    window.read_more()
    start = _ARRAY_ITEM_START if _ARRAY.match(window.text) else _OBJECT_START
    while True:
        begin = start.search(window.text, window.at)
        window.move_to(begin.start() if begin else len(window.text))
        if begin:
            try:
                fields = _parse_next(window)
                exact, end = _exact_json.DECODER.raw_decode(window.text, window.at)
            except ValueError, RecursionError:  # thousands of digits or of levels
                raise BadLine(window.line, NO_EXPORT) from None
            except MemoryError:
                raise BadLine(window.line, "no cabe en la memoria") from None
            yield window.line, fields, exact
            window.move_to(end)
        elif not window.read_more():
            return


def _parse_next(window: _Window) -> Any:
    """Return the value that begins at the window's position. Read on until it is whole."""
    while True:
        try:
            return _DECODER.raw_decode(window.text, window.at)[0]
        except json.JSONDecodeError as error:
            offset = error.pos - window.at
        # No part of JSON spans two lines, so more text cannot mend an error before a line end.
        if window.text.find("\n", window.at + offset) < 0:
            _refuse_if_too_long(window)
            if window.read_more():
                continue
        raise _syntax_error(window, window.at + offset)


def _refuse_if_too_long(window: _Window) -> None:
    length = len(window.text) - window.at
    if length > _MAX_CHARACTERS_BEFORE_BODY and not _BODY_FIELD.search(
        window.text, window.at, window.at + _MAX_CHARACTERS_BEFORE_BODY
    ):
        raise BadLine(window.line, NO_EXPORT)
    if length > MAX_OBJECT_CHARACTERS:
        millions = MAX_OBJECT_CHARACTERS // 10**6
        raise BadLine(window.line, f"tiene más de {millions} millones de caracteres")


def _syntax_error(window: _Window, position: int) -> BadLine:
    """A missing comma or brace is noticed only at the next sign, which may be on a later line."""
    if _OTHER_ENCODING.match(window.text, position):
        window.move_to(position)
        return BadLine(window.line, _WRONG_ENCODING)
    window.move_to(window.at + len(window.text[window.at : position].rstrip()))
    why = f"el JSON está mal escrito en la columna {window.column_of(window.at)}"
    before = window.text[max(0, window.at - CONTEXT_CHARACTERS) : window.at].rpartition("\n")[2]
    if shown_before := console.clean(before.strip()):
        why += f", después de «{shown_before}»"
    return BadLine(window.line, why)
