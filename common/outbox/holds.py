"""The rows of an outbox that wait, grouped by the cause for which they could not be sent.

The sender tries one row of a hold after each pause, and the others only when that one has passed.
"""

import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Any

from .rows import Row


class Cause(Enum):
    ROUTING_KEY = auto()  # no queue takes it, or a permission denies it: new rows wait, too
    FULL_QUEUE = auto()  # new rows are sent, because the other queues do take them
    REFUSED = auto()  # the broker refuses the message itself, for example for its size
    NOT_DELETED = auto()  # it was confirmed, and read() still returns it


# The first pause of a hold, and the longest. It doubles after each attempt that fails.
PAUSES_S = {
    Cause.ROUTING_KEY: (1, 10),
    Cause.FULL_QUEUE: (1, 900),  # each attempt is a duplicate for the other queues
    Cause.REFUSED: (1, 30),
    Cause.NOT_DELETED: (30, 30),
}
MAX_PAUSE_AFTER_CONFIRM_S = 10  # the longest pause, once a queue that was full has taken a new row


@dataclass(eq=False)
class HeldRowGroup:
    """A hold: the rows with one routing key that are held back for the same cause."""

    cause: Cause
    routing_key: str
    pause_s: float
    tried_at: float = field(default_factory=time.monotonic)
    row_ids: dict[Any, None] = field(default_factory=dict)  # a set, in the order of sending

    @property
    def next_retry_at(self) -> float:
        return self.tried_at + self.pause_s

    def postpone_retry(self, has_made_progress: bool) -> None:
        """Schedule the next attempt after a failure. Without progress, the pause doubles."""
        first_s, longest_s = PAUSES_S[self.cause]
        self.pause_s = first_s if has_made_progress else min(2 * self.pause_s, longest_s)
        self.tried_at = time.monotonic()


class HeldRowTracker:
    """Tracks the rows that are held back, in groups. An empty group is removed."""

    def __init__(self) -> None:
        self._holds: dict[tuple[Cause, str], HeldRowGroup] = {}  # by cause and routing key
        self._hold_of_row: dict[Any, HeldRowGroup] = {}

    def add(self, row: Row, cause: Cause) -> None:
        """Add the row to the group for this cause and its routing key."""
        name = cause, row.routing_key
        first_pause_s, _ = PAUSES_S[cause]
        hold = self._holds.get(name) or HeldRowGroup(cause, row.routing_key, first_pause_s)
        # A row that is held for its routing key keeps its position. For any other cause, the row
        # moves to the end, so that the next attempt tries a different row.
        if cause is Cause.ROUTING_KEY and row.id in hold.row_ids:
            return
        self._remove(row.id)
        self._holds[name] = hold
        self._hold_of_row[row.id] = hold
        hold.row_ids[row.id] = None

    def hold_if_blocked(self, row: Row) -> bool:
        """Hold the row back if its routing key is blocked. Return whether the row is held back."""
        if row.id not in self._hold_of_row and (Cause.ROUTING_KEY, row.routing_key) in self._holds:
            self.add(row, Cause.ROUTING_KEY)
        return row.id in self._hold_of_row

    def release_confirmed_row(self, row: Row) -> None:
        """Release the row. Its confirm also shows that no queue of its routing key is full."""
        self._remove(row.id)
        if hold := self._holds.get((Cause.FULL_QUEUE, row.routing_key)):
            hold.pause_s = min(hold.pause_s, MAX_PAUSE_AFTER_CONFIRM_S)

    def forget_stale_rows(self, rows: Mapping[Any, Row]) -> None:
        """Forget the rows that somebody else has deleted, or has given another routing key."""
        for row_id, hold in list(self._hold_of_row.items()):
            if row_id not in rows or rows[row_id].routing_key != hold.routing_key:
                self._remove(row_id)

    def groups_due_for_retry(self) -> list[HeldRowGroup]:
        """Return the groups whose pause is over, the most overdue one first."""
        now = time.monotonic()
        due = [hold for hold in self._holds.values() if hold.next_retry_at <= now]
        return sorted(due, key=lambda hold: hold.next_retry_at)

    def _remove(self, row_id: Any) -> None:
        if hold := self._hold_of_row.pop(row_id, None):
            del hold.row_ids[row_id]
            if not hold.row_ids:
                del self._holds[hold.cause, hold.routing_key]
