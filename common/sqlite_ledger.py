"""A ledger in SQLite: the effect of an event and the row "it is done" are written together.

A batch is one transaction, and each event is a savepoint in it. Processes that share the file write
in turn. Source: https://www.sqlite.org/lang_transaction.html
"""

import logging
import random
import re
import sqlite3
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from ._waiting import never
from .errors import FatalError, Stopped, require_result

LOCK_POLL_S = 0.1  # how soon a stop is noticed while another process writes
WARN_AFTER_POLLS = 20
# SQLite has no queue for its lock. So a process that has written for TURN_S leaves the file free
# for PAUSE_S, and those that wait try at random moments, at least once in each such pause.
TURN_S, PAUSE_S = 0.5, 0.005
# The errors that no retry of the event can mend. Python 3.10 gives their text, but not their code.
_FATAL = re.compile(
    "not authorized|disk is full|image is malformed|not a database|readonly database"
    "|unable to open database|disk I/O error|locking protocol|is locked"
)
_DENIED = sqlite3.SQLITE_TRANSACTION, sqlite3.SQLITE_SAVEPOINT  # to handlers: a batch shares one
_UNDONE = "the transaction is lost (undone); if a handler has OR ROLLBACK, remove it"
log = logging.getLogger(__name__)


class SharedFile:
    """An SQLite file that several processes write."""

    def __init__(self, path: Path, tables: str = "", stop_wanted: Callable[[], bool] = never):
        self.path, self.stop_wanted = path, stop_wanted
        self.open(tables)

    def open(self, tables: str) -> None:
        """Set self.db. With WAL no reader delays a commit; with FULL a commit is on disk."""
        script = f"PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; {tables}"
        try:
            self.db = sqlite3.connect(self.path, timeout=LOCK_POLL_S, isolation_level=None)
            self.db.executescript(script)
        except sqlite3.Error as error:
            self._repeat_while_locked(error, lambda: self.db.executescript(script))

    def execute(self, sql: str, *values: object) -> sqlite3.Cursor:
        """Run a statement of the ledger itself. It waits for other processes, and its failure is
        never the event's fault."""
        try:
            return self.db.execute(sql, values)
        except sqlite3.Error as error:
            return self._repeat_while_locked(error, partial(self.db.execute, sql, values))

    def explain(self, error: sqlite3.Error) -> BaseException:
        """Return what to raise for an error of the file, or for a handler's commit."""
        if "not authorized" in str(error):
            calls = "commit(), rollback(), executescript(), savepoints and `with db:`"
            return FatalError(f"the ledger commits, not the handler: remove {calls}", "ledger")
        return FatalError(f"the ledger {self.path} failed: {error}", "ledger")

    def _repeat_while_locked(
        self, error: sqlite3.Error, statement: Callable[[], sqlite3.Cursor]
    ) -> sqlite3.Cursor:
        """Run a statement again for as long as its error says that another process writes."""
        polls, poll_at = 0, 0.0
        while "database is locked" in str(error):
            if time.monotonic() > poll_at:
                polls, poll_at = polls + 1, time.monotonic() + LOCK_POLL_S
                self.still_locked(error, polls)
            time.sleep(random.uniform(0, PAUSE_S))
            self.db.execute("PRAGMA busy_timeout = 0")  # SQLite's own wait would miss a pause
            try:
                return statement()
            except sqlite3.Error as again:
                error = again
            finally:
                self.db.execute(f"PRAGMA busy_timeout = {LOCK_POLL_S * 1000:.0f}")
        raise self.explain(error) from error

    def still_locked(self, error: sqlite3.Error, polls: int) -> None:
        """Called every LOCK_POLL_S of a wait for the lock. It raises to end the wait."""
        if self.stop_wanted():
            raise Stopped(f"stopped while another process had {self.path}") from error
        if polls == WARN_AFTER_POLLS:
            log.warning("waiting for another process at %s", self.path, extra={"code": "locked"})


