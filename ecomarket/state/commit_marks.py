"""Notice that a ledger or an outbox was replaced, while its -wal has commits of the earlier file.

SQLite never checks that the two are a pair (https://www.sqlite.org/wal.html). So each commit of the
kit writes a new random *mark* into one row, beside the previous one. The -wal then names each state
of the main file that it fits: the one before its first commit, and any that a checkpoint has
written since. The write lock orders the marks, however many processes share the file.

In any doubt the -wal counts as the file's own, because it may hold the only copy of acked events.
users.db has a mark file instead (wal.py).
"""

import os
import re
import sqlite3
import struct
from contextlib import closing, suppress
from pathlib import Path
from typing import BinaryIO

from common.ledger.sqlite_errors import result_code
from ecomarket.state.damage import READ_ERRORS
from ecomarket.state.sqlite_uri import sqlite_uri

_PREFIX = "kit-commit:"
_MARK = re.compile(f"{_PREFIX}[0-9A-F]{{32}}".encode())
_NO_MARK = _PREFIX + "0" * 32  # All marks have one length, so a new one leaves no old bytes.
TABLE = f"""CREATE TABLE IF NOT EXISTS kit_commit
    AS SELECT '{_NO_MARK}' AS previous, '{_NO_MARK}' AS mark;"""
NEW_MARK = f"UPDATE kit_commit SET previous = mark, mark = '{_PREFIX}' || hex(randomblob(16))"

# The format is in https://www.sqlite.org/fileformat.html#the_write_ahead_log
_WAL_HEADER = struct.Struct(">I4xI4x8s8s")  # magic, page size, salts, checksum
_FRAME_HEADER = struct.Struct(">II8s8s")  # page, the file's pages at a commit, salts, checksum
_MAX_PAGE_BYTES = 65_536


class ForeignWal(sqlite3.DatabaseError):
    """The file must not be opened: even after a query, closing it would write the -wal into it."""


def name_wal(path: Path) -> str:
    """Return what a sentence calls the -wal. SQLite puts it beside the target of a link."""
    return f"{os.path.realpath(path) if os.path.islink(path) else path.name}-wal"


def open_existing(path: Path) -> sqlite3.Connection:
    """Open another program's file for a query. With mode=ro, SQLite would leave a -shm behind."""
    require_own_wal(path)
    return sqlite3.connect(sqlite_uri(path, "mode=rw"), uri=True)


def require_own_wal(path: Path) -> None:
    """Raise ForeignWal if the -wal has marks, and none is that of the main file."""
    wal_path = f"{os.path.realpath(path)}-wal"
    is_foreign = False
    with suppress(OSError, struct.error):  # The -wal may be missing, or shorter than its header.
        if os.path.getsize(wal_path) and os.path.getsize(path) and (mark := _read_mark(path)):
            with open(wal_path, "rb", buffering=0) as wal:
                # A new mark in the main file means that another process has made a checkpoint.
                is_foreign = _has_only_other_marks(wal, mark) and mark == _read_mark(path)
    if is_foreign:
        raise ForeignWal(f"{path.name}-wal is the log of another file")


def _read_mark(path: Path) -> bytes | None:
    """Return the mark of the main file alone, or None if a checkpoint has left it half written."""
    try:
        # With `immutable`, SQLite ignores the -wal and takes no lock.
        with closing(sqlite3.connect(sqlite_uri(path, "mode=ro&immutable=1"), uri=True)) as db:
            [mark] = db.execute("SELECT CAST(mark AS BLOB) FROM kit_commit").fetchone() or [None]
    except READ_ERRORS as error:
        # For this query, the generic SQLITE_ERROR means that the table is missing.
        return _NO_MARK.encode() if result_code(error) == sqlite3.SQLITE_ERROR else None
    return mark if mark and _MARK.fullmatch(mark) else None


def _has_only_other_marks(wal: BinaryIO, mark: bytes) -> bool:
    header = wal.read(_WAL_HEADER.size)
    magic, page_bytes, salts, checksum = _WAL_HEADER.unpack(header)
    frame_bytes = _FRAME_HEADER.size + min(page_bytes, _MAX_PAGE_BYTES)
    has_marks = False
    written = set()  # the pages of the current transaction
    while len(frame := wal.read(frame_bytes)) == frame_bytes:
        seed = checksum
        number, pages, its_salts, checksum = _FRAME_HEADER.unpack_from(frame)
        page = frame[_FRAME_HEADER.size :]
        if its_salts != salts:  # The rest is left from before the last checkpoint.
            break
        written.add(number)
        # SQLite's own restore rewrites every page, which leaves nothing of the main file to mix.
        if mark in page or 0 < pages <= len(written):
            return False
        if pages:
            written.clear()
        if not has_marks and _MARK.search(page):
            # After a kill, a new frame's header may stand before an old page with an old mark.
            has_marks = _compute_checksum(frame[:8] + page, seed, magic) == checksum
    wal.seek(0)  # Another process may have begun the -wal anew meanwhile.
    return has_marks and wal.read(_WAL_HEADER.size) == header


def _compute_checksum(data: bytes, seed: bytes, magic: int) -> bytes:
    first, second = struct.unpack(">II", seed)
    for one, other in struct.iter_unpack(">II" if magic & 1 else "<II", data):
        first = (first + one + second) % 2**32
        second = (second + other + first) % 2**32
    return struct.pack(">II", first, second)
