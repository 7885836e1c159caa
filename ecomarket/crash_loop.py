"""An event at which the process dies again and again becomes a dead letter.

A redelivered event may have killed a process. So its start is counted on disk before its handler
runs, and the count is deleted at its end, a success or a failure.
"""

from collections.abc import Iterator
from contextlib import contextmanager, suppress

from common.errors import FatalError, PermanentError
from ecomarket.ledger import Ledger

MAX_STARTS = 5  # of redeliveries, without an end: with the first delivery, six deaths
TABLE = "CREATE TABLE IF NOT EXISTS started (event_id TEXT PRIMARY KEY, starts INTEGER);"


class CrashLoop(PermanentError):
    """More than MAX_STARTS starts without an end."""


@contextmanager
def counted(ledger: Ledger, event_id: str) -> Iterator[None]:
    """Count the start, on disk before the block begins. At its end the count is deleted in the
    transaction of the event. Raises CrashLoop."""
    try:
        note_start(ledger, event_id)
        yield
    except FatalError:  # it ends the script, and is no crash
        with suppress(FatalError):  # the disk may be the reason
            forget(ledger, event_id)
            ledger.commit()
        raise
    except Exception:
        forget(ledger, event_id)
        raise
    forget(ledger, event_id)


def note_start(ledger: Ledger, event_id: str) -> None:
    """Count a start, on disk when this returns. Raises CrashLoop."""
    ledger.begin()
    ledger.execute(
        "INSERT INTO started VALUES (?, 1)"
        " ON CONFLICT (event_id) DO UPDATE SET starts = starts + 1",
        event_id,
    )
    [starts] = ledger.execute("SELECT starts FROM started WHERE event_id = ?", event_id).fetchone()
    ledger.commit()  # of this alone: a redelivered event is a batch of its own
    if starts > MAX_STARTS:
        raise CrashLoop(f"el proceso ha muerto más de {MAX_STARTS} veces con este evento")


def forget(ledger: Ledger, event_id: str) -> None:
    """In the transaction of the event."""
    ledger.begin()
    ledger.execute("DELETE FROM started WHERE event_id = ?", event_id)
