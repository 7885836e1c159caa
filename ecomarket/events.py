"""The event: a JSON object with the field names of CloudEvents 1.0.

{"specversion": "1.0", "id": UUID, "source": "/ecomarket/usuarios", "type": "UsuarioCreado",
 "time": RFC 3339 in UTC, "data": {"user_id": UUID, "nombre": text, "email": address}}

That is what the kit writes. It reads all that CloudEvents allows (ecomarket/formats/).
Source: https://github.com/cloudevents/spec/blob/v1.0.2/cloudevents/spec.md
"""

import json
import random
import time
from contextlib import suppress
from typing import NamedTuple

import pika

from ecomarket.formats import cloudevents, fields
from ecomarket.formats.cloudevents import MAX_BYTES
from ecomarket.formats.fields import EMAIL, NAME, MalformedEvent
from ecomarket.formats.times import now, utc_day
from terminal.config import KitError

SOURCE = "/ecomarket/usuarios"
USER_CREATED = "UsuarioCreado"


class InvalidUser(KitError):
    """A name or an e-mail address that no event may carry."""

    exit_code = 65


class Event(NamedTuple):
    id: str  # any text; with `source` it names the event
    type: str
    time: str  # RFC 3339, in the zone of its publisher
    user_id: str = ""  # like the next two, empty unless type is UsuarioCreado
    nombre: str = ""
    email: str = ""
    body: bytes = b""  # of an event that the outbox kept
    source: str = SOURCE

    @property
    def key(self) -> str:
        """What no other event has: two publishers may use the same id."""
        return self.id if self.source == SOURCE else f"{self.id}\n{self.source}"

    @property
    def day(self) -> str:
        """In UTC: one moment is one day, wherever it was written."""
        return utc_day(self.time)


def user_created(nombre: str, email: str) -> Event:
    """A new UsuarioCreado of a new user. Raises InvalidUser."""
    check_user(nombre, email)
    return Event(new_id(), USER_CREATED, now(), new_id(), nombre, email)


def new_id() -> str:
    """A UUID of version 7 (RFC 9562, 5.7): ids of one time are neighbours in the ledger."""
    value = time.time_ns() // 1_000_000 << 80 | random.getrandbits(80)
    value = value & ~(0xF << 76 | 3 << 62) | 7 << 76 | 2 << 62  # the version and the variant
    digits = f"{value:032x}"
    return f"{digits[:8]}-{digits[8:12]}-{digits[12:16]}-{digits[16:20]}-{digits[20:]}"


def check_user(nombre: str, email: str) -> None:
    """Raises InvalidUser with a sentence that says what to write instead."""
    if not NAME.fullmatch(nombre):
        raise InvalidUser(f'{fields.BAD_NAME}; ejemplo: --nombre "Juan".')
    if not EMAIL.fullmatch(email):
        raise InvalidUser(f"{fields.BAD_EMAIL}.")


def encode(event: Event) -> bytes:
    """The body: JSON in UTF-8; of an event that the outbox kept, the very bytes it kept."""
    return (
        event.body
        or _to_json(
            {
                "specversion": "1.0",
                "id": event.id,
                "source": event.source,
                "type": event.type,
                "time": event.time,
                "data": {"user_id": event.user_id, "nombre": event.nombre, "email": event.email},
            }
        ).encode()
    )


def properties(
    event: Event, delivery_mode: int, headers: dict | None = None
) -> pika.BasicProperties:
    """The AMQP properties of an event; delivery_mode 1 is transient, 2 persistent."""
    return pika.BasicProperties(
        content_type="application/cloudevents+json",
        message_id=event.id,
        type=event.type,
        app_id="ecomarket",
        timestamp=int(time.time()),
        delivery_mode=delivery_mode,
        headers=headers,
    )


_to_json = json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode


def decode(body: bytes, properties=None) -> Event:
    """The event of a message, with its AMQP properties. Raises MalformedEvent, which says in
    Spanish which field is wrong, and why. Unknown fields are ignored."""
    try:  # as the kit writes it
        if len(body) <= MAX_BYTES:
            return _event_of(cloudevents.from_json(body.decode()))
    except Exception:
        pass
    return _event_of(cloudevents.read(body, properties))  # in another form, or no event


def _event_of(found: dict) -> Event:
    _check(found, fields.ATTRIBUTES)
    event_id, kind, at, source = found["id"], found["type"], found["time"], found["source"]
    if kind != USER_CREATED:
        return Event(event_id, kind, at, source=source)
    data = found.get("data")
    if not isinstance(data, dict):
        raise fields.no_object(data)
    _check(data, fields.USER, "data.")
    user_id = data["user_id"].lower()
    if not fields.UUID.fullmatch(user_id):  # one user has one id, however it is written
        user_id = str(fields.as_uuid(user_id))
    return Event(event_id, kind, at, user_id, data["nombre"], data["email"], b"", source)


def _check(found: dict, forms: dict, inside: str = "") -> None:
    for name, (form, _) in forms.items():
        value = found.get(name)
        if not isinstance(value, str) or not form.fullmatch(value):
            raise fields.refusal(found, name, forms, inside)


def id_of(body: bytes, properties) -> str:
    """The event's id, even if the event is refused. Without one, the `message_id`."""
    with suppress(MalformedEvent):
        found = cloudevents.read(body, properties).get("id")
        if isinstance(found, (str, int)) and fields.TEXT.fullmatch(str(found)):
            return str(found)
    return str(properties.message_id or "")
