"""A ledger in SQLite, which writes the effect of an event and the row "it is done" together.

A batch of events is one transaction, and each event is a savepoint within it. Processes that share
the file take turns to write. See https://www.sqlite.org/lang_transaction.html
"""

import logging
import os
import random
import sqlite3
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

from ..errors import FatalError, PermanentError, Stopped, require_result
from ..plumbing.waiting import never
from .sqlite_errors import is_file_error, is_lock_error, reproduce_file_error, result_code

# While another process has the lock, a stop is noticed within this time.
LOCK_POLL_S = 0.1
# A wait for the lock is logged after this many polls, because a shorter one is normal.
WARN_AFTER_POLLS = 20
# SQLite has no queue for its lock, so one busy process could keep all others out. To prevent that,
# a process pauses between two batches when it has written for this long.
TURN_S = 0.5
# The pause lasts this long. A waiting process retries at least this often, so it can take the lock
# during the pause.
PAUSE_S = 0.005
# A handler may not begin or end a transaction or a savepoint, because its batch shares them.
_DENIED_HANDLER_ACTIONS = (sqlite3.SQLITE_TRANSACTION, sqlite3.SQLITE_SAVEPOINT)
log = logging.getLogger(__name__)


class SharedFile:
    """An SQLite file that several processes write. `db` is its sqlite3.Connection."""

    _inode: int | None = None  # of the file that was opened; a database in memory has none

    def __init__(self, path: Path, tables: str = "", stop_wanted: Callable[[], bool] = never):
        self.path = path
        self.stop_wanted = stop_wanted
        self.open(tables)
        self._real_path = os.path.realpath(path)  # The program may change its folder later.
        with suppress(OSError):
            self._inode = os.stat(self._real_path).st_ino

    def open(self, tables: str) -> None:
        """Open or create the file as self.db, and run the SQL script `tables`.

        The constructor calls this. It waits and raises as execute() does.
        """
        # With WAL, no reader delays a commit. With FULL, a commit is on disk when it returns.
        # macOS also needs fullfsync for that: https://www.sqlite.org/pragma.html#pragma_fullfsync
        on_disk = "PRAGMA synchronous = FULL; PRAGMA fullfsync = ON;"
        script = f"PRAGMA journal_mode = WAL; {on_disk} {tables}"
        try:
            self.db = sqlite3.connect(self.path, timeout=LOCK_POLL_S, isolation_level=None)
            self.db.executescript(script)
        except sqlite3.Error as error:
            self._repeat_while_locked(error, lambda: self.db.executescript(script))

    def execute(self, sql: str, *values: object) -> sqlite3.Cursor:
        """Run `sql`, one of the ledger's own statements, with these values, and return its cursor.

        It waits while another process has the lock, and raises Stopped if a stop is requested
        meanwhile. Any other failure raises FatalError, because the event is not to blame.
        """
        try:
            return self.db.execute(sql, values)
        except sqlite3.Error as error:
            return self._repeat_while_locked(error, partial(self.db.execute, sql, values))

    def explain(self, error: sqlite3.Error) -> BaseException:
        """Return the error to raise for an error of SQLite. A subclass may word it differently.

        It is a PermanentError if a handler has tried to commit, and otherwise a FatalError.
        """
        if result_code(error) == sqlite3.SQLITE_AUTH:
            return self.handler_commit_error()
        return FatalError(f"the ledger {self.path} failed: {error}", "ledger")

    def handler_commit_error(self) -> PermanentError:
        """Return the error for a handler that commits. A subclass may word it differently."""
        calls = "commit(), rollback(), executescript(), savepoints and `with db:`"
        return PermanentError(f"the ledger commits, not the handler: remove {calls}")

    def is_in_place(self) -> bool:
        """Return False if the file has been deleted or moved, or another one has taken its name."""
        try:
            return self._inode is None or os.stat(self._real_path).st_ino == self._inode
        except OSError as error:  # A folder that can no longer be read may still have the file.
            return not isinstance(error, FileNotFoundError)

    def _require_file(self) -> None:
        """Raise FatalError if the file is gone. SQLite would go on writing to it, in vain."""
        if not self.is_in_place():
            raise self.missing_file_error()

    def missing_file_error(self) -> FatalError:
        """Return the error to raise if the file is gone. A subclass may word it differently."""
        problem = f"the ledger {self.path} was deleted, moved or replaced while it was in use"
        return FatalError(f"{problem}: start the program again", "ledger")

    def _repeat_while_locked(
        self, error: sqlite3.Error, statement: Callable[[], sqlite3.Cursor]
    ) -> sqlite3.Cursor:
        """Run a statement again for as long as its error says that another process writes."""
        polls = 0
        next_poll_at = 0.0
        while is_lock_error(error):
            if time.monotonic() > next_poll_at:
                polls += 1
                next_poll_at = time.monotonic() + LOCK_POLL_S
                self.still_locked(error, polls)
            time.sleep(random.uniform(0, PAUSE_S))
            # SQLite's own wait sleeps so long that it would miss the other process's pause.
            self.db.execute("PRAGMA busy_timeout = 0")
            try:
                return statement()
            except sqlite3.Error as next_error:
                error = next_error
            finally:
                self.db.execute(f"PRAGMA busy_timeout = {LOCK_POLL_S * 1000:.0f}")
        raise self.explain(error) from error

    def still_locked(self, error: sqlite3.Error, polls: int) -> None:
        """Decide whether to go on waiting for the lock. This is called every LOCK_POLL_S.

        `error` is SQLite's last error, and `polls` counts the calls of this wait. Raises Stopped to
        end the wait if stop_wanted() is true.
        """
        if self.stop_wanted():
            raise Stopped(f"stopped while another process had {self.path}") from error
        if polls == WARN_AFTER_POLLS:
            log.warning("waiting for another process at %s", self.path, extra={"code": "locked"})


