"""Messages that no well-behaved publisher sends."""

import json
import struct
from contextlib import contextmanager

import pika

from ecomarket import events

ESCAPES = "\x1b]0;mal\x07\x1b[2J\x9b31m\r\n\u202e"


def event_body(**changes) -> bytes:
    """Return a valid event with these changes. None removes a field."""
    envelope = json.loads(events.encode(events.user_created("Ana", "ana@eco.com")))
    for name, value in changes.items():
        fields = envelope["data"] if name in envelope["data"] else envelope
        fields[name] = value
        if value is None:
            del fields[name]
    return json.dumps(envelope).encode()


MALFORMED = {
    "empty": b"",
    "not UTF-8": b"\xff\xfe{}",
    "UTF-16": event_body().decode().encode("utf-16"),
    "not JSON": b"{'id': 1}",
    "NUL bytes": b"\x00" * 100,
    "two objects": event_body() * 2,
    "100,000 deep": b"[" * 100_000 + b"]" * 100_000,
    "100,000 deep in objects": b'{"a":' * 100_000 + b"1" + b"}" * 100_000,
    "above 256 KiB": event_body(more="x" * 256 * 1024),
    "5 MiB": b"x" * 5 * 1024 * 1024,
    "NaN": event_body(more=float("nan")),
    "Infinity": event_body(more=float("inf")),
    "a number": b"7",
    "a number of 5,000 digits": event_body(more="@").replace(b'"@"', b"9" * 5000),
    "null": b"null",
    "a list": b"[" + event_body() + b"]",
    "a text": b'"hola"',
    "specversion 0.3": event_body(specversion="0.3"),
    "specversion is a number": event_body(specversion=1.0),
    **{
        f"no {field}": event_body(**{field: None})
        for field in ("specversion", "id", "source", "type", "data", "user_id", "nombre", "email")
    },
    **{
        f"{field} is a list": event_body(**{field: [1]})
        for field in ("id", "source", "type", "time", "data", "user_id", "nombre", "email")
    },
    "user_id is no UUID": event_body(user_id="../../etc/passwd"),
    "time is no time": event_body(time="ayer"),
    "time is a day": event_body(time="2024-01-01"),
    "time is a week": event_body(time="2024-W01-1T10:00:00Z"),
    "time without a zone": event_body(time="2024-01-01T10:00:00"),
    "month 13": event_body(time="2024-13-01T10:00:00Z"),
    "a type with escapes": event_body(type=ESCAPES),
    "nombre is empty": event_body(nombre=" "),
    "nombre of 201 characters": event_body(nombre="x" * 201),
    "nombre with escapes": event_body(nombre=ESCAPES),
    "nombre with CR LF": event_body(nombre="Ana\r\nBcc: otro@eco.com"),
    "nombre with a lone surrogate": event_body(nombre="\ud800"),
    "email with CR LF": event_body(email="ana@eco.com\r\nBcc: otro@eco.com"),
    "email without @": event_body(email="ana"),
    "email in another alphabet": event_body(email="ana@экo.com"),
}


class Raw(bytes):
    """The encoded value of a header: a type byte and the value's bytes."""


def nested(levels: int) -> Raw:
    """Return a table nested this many levels deep."""
    value = b"I" + struct.pack(">i", 1)
    for _ in range(levels):
        value = b"F" + struct.pack(">I", len(value) + 2) + b"\x01a" + value
    return Raw(value)


