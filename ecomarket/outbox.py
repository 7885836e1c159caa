"""The events that publishers have stored and the broker has not confirmed yet.

--resume sends them again, under the same ids
(https://microservices.io/patterns/data/transactional-outbox.html)."""

import sqlite3
from collections.abc import Iterable, Iterator
from contextlib import closing
from pathlib import Path

from ecomarket.database import StateFile, state_errors
from ecomarket.events import Event, decode

TABLE = """CREATE TABLE IF NOT EXISTS unconfirmed
    (event_id TEXT UNIQUE NOT NULL, body BLOB NOT NULL);"""


class Outbox(StateFile):
    """The file STATE_DIR/publisher.db, which all publishers share. It raises StateError."""

    def __init__(self, state_dir: Path):
        super().__init__(state_dir / "publisher.db", TABLE)
        with state_errors(self.path):
            self.db.execute("PRAGMA busy_timeout = 10000")  # other publishers write in turn

    def write(self, events: Iterable[tuple[str, bytes]], confirmed: Iterable[str] = ()) -> None:
        """In one transaction, add events, as (id, body), and remove the ids that have an ack."""
        with state_errors(self.path), self.db:  # commits, or rolls back
            self.db.execute("BEGIN IMMEDIATE")
            self.db.executemany("DELETE FROM unconfirmed WHERE event_id = ?", zip(confirmed))
            added = self.db.executemany("INSERT OR IGNORE INTO unconfirmed VALUES (?, ?)", events)
        if added.rowcount > 0:  # No event may be sent unless --resume can find it.
            self._require_file()

    def count(self) -> int:
        with state_errors(self.path):
            return self.db.execute("SELECT count(*) FROM unconfirmed").fetchone()[0]

    def left(self) -> Iterator[Event]:
        """The events that are there now, oldest first, with the bytes that were written."""
        # A connection of its own does not see later writes. After an error, another thread may be
        # the one that closes it.
        with (
            state_errors(self.path),
            closing(sqlite3.connect(self.path, check_same_thread=False)) as snapshot,
        ):
            for [body] in snapshot.execute("SELECT body FROM unconfirmed ORDER BY rowid"):
                yield decode(body)._replace(body=body)
