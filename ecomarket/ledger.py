"""The record of the events that one consumer has processed, in SQLite.

An event is not processed twice, because its row is written in the same transaction as its effect
(common/sqlite_ledger.py).

done_at is in seconds, by the ledger's own clock. Its fraction says which version wrote the row:

| key of a row | done_at | which event is done |
|---|---|---|
| the 16 bytes of a UUID | whole | this id, whoever published it: written by earlier versions |
| the 16 bytes of a UUID | ends in .5 | this id of the kit's own publishers, or of a flat event |
| Event.key | ends in .5 | this id of this source |
| Event.key and a scope | ends in .5 | this event, by a copied script (_copied_scripts.py) |

A row without a scope is of the original script. If it is whole or ends in .25 instead of .5, it was
written before the ledger told scripts apart, and its event is done for all of them.
"""

import sqlite3
import time
from collections.abc import Callable
from pathlib import Path

from common.sqlite_ledger import SQLiteLedger
from ecomarket.database import StateFile
from ecomarket.events import Event
from ecomarket.formats.fields import UUID, as_uuid

KEEP_DAYS = 90  # A copy of an event that arrives later than this is processed again.
JUMP_DAYS = 8  # A larger step of the system clock is ignored, because the clock may be wrong.
DAY_S = 86_400
TICK_S = 3600
TABLE = """CREATE TABLE IF NOT EXISTS done (
    event_id BLOB PRIMARY KEY, done_at INTEGER NOT NULL) WITHOUT ROWID;"""


class Ledger(StateFile, SQLiteLedger):
    """One consumer's file, STATE_DIR/<consumer>.db, which all its processes share.

    `tables` is the SQL that creates the handler's own tables. If `state_dir` is None, the ledger is
    in memory. Raises StateError or Stopped."""

    def __init__(
        self,
        state_dir: Path | None,
        consumer: str,
        tables: str = "",
        stop_wanted: Callable[[], bool] = lambda: False,
    ):
        path = state_dir / f"{consumer}.db" if state_dir else Path(":memory:")
        self.scope = ""  # An event is done once in each scope.
        self.slowest_handler_s = 0.0  # For so long, no other process could write.
        self._now = 0  # the ledger's own clock
        self._tick_at = -1.0  # when to advance that clock, by time.monotonic()
        super().__init__(path, TABLE + tables, stop_wanted)

    def handle(self, event: Event, handler: Callable[[Event, sqlite3.Connection], str]) -> str:
        began_at = time.monotonic()
        line = super().handle(event, handler)
        self.slowest_handler_s = max(self.slowest_handler_s, time.monotonic() - began_at)
        return line or "procesado"  # None would mean a duplicate.

    def note(self, event: Event) -> bool:
        if time.monotonic() > self._tick_at:
            self._tick()
        key = _row_key(event, self.scope)
        if isinstance(key, str) and self._done_by_earlier_version(event):
            return False
        done_at = self._now + 0.5  # The table at the top of this file explains the .5.
        return self.execute("INSERT OR IGNORE INTO done VALUES (?, ?)", key, done_at).rowcount > 0

    def knows(self, event: Event) -> bool:
        """Return whether the event has been processed."""
        key = _row_key(event, self.scope)
        row = self.execute("SELECT 1 FROM done WHERE event_id = ?", key).fetchone()
        return row is not None or self._done_by_earlier_version(event)

    def _done_by_earlier_version(self, event: Event) -> bool:
        if self.scope and self._fraction_of(_row_key(event, scope="")) == 0.25:
            return True
        # The first versions processed only events whose id is a UUID, in any of its spellings.
        uuid = as_uuid(event.id)
        return uuid is not None and self._fraction_of(uuid.bytes) == 0

    def _fraction_of(self, key: bytes | bytearray | str) -> float | None:
        """Return the fraction of a row's done_at, or None if there is no such row."""
        row = self.execute("SELECT done_at FROM done WHERE event_id = ?", key).fetchone()
        return row[0] % 1 if row else None

    def forget_old(self) -> None:
        in_batch = self.db.in_transaction
        self.begin()
        self._tick()
        self.execute("DELETE FROM done WHERE done_at < ?", self._now - KEEP_DAYS * DAY_S)
        if not in_batch:
            self.commit()

    def _tick(self) -> None:
        """Advance the ledger's own clock along with the system clock, unless that has jumped.

        The ledger's clock starts at the time of the newest row that is not dated in the future."""
        wall = int(time.time())
        self.execute("CREATE TABLE IF NOT EXISTS kit_clock (own INTEGER, wall INTEGER)")
        ledger_time, wall_before = self.execute("SELECT own, wall FROM kit_clock").fetchone() or (
            self._newest_before(wall + 1) or wall,
            wall,
        )
        step = wall - wall_before
        self._now = int(ledger_time) + (step if abs(step) <= JUMP_DAYS * DAY_S else 0)
        self.execute("REPLACE INTO kit_clock (rowid, own, wall) VALUES (1, ?, ?)", self._now, wall)
        self._tick_at = time.monotonic() + TICK_S

    def _newest_before(self, moment: int) -> float | None:
        return self.execute("SELECT max(done_at) FROM done WHERE done_at < ?", moment).fetchone()[0]


def _row_key(event: Event, scope: str) -> bytearray | str:
    """Return the key of the event's row. It begins with the id, so recent rows stay together."""
    key = f"{event.key}\t{scope}" if scope else event.key
    if UUID.fullmatch(key):
        # uuid.UUID().bytes is slow, and for bytes sqlite3 first looks for an adapter.
        return bytearray.fromhex(key.replace("-", ""))
    return key
