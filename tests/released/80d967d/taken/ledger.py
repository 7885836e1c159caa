"""Which events are done, in the SQLite file of their effects. An event is known by its "id"."""

import sqlite3
from collections.abc import Callable
from typing import Any

from pedidos.errors import FatalError, PermanentError

LOCK_TIMEOUT_S = 60  # processes that share the file write in turn


class Ledger:
    def __init__(self, path: str, tables: str = "") -> None:
        self.db = sqlite3.connect(path, timeout=LOCK_TIMEOUT_S, isolation_level=None)
        self.db.executescript(f"CREATE TABLE IF NOT EXISTS done (id TEXT PRIMARY KEY); {tables}")

    def once(self, event: dict, handler: Callable) -> Any:
        """Call the handler and note the event, both or neither; None for a duplicate."""
        key = id_of(event)
        if not self.db.in_transaction:
            self._execute("BEGIN IMMEDIATE")
        self._execute("SAVEPOINT event")  # a failure undoes this event, not its batch
        try:
            is_new = self._execute("INSERT OR IGNORE INTO done VALUES (?)", key).rowcount
            return handler(event, self.db) if is_new else None
        except BaseException:
            self._execute("ROLLBACK TO event")
            raise
        finally:
            self._execute("RELEASE event")

    def knows(self, event: dict) -> bool:
        return bool(self._execute("SELECT 1 FROM done WHERE id = ?", id_of(event)).fetchall())

    def commit(self) -> None:
        self.db.commit()

    def _execute(self, sql: str, *values: str) -> sqlite3.Cursor:
        """If a statement of the ledger fails, the batch may be lost: nothing may be acked."""
        try:
            return self.db.execute(sql, values)
        except sqlite3.Error as error:
            raise FatalError(f"the ledger failed: {error}") from error


def id_of(event: Any) -> str:
    if not isinstance(event, dict) or event.get("id") in (None, ""):
        raise PermanentError('the event has no "id"')
    return str(event["id"])
