"""The id of an event: make a new one, or find the one that a message has."""

import uuid
from contextlib import suppress
from types import SimpleNamespace

import pika

from ecomarket.formats import cloudevents, fields, flat
from ecomarket.formats.fields import USER_CREATED, MalformedEvent


def new_id() -> str:
    """Return a UUID of version 7 (RFC 9562, 5.7).

    It begins with the time, so ids that are made together are stored together in the ledger."""
    return str(uuid.uuid7())


def id_of(body: bytes, properties: pika.BasicProperties | SimpleNamespace) -> str:
    """Return the event's id, even if the event is invalid.

    If it has none, return the message_id."""
    event_id = ""
    with suppress(MalformedEvent):
        content = cloudevents.content_of(body, properties)
        if flat.is_flat(content, properties) and flat.type_of(content) == USER_CREATED:
            event_id = flat.id_of(content, properties)
        else:
            event_id = as_id(cloudevents.event_in(content, properties).get("id"))
    return event_id or str(properties.message_id or "")


def as_id(value: object) -> str:
    """Return a value as text if it can be an id, and otherwise ""."""
    is_id = isinstance(value, (str, int)) and fields.TEXT.fullmatch(str(value))
    return str(value) if is_id else ""


def prepare_copy(body: bytes, properties: pika.BasicProperties) -> None:
    """Give a flat event that has no message_id one that the kit can recognise as made up.

    Every copy needs a message_id, and common/ would give it a random one. That id would be mistaken
    for the publisher's, so a retry or a replay would look like a new event."""
    with suppress(MalformedEvent):
        if not properties.message_id and flat.is_flat(
            cloudevents.content_of(body, properties), properties
        ):
            properties.message_id = flat.MADE_UP + new_id()
