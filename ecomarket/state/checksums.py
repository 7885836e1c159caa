"""The checksums by which the ledger tells a duplicate from another event with the same id.

Ledgers hold them, so a change here would make dead letters of duplicates.
"""

import json
import unicodedata
import zlib

from ecomarket.events import Event
from ecomarket.formats import flat
from ecomarket.formats.fields import plain_type

_MARKS_OF_WHOLE_FLOAT = ".0,", ".0]", ".0}", "e+"  # JSON writes such numbers as 30.0 and 1e+16.
_to_sorted_json = json.JSONEncoder(sort_keys=True, check_circular=False).encode


def of_data(event: Event) -> int:
    """Return the checksum of all that an event says, which counts unless it is a sign-up.

    Of the envelope, only the type counts. The order of keys and the JSON's spelling do not."""
    data = flat.without(event.data, flat.ENVELOPE) if event.is_flat else event.data
    text = _to_sorted_json([plain_type(event.type), [data, event.other_data]])
    if any(mark in text for mark in _MARKS_OF_WHOLE_FLOAT):  # Few events need this second pass.
        text = _to_sorted_json(json.loads(text, parse_float=_as_number))
    return _checksum(text)


def of_person(event: Event) -> int:
    """Return the checksum of the event's type and user, whatever their letter case."""
    user = f"{event.type}\n{event.user_id}\n{event.nombre.strip()}\n{event.email}"
    return _checksum(unicodedata.normalize("NFC", user).lower())  # An accent has two spellings.


def _as_number(text: str) -> int | float:
    """Read 30.0 as 30, which is how JavaScript writes it."""
    number = float(text)
    return int(number) if number.is_integer() else number


def _checksum(text: str) -> int:
    """Being signed, it takes 4 bytes in SQLite."""
    return zlib.crc32(text.encode("utf-8", "surrogatepass")) - 2**31
