"""The lines of an exported file, by the dead letter that each stands for.

They are kept in a temporary SQLite file, so that memory does not grow with the export."""

import json
import sqlite3
import weakref
from collections.abc import Iterator
from typing import Any, NamedTuple

from ecomarket import CONSUMERS
from ecomarket.dead_letters import UNKNOWN
from terminal.config import ConfigError

# `written_key` is the key as the line has it, if that differs. `seen` has the digests of the
# contents that each key's dead letters had, or will get.
_TABLES = """PRAGMA journal_mode = OFF;
CREATE TABLE lines (key TEXT, written_key TEXT, number INTEGER, fields TEXT, body BLOB);
CREATE TABLE untaken (key TEXT, line INTEGER, PRIMARY KEY (key, line)) WITHOUT ROWID;
CREATE TABLE seen (key TEXT, digest BLOB, PRIMARY KEY (key, digest)) WITHOUT ROWID;
CREATE INDEX by_written_key ON lines (written_key) WHERE written_key IS NOT NULL;"""
_LAST_BY_KEY = "SELECT key, line FROM untaken WHERE key = ? ORDER BY line DESC LIMIT 1"
_FIRST_BY_WRITTEN_KEY = """SELECT untaken.key, line FROM lines CROSS JOIN untaken
    ON untaken.key = lines.key AND line = lines.rowid WHERE written_key = ? LIMIT 1"""
_KEY_IS_SEEN = "EXISTS (SELECT 1 FROM seen WHERE seen.key = untaken.key)"


class Key(NamedTuple):
    """What a line of the file has of its dead letter."""

    id: str
    consumer: str
    failed_at: str
    checksum: int | None = None  # of its body, as it was: two publishers may use the same id


class Line(NamedTuple):
    number: int
    key: Key
    body: bytes  # with its edits
    fields: dict[str, Any]  # all but those that hold the body


class Lines:
    """Several lines may have one key: those of a publisher that gives each event the same id.

    Iterating yields the keys for which mark_seen() was never called."""

    def __init__(self) -> None:
        self._db = sqlite3.connect("", check_same_thread=False)  # SQLite deletes its file.
        weakref.finalize(self, self._db.close)
        self._db.executescript(_TABLES)

    def add(self, line: Line, as_written: Key) -> None:
        key = json.dumps(line.key)
        written_key = None if as_written == line.key else json.dumps(as_written)
        values = key, written_key, line.number, json.dumps(line.fields), line.body
        row = self._run("INSERT INTO lines VALUES (?, ?, ?, ?, ?)", *values).lastrowid
        self._run("INSERT INTO untaken VALUES (?, ?)", key, row)

    def __contains__(self, key: Key) -> bool:
        return self._find(key) is not None

    def pop(self, key: Key) -> Line:
        """Take the last line first: a person may have left the original above the edited one."""
        if (found := self._find(key)) is None:
            raise KeyError(key)
        self._run("DELETE FROM untaken WHERE key = ? AND line = ?", *found)
        return self._line(found[1])

    def mark_seen(self, key: Key, digest: bytes) -> None:
        self._run("INSERT OR IGNORE INTO seen VALUES (?, ?)", json.dumps(key), digest)

    def is_seen(self, key: Key, digest: bytes) -> bool:
        query = "SELECT 1 FROM seen WHERE key = ? AND digest = ?"
        return self._run(query, json.dumps(key), digest).fetchone() is not None

    def surplus(self) -> Iterator[Line]:
        """Yield the lines whose dead letter has taken another line."""
        for (row,) in self._run(f"SELECT line FROM untaken WHERE {_KEY_IS_SEEN}"):
            yield self._line(row)

    def __iter__(self) -> Iterator[Key]:
        query = f"SELECT key FROM untaken WHERE NOT {_KEY_IS_SEEN} GROUP BY key ORDER BY min(line)"
        return (Key(*json.loads(key)) for (key,) in self._run(query))

    def put_all_back(self) -> None:
        self._run("DELETE FROM seen")
        self._run("INSERT OR IGNORE INTO untaken SELECT key, rowid FROM lines")

    def _find(self, key: Key) -> tuple[str, int] | None:
        """Return the stored key and the row of a line for this dead letter, if one is left.

        Earlier versions wrote no checksum, and no consumer name for another service."""
        if key.checksum is None:  # Its body is no JSON object, so only the edit may have an id.
            queries = [(_LAST_BY_KEY, key), (_FIRST_BY_WRITTEN_KEY, key)]
        else:
            forms = [key] if key.consumer in CONSUMERS else [key, key._replace(consumer=UNKNOWN)]
            if key.id or key.consumer in CONSUMERS:  # Otherwise only the checksum tells two apart.
                forms += [form._replace(checksum=None) for form in forms]
            queries = [(_LAST_BY_KEY, form) for form in forms]
        rows = (self._run(query, json.dumps(form)).fetchone() for query, form in queries)
        return next(filter(None, rows), None)

    def _line(self, row: int) -> Line:
        query = "SELECT number, key, body, fields FROM lines WHERE rowid = ?"
        number, key, body, fields = self._run(query, row).fetchone()
        return Line(number, Key(*json.loads(key)), body, json.loads(fields))

    def _run(self, sql: str, *values: object) -> sqlite3.Cursor:
        try:
            return self._db.execute(sql, values)
        except sqlite3.OperationalError as error:
            raise ConfigError(
                f"No se puede usar la carpeta temporal ({error}): libera espacio y repítelo."
            ) from None
