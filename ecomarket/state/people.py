"""The rows in which a ledger notes who has signed up (ledger_rows.py).

Two sign-ups of one user_id both count only if both are complete: an incomplete one may be any event
about its user, or the same one under a new message_id.
"""

import time
from enum import Enum, auto

from ecomarket.database import StateFile
from ecomarket.events import Event
from ecomarket.state import ledger_rows, old_formats
from ecomarket.state.ledger_rows import COMPLETE, DIGEST_LENGTH, INCOMPLETE

_OWN_ROW = "SELECT person FROM done WHERE event_id IN (?, ?)"
# One row is enough: beside an incomplete sign-up, a user gets no row for another address.
_ANY_ROW_OF_USER = f"""SELECT person FROM done WHERE event_id BETWEEN ?1 AND ?2
    AND substr(event_id, length(?1) + {DIGEST_LENGTH + 2}) = ?3 LIMIT 1"""


class Verdict(Enum):
    """What the earlier sign-ups of its user_id make of a sign-up."""

    COUNTS = auto()
    DUPLICATE = auto()
    OTHER_ADDRESS = auto()  # It may be a change of address, or another person.


class SignUp:
    """A sign-up, and its person's row in one scope of a ledger."""

    def __init__(self, ledger: StateFile, event: Event, scope: str) -> None:
        self._ledger = ledger
        self._event = event
        self._scope = scope
        self._key = ledger_rows.person_key(event.user_id, event.email, scope)

    def verdict(self) -> Verdict:
        user_id = self._event.user_id
        bounds = ledger_rows.bounds_of_person_keys(user_id)
        any_row = self._ledger.execute(_ANY_ROW_OF_USER, *bounds, self._scope).fetchone()
        if not any_row and "@" not in user_id:
            return Verdict.COUNTS  # Nearly every sign-up ends here, after one query.
        key_of_format_12 = old_formats.person_key_of_format_12(self._event, self._scope)
        own_row = self._ledger.execute(_OWN_ROW, self._key, key_of_format_12).fetchone()
        earlier = own_row or any_row
        if not earlier or (self._event.is_complete and earlier[0] != INCOMPLETE):
            return Verdict.COUNTS
        return Verdict.DUPLICATE if own_row else Verdict.OTHER_ADDRESS

    def note(self) -> None:
        """Write the person's row. A complete sign-up takes the place of an incomplete one, so the
        number of effects does not depend on the order of a person's events."""
        person = COMPLETE if self._event.is_complete else INCOMPLETE
        replace = "INSERT OR REPLACE INTO done VALUES (?, ?, ?)"
        self._ledger.execute(replace, self._key, int(time.time()), person)
