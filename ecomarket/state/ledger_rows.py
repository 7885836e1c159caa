"""What the rows of a ledger's table `done` mean. Users have stored them, so this must not change.

No id has a line break, so the line breaks at the front of a key tell the kinds of row apart:

| the row is for | its key begins with | its column `person` has |
|---|---|---|
| an event | the event's id | a checksum (checksums.py), or NULL before format 10 |
| a person (people.py) | two line breaks | COMPLETE or INCOMPLETE |
| a person, in format 11 | one line break | nothing that is read |

`done_at` is the time in whole seconds. Before format 10, its fraction had a meaning too.
"""

import re
from hashlib import blake2b

from ecomarket.events import Event
from ecomarket.formats.fields import UUID

TABLE = """CREATE TABLE IF NOT EXISTS done (
    event_id BLOB PRIMARY KEY, done_at INTEGER NOT NULL, person INTEGER) WITHOUT ROWID;"""

# Whether a person has a sign-up that states its type and its id
COMPLETE = 1
INCOMPLETE = None

# The fraction of done_at in an event's row from before format 10. With .5, the event is done only
# under the row's own key.
DONE_FOR_ANY_SOURCE = 0  # and in every scope
DONE_IN_EVERY_SCOPE = 0.25

IS_PERSON_OF_FORMAT_11 = "event_id >= char(10, 32) AND event_id < char(11)"  # a range of the index
VACUUM_IS_DUE = "\nvacuum"  # This key lies in that range, so a killed migration is taken up again.

DIGEST_LENGTH = 16
_PERSON = "\n\n"
_ADDRESS = re.compile(r"[^@]+@[^.]+\..+")  # Unlike fields.EMAIL, this allows accents.


def event_key(event: Event, scope: str) -> bytearray | str:
    """Return the key of the event's row. It begins with the id, so recent rows stay together.

    A key that is a UUID takes 16 bytes."""
    key = f"{event.key}\t{scope}" if scope else event.key
    if UUID.fullmatch(key):
        # uuid.UUID().bytes is slow, and for bytes sqlite3 first looks for an adapter.
        return bytearray.fromhex(key.replace("-", ""))
    return key


def person_key(user_id: str, email: str, scope: str) -> str:
    """Return the key of a person's row: the user's id, a digest of the address, and the scope.

    The id comes first, so that the rows of one user, and those of one batch, are neighbours in the
    file. The address itself is not stored, because no row is ever deleted. The name is left out,
    because a later event about the user may lack it."""
    if _ADDRESS.fullmatch(user_id):  # Such an id names its person alone, and must not be stored.
        return join_person_key("", user_id.lower(), user_id, scope)
    return join_person_key(user_id, user_id, email, scope)


def join_person_key(front: str, user_id: str, email: str, scope: str) -> str:
    digest = blake2b(f"{user_id}\n{email.lower()}".encode(), digest_size=DIGEST_LENGTH // 2)
    return f"{_PERSON}{front}\t{digest.hexdigest()}\t{scope}"


def bounds_of_person_keys(user_id: str) -> tuple[str, str]:
    """Return the range of the keys that have this id at their front."""
    return f"{_PERSON}{user_id}\t", f"{_PERSON}{user_id}\n"
