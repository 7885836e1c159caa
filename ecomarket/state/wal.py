"""Notice when an SQLite database file and its write-ahead log no longer belong together.

SQLite writes each commit to a log beside the database file, such as users.db-wal for users.db. A
checkpoint later moves the commits into users.db. SQLite never checks that the two files are a pair.
If somebody copies a backup over users.db, SQLite applies the old log to the backup, and corrupts
it. Source: https://www.sqlite.org/wal.html

This module adds that check with a *mark*, a random text that changes at each checkpoint:

    users.db        holds its mark in the table kit_mark
    users.db-wal    holds the commits since the last checkpoint
    users.db-mark   lists the marks that users.db may have; usually, just one

A backup has an older mark, or none. So if users.db-mark does not list the mark of users.db, then
users.db has been replaced, and the log belongs to the earlier file.

SQLite's rollback journal would not make this needless. The journal of a killed service corrupts a
restored backup in the same way, and any program that is reading the file would block the sign-ups.
"""

import os
import sqlite3
import uuid
from contextlib import closing, suppress
from pathlib import Path

from common.ledger.sqlite_errors import result_code
from ecomarket.state.damage import READ_ERRORS
from ecomarket.state.sqlite_uri import sqlite_uri

_NO_MARK = "none"  # stands for the mark of a file that has none


