"""Errors as SQLite reports them, for the faults that a test cannot cause."""

import sqlite3

# A disk reports an extended code, which the kit has to reduce to its primary one.
_NAME_OF = {
    "database or disk is full": "SQLITE_FULL",
    "disk I/O error": "SQLITE_IOERR_WRITE",
    "database disk image is malformed": "SQLITE_CORRUPT",
    "locking protocol": "SQLITE_PROTOCOL",
}


def sqlite_error(text: str) -> sqlite3.DatabaseError:
    """Return the error with this text, and with the class and the code that go with it."""
    name = _NAME_OF[text]
    error = (sqlite3.DatabaseError if name == "SQLITE_CORRUPT" else sqlite3.OperationalError)(text)
    error.sqlite_errorname, error.sqlite_errorcode = name, getattr(sqlite3, name)
    return error
