"""Flat JSON, as simple scripts publish it: the fields of the event beside those of its user.

    {"event_type": …, "event_id": …, "user_id": …, "nombre": …, "email": …, "timestamp": …}
    {"event_type": …, "id": the user's, "nombre": …, "email": …}
    {"user_id": …, "email": …}

Each language spells the names in its own way: event_id, eventId, EventId. `name` is `nombre`.

The id of the event is `event_id`. Without it, it is the message_id that the publisher gave. Without
that, it is derived from the type and the user's id, so that each delivery has the same one.
"""

import re
import uuid
from typing import Any, TypeGuard

from ecomarket.formats import cloudevents, fields, times
from ecomarket.formats.fields import PAGE, TEXT, USER_CREATED, MalformedEvent

SOURCE = ""  # A flat event has no source, and every CloudEvent has one.
ENVELOPE = "event_type", "event_id", "timestamp", "specversion"  # No data can have these names.
MADE_UP = "sin-id-"  # the prefix of a message_id that the kit made up for a copy
# Ledgers hold ids derived from this namespace.
_UUID_NAMESPACE = uuid.UUID("5f1d0c52-7b0e-4c58-9a43-6e2b8d1f3a77")
# A body that has one of these fields is an envelope, such as a CloudEvent without its specversion.
_ENVELOPE_FIELD = re.compile("(?i)data|data_base64")
_ID_RULE = (
    re.compile(rf"(?=.*\S){TEXT.pattern}"),
    'Debe ser un texto o un número entero, como "A-1"',
)
_FIELD_RULES = {
    "event_type": fields.ATTRIBUTES["type"],
    "event_id": _ID_RULE,
    "user_id": _ID_RULE,
    "id": _ID_RULE,
    "timestamp": (fields.TIME, "Debe ser una hora, como 2026-01-31T10:00:00"),
}
_USER_FIELD_RULES = {name: fields.USER[name] for name in ("email", "nombre")}
# Each accepted spelling, in lower case, and the field that it names
_FIELD_BY_SPELLING = {"name": "nombre"} | {
    name.replace("_", separator): name
    for name in (*_FIELD_RULES, *_USER_FIELD_RULES)
    for separator in ("_", "-", "")
}
_NO_ID = (
    "el evento no trae ningún id (event_id, user_id o id), y sin él no se sabe si ya se procesó;"
    f" cómo se escribe un evento: {PAGE}"
)


def is_flat(content: object, properties: object) -> TypeGuard[dict]:
    """Return whether a decoded body is a flat event. A malformed CloudEvent is not one."""
    if not isinstance(content, dict) or "specversion" in content:
        return False
    if cloudevents.attributes_in(getattr(properties, "headers", None)):
        return False
    names = {_FIELD_BY_SPELLING.get(key.lower()) for key in content}
    if "event_type" in names:
        return True
    describes_user = len(names & {"user_id", "nombre", "email"}) >= 2
    return describes_user and not any(map(_ENVELOPE_FIELD.fullmatch, content))


def value_of(content: dict, name: str) -> Any:
    """Return a field, however it is spelled, or None if it is missing or empty.

    Raises MalformedEvent if two spellings of it have different values."""
    keys = [key for key in _find_keys_for_field(content, name) if content[key] not in (None, "")]
    for key in keys[1:]:
        first = content[keys[0]]
        other = content[key]
        if _normalize_to_text(first) != _normalize_to_text(other):
            raise MalformedEvent(
                f"{keys[0]} es {fields.shown(first)} y {key} es {fields.shown(other)}, pero son el"
                " mismo campo: escribe solo uno de los dos"
            )
    return content[keys[0]] if keys else None


def _normalize_to_text(value: object) -> str:
    """Return a value as text, and a UUID in its standard spelling."""
    return str(fields.as_uuid(str(value)) or value)


def _find_keys_for_field(content: dict, name: str) -> list[str]:
    return [key for key in content if _FIELD_BY_SPELLING.get(key.lower()) == name]


def type_of(content: dict) -> str:
    """Return `event_type`, else UsuarioCreado. Raises MalformedEvent."""
    return (
        fields.canonical_type(_require_text_field(content, "event_type"))
        if _find_keys_for_field(content, "event_type")
        else USER_CREATED
    )


def without(content: dict, names: tuple[str, ...]) -> dict:
    """Return the content without these fields, however they are spelled."""
    return {
        key: content[key]
        for key in content
        if _FIELD_BY_SPELLING.get(key.lower(), key) not in names
    }


def own_id_of(content: dict, properties: object) -> str:
    """Return the id that the publisher gave the event, or "". Raises MalformedEvent."""
    if event_id := _read_id_field(content, "event_id"):
        return event_id
    message_id = getattr(properties, "message_id", None)
    return (
        message_id if isinstance(message_id, str) and _is_publisher_assigned_id(message_id) else ""
    )


