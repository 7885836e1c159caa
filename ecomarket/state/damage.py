"""Find the damage that keeps SQLite from reading a file at all.

SQLite has a result code for a damaged page. But a damaged header may give the same code as a
mistake in a statement, and a damaged schema may give no error of SQLite at all.
"""

import sqlite3
from contextlib import closing
from pathlib import Path

from ecomarket.state.sqlite_uri import sqlite_uri

# What reading a file may raise. SQLite's message quotes a damaged schema, and Python fails to
# decode that message if the damage is not UTF-8.
READ_ERRORS = sqlite3.Error, UnicodeDecodeError
_DAMAGE_CODES = sqlite3.SQLITE_ERROR, sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB


def has_damaged_header_or_schema(path: Path) -> bool:
    """Return whether a query that is valid for every database fails on this file's content."""
    try:
        # A read-only connection makes no checkpoint, which could harm a replaced file (wal.py).
        with closing(sqlite3.connect(sqlite_uri(path, "mode=ro"), timeout=0, uri=True)) as db:
            db.execute("SELECT name, sql FROM sqlite_master").fetchall()
    except READ_ERRORS as error:
        code = getattr(error, "sqlite_errorcode", None)  # Python gives none if it cannot decode.
        return code is None or code in _DAMAGE_CODES
    return False
