"""The history of a failed event, which its copies carry in their headers.

The kit has headers of its own for that, such as x-attempt and x-journey. The broker's header
x-death cannot count the attempts: RabbitMQ 4 ignores it when a client sends it, and RabbitMQ 3.10
can drop a replay that still has it (docs/facts.md, broker 6).
"""

import re
import uuid
from contextlib import suppress
from datetime import UTC, datetime
from typing import Any

import pika
from pika.data import encode_table

from .exchange import DEAD_LETTER_QUEUE
from .settings import MAX_DELAYS

Headers = dict[Any, Any]  # A name that is not UTF-8 arrives as bytes.

# A copy keeps at most this much of the publisher's headers, because the broker closes the
# connection if the headers exceed one frame of 128 KiB (docs/facts.md, pika 5).
KEPT_BYTES = 64 * 1024
# A dead letter that returns to its queue keeps this much of its history besides.
_HISTORY_BYTES = 32 * 1024
# Every copy fits into a frame of this size. A URL or a broker may set a smaller frame_max.
_USUAL_FRAME_BYTES = 128 * 1024
# A smaller frame leaves this room for the headers that the broker adds when a retry returns.
_BROKER_HISTORY_BYTES = 1024
# The text of an error is cut to this length, for the same reason.
ERROR_BYTES = 1024
# The kit never counts this many attempts or replays, so it ignores a larger number in a header.
MOST = 1_000_000
# AMQP limits the name of a queue and a routing key to this length.
_NAME_BYTES = 255
# Any timestamp in RFC 3339 fits into this length.
_TIMESTAMP_BYTES = 64

# This header says when a person edited the body of a dead letter, in RFC 3339.
EDITED = "x-edited-at"
# A copy is routed by the name of its queue, so this header keeps the publisher's routing key.
ROUTING_KEY = "x-routing-key"
# This header names the line of the program that raised the error, such as "billing.py:12 (bill)".
ERROR_LOCATION = "x-error-location"
# The broker adds this header to each delivery from a stream.
STREAM_OFFSET = "x-stream-offset"

# The kit records the history of a failed event in these headers.
_KIT_HISTORY = {
    "x-attempt",
    "x-replays",
    "x-journey",
    "x-consumer",
    "x-source-queue",
    "x-error-type",
    "x-error-message",
    ERROR_LOCATION,
    "x-first-failed-at",
    "x-failed-at",
    ROUTING_KEY,
}
# The broker records earlier deliveries in these headers.
_BROKER_HISTORY = re.compile("x-death|x-(first|last)-death-.+|x-(delivery|acquired)-count")
# These headers tell the broker how to route or delay a message. It would obey them again in a copy.
_BROKER_INSTRUCTIONS = re.compile("B?CC|x-delay|x-opt-.+|x-received-from|x-shovelled.*")
# If not all headers fit into a copy, these have priority. A CloudEvent in binary mode, for
# example, cannot be read without its headers.
_ESSENTIAL = re.compile("(?i)cloudevents[:_]|ce-|trace(parent|state)$|x-simulate$|x-edited-at$")


def attempt_of(headers: Headers | None) -> int:
    """Return the number of this attempt. A missing or invalid x-attempt counts as the first."""
    return _positive((headers or {}).get("x-attempt"), default=1)


def replays_of(headers: Headers | None) -> int:
    """Return how often the event was replayed from the dead letter queue."""
    return _positive((headers or {}).get("x-replays"), default=0)


def journey_of(headers: Headers | None) -> list[dict[str, Any]]:
    """Return the failed attempts that x-journey records, oldest first, without invalid entries.

    Each entry has the number of the "attempt", the time "failed_at" in RFC 3339, and the queue "to"
    which its copy went.
    """
    journey = (headers or {}).get("x-journey")
    if not isinstance(journey, list):
        return []
    attempts = []
    for entry in journey[-MAX_DELAYS:]:
        match entry:
            case {"failed_at": str(failed_at), "to": str(queue)}:
                attempts.append(
                    {
                        "attempt": _positive(entry.get("attempt"), default=1),
                        "failed_at": cut(failed_at, _TIMESTAMP_BYTES),
                        "to": cut(queue, _NAME_BYTES),
                    }
                )
    return attempts


def routing_key_of(headers: Headers | None, default: str = "") -> str:
    """Return the publisher's routing key, or `default` if no header has recorded it."""
    match headers:
        case {"x-routing-key": str(key)}:
            return cut(key, _NAME_BYTES)
        case {"x-attempt": _}:  # A copy has no x-routing-key if the key was empty.
            return ""
        case {"x-death": [*_, {"routing-keys": [str(key), *_]}]}:  # The oldest entry is the last.
            return cut(key, _NAME_BYTES)
    return default


def fails_alike(earlier: Headers | None, later: Headers | None) -> bool:
    """Return whether the headers of two copies record the same type of error, in the same line."""
    names = "x-error-type", ERROR_LOCATION
    return all((earlier or {}).get(name) == (later or {}).get(name) for name in names)


