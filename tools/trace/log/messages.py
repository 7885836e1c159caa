"""Read what the board displays about a message: its event, and its failure headers."""

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass
from types import SimpleNamespace
from typing import Any

from terminal import console
from common.exchange import retry_delay_s
from common.history import attempt_of, replays_of, routing_key_of
from ecomarket import simulation
from ecomarket.events import decode
from ecomarket.formats.cloudevents import attributes_in
from ecomarket.formats.fields import MalformedEvent
from ecomarket.formats.ids import id_of
from tools.trace.log.redaction import hide_secrets
from tools.wire.events import Message
from tools.wire.relay_process import MAX_BODY_BYTES

# Limits on untrusted text, in characters.
MAX_NAME = 200
MAX_ERROR = 160
MAX_ID = 200
MAX_PREVIEW = 40
READ_AHEAD = 16  # A text is read to this many times its limit, since escapes and secrets shrink.
JSON_ESCAPES = re.compile(r"(?:\\\\|\\u[0-9a-fA-F]{4})+")  # json.dumps() writes á as one.

MAX_CACHED_SUMMARIES = 1000
MAX_CACHED_BODY_BYTES = 2000  # The body is part of the cache key.
# For these error types, the error message is displayed without the name of the type.
SELF_EXPLANATORY_ERRORS = {
    "",
    "PermanentError",
    "MalformedEvent",
    "CrashLoop",
    "ReusedId",
    "ReusedUserId",
    "delivery_limit",
}


@dataclass(frozen=True, slots=True)
class EventSummary:
    """The id, the user's name and the format of the event in a message."""

    id: str  # The event's id, or the message's own id if it holds no event.
    short: str  # The short id that the scripts print.
    name: str  # The user's name in the event.
    problem: str = ""  # Why the body is not an event of the kit, or "" if it is one.
    is_flat: bool = False


@dataclass(frozen=True, slots=True)
class FailureHeaders:
    """The headers that a consumer of the kit adds when it republishes an event that failed."""

    consumer: str
    queue: str  # The queue that the event was consumed from.
    error: str
    attempts: int  # Number of failed attempts so far.


class EventSummaryCache:
    """Caches event summaries, because the tracker sees each message several times."""

    def __init__(self) -> None:
        self._subjects: dict[tuple[str, str, bytes], EventSummary] = {}

    def get(self, message: Message) -> EventSummary:
        key = message.id, routing_key_of(message.headers, message.routing_key), message.body
        if cached := self._subjects.get(key):
            return cached
        subject = summarize_event(message)
        # In CloudEvents binary mode, part of the event is in the headers, which the key omits.
        if len(message.body) <= MAX_CACHED_BODY_BYTES and not attributes_in(message.headers):
            if len(self._subjects) >= MAX_CACHED_SUMMARIES:
                oldest = next(iter(self._subjects))
                del self._subjects[oldest]
            self._subjects[key] = subject
        return subject


def summarize_event(message: Message) -> EventSummary:
    """Decode the event in a message."""
    routing_key = routing_key_of(message.headers, message.routing_key)
    properties = SimpleNamespace(headers=message.headers, message_id=message.id)
    name = ""
    problem = ""
    is_flat = False
    try:
        event = decode(message.body, properties, routing_key)
        event_id = event.id
        name = event.nombre
        is_flat = event.is_flat
    except MalformedEvent as error:
        event_id = id_of(message.body, properties)
        if len(message.body) < MAX_BODY_BYTES:  # Otherwise the capture may have truncated it.
            problem = clean_for_display(error, MAX_ERROR)
    return EventSummary(
        id=clean_identifier(event_id, MAX_ID),
        short=console.short(event_id),
        name=clean_for_display(name, MAX_NAME),
        problem=problem,
        is_flat=is_flat,
    )


def format_body_preview(message: Message) -> str:
    """Return the beginning of the body, or a placeholder if it is empty or not text."""
    beginning = hide_secrets(message.body[: READ_AHEAD * MAX_PREVIEW].decode(errors="replace"))
    if beginning.startswith(("{", "[", '"')):
        beginning = JSON_ESCAPES.sub(lambda escapes: json.loads(f'"{escapes[0]}"'), beginning)
    text = clean_for_display(beginning, MAX_PREVIEW)
    return text if text and "\ufffd" not in text else "mensaje"


def parse_failure_headers(message: Message) -> FailureHeaders | None:
    """Return the failure headers, or None unless a consumer of the kit republished the message."""
    headers = message.headers
    queue = headers.get("x-source-queue")
    consumer = headers.get("x-consumer")
    if message.exchange or not isinstance(queue, str) or not isinstance(consumer, str):
        return None
    error_type = str(headers.get("x-error-type") or "")
    error_message = clean_for_display(headers.get("x-error-message") or "", MAX_ERROR)
    if error_type == "SimulatedFailure":  # Its message would only count the attempts once more.
        error = "es un fallo simulado"
    elif simulation.is_permanent(error_message):
        error = f"{simulation.NO_REMEDY} (simulado)"
    elif error_type in SELF_EXPLANATORY_ERRORS:
        error = error_message or error_type
    else:
        location = headers.get("x-error-location")
        where = f" en {location}" if isinstance(location, str) else ""
        error = f"{error_type}{where}: {error_message}"
    attempts = attempt_of(headers)
    if retry_delay_s(message.routing_key) is not None:
        attempts -= 1  # The header of a retry already counts the next attempt.
    return FailureHeaders(
        clean_for_display(consumer, MAX_NAME), queue, clean_identifier(error, MAX_ERROR), attempts
    )


def is_replayed_dead_letter(message: Message) -> bool:
    """Return whether this is a dead letter that dead_letter_consumer.py sends back to its queue."""
    return (
        not message.exchange
        and replays_of(message.headers) > 0
        and "x-source-queue" not in message.headers
    )


def failed_in_queue(headers: Mapping | None) -> object:
    """Return the queue in which a message last failed, according to its headers, or None."""
    match headers:
        case {"x-source-queue": queue} | {"x-death": [{"queue": queue}, *_]}:
            return queue
    return None


def clean_for_display(text: Any, max_length: int) -> str:
    """Like clean_identifier(), for a text that may hold secrets. They are hidden before the cut."""
    return clean_identifier(hide_secrets(str(text)[: READ_AHEAD * max_length]), max_length)


def clean_identifier(text: Any, max_length: int) -> str:
    """Return the text on one line, truncated, and without characters that hide or reorder text."""
    cleaned = console.clean(text)
    if len(cleaned) <= max_length:
        return cleaned
    return cleaned[: max_length - 1] + "…"
