"""A client that got no answer repeats its request, with the same Idempotency-Key header.

The key is stored in the transaction of the request, as a consumer stores the id of an event. So of
all requests with one key, exactly one is committed, even if they arrive at the same time.
Source: https://datatracker.ietf.org/doc/draft-ietf-httpapi-idempotency-key-header/
"""

import hashlib
import json
import sqlite3

from ecomarket.events import Event
from ecomarket.web import Refusal, Request

_TABLE = """CREATE TABLE IF NOT EXISTS kit_requests
    (key_hash TEXT PRIMARY KEY, body_hash TEXT, user_id TEXT, event_id TEXT)"""
_KEY_REUSED = (
    "Esa Idempotency-Key ya se usó con otro cuerpo: repite el mismo, o usa una clave nueva para"
    " cada usuario."
)


class Repeated(Exception):
    """The request has been done before, and got these ids."""

    def __init__(self, user_id: str, event_id: str) -> None:
        self.user_id = user_id
        self.event_id = event_id


def store_key(db: sqlite3.Connection, request: Request | None, event: Event) -> None:
    """Store the request's key, if it has one.

    If the key is already stored, raises Repeated for the same body and Refusal for another one."""
    if request is None or not request.idempotency_key:
        return
    key_hash = _hash_json(request.idempotency_key)
    body_hash = _hash_json([request.idempotency_key, request])
    db.execute(_TABLE)
    row = key_hash, body_hash, event.user_id, event.id
    if db.execute("INSERT OR IGNORE INTO kit_requests VALUES (?, ?, ?, ?)", row).rowcount:
        return
    query = "SELECT body_hash, user_id, event_id FROM kit_requests WHERE key_hash = ?"
    first_body_hash, user_id, event_id = db.execute(query, [key_hash]).fetchone()
    if first_body_hash != body_hash:
        raise Refusal(422, _KEY_REUSED)
    raise Repeated(user_id, event_id)


def _hash_json(value: object) -> str:
    """Return a hash of a JSON value. Spacing and the order of the fields do not change it."""
    return hashlib.sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()
