"""The message id of each row of an outbox.

It is the id of the row, so that consumers recognise an event that is sent twice. That is wrong for
a table that gives the id of a deleted row to a new one, as SQLite's INTEGER PRIMARY KEY does:
consumers would skip the new event. Once that is noticed, each message id gets a suffix.
"""

import hashlib
import logging
from collections import deque
from typing import Any, NamedTuple

from ..history import cut
from .rows import MAX_NAME_BYTES, Row

# A table starts again at its lowest ids, or after its highest row, so both ends are remembered.
FIRST_IDS = 1_000
LAST_IDS = 10_000
SUFFIX_DIGITS = 16
UNIQUE_ID_ADVICE = (
    "give each row an id that is never used again, such as a UUID or one with AUTOINCREMENT"
)
log = logging.getLogger(__name__)


class _ConfirmedRow(NamedTuple):
    content: int  # a hash
    message_id: str


def _hash_row_content(row: Row) -> int:
    return hash((row.body, row.routing_key))


class MessageIds:
    """Remembers the rows that the broker has confirmed, and notices an id that comes back."""

    def __init__(self) -> None:
        self._confirmed: dict[Any, _ConfirmedRow] = {}  # by the id of the row
        self._forgettable: deque[Any] = deque()  # the ids after the first FIRST_IDS, oldest first
        self._ids_are_reused = False
        self._has_seen_id_1 = False

    def is_reused(self, row: Row) -> bool:
        """Return whether another event was confirmed under the id of this row."""
        earlier = self._confirmed.get(row.id)
        return earlier is not None and earlier.content != _hash_row_content(row)

    def id_of(self, row: Row) -> str:
        """Return the message id under which to publish the row."""
        self._detect_id_reuse(row)
        earlier = self._confirmed.get(row.id)
        if earlier and not self.is_reused(row):  # the same event again
            return earlier.message_id
        if not self._ids_are_reused:
            return str(row.id)
        # With the earlier message id in it, the suffix is new also for a body that was sent before.
        history = f"{earlier and earlier.message_id} {row.routing_key} ".encode(errors="replace")
        suffix = hashlib.sha256(history + row.body).hexdigest()[:SUFFIX_DIGITS]
        return f"{cut(str(row.id), MAX_NAME_BYTES - SUFFIX_DIGITS - 1)}-{suffix}"

    def remember(self, row: Row, message_id: str) -> None:
        """Record that the broker has confirmed the row under this message id."""
        if row.id not in self._confirmed and len(self._confirmed) >= FIRST_IDS:
            self._forgettable.append(row.id)
        self._confirmed[row.id] = _ConfirmedRow(_hash_row_content(row), message_id)
        if len(self._forgettable) > LAST_IDS:
            del self._confirmed[self._forgettable.popleft()]

    def _detect_id_reuse(self, row: Row) -> None:
        if self.is_reused(row) and not self._ids_are_reused:
            self._ids_are_reused = True
            problem = "the outbox has used id %s for two events, so message ids now get a suffix"
            log.warning(f"{problem}: {UNIQUE_ID_ADVICE}", row.id, extra={"code": "reused_id"})
        elif row.id in (1, "1") and not self._has_seen_id_1:
            # This sender cannot see the ids that were used before a restart or by another sender.
            # A row with id 1 is then the only sign that the table may reuse ids.
            self._has_seen_id_1 = True
            problem = "the outbox has a row with id 1. Unless it is its first row ever, it reuses"
            log.warning(
                f"{problem} ids, which loses events: {UNIQUE_ID_ADVICE}", extra={"code": "first_id"}
            )
