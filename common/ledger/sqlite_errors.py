"""Find out what kind of error SQLite has reported, and which file it is about.

A handler may use files of its own beside the ledger, and SQLite does not name the file. The kind
of an error is its result code: https://www.sqlite.org/rescode.html
"""

import sqlite3

_DISK_CODES = sqlite3.SQLITE_FULL, sqlite3.SQLITE_IOERR
_FILE_CODES = (
    *_DISK_CODES,
    sqlite3.SQLITE_CORRUPT,
    sqlite3.SQLITE_NOTADB,
    sqlite3.SQLITE_READONLY,
    sqlite3.SQLITE_CANTOPEN,
    sqlite3.SQLITE_PROTOCOL,
)
_MORE_THAN_CACHE_BYTES = 4_000_000  # A row of this size has to reach the disk before its commit.


def result_code(error: BaseException) -> int:
    """Return the primary result code of an error, or SQLITE_OK if SQLite has not reported it.

    An extended code, such as SQLITE_IOERR_WRITE, has the primary one in its lowest byte. An error
    that a handler raises in its own words has the code of the one that it was handling.
    """
    reported: BaseException | None = error
    while isinstance(reported, sqlite3.Error):
        if code := getattr(reported, "sqlite_errorcode", None):
            return int(code) & 0xFF
        reported = reported.__context__
    return sqlite3.SQLITE_OK


def is_file_error(error: BaseException) -> bool:
    """Return whether SQLite says that some file, or its disk, cannot be used."""
    return result_code(error) in _FILE_CODES or is_lock_error(error)


def is_lock_error(error: BaseException) -> bool:
    """Return whether another connection has the lock, so that waiting can help."""
    return result_code(error) == sqlite3.SQLITE_BUSY and not is_unfinished_write(error)


def is_unfinished_write(error: BaseException) -> bool:
    """Return whether a write of the same connection, such as an unread RETURNING, is in the way.

    SQLite gives this the code of a lock, so only the text tells the two apart.
    """
    return result_code(error) == sqlite3.SQLITE_BUSY and "statements in progress" in str(error)


def reproduce_file_error(
    db: sqlite3.Connection, error: BaseException, writes: bool
) -> BaseException | None:
    """Return `error` if the file of `db` fails in the same way, and otherwise None.

    With `writes`, a trial row decides, at the same cost for a file of any size. Call it before the
    rollback: since version 3.37, SQLite refuses each write of a transaction that has met a damaged
    page. Without `writes`, the whole file is read, which suits only a program that is ending.

    The result for a lock is None, because no later trial can show who had it.
    """
    code = result_code(error)
    if code not in _FILE_CODES:
        return None
    try:
        if writes:
            _write_trial_row(db, _MORE_THAN_CACHE_BYTES if code in _DISK_CODES else 0)
        elif db.execute("PRAGMA main.quick_check(1)").fetchone()[0] != "ok":
            return error if code == sqlite3.SQLITE_CORRUPT else None
    except sqlite3.Error as trial_error:
        return error if result_code(trial_error) == code else None
    return None


def _write_trial_row(db: sqlite3.Connection, size: int) -> None:
    """Write a row of so many bytes, and undo it."""
    db.execute("SAVEPOINT kit_trial")
    try:
        db.execute(f"CREATE TABLE main.kit_trial AS SELECT zeroblob({size})")
    finally:
        if db.in_transaction:  # After a failure, SQLite may have undone all of it.
            db.execute("ROLLBACK TO kit_trial")
            db.execute("RELEASE kit_trial")
