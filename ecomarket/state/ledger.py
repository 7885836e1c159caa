"""The record of the events that one consumer has processed, in SQLite.

An event is not processed twice, because its row is written in the same transaction as its effect
(common/ledger/sqlite.py). No row is ever deleted.

A row has the event's key, the time, and in `person` a checksum of what the event says
(checksums.py). The key is Event.key, followed by the ledger's scope if it has one. A key that is a
UUID takes 16 bytes.

Each sign-up takes a second row, whose key stands for its person. By those rows, people.py decides
whether another sign-up of the same user_id counts.

A row that was stored before format 10 has no person, so its event is done whoever it is about.
The fraction of its done_at says for whom else it is done:

| done_at | the event is done |
|---|---|
| is whole | whatever its source, in every scope |
| ends in .25 | in every scope |
| ends in .5 | only under this key |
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
from ecomarket.formats.fields import USER_CREATED, UUID, as_uuid, canonical_type, shown
from ecomarket.state import checksums, people_migration
from ecomarket.state.people import SignUp, Verdict
from ecomarket.state.sqlite_uri import sqlite_uri

TABLE = """CREATE TABLE IF NOT EXISTS done (
    event_id BLOB PRIMARY KEY, done_at INTEGER NOT NULL, person INTEGER) WITHOUT ROWID;"""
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
        super().__init__(path, TABLE + tables, stop_wanted)
        if not for_report:
            self.add_missing_column("done", "person", "INTEGER")
            people_migration.migrate(self)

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
        key = _row_key(event, self.scope)
        if isinstance(key, str) and self._is_done_under_another_key(event):
            return False
        insert = "INSERT OR IGNORE INTO done VALUES (?, ?, ?)"
        if self.execute(insert, key, int(time.time()), checksum).rowcount:
            return True
        [stored] = self.execute("SELECT person FROM done WHERE event_id = ?", key).fetchone()
        # A row of format 10 has the checksum of the person, whatever the type of its event.
        if stored not in (None, checksum, checksums.of_person(event)):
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
        return self._has_row(_row_key(event, self.scope)) or self._is_done_under_another_key(event)

    def _has_row(self, key: bytearray | str) -> bool:
        return bool(self.execute("SELECT 1 FROM done WHERE event_id = ?", key).fetchone())

    def _is_done_under_another_key(self, event: Event) -> bool:
        """Look for a row without a person that covers the event, as the table at the top says."""
        if self.scope and self._fraction_of(_row_key(event, scope="")) == 0.25:
            return True
        uuid = as_uuid(event.id)  # Each row with a whole done_at has a UUID as its key.
        return uuid is not None and self._fraction_of(uuid.bytes) == 0

    def _fraction_of(self, key: bytes | bytearray | str) -> float | None:
        """Return the fraction of done_at, or None if no row without a person has this key."""
        select = "SELECT done_at FROM done WHERE event_id = ? AND person IS NULL"
        row = self.execute(select, key).fetchone()
        return row[0] % 1 if row else None

    def forget_start_at_exit(self, key: str) -> None:
        """Delete a count of crash_loop.py within a handler: a second Ctrl-C ends the process."""
        with suppress(sqlite3.Error):
            self.db.close()  # This undoes the handler's work, and releases the lock.
            uri = sqlite_uri(self.path, "mode=rw")
            with closing(sqlite3.connect(uri, timeout=_LOCK_TIMEOUT_S, uri=True)) as db, db:
                db.execute(crash_loop.FORGET_SQL, [key])


def _is_sign_up(event: Event) -> bool:
    return canonical_type(event.type) == USER_CREATED


def _row_key(event: Event, scope: str) -> bytearray | str:
    """Return the key of the event's row. It begins with the id, so recent rows stay together."""
    key = f"{event.key}\t{scope}" if scope else event.key
    if UUID.fullmatch(key):
        # uuid.UUID().bytes is slow, and for bytes sqlite3 first looks for an adapter.
        return bytearray.fromhex(key.replace("-", ""))
    return key
