"""An event that kills the process again and again becomes a dead letter.

Otherwise the broker would deliver it until its delivery limit, and the healthy events that were
prefetched behind it would reach that limit too.

A redelivered event may have killed a process. So each start is counted on disk before the handler
runs. The count is deleted when the handler ends, whether it succeeds or fails. It is also deleted
when a person stops the process, and after a FatalError that is not the event's fault, such as a
full disk. The counts are in the file of an SQLiteLedger.

Each crash also costs every prefetched event one delivery. So a consumer that finds a count at its
start prefetches one event at a time, until it gets one that is no redelivery (receiver.py).
"""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

from ..errors import FatalError, PermanentError, is_debugger_quit
from .delivery import Delivery

MAX_STARTS = 5  # Only redeliveries are counted, so the process dies six times in all.
FORGET_SQL = "DELETE FROM kit_starts WHERE message = ?"
_TABLE = "CREATE TABLE IF NOT EXISTS kit_starts (message TEXT PRIMARY KEY, starts INTEGER)"


class CrashLoop(PermanentError):
    """The event has been started more than MAX_STARTS times, and has never ended."""


def key_of(delivery: Delivery, queue: str) -> str:
    """Return what identifies a message of a queue, even if it has no id or cannot be decoded."""
    names = repr((queue, delivery.properties.message_id)).encode()
    import hashlib  # noqa: PLC0415  Only a redelivery needs it, and it would slow down every start.

    return hashlib.sha256(names + delivery.body).hexdigest()


def has_unended_start(ledger: Any) -> bool:
    """Return whether a process has started a redelivered event, and has not ended it."""
    has_table = ledger.execute("SELECT 1 FROM sqlite_master WHERE name = 'kit_starts'").fetchone()
    return bool(has_table and ledger.execute("SELECT 1 FROM kit_starts LIMIT 1").fetchone())


@contextmanager
def counted(ledger: Any, key: str) -> Iterator[None]:
    """Count a start of the message on disk before the block begins. Raises CrashLoop.

    When the block ends, the count is deleted in the transaction of the event."""
    try:
        note_start(ledger, key)
        yield
        forget(ledger, key)
    except BaseException as error:
        if isinstance(error, FatalError | KeyboardInterrupt) or is_debugger_quit(error):
            forget_without_event(ledger, key)
        elif isinstance(error, Exception):
            forget(ledger, key)
        raise


def note_start(ledger: Any, key: str) -> None:
    """Count a start of the message, and commit the count. Raises CrashLoop."""
    ledger.begin()
    ledger.execute(_TABLE)
    ledger.execute(
        "INSERT INTO kit_starts VALUES (?, 1)"
        " ON CONFLICT (message) DO UPDATE SET starts = starts + 1",
        key,
    )
    [starts] = ledger.execute("SELECT starts FROM kit_starts WHERE message = ?", key).fetchone()
    ledger.commit()
    if starts > MAX_STARTS:
        raise CrashLoop(f"the process has died more than {MAX_STARTS} times with this event")


def forget(ledger: Any, key: str) -> None:
    """Delete the count of the message's starts, in the transaction of the event."""
    ledger.begin()
    ledger.execute(FORGET_SQL, key)


def is_fault_of_event(error: Exception | None) -> bool:
    """Return whether a commit has failed because a row breaks a deferred constraint.

    It would fail again at each start, so that counts as a crash."""
    cause = getattr(error, "__cause__", None)
    return getattr(cause, "sqlite_errorname", "").startswith("SQLITE_CONSTRAINT")


def forget_without_event(ledger: Any, key: str) -> None:
    """Undo what is not committed, and commit only the deletion of the message's count."""
    with suppress(Exception):  # The program ends, and the disk may be what has failed.
        ledger.rollback()  # The transaction may hold half of the event.
        forget(ledger, key)
        ledger.commit()
