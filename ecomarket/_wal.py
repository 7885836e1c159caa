"""Keep an SQLite file and its -wal together.

A commit goes to FILE-wal, and a checkpoint moves it into FILE. SQLite does not check that the two
belong to each other: beside a restored backup, it reads the old -wal as part of the backup.

So each checkpoint writes a new random mark into FILE, and FILE-mark names the mark that FILE must
have. A backup has an older mark, or none. Source: https://www.sqlite.org/wal.html
"""

import os
import sqlite3
import uuid
from contextlib import closing, suppress
from pathlib import Path

_NO_MARK = "none"


class WalFile:
    """The three files. One thread uses it at a time; other processes may use the same files."""

    def __init__(self, path: Path) -> None:
        self._path = Path(os.path.realpath(path))  # the -wal lies beside the target of a link
        self.wal = Path(f"{self._path}-wal")
        self.mark_file = Path(f"{self._path}-mark")
        self._mark: str | None = None  # of the last look at the file
        self._inode = 0
        self._size_and_time = (0, 0)

    def has_commits(self) -> bool:
        """Return whether the -wal may hold something that the file lacks."""
        return _size(self.wal) > 0

    def has_foreign_wal(self) -> bool:
        """Return whether the -wal continues another file. Ask before SQLite opens the two."""
        if _size(self._path) > 0:  # otherwise SQLite drops the -wal
            if self._has_expected_mark():
                return False
            if self.has_commits():
                return self.mark_file.exists()
        with suppress(OSError):  # it is about a file that is gone
            self.mark_file.unlink()
        return False

    def note_opened(self) -> None:
        """Remember which file SQLite has opened."""
        self._inode = self._path.stat().st_ino
        self._mark = self._stored_mark()

    def is_in_place(self) -> bool:
        """Return False if the opened file has been deleted, moved or overwritten."""
        try:
            status = self._path.stat()
        except OSError:
            return False
        if status.st_ino != self._inode:
            return False
        size_and_time = status.st_size, status.st_mtime_ns
        if size_and_time != self._size_and_time and not self._has_expected_mark():
            return False
        self._size_and_time = size_and_time
        return True

    def checkpoint(self, db: sqlite3.Connection) -> bool:
        """Move all commits into the file, and give it a new mark. Return False if another program
        is in the way. After a crash at any point, FILE-mark names the file's mark."""
        if not _empty_wal(db):
            return False
        mark = uuid.uuid4().hex
        with db:
            db.execute("BEGIN IMMEDIATE")  # also keeps other processes from writing FILE-mark
            db.execute("CREATE TABLE IF NOT EXISTS kit_mark (mark TEXT)")
            self._expect(self._stored_mark() or _NO_MARK, _mark_in(db), mark)
            db.execute("REPLACE INTO kit_mark (rowid, mark) VALUES (1, ?)", [mark])
        if _empty_wal(db):
            self._mark = mark
            with db:
                db.execute("BEGIN IMMEDIATE")
                if _mark_in(db) == mark:
                    self._expect(mark)
        return True

    def close(self, db: sqlite3.Connection) -> None:
        """Close the connection. The last one to close also removes the -wal."""
        if self.is_in_place():
            db.close()
            if not self.wal.exists():
                with suppress(OSError):
                    self.mark_file.unlink()
            return
        # The last connection to close would write the -wal into the file that is there now, unless
        # it is read-only.
        with closing(db), suppress(sqlite3.Error), closing(self._connect("mode=ro")) as last:
            with suppress(sqlite3.Error):
                last.execute("PRAGMA schema_version")
            db.close()

    def _has_expected_mark(self) -> bool:
        before = self._expected_marks()
        mark = self._stored_mark()
        after = self._expected_marks()  # another process may have made a checkpoint meanwhile
        if mark is None or before == [] or after == []:  # one of the files is half written
            return True
        if mark not in (self._mark, *(before or ()), *(after or ())):
            return False
        self._mark = mark
        return True

    def _expected_marks(self) -> list[str] | None:
        try:
            return self.mark_file.read_text("ascii", "ignore").replace("\0", "").split()
        except OSError:
            return None

    def _expect(self, *marks: str) -> None:
        with self.mark_file.open("w", encoding="ascii") as file:
            file.write(" ".join(marks))
            file.flush()
            os.fsync(file.fileno())

    def _stored_mark(self) -> str | None:
        """Return the mark in the file without its -wal, or None in the middle of a checkpoint."""
        try:
            with closing(self._connect("mode=ro&immutable=1")) as db:
                return _mark_in(db)
        except sqlite3.Error as error:
            is_other_file = "no such table" in str(error) or "not a database" in str(error)
            return _NO_MARK if is_other_file else None

    def _connect(self, option: str) -> sqlite3.Connection:
        return sqlite3.connect(f"{self._path.as_uri()}?{option}", uri=True)


def _mark_in(db: sqlite3.Connection) -> str:
    row = db.execute("SELECT mark FROM kit_mark").fetchone()
    return row[0] if row else _NO_MARK


def _empty_wal(db: sqlite3.Connection) -> bool:
    [is_blocked, *_] = db.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()
    return not is_blocked


def _size(path: Path) -> int:
    try:
        return path.stat().st_size
    except OSError:
        return 0
