"""Publish the events that a consumer's handler has stored in a table of its ledger's file.

The ledger's connection belongs to the consumer's thread, so each call here opens its own.
"""

import sqlite3
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from terminal import console
from common import OutboxSender, Settings
from common.ledger.sqlite import LOCK_POLL_S
from common.ledger.sqlite_errors import is_lock_error
from ecomarket.database import StateFile, problem, state_errors
from ecomarket.events import as_message
from ecomarket.state.commit_marks import open_existing

DRAIN_TIMEOUT_S = 0.4  # how long a consumer that ends waits for its table to be empty
POLL_S = 0.02


class _LockingOutboxSender(OutboxSender):
    """A sender that shares its table with the other processes of its consumer.

    It holds a lock from reading the rows until it has deleted them, so only one process sends a
    row. The lock is SQLite's, on an empty file, because every system releases that when a process
    dies. The lock of the ledger itself would make the handlers wait for the broker.
    """

    def __init__(self, settings: Settings, path: Path, table: str) -> None:
        super().__init__(
            settings,
            partial(_read_oldest_messages, path, table),
            partial(_delete_events, path, table),
        )
        self._lock_path = path.with_name(f"{path.name}-sender")

    def send_due_rows(self) -> bool:
        with closing(sqlite3.connect(self._lock_path, timeout=LOCK_POLL_S)) as lock:
            try:
                lock.executescript("PRAGMA journal_mode = MEMORY; BEGIN IMMEDIATE;")
            except sqlite3.Error as error:
                if is_lock_error(error):
                    return False
                raise problem(self._lock_path, error) from None
            return super().send_due_rows()


@contextmanager
def run_outbox_sender(settings: Settings, path: Path, table: str) -> Iterator[OutboxSender]:
    """Run an OutboxSender for a table with the columns event_id and body, while the block lasts."""
    _read_oldest_messages(path, table, 0)  # A wrong name raises here, before any event is handled.
    with _LockingOutboxSender(settings, path, table) as sender:
        yield sender
        ends_at = time.monotonic() + DRAIN_TIMEOUT_S
        while _count_rows(path, table) and time.monotonic() < ends_at:
            sender.wake()
            time.sleep(POLL_S)
    if count := _count_rows(path, table):
        later = "Este consumidor intenta enviarlos mientras está en marcha."
        console.print_notice(f"Eventos en espera en {table}: {count}. {later}")


def _read_oldest_messages(path: Path, table: str, count: int) -> list[tuple[Any, ...]]:
    rows = _fetch_rows(path, f"SELECT event_id, body FROM {table} ORDER BY rowid LIMIT {count}")
    return [as_message(event_id, body) for event_id, body in rows]


def _count_rows(path: Path, table: str) -> int:
    [[count]] = _fetch_rows(path, f"SELECT count(*) FROM {table}")
    return int(count)


def _fetch_rows(path: Path, query: str) -> list[Any]:
    with state_errors(path), closing(open_existing(path)) as db:
        return db.execute(query).fetchall()


def _delete_events(path: Path, table: str, event_ids: list[str]) -> None:
    file = StateFile(path)
    with state_errors(path), closing(file.db):
        file.execute("BEGIN IMMEDIATE")  # It waits for its turn, as a second consumer does.
        file.db.executemany(f"DELETE FROM {table} WHERE event_id = ?", zip(event_ids))
        file.write_mark()
        file.execute("COMMIT")