class SQLiteLedger(SharedFile, ABC):
    """Open or create the file, and run the SQL of `tables`: CREATE … IF NOT EXISTS. A subclass says
    how an event is stored, in note() and knows(). Raises FatalError if the file cannot be used, and
    Stopped if stop_wanted() becomes true while another process has the lock."""

    def __init__(self, path: Path, tables: str = "", stop_wanted: Callable[[], bool] = never):
        self._in_batch = self._in_handler = False
        self._undoable: list[Any] = []  # the last event, while its savepoint is open
        self._committed_at = self._turn_ends_at = 0.0  # of time.monotonic()
        super().__init__(path, tables, stop_wanted)
        self.db.set_authorizer(self._authorize)

    @abstractmethod
    def note(self, event: Any) -> bool:
        """Write the row of the event, with execute(). Return False if it is done already."""

    @abstractmethod
    def knows(self, event: Any) -> bool:
        """Return whether the event is done."""

    def once(self, event: Any, handler: Callable[[Any, sqlite3.Connection], Any]) -> Any:
        """Call handler(event, db) and note the event, both or neither. Return what the handler
        returns, or None for a duplicate."""
        self.begin()
        if self._undoable:
            self.execute("RELEASE kit_event")
        self.execute("SAVEPOINT kit_event")  # a failure undoes this event, not the batch
        self._undoable = [event]
        try:
            result = self.handle(event, handler) if self.note(event) else None
        except BaseException as error:
            self._raise_if_undone(error)
            self.undo_event(event)
            raise
        self._raise_if_undone()
        return result

    def handle(self, event: Any, handler: Callable[[Any, sqlite3.Connection], Any]) -> Any:
        """Call the handler, which may write but may not end the transaction."""
        self._in_handler = True
        try:
            return require_result(handler(event, self.db))
        except sqlite3.Error as error:
            if _FATAL.search(str(error)):
                raise self.explain(error) from error
            raise  # a mistake in the handler's own SQL
        finally:
            self._in_handler = False

    def _authorize(self, action: int, *_: str | None) -> int:
        return sqlite3.SQLITE_DENY if self._in_handler and action in _DENIED else sqlite3.SQLITE_OK

    def begin(self) -> None:
        """Begin the transaction of a batch, unless it is open."""
        if not self.db.in_transaction:
            self._raise_if_undone()
            if turn_is_over := time.monotonic() > self._turn_ends_at:
                time.sleep(max(0, self._committed_at + PAUSE_S - time.monotonic()))
            self.execute("BEGIN IMMEDIATE")
            self._undoable = []
            if turn_is_over:
                self._turn_ends_at = time.monotonic() + TURN_S
        self._in_batch = True

    def commit(self) -> None:
        """All of the batch is on disk when this returns."""
        if self._in_handler:
            raise self.explain(sqlite3.DatabaseError("not authorized"))
        self._raise_if_undone()
        if self.db.in_transaction:
            # SQLite authorizes a statement when it compiles it, and Python reuses a compiled one
            # for the same text. The comment keeps a handler's COMMIT from passing as this one.
            self.execute("COMMIT /* kit */")
            self._in_batch, self._committed_at = False, time.monotonic()

    def undo_event(self, event: Any) -> bool:
        """Undo the last once(). Return False if that was of another event, or is committed."""
        if not (self.db.in_transaction and self._undoable and self._undoable[0] is event):
            return False
        self.execute("ROLLBACK TO kit_event")
        return True

    def rollback(self) -> None:
        """Undo the batch and release the lock. The broker delivers its events again."""
        self.db.rollback()
        self._in_batch = False

    def _raise_if_undone(self, cause: BaseException | None = None) -> None:
        """Raise if the transaction was begun and is gone. After some errors (a full disk, a
        handler's OR ROLLBACK) SQLite undoes all of it: then nothing of the batch is done."""
        if self._in_batch and not self.db.in_transaction:
            if isinstance(cause, FatalError):
                raise cause
            raise self.explain(sqlite3.Error(_UNDONE)) from cause
