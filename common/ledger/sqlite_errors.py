"""Find out which file an error of SQLite is about.

A handler may use files of its own beside the ledger, and SQLite does not name the file. The kind
of an error is read from SQLite's fixed text for it.
"""

import re
import sqlite3

_DISK_ERROR_PATTERN = re.compile("disk is full|disk I/O error")
_FILE_ERROR_PATTERN = re.compile(
    f"{_DISK_ERROR_PATTERN.pattern}|image is malformed|not a database|readonly database"
    "|unable to open database|locking protocol|database is locked"
)
_MORE_THAN_CACHE_BYTES = 4_000_000  # A row of this size has to reach the disk before its commit.


def is_file_error(error: BaseException) -> bool:
    """Return whether SQLite says that some file, or its disk, cannot be used."""
    if isinstance(error, sqlite3.IntegrityError):  # A trigger raises this, with any text.
        return False
    return isinstance(error, sqlite3.Error) and bool(_FILE_ERROR_PATTERN.search(str(error)))


def is_lock_error(error: BaseException) -> bool:
    return is_file_error(error) and "database is locked" in str(error)


def reproduce_file_error(
    db: sqlite3.Connection, error: BaseException, writes: bool
) -> BaseException | None:
    """Return `error` if the file of `db` fails in the same way, and otherwise None.

    With `writes`, a trial row decides, at the same cost for a file of any size. Call it before the
    rollback: since version 3.37, SQLite refuses each write of a transaction that has met a damaged
    page. Without `writes`, the whole file is read, which suits only a program that is ending.

    The result for a lock is None, because no later trial can show who had it.
    """
    if not is_file_error(error) or is_lock_error(error):
        return None
    try:
        if writes:
            _write_trial_row(
                db, _MORE_THAN_CACHE_BYTES if _DISK_ERROR_PATTERN.search(str(error)) else 0
            )
        elif db.execute("PRAGMA main.quick_check(1)").fetchone()[0] != "ok":
            return error if "malformed" in str(error) else None
    except sqlite3.Error as trial_error:
        return error if str(trial_error) == str(error) else None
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
