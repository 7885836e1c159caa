"""The record of the events that one consumer has processed, in SQLite.

An event is not processed twice, because its row is written in the same transaction as its effect
(common/ledger/sqlite.py). No row is ever deleted.

Each event has a row, and each sign-up a second one for its person. By those rows, people.py decides
whether another sign-up of the same user_id counts. ledger_rows.py says what a row holds.
"""

import sqlite3
import time
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path

from common.consuming import crash_loop
from common.errors import PermanentError
from common.ledger.sqlite import SQLiteLedger
from ecomarket.database import StateError, StateFile, unusable_file_error
from ecomarket.events import Event
from ecomarket.formats.fields import USER_CREATED, canonical_type, shown
from ecomarket.state import checksums, commit_marks, old_formats
from ecomarket.state.ledger_rows import TABLE, event_key
from ecomarket.state.old_formats import is_done_under_another_key
from ecomarket.state.people import SignUp, Verdict
from ecomarket.state.sqlite_uri import sqlite_uri

_LOCK_TIMEOUT_S = 0.5  # for forget_start_at_exit()


class ReusedId(PermanentError):
    """An event has the id of one that is done, but another person, type or data."""


class ReusedUserId(PermanentError):
    """A sign-up has the user_id of one with another address, and one of the two is incomplete."""


class Ledger(StateFile, SQLiteLedger):
    """One consumer's file, STATE_DIR/<consumer>.db, which all its processes share.

    `tables` is the SQL that creates the handler's own tables. If `state_dir` is None, the ledger is
    in memory. With `for_report`, a file of an earlier format stays as it is, and takes no events.
    Raises StateError or Stopped."""

    def __init__(
        self,
        state_dir: Path | None,
        consumer: str,
        tables: str = "",
        stop_wanted: Callable[[], bool] = lambda: False,
        *,
        for_report: bool = False,
    ):
        path = state_dir / f"{consumer}.db" if state_dir else Path(":memory:")
        self.consumer = consumer
        self.scope = ""  # An event is done once in each scope (../consuming/copied_scripts.py).
        self.slowest_handler_s = 0.0  # For so long, no other process could write.
        self._writes_marks = not for_report
        marks = commit_marks.TABLE if self._writes_marks else ""
        super().__init__(path, TABLE + marks + tables, stop_wanted)
        if not for_report:
            self.add_missing_column("done", "person", "INTEGER")
            old_formats.migrate(self)

    def mark_start(self) -> None:
        """Give the -wal a mark that fits no earlier copy of the file, even if no event comes."""
        self.write_mark()
        self.outdate_backups()
        self.write_mark()  # That has emptied the -wal, and one without marks is never refused.

    def commit(self) -> None:
        if self._writes_marks and self.db.in_transaction:
            self.write_mark()
        super().commit()

    def handle(self, event: Event, handler: Callable[[Event, sqlite3.Connection], str]) -> str:
        began_at = time.monotonic()
        line = super().handle(event, handler)
        self.slowest_handler_s = max(self.slowest_handler_s, time.monotonic() - began_at)
        return line or "procesado"  # None would mean a duplicate.

    def lost_batch_error(self) -> StateError:
        return unusable_file_error(
            self.path,
            "parece que el trabajo de un evento deshizo la transacción: quita de él OR ROLLBACK"
            " y RAISE(ROLLBACK)",
        )

    def note(self, event: Event) -> bool:
        """Raises ReusedId or ReusedUserId."""
        if not _is_sign_up(event):
            return self._note_id(event, checksums.of_data(event))
        sign_up = SignUp(self, event, self.scope)
        verdict = sign_up.verdict()
        if verdict is Verdict.DUPLICATE and not event.is_complete:
            return False  # Its id may be derived from its user's, and its name may differ.
        if not self._note_id(event, checksums.of_person(event)):
            return False
        if verdict is Verdict.OTHER_ADDRESS:
            raise ReusedUserId(
                f"el user_id {shown(event.user_id)} ya se registró con otro correo, y a una de las"
                " dos altas le falta event_type o event_id. ¿Es la misma persona? Entonces"
                " descártalo. Si es otra, por ejemplo porque el servicio numera otra vez desde 1,"
                " publícalo con un user_id propio, como un UUID"
            )
        sign_up.note()
        return verdict is Verdict.COUNTS

    def _note_id(self, event: Event, checksum: int) -> bool:
        """Add the event's own row, or return False if it is done. Raises ReusedId."""
        key = event_key(event, self.scope)
        if isinstance(key, str) and is_done_under_another_key(self, event, self.scope):
            return False
        insert = "INSERT OR IGNORE INTO done VALUES (?, ?, ?)"
        if self.execute(insert, key, int(time.time()), checksum).rowcount:
            return True
        [stored] = self.execute("SELECT person FROM done WHERE event_id = ?", key).fetchone()
        if stored != checksum and not old_formats.is_row_of(event, stored):
            raise ReusedId(
                f"el id {shown(event.id)} ya se usó con otra persona, otros datos u otro tipo de"
                " evento. ¿Es el mismo evento, enviado otra vez? Entonces descártalo. Si es otro,"
                " publícalo de nuevo con un id propio, y con otro user_id si también se repite"
            )
        return False

    def knows(self, event: Event) -> bool:
        """Return whether once() would not call the handler for this event."""
        if _is_sign_up(event) and SignUp(self, event, self.scope).verdict() is not Verdict.COUNTS:
            return True
        key = event_key(event, self.scope)
        return self._has_row(key) or is_done_under_another_key(self, event, self.scope)

    def _has_row(self, key: bytearray | str) -> bool:
        return bool(self.execute("SELECT 1 FROM done WHERE event_id = ?", key).fetchone())

    def forget_start_at_exit(self, key: str) -> None:
        """Delete a count of crash_loop.py within a handler: a second Ctrl-C ends the process."""
        with suppress(sqlite3.Error):
            self.db.close()  # This undoes the handler's work, and releases the lock.
            uri = sqlite_uri(self.path, "mode=rw")
            with closing(sqlite3.connect(uri, timeout=_LOCK_TIMEOUT_S, uri=True)) as db, db:
                db.execute(crash_loop.FORGET_SQL, [key])


def _is_sign_up(event: Event) -> bool:
    return canonical_type(event.type) == USER_CREATED