def id_of(content: dict, properties: object) -> str:
    """Return the id of the event, or "" if it has no id at all. Raises MalformedEvent."""
    if event_id := own_id_of(content, properties):
        return event_id
    if user_id := _read_user_id(content):
        return str(uuid.uuid5(_UUID_NAMESPACE, f"{type_of(content)}\n{user_id}"))
    return ""


def is_complete(content: dict) -> bool:
    """Return whether the body itself states the event's type and its id. Raises MalformedEvent."""
    return all(value_of(content, name) is not None for name in ("event_type", "event_id"))


def user_of(content: dict, properties: object, routing_key: str) -> tuple[str, str, str]:
    """Return the id, name and e-mail address of a new user. Raises MalformedEvent."""
    if not _find_keys_for_field(content, "event_type"):
        # Its patterns would slow down the start of every script.
        from ecomarket.formats import type_labels  # noqa: PLC0415

        type_labels.refuse_other_type(content, properties, routing_key)
    user_id = _read_user_id(content)
    user = name_and_address_of(content)
    if not user_id or user["email"] is None:
        _refuse_nested_user(content)
    if not id_of(content, properties):
        raise MalformedEvent(_NO_ID)
    if not user_id:
        raise MalformedEvent("falta el id del usuario: user_id o id")
    fields.check(content | user, _USER_FIELD_RULES)
    return user_id, user["nombre"], user["email"]


def _refuse_nested_user(content: dict) -> None:
    """Raise MalformedEvent if the user's fields are inside `data`, or all inside another object."""
    outside = _user_fields_in(content)
    for key, inner in content.items():
        may_be_user = isinstance(inner, dict) and (_ENVELOPE_FIELD.fullmatch(key) or not outside)
        if not may_be_user:
            continue
        deeper = [] if outside else [value for value in inner.values() if isinstance(value, dict)]
        if any(_user_fields_in(one) - outside for one in (inner, *deeper)):
            raise MalformedEvent(
                f"los campos del usuario están dentro de {fields.shown(key)}, y un evento plano los"
                f" lleva junto a event_type; cómo se escribe un evento: {PAGE}"
            )


def _user_fields_in(content: dict) -> set[str]:
    """Return which of the user's id and address it has. Any object may have a name."""
    found = {_FIELD_BY_SPELLING.get(key.lower()) for key in content if content[key] is not None}
    return {"user_id", "email"} & found


def name_and_address_of(content: dict) -> dict[str, Any]:
    """Return `nombre` and `email`, not yet checked. Without a name, the address takes its place.

    Raises MalformedEvent."""
    nombre = value_of(content, "nombre")
    email = value_of(content, "email")
    if nombre is None:
        nombre = str(email)[: fields.MAX_NAME_LENGTH]
    return {"nombre": nombre, "email": email}


def time_of(content: dict, properties: object) -> str:
    """Return the time in RFC 3339. One without a zone gets a Z. Raises MalformedEvent.

    A time that cannot be read is refused only under the exact name `timestamp`."""
    timestamp = value_of(content, "timestamp")
    if not times.is_missing(timestamp):
        if time := times.of_number(timestamp):
            return time
        if lacks_zone(content):
            return f"{timestamp}Z"
        if isinstance(timestamp, str) and fields.TIME.fullmatch(timestamp):
            return timestamp
        if content.get("timestamp") not in (None, ""):
            raise fields.refusal(content, "timestamp", _FIELD_RULES)
    return times.of_timestamp(getattr(properties, "timestamp", None))


def lacks_zone(content: dict) -> bool:
    """Return whether `timestamp` is a time without a zone. Raises MalformedEvent."""
    timestamp = value_of(content, "timestamp")
    is_given = isinstance(timestamp, str) and not times.is_missing(timestamp)
    return is_given and bool(fields.TIME.fullmatch(f"{timestamp}Z"))


def _is_publisher_assigned_id(message_id: str) -> bool:
    return bool(_ID_RULE[0].fullmatch(message_id)) and not message_id.startswith(MADE_UP)


def _read_user_id(content: dict) -> str:
    """Return the user's id, or ""."""
    return _normalize_to_text(_read_id_field(content, "user_id") or _read_id_field(content, "id"))


def _read_id_field(content: dict, name: str) -> str:
    """Return an id as text, so that 7 and "7" are the same one. Return "" if it is missing."""
    value = value_of(content, name)
    if value is None:
        return ""
    return str(value) if type(value) is int else _require_text_field(content, name)


def _require_text_field(content: dict, name: str) -> str:
    value = value_of(content, name)
    fields.check({name: value}, {name: _FIELD_RULES[name]})
    return str(value)
