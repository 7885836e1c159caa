"""The lines of an exported file, by the dead letter that each stands for.

They are kept in a temporary SQLite file, so that memory holds only a few numbers for each."""

import json
import sqlite3
import weakref
from collections.abc import Iterator
from typing import Any, NamedTuple

from ecomarket import CONSUMERS
from ecomarket.dead_letters import UNKNOWN
from terminal.config import ConfigError

# `written_key` is the key as the line has it, if that differs. `seen` has the digests of the
# contents that each shared key's dead letters had, or will get.
_TABLES = """PRAGMA journal_mode = OFF;
CREATE TABLE lines (taken INT, key TEXT, written_key TEXT, number INT, fields TEXT, body BLOB);
CREATE TABLE seen (key TEXT, digest BLOB, PRIMARY KEY (key, digest)) WITHOUT ROWID;
CREATE INDEX by_key ON lines (key, taken);
CREATE INDEX by_written_key ON lines (written_key) WHERE written_key IS NOT NULL;"""
_LINES = """SELECT rowid, number, key, body, fields, EXISTS (SELECT 1 FROM lines AS other
    WHERE other.key = lines.key AND other.rowid != lines.rowid) FROM lines WHERE taken = 0"""
_LAST_BY_KEY = f"{_LINES} AND key = ? ORDER BY rowid DESC"
_FIRST_BY_WRITTEN_KEY = f"{_LINES} AND written_key = ?"
_KEY_IS_SEEN = "EXISTS (SELECT 1 FROM seen WHERE seen.key = lines.key)"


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
    shares_key: bool = False  # with another line
    row: int = 0


class Lines:
    """Several lines may have one key: those of a publisher that gives each event the same id.

    Iterating yields the keys of which no line was taken. Call mark_seen() for a shared key."""

    def __init__(self) -> None:
        self._db = sqlite3.connect("", check_same_thread=False)  # SQLite deletes its file.
        weakref.finalize(self, self._db.close)
        self._db.executescript(_TABLES)
        # Unedited lines are taken in memory, because a query hands the GIL to pika's thread.
        self._unedited_rows: dict[int, int] = {}  # by the fingerprint of their dead letter
        self._is_taken = bytearray(1)  # by row, which counts from 1

    def add(self, line: Line, as_written: Key) -> None:
        key = json.dumps(line.key)
        written_key = None if as_written == line.key else json.dumps(as_written)
        values = key, written_key, line.number, json.dumps(line.fields), line.body
        self._run("INSERT INTO lines VALUES (0, ?, ?, ?, ?, ?)", *values)
        self._is_taken.append(False)

    def take(self, line: Line) -> None:
        self._is_taken[line.row] = True
        self._run("UPDATE lines SET taken = 1 WHERE rowid = ?", line.row)

    def take_as_unedited(self, line: Line, fingerprint: int) -> None:
        """Take a line that does not share its key, and remember whose it is."""
        self._is_taken[line.row] = True
        self._unedited_rows[fingerprint] = line.row

    def take_if_unedited(self, fingerprint: int) -> bool:
        """Take the line that take_as_unedited() has remembered. Return whether it was left."""
        row = self._unedited_rows.pop(fingerprint, None)
        if row is None or self._is_taken[row]:
            return False
        self._is_taken[row] = True
        return True

    def mark_seen(self, key: Key, digest: bytes) -> None:
        self._run("INSERT OR IGNORE INTO seen VALUES (?, ?)", json.dumps(key), digest)

    def is_seen(self, key: Key, digest: bytes) -> bool:
        query = "SELECT 1 FROM seen WHERE key = ? AND digest = ?"
        return self._run(query, json.dumps(key), digest).fetchone() is not None

    def surplus(self) -> Iterator[Line]:
        """Return the lines whose dead letter has taken another line."""
        return map(_as_line, self._run(f"{_LINES} AND {_KEY_IS_SEEN} ORDER BY key, rowid"))

    def __iter__(self) -> Iterator[Key]:
        query = f"""SELECT key, min(rowid) FROM lines WHERE taken = 0 AND NOT {_KEY_IS_SEEN}
            GROUP BY key ORDER BY min(rowid)"""
        return (Key(*json.loads(key)) for key, row in self._run(query) if not self._is_taken[row])

    def put_all_back(self) -> None:
        self._run("DELETE FROM seen")
        self._run("UPDATE lines SET taken = 0 WHERE taken")
        self._is_taken = bytearray(len(self._is_taken))

    def find(self, key: Key) -> Line | None:
        """Return the last line that is left for this key: the original may be above an edited one.

        Earlier versions wrote no checksum, and no consumer name for another service."""
        if key.checksum is None:  # Its body is no JSON object, so only the edit may have an id.
            queries = [(_LAST_BY_KEY, key), (_FIRST_BY_WRITTEN_KEY, key)]
        else:
            forms = [key] if key.consumer in CONSUMERS else [key, key._replace(consumer=UNKNOWN)]
            if key.id or key.consumer in CONSUMERS:  # Otherwise only the checksum tells two apart.
                forms += [form._replace(checksum=None) for form in forms]
            queries = [(_LAST_BY_KEY, form) for form in forms]
        for query, form in queries:
            for columns in self._run(query, json.dumps(form)):
                if not self._is_taken[columns[0]]:
                    return _as_line(columns)
        return None

    def _run(self, sql: str, *values: object) -> sqlite3.Cursor:
        try:
            return self._db.execute(sql, values)
        except sqlite3.OperationalError as error:
            raise ConfigError(
                f"No se puede usar la carpeta temporal ({error}): libera espacio y repítelo."
            ) from None


def _as_line(columns: tuple[Any, ...]) -> Line:
    row, number, key, body, fields, shares_key = columns
    return Line(number, Key(*json.loads(key)), body, json.loads(fields), bool(shares_key), row)
