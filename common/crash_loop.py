"""An event that kills the process again and again becomes a dead letter.

A redelivered event may have killed a process. So each start is counted on disk before the handler
runs. The count is deleted when the handler ends, whether it succeeds or fails, and when a person
stops the process.
"""

import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress

from common.errors import FatalError, PermanentError, is_debugger_quit
from ecomarket._sqlite_uri import sqlite_uri
from ecomarket.ledger import Ledger

MAX_STARTS = 5  # Only redeliveries are counted, so the process dies six times in all.
_LOCK_TIMEOUT_S = 0.5  # for forget_at_exit()
TABLE = "CREATE TABLE IF NOT EXISTS started (event_id TEXT PRIMARY KEY, starts INTEGER);"


class CrashLoop(PermanentError):
    """The event has been started more than MAX_STARTS times, and has never ended."""


@contextmanager
def counted(ledger: Ledger, event_id: str) -> Iterator[None]:
    """Count a start of the event on disk before the block begins. Raises CrashLoop.

    When the block ends, the count is deleted in the transaction of the event."""
    try:
        note_start(ledger, event_id)
        yield
    except BaseException as error:
        if isinstance(error, FatalError | KeyboardInterrupt) or is_debugger_quit(error):
            with suppress(FatalError):  # The script ends, and the disk may be what has failed.
                if not isinstance(error, FatalError):
                    ledger.rollback()  # The interruption may have left half of the event.
                forget(ledger, event_id)
                ledger.commit()
        elif isinstance(error, Exception):
            forget(ledger, event_id)
        raise
    forget(ledger, event_id)


def note_start(ledger: Ledger, event_id: str) -> None:
    """Count a start of the event, and commit the count. Raises CrashLoop."""
    ledger.begin()
    ledger.execute(
        "INSERT INTO started VALUES (?, 1)"
        " ON CONFLICT (event_id) DO UPDATE SET starts = starts + 1",
        event_id,
    )
    [starts] = ledger.execute("SELECT starts FROM started WHERE event_id = ?", event_id).fetchone()
    ledger.commit()  # This commits nothing else: a redelivered event is a batch of its own.
    if starts > MAX_STARTS:
        raise CrashLoop(f"el proceso ha muerto más de {MAX_STARTS} veces con este evento")


def forget(ledger: Ledger, event_id: str) -> None:
    """Delete the count of the event's starts, in the transaction of the event."""
    ledger.begin()
    ledger.execute("DELETE FROM started WHERE event_id = ?", event_id)


def forget_at_exit(ledger: Ledger, event_id: str) -> None:
    """Delete the count in the middle of the handler, because a second Ctrl-C ends the process."""
    with suppress(sqlite3.Error):
        ledger.db.close()  # This undoes the handler's work, and releases the lock.
        uri = sqlite_uri(ledger.path, "mode=rw")
        with closing(sqlite3.connect(uri, timeout=_LOCK_TIMEOUT_S, uri=True)) as db, db:
            db.execute("DELETE FROM started WHERE event_id = ?", [event_id])