class SQLiteLedger(SharedFile, ABC):
    """Records which events are done, in the same SQLite file and transaction as their effects.

    Give a Subscriber an instance of a subclass, which says in note() and knows() how an event is
    identified and stored.

    The constructor opens or creates the file at `path`, and runs the SQL script `tables`. That
    script runs at every start, so write CREATE TABLE IF NOT EXISTS. While another process has the
    lock, the ledger waits and calls stop_wanted() regularly.

    The constructor and the methods raise FatalError if the file cannot be used, and Stopped if
    stop_wanted() becomes true during a wait.

    A Subscriber also counts in this file how often a redelivered event was started. After six
    crashes the event becomes a dead letter, with the error CrashLoop.
    """

    counts_starts = True  # A Subscriber reads this, so that it needs no import of sqlite3.

    def __init__(self, path: Path, tables: str = "", stop_wanted: Callable[[], bool] = never):
        self._in_batch = False  # A transaction was begun, and the ledger has not ended it.
        self._in_handler = False
        self._has_denied = False  # The handler has tried to begin or to end a transaction.
        # This holds the last event while its savepoint is open. It is a list because None is a
        # valid event.
        self._undoable: list[Any] = []
        # These two are readings of time.monotonic().
        self._committed_at = 0.0
        self._turn_ends_at = 0.0
        super().__init__(path, tables, stop_wanted)
        self.db.set_authorizer(self._authorize_sql_action)

    @abstractmethod
    def note(self, event: Any) -> bool:
        """Record the event as done and return True, or return False if it is done already.

        Write with execute(), and do not commit. If this raises, once() undoes the event and raises
        the same error.
        """

    @abstractmethod
    def knows(self, event: Any) -> bool:
        """Return whether the event is done already, without writing anything."""

    def once(self, event: Any, handler: Callable[[Any, sqlite3.Connection], Any]) -> Any:
        """Call handler(event, db) and note the event: both happen, or neither.

        Returns what the handler returns, or None for a duplicate, without calling the handler.
        Nothing is on disk until commit().

        If the handler raises, its event is undone and the error is raised again; the other events
        of the batch stay. Raises FatalError if the transaction of the whole batch is lost.
        """
        self.begin()
        if self._undoable:
            self.execute("RELEASE kit_event")
        self.execute("SAVEPOINT kit_event")  # A failure undoes this event, but not the batch.
        self._undoable = [event]
        try:
            result = self.handle(event, handler) if self.note(event) else None
        except BaseException as error:
            self._raise_if_rolled_back(error)
            self.undo_event(event)
            raise
        self._raise_if_rolled_back()
        return result

    def handle(self, event: Any, handler: Callable[[Any, sqlite3.Connection], Any]) -> Any:
        """Call handler(event, db) for once(), and return its result.

        The handler may write, but it may not end the transaction. Raises PermanentError if it tries
        to, and FatalError if it is async or a generator, or if the ledger's file fails. Its other
        errors are raised unchanged, also those of another SQLite file.
        """
        self._in_handler = True
        self._has_denied = False
        try:
            return require_result(handler(event, self.db))
        except sqlite3.Error as error:
            self._in_handler = False
            if self._is_ledger_error(error) or reproduce_file_error(self.db, error, writes=True):
                raise self.explain(error) from error
            raise  # The ledger is sound, so only this event fails.
        finally:
            self._in_handler = False

    def _is_ledger_error(self, error: sqlite3.Error) -> bool:
        """Return whether the ledger has refused the handler's statement, or has lost its batch."""
        if self._has_denied and result_code(error) == sqlite3.SQLITE_AUTH:
            return True
        return is_file_error(error) and self._in_batch and not self.db.in_transaction

    def _authorize_sql_action(self, action: int, *_: str | None) -> int:
        """Deny a handler's transaction and savepoint statements, and allow all others.

        SQLite calls this when it compiles a statement.
        """
        if self._in_handler and action in _DENIED_HANDLER_ACTIONS:
            self._has_denied = True
            return sqlite3.SQLITE_DENY
        return sqlite3.SQLITE_OK

    def begin(self) -> None:
        """Begin the transaction of a batch and take the lock, unless the transaction is open.

        once() calls this. Raises FatalError if SQLite has undone the previous batch, or if the file
        is gone.
        """
        if not self.db.in_transaction:
            self._raise_if_rolled_back()
            self._require_file()
            if turn_is_over := time.monotonic() > self._turn_ends_at:
                time.sleep(max(0, self._committed_at + PAUSE_S - time.monotonic()))
            self.execute("BEGIN IMMEDIATE")
            self._undoable = []
            if turn_is_over:
                self._turn_ends_at = time.monotonic() + TURN_S
        self._in_batch = True

    def commit(self) -> None:
        """Commit the batch and release the lock. All its events are on disk when this returns.

        Raises PermanentError if a handler calls it, and FatalError if the commit fails, if SQLite
        has undone the batch, or if the file is gone.
        """
        if self._in_handler:
            raise self.handler_commit_error()
        self._raise_if_rolled_back()
        if self.db.in_transaction:
            # SQLite authorizes a statement when it compiles it, and Python reuses a compiled one
            # for the same text. The comment keeps a handler's COMMIT from passing as this one.
            self.execute("COMMIT /* kit */")
            self._in_batch = False
            self._committed_at = time.monotonic()
            self._require_file()  # It may have been deleted during this batch.

    def undo_event(self, event: Any) -> bool:
        """Undo what the last once() wrote for this event, and return True.

        Returns False, and changes nothing, if the last once() was given another object or is
        already committed.
        """
        if not (self.db.in_transaction and self._undoable and self._undoable[0] is event):
            return False
        self.execute("ROLLBACK TO kit_event")
        return True

    def rollback(self) -> None:
        """Undo the whole batch and release the lock. Its events have no ack, so they come again.

        If that fails, it raises SQLite's own error.
        """
        self.db.rollback()
        self._in_batch = False

    def _raise_if_rolled_back(self, cause: BaseException | None = None) -> None:
        """Raise FatalError if the transaction of the batch was begun and is gone.

        SQLite undoes the whole transaction after some errors, such as a full disk or a handler's OR
        ROLLBACK. No event of the batch is done then, so none may be acked.
        """
        if self._in_batch and not self.db.in_transaction:
            if isinstance(cause, FatalError):
                raise cause
            raise self.lost_batch_error() from cause

    def lost_batch_error(self) -> FatalError:
        """Return the error for a batch that is undone. A subclass may word it differently."""
        problem = "the transaction is lost (undone); if a handler has OR ROLLBACK, remove it"
        return FatalError(f"the ledger {self.path} failed: {problem}", "ledger")