def fit_into_frame(properties: pika.BasicProperties, frame_bytes: int) -> None:
    """Shorten the headers of a copy if they exceed a frame, which would close the connection.

    The history keeps its last attempt and the beginning of each text. The publisher's headers get
    the room that is left."""
    room = frame_bytes - _BROKER_HISTORY_BYTES
    if frame_bytes >= _USUAL_FRAME_BYTES or _size_of(properties) <= room:
        return
    headers = properties.headers or {}
    history = {name: headers[name] for name in headers if name in _KIT_HISTORY or name == "x-death"}
    for name, value in history.items():
        if isinstance(value, str):
            history[name] = cut(value, _NAME_BYTES)
        elif isinstance(value, list):  # x-death has the newest entry first, and x-journey last.
            history[name] = value[:1] if name == "x-death" else value[-1:]
    properties.headers = history
    properties.headers = kept_headers(headers, room - _size_of(properties)) | history


def _size_of(properties: pika.BasicProperties) -> int:
    return sum(map(len, properties.encode()))


def replay_headers(headers: Headers | None) -> Headers:
    """Return the headers for the replay of a dead letter, which starts again at attempt 1."""
    kept = kept_headers(headers)
    if routing_key := routing_key_of(headers):
        kept[ROUTING_KEY] = routing_key
    return kept | {"x-attempt": 1, "x-replays": replays_of(headers) + 1}


def headers_on_arrival(
    headers: Headers, dead_letter_queue: str = DEAD_LETTER_QUEUE, queue: str = ""
) -> Headers:
    """Return the headers of a delivery from `queue`, with only the history that applies to it."""
    journey = journey_of(headers)
    if not journey:
        return headers
    if journey[-1]["to"] == dead_letter_queue:
        # Somebody moved this dead letter here unchanged, with a shovel or on the management page.
        # It starts again, like a dead letter that the kit replays.
        return replay_headers(headers)
    if queue and headers.get("x-source-queue", queue) != queue:
        # The consumer of another queue published this event with the headers that it had received.
        # The attempts of that consumer do not count here.
        return without_history(headers)
    return headers


def without_history(headers: Headers) -> Headers:
    """Return the headers without what a consumer or the broker has noted of earlier deliveries."""
    return {
        name: value
        for name, value in headers.items()
        if name not in _KIT_HISTORY
        and name != STREAM_OFFSET
        and not _BROKER_HISTORY.fullmatch(str(name))
    }


def kept_headers(headers: Headers | None, free_bytes: int = KEPT_BYTES) -> Headers:
    """Return the publisher's headers that a copy keeps: as many as fit into free_bytes."""
    headers = without_history(headers or {})
    names = [name for name in headers if not _BROKER_INSTRUCTIONS.fullmatch(str(name))]
    names.sort(key=lambda name: not _ESSENTIAL.match(str(name)))  # The essential ones come first.
    return _fitting(headers, names, free_bytes)


def returned_headers(headers: Headers) -> Headers:
    """Return the headers with which a dead letter goes back to its queue: it keeps its history."""
    history = [name for name in headers if name in _KIT_HISTORY or name == "x-death"]
    return kept_headers(headers) | _fitting(headers, history, _HISTORY_BYTES)


def _fitting(headers: Headers, names: list[Any], free_bytes: int) -> Headers:
    """Return the headers of these names, in their order, as far as they fit into free_bytes."""
    kept = {}
    for name in names:
        # Leave out a value that pika can read but not write, such as NaN or the year 30000.
        # pika raises a different exception for each kind of value.
        with suppress(Exception):
            size = encode_table([], {name: headers[name]})
            if size <= free_bytes:
                kept[name] = headers[name]
                free_bytes -= size
    return kept


def copied_properties(original: pika.BasicProperties, headers: Headers) -> pika.BasicProperties:
    """Return the properties for a persistent copy of a message, with these headers."""
    return pika.BasicProperties(
        headers=headers,
        delivery_mode=2,  # persistent
        expiration=None,  # The copy must not expire while it waits.
        user_id=None,  # The broker refuses a user_id other than that of the connection.
        cluster_id=None,  # AMQP 0-9-1 reserves this property.
        # A person needs an id to choose a dead letter, so a message without one gets one.
        message_id=original.message_id or str(uuid.uuid4()),
        app_id=original.app_id,
        content_encoding=original.content_encoding,
        content_type=original.content_type,
        correlation_id=original.correlation_id,
        priority=original.priority,
        reply_to=original.reply_to,
        timestamp=original.timestamp,
        type=original.type,
    )


def cut(text: str, most: int = ERROR_BYTES) -> str:
    """Return the beginning of the text that fits into `most` bytes of UTF-8."""
    return text.encode("utf-8", "replace")[:most].decode("utf-8", "ignore")


def now() -> str:
    """Return the current time as the headers have it: RFC 3339 in UTC, with milliseconds."""
    return datetime.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def _positive(value: object, default: int) -> int:
    """Return the value of a header if it is a plausible count, or else `default`."""
    return value if type(value) is int and 1 <= value <= MOST else default
