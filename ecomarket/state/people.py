"""The rows in which a ledger notes who has signed up.

Two sign-ups of one user_id both count only if both are complete: an incomplete one may be any event
about its user, or the same one under a new message_id.

A row's key has the user's id, a digest of the address, and the ledger's scope. The id comes first,
so that the rows of one user, and those of one batch, are neighbours in the file. The address itself
is not stored, because no row is ever deleted. The name is left out, because a later event about the
user may lack it. The column `person` is NULL while the person has only an incomplete sign-up.
"""

import re
import time
from enum import Enum, auto
from hashlib import blake2b

from ecomarket.database import StateFile
from ecomarket.events import Event

_DIGEST_BYTES = 8
_ADDRESS = re.compile(r"[^@]+@[^.]+\..+")  # Unlike fields.EMAIL, this allows accents.
_OWN_ROW = "SELECT person FROM done WHERE event_id IN (?, ?)"
# One row is enough: beside an incomplete sign-up, a user gets no row for another address.
_ANY_ROW_OF_USER = f"""SELECT person FROM done WHERE event_id BETWEEN ?1 AND ?2
    AND substr(event_id, length(?1) + {2 * _DIGEST_BYTES + 2}) = ?3 LIMIT 1"""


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
        self._key = key_of(event.user_id, event.email, scope)

    def verdict(self) -> Verdict:
        user_id = self._event.user_id
        bounds = f"\n\n{user_id}\t", f"\n\n{user_id}\n"
        any_row = self._ledger.execute(_ANY_ROW_OF_USER, *bounds, self._scope).fetchone()
        if not any_row and "@" not in user_id:
            return Verdict.COUNTS  # Nearly every sign-up ends here, after one query.
        # In format 12, no id with an @ stands at the front of its key.
        key_of_format_12 = _key("", user_id, self._event.email, self._scope)
        own_row = self._ledger.execute(_OWN_ROW, self._key, key_of_format_12).fetchone()
        earlier = own_row or any_row
        if not earlier or (self._event.is_complete and earlier[0] is not None):
            return Verdict.COUNTS
        return Verdict.DUPLICATE if own_row else Verdict.OTHER_ADDRESS

    def note(self) -> None:
        """Write the person's row. A complete sign-up takes the place of an incomplete one, so the
        number of effects does not depend on the order of a person's events."""
        person = 1 if self._event.is_complete else None
        replace = "INSERT OR REPLACE INTO done VALUES (?, ?, ?)"
        self._ledger.execute(replace, self._key, int(time.time()), person)


def key_of(user_id: str, email: str, scope: str) -> str:
    if _ADDRESS.fullmatch(user_id):  # Such an id names its person alone, and must not be stored.
        return _key("", user_id.lower(), user_id, scope)
    return _key(user_id, user_id, email, scope)


def _key(front: str, user_id: str, email: str, scope: str) -> str:
    digest = blake2b(f"{user_id}\n{email.lower()}".encode(), digest_size=_DIGEST_BYTES)
    return f"\n\n{front}\t{digest.hexdigest()}\t{scope}"
