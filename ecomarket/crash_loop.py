"""An event that kills the process again and again becomes a dead letter.

A redelivered event may have killed a process. So each start is counted on disk before the handler
runs. The count is deleted when the handler ends, whether it succeeds or fails.
"""

from collections.abc import Iterator
from contextlib import contextmanager, suppress

from common.errors import FatalError, PermanentError
from ecomarket.ledger import Ledger

MAX_STARTS = 5  # Only redeliveries are counted, so the process dies six times in all.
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
    except FatalError:  # It ends the script, but it is not a crash.
        with suppress(FatalError):  # The disk may be what has failed.
            forget(ledger, event_id)
            ledger.commit()
        raise
    except Exception:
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