class WalDatabaseFile:
    """A database file with its log and its mark file.

    Call has_mismatched_wal() before SQLite opens the database, and record_file_identity()
    afterwards. Only one thread may use this object at a time, but other processes may use the same
    files."""

    def __init__(self, path: Path) -> None:
        self._path = Path(os.path.realpath(path))  # SQLite puts the log beside a link's target
        self._wal = Path(f"{self._path}-wal")
        self._mark_file = Path(f"{self._path}-mark")
        # What the database file was like when it last passed a check
        self._known_mark: str | None = None
        self._known_inode = 0
        self._known_size_and_time = (0, 0)

    # ------------------------------------------------------------ opening

    def has_mismatched_wal(self) -> bool:
        """Return whether the log holds commits of a database file that has been replaced.

        A mark file that has become useless is deleted."""
        if _file_size(self._path) == 0:  # SQLite discards the log of a missing or empty database
            self._delete_mark_file()
            return False
        if self._has_accepted_mark():
            return False
        if not self.wal_has_commits():  # the file may be another one, but no log can corrupt it
            self._delete_mark_file()
            return False
        # Without a mark file, nothing speaks against the log. Earlier versions wrote none.
        return self._mark_file.exists()

    def record_file_identity(self) -> None:
        """Remember which file SQLite has opened."""
        self._known_inode = self._path.stat().st_ino
        self._known_mark = self._read_mark_ignoring_wal()

    # ------------------------------------------------------------ while it is open

    def wal_has_commits(self) -> bool:
        """Return whether the log may hold commits that the database file lacks."""
        return _file_size(self._wal) > 0

    def is_same_file_on_disk(self) -> bool:
        """Return False if the opened file has been deleted, moved or overwritten."""
        try:
            status = self._path.stat()
        except OSError:
            return False
        if status.st_ino != self._known_inode:
            return False
        # Every transaction asks, and reading the mark is slow. So it is read only after a change.
        size_and_time = status.st_size, status.st_mtime_ns
        if size_and_time != self._known_size_and_time and not self._has_accepted_mark():
            return False
        self._known_size_and_time = size_and_time
        return True

    def checkpoint(self, db: sqlite3.Connection) -> bool:
        """Move all commits into the database file, and give it a new mark.

        Return False if another program keeps the commits from being moved.

        The two files cannot change at the same instant. So the mark file accepts the old marks as
        well as the new one until the new one is in the database file, and a crash may come at any
        point. SQLite's write lock also keeps other processes from writing the mark file."""
        if not _move_commits_to_database(db):
            return False
        new_mark = uuid.uuid4().hex
        self._commit_mark(db, new_mark)
        if _move_commits_to_database(db):  # the new mark is a commit like any other
            self._known_mark = new_mark
            self._reject_old_marks(db, new_mark)
        return True

    def _commit_mark(self, db: sqlite3.Connection, new_mark: str) -> None:
        """Add the new mark to the mark file, and only then commit it to the log."""
        with db:
            db.execute("BEGIN IMMEDIATE")
            db.execute("CREATE TABLE IF NOT EXISTS kit_mark (mark TEXT)")
            # These two differ if the mark of an unfinished checkpoint is still in the log.
            mark_on_disk = self._read_mark_ignoring_wal() or _NO_MARK
            committed_mark = _read_mark_from_table(db)
            self._write_accepted_marks(mark_on_disk, committed_mark, new_mark)
            db.execute("REPLACE INTO kit_mark (rowid, mark) VALUES (1, ?)", [new_mark])

    def _reject_old_marks(self, db: sqlite3.Connection, new_mark: str) -> None:
        with db:
            db.execute("BEGIN IMMEDIATE")
            if _read_mark_from_table(db) == new_mark:
                # No other process has set a newer mark.
                self._write_accepted_marks(new_mark)

    # ------------------------------------------------------------ closing

    def close(self, db: sqlite3.Connection) -> None:
        """Close the connection, and delete the mark file if the log is gone.

        SQLite removes the log when the last connection closes.
        """
        if not self.is_same_file_on_disk():
            self._close_without_checkpoint(db)
            return
        db.close()
        if not self._wal.exists():
            self._delete_mark_file()

    def _close_without_checkpoint(self, db: sqlite3.Connection) -> None:
        """Close `db` without writing the log into a file that has replaced the opened one.

        The last connection to close makes a checkpoint, unless it is read-only. So a
        read-only connection is opened here, and closed after `db`.
        """
        try:
            with suppress(sqlite3.Error), closing(self._connect("mode=ro")) as read_only:
                with suppress(*READ_ERRORS):
                    read_only.execute("PRAGMA schema_version")  # it counts only once it has read
                db.close()
        finally:
            db.close()  # also if the read-only connection could not be opened

    # ------------------------------------------------------------ the marks

    def _has_accepted_mark(self) -> bool:
        """Return whether the database file's mark is the known one, or one of the mark file.

        Another process may be making a checkpoint. So the mark file is read both before and after
        the mark, and a half-written file counts as no sign of a replacement."""
        accepted_before = self._read_accepted_marks()
        mark = self._read_mark_ignoring_wal()
        accepted_after = self._read_accepted_marks()
        is_half_written = mark is None or accepted_before == [] or accepted_after == []
        if is_half_written:
            return True
        if mark not in (self._known_mark, *(accepted_before or []), *(accepted_after or [])):
            return False
        self._known_mark = mark
        return True

    def _read_accepted_marks(self) -> list[str] | None:
        """Return the marks of the mark file: [] if it is half written, and None without one."""
        try:
            text = self._mark_file.read_text("ascii", "ignore")
        except OSError:
            return None
        return text.replace("\0", "").split()  # a power cut can leave a file full of zeros

    def _write_accepted_marks(self, *marks: str) -> None:
        with self._mark_file.open("w", encoding="ascii") as file:
            file.write(" ".join(marks))
            file.flush()
            os.fsync(file.fileno())

    def _delete_mark_file(self) -> None:
        with suppress(OSError):
            self._mark_file.unlink()

    def _read_mark_ignoring_wal(self) -> str | None:
        """Return the mark in the database file itself, whatever the log holds.

        Return None if the file cannot be read, as in the middle of a checkpoint."""
        try:
            # With `immutable`, SQLite ignores the log and takes no lock.
            with closing(self._connect("mode=ro&immutable=1")) as db:
                return _read_mark_from_table(db)
        except READ_ERRORS as error:
            # For this query, the generic SQLITE_ERROR means that the table is missing.
            has_no_mark = result_code(error) in (sqlite3.SQLITE_ERROR, sqlite3.SQLITE_NOTADB)
            return _NO_MARK if has_no_mark else None

    def _connect(self, options: str) -> sqlite3.Connection:
        return sqlite3.connect(sqlite_uri(self._path, options), uri=True)


def _read_mark_from_table(db: sqlite3.Connection) -> str:
    row = db.execute("SELECT mark FROM kit_mark").fetchone()
    return row[0] if row else _NO_MARK


def _move_commits_to_database(db: sqlite3.Connection) -> bool:
    """Run SQLite's own checkpoint, which empties the log. Return False if it was blocked."""
    [is_blocked, *_] = db.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()
    return not is_blocked


def _file_size(path: Path) -> int:
    """Return the size of a file, or 0 if there is none."""
    try:
        return path.stat().st_size
    except OSError:
        return 0
