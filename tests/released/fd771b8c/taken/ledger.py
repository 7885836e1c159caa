"""Which events each queue's consumer has done, in the SQLite file of their effects.

An event is known by its "id". Its digest tells a duplicate from another event with the same id.
"""

import hashlib
import json
import logging
from collections.abc import Callable
from pathlib import Path

from pedidos import ConfigError, PermanentError, SQLiteLedger

FOLDER = Path(__file__).resolve().parent
TABLE = """CREATE TABLE IF NOT EXISTS done_events (
    id TEXT, queue TEXT, digest TEXT NOT NULL, PRIMARY KEY (id, queue)) WITHOUT ROWID;"""
log = logging.getLogger("pedidos.ledger")


class Ledger(SQLiteLedger):
    """A relative path starts at this file's folder. tables: the SQL of the handler's tables."""

    def __init__(self, path: str | Path, tables: str = "") -> None:
        super().__init__(locate(Path(path)), TABLE + tables)
        self.queue = ""  # outside a Subscriber; it stands for every queue
        # An earlier version of this file stored only the ids, in the table `done`.
        columns = self.execute("SELECT name FROM pragma_table_info('done')").fetchall()
        self._has_bare_ids = columns == [("id",)]

    def attach(self, queue: str, stop_wanted: Callable[[], bool]) -> None:
        """Subscriber.once() calls this."""
        self.queue = queue
        self.stop_wanted = stop_wanted

    def note(self, event: object) -> bool:
        if rows := self._rows_of(event):
            require_same(event, rows[0][0])
            return False
        self.execute(
            "INSERT INTO done_events VALUES (?, ?, ?)", id_of(event), self.queue, digest_of(event)
        )
        return True

    def knows(self, event: object) -> bool:
        return bool(self._rows_of(event))

    def _rows_of(self, event: object) -> list[tuple[str | None]]:
        rows = self.execute(
            "SELECT digest FROM done_events WHERE id = ? AND (queue = '' OR ? IN (queue, ''))",
            id_of(event),
            self.queue,
        ).fetchall()
        if not rows and self._has_bare_ids:
            return self.execute("SELECT NULL FROM done WHERE id = ?", id_of(event)).fetchall()
        return rows


def locate(path: Path) -> Path:
    """Return the same file from any current folder: a second ledger would repeat the work."""
    if str(path) == ":memory:":
        return path
    if path.is_file() and path.resolve() != (FOLDER / path).resolve():
        raise ConfigError(
            f"{path.resolve()} exists, but the ledger is {FOLDER / path}: give"
            " Ledger the absolute path of the one to use",
            "settings",
        )
    return FOLDER / path


def id_of(event: object) -> str:
    if isinstance(event, str):
        raise PermanentError(
            "the body is a JSON string and not an object: its publisher may have encoded it twice"
        )
    if not isinstance(event, dict) or event.get("id") in (None, ""):
        raise PermanentError('the event has no "id"')
    return str(event["id"])


def digest_of(event: object) -> str:
    """Return a hash of the content, whatever the order of its keys."""
    return hashlib.sha256(json.dumps(event, sort_keys=True, default=str).encode()).hexdigest()


def require_same(event: object, digest: str | None) -> None:
    """Raise PermanentError unless this is the event whose digest is stored under its id."""
    if digest is None:
        log.warning(
            "%s is taken for a duplicate by its id alone: it was noted without a digest",
            id_of(event),
            extra={"code": "no_digest"},
        )
    elif digest != digest_of(event):
        raise PermanentError(f'another event had the id "{id_of(event)}": give each its own')