HEADERS = {
    "attempt many": {"x-attempt": "many"},
    "attempt -1": {"x-attempt": -1},
    "attempt 0": {"x-attempt": 0},
    "attempt 2**40": {"x-attempt": 2**40},
    "attempt 2**63-1": {"x-attempt": 2**63 - 1},
    "attempt True": {"x-attempt": True},
    "attempt list": {"x-attempt": [3]},
    "replays many": {"x-replays": "many"},
    "replays -1": {"x-replays": -1},
    "replays 2**63-1": {"x-replays": 2**63 - 1},
    "replays True": {"x-replays": True},
    "journey text": {"x-journey": "garbage"},
    "journey garbage": {
        "x-journey": [
            1,
            {},
            {"failed_at": 1, "to": "x"},
            {"failed_at": ESCAPES, "to": ESCAPES, "attempt": ESCAPES, "more": [None]},
        ]
    },
    "journey huge": {"x-journey": [{"failed_at": "x" * 10_000, "to": "y"}] * 10},
    "journey dates": {
        "x-journey": [{"failed_at": "x", "to": "y", "attempt": Raw(b"T" + struct.pack(">Q", 1))}]
    },
    "error headers garbage": {
        "x-error-type": 1,
        "x-error-message": [],
        "x-consumer": {},
        "x-failed-at": True,
    },
    "error headers with escapes": {
        "x-error-type": ESCAPES,
        "x-error-message": ESCAPES,
        "x-failed-at": ESCAPES,
    },
    "first failed huge": {"x-first-failed-at": "x" * 100_000},
    "foreign source": {"x-source-queue": "ajena", "x-consumer": "ajena"},
    "death garbage": {"x-death": "garbage", "x-first-death-queue": 1},
    "death of garbage": {"x-death": [1, "x"]},
    "deaths of garbage": {"x-death": [{"queue": [1], "reason": {}, "time": "x", "count": -1}]},
    "cycle": {"x-death": [{"queue": "email_queue", "reason": "expired", "count": 9}] * 3},
    "double 1e19": {"n": Raw(b"d" + struct.pack(">d", 1e19))},
    "double 1.5": {"n": Raw(b"d" + struct.pack(">d", 1.5))},
    "decimal": {"n": Raw(b"D" + struct.pack(">BI", 255, 2**32 - 1))},
    "year 30000": {"t": Raw(b"T" + struct.pack(">Q", 10**12))},
    "year without end": {"t": Raw(b"T" + struct.pack(">Q", 2**63 - 1))},
    "400 deep": {"d": nested(400)},
    # Beyond Python's recursion limit. RabbitMQ's time grows with the square of the depth: 10,000
    # levels cost it over a second at each delivery, and a busy one misses the kit's timeouts.
    "1,200 deep": {"d": nested(1200)},
    "400 deep in the history": {"x-journey": nested(400)},
    "100 KB in one": {"big": "x" * 100_000},
    "100 KB in many": {f"h{number}": "x" * 90 for number in range(1000)},
    "bytes not UTF-8": {"s": Raw(b"S" + struct.pack(">I", 2) + b"\xff\xfe")},
    "name not UTF-8": {b"\xff\xfe": 1},
    "long name not UTF-8 within": {"t": {b"\xff" * 255: 1}},
    "name of 255": {"n" * 255: 1},
    "CC": {"CC": ["copias"]},
    "BCC": {"BCC": ["copias"]},
    "void": {"v": None},
}


PROPERTIES = {
    "none at all": {},
    "expires never": {"expiration": "600000"},
    "reply to": {"reply_to": "ajena", "correlation_id": "7"},
    "user": {"user_id": "guest"},
    "empty message id": {"message_id": ""},
    "message id of 255": {"message_id": "m" * 255},
    "message id not UTF-8": {"message_id": b"\xff" * 255},
    "message id with escapes": {"message_id": ESCAPES},
    "type not UTF-8": {"type": b"\xff\xfe", "app_id": b"\xff"},
    "timestamp without end": {"timestamp": 2**63 - 1},
    "content encoding": {"content_encoding": "gzip", "content_type": "text/html"},
}


@contextmanager
def raw_values():
    """Make pika write each Raw value as it is, within the context."""
    encode_value = pika.data._encode_value

    def encode(pieces, value, depth):
        if not isinstance(value, Raw):
            return encode_value(pieces, value, depth)
        pieces.append(value)
        return len(value)

    pika.data._encode_value = encode
    try:
        yield
    finally:
        pika.data._encode_value = encode_value


def hostile_messages(body=event_body, **more) -> list:
    """Return (body, properties) for each entry of HEADERS and PROPERTIES."""
    return [
        (body(), pika.BasicProperties(headers=headers | more)) for headers in HEADERS.values()
    ] + [
        (body(), pika.BasicProperties(headers=more or None, **changes))
        for changes in PROPERTIES.values()
    ]


def assert_clean_output(text: str) -> None:
    assert not set(text) & {"\x1b", "\x07", "\x9b", "\r", "\u202e"}, "a terminal escape was printed"
    assert "Traceback" not in text
    assert "Sin conexión" not in text
