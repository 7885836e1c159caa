"""Apply or refuse each edit of an exported line, by comparing it with its dead letter's own line.

The body, `attributes` and `content_encoding` are the message, so their edits are applied. Every
other field describes the failure and is not sent. It may be left out, and an edit is refused."""

import hashlib
import json
import re
from argparse import Namespace
from contextlib import suppress
from pathlib import Path
from typing import Any

from admin.dead_letters import _exact_json, export, safe_reading
from admin.dead_letters._body_edits import build_control_values
from admin.dead_letters._json_objects import BadLine
from admin.dead_letters.lines import Line, Lines
from common.history import EDITED, now, routing_key_of
from ecomarket.dead_letters import DeadLetter
from ecomarket.events import decode
from ecomarket.formats.cloudevents import attributes_in
from ecomarket.formats.fields import MalformedEvent, shown
from terminal.text_files import is_readable

MAX_TEXT_BYTES = 255  # AMQP's limit for content_encoding and for the name of a header
MAX_ATTRIBUTE_BYTES = 2000  # for the edited ones together, as all headers share one frame
_SENT_FIELDS = "attributes", "content_encoding"
# A line with an edit of one of these matches no dead letter, and is reported as such.
_KEY_FIELDS = "id", "consumer", "failed_at", "body_checksum"
# Between the two passes, a quorum queue raises these headers and sorts all the others.
_DELIVERY_COUNTS = dict.fromkeys(("x-delivery-count", "x-acquired-count"))
_BLANK: tuple[Any, ...] = None, "", [], {}
# What earlier versions exported for a dead letter for which this one writes something else
_EARLIER_VALUES = {
    "type": ["evento inválido", "mensaje"],
    "error_message": ["el broker la entregó demasiadas veces sin ack", "rechazada sin reintento"],
}
# A tool that uses another code page changes the other letters, or writes "?" for them.
_NOT_PLAIN_ASCII = re.compile(r"[^!-~]|\?")


def read_and_check(options: Namespace) -> Lines:
    """Return the lines of --from, after a pass over the queue that sends nothing.

    Raises EditError if any edit cannot be applied."""
    lines = export.read(Path(options.file))
    try:
        with safe_reading.opened(options.settings) as dead_letters:
            for found in dead_letters:
                _correct(found, lines)
        for line in lines.surplus():
            if not lines.is_seen(line.key, _digest(line.body, line.fields)):
                raise BadLine(line.number, "corrige un mensaje que se repite más abajo")
    except BadLine as error:
        raise export.refusal(Path(options.file), error) from None
    lines.put_all_back()
    return lines


def apply(lines: Lines, found: DeadLetter) -> bytes | None:
    """Give a dead letter the properties of its line. Return the body, or None if it has no line."""
    if lines.take_if_unedited(_fingerprint(found)):
        return found.body
    try:
        return _correct(found, lines)
    except BadLine as error:  # Another program held this dead letter during read_and_check().
        raise export.EditError(
            f"La línea {error.number} no vale: {error.why}. Corrígela y repite el comando."
        ) from None


def _correct(found: DeadLetter, lines: Lines) -> bytes | None:
    key = export.key_of(found)
    if (line := lines.find(key)) is None:
        return None
    if line.key == key and not line.shares_key and export.is_as_exported(line.fields, found):
        if line.body != found.body or not found.event.id:  # Otherwise it is known to be valid.
            _require_event(found, line)
        if line.body == found.body:
            lines.take_as_unedited(line, _fingerprint(found))
        else:
            lines.take(line)
        return line.body
    lines.take(line)
    original = export.exported_fields(found)
    if line.shares_key:
        lines.mark_seen(line.key, _digest(found.body, original))
        lines.mark_seen(line.key, _digest(line.body, line.fields))
    try:
        _correct_properties(found, line.fields, original)
    except MalformedEvent as error:
        raise BadLine(line.number, str(error)) from None
    _require_event(found, line)
    for name, value in line.fields.items():
        if name in _KEY_FIELDS + _SENT_FIELDS or value in _BLANK:
            continue
        if _is_unedited(name, value, original) or _follows_from_edits(name, line, found):
            continue
        what = "se ha cambiado" if name in original else "se ha añadido"
        raise BadLine(
            line.number,
            f"{what} el campo {shown(name)}, que no se envía; quita ese campo, y edita solo body,"
            " body_json, attributes o content_encoding",
        )
    return line.body


def _require_event(found: DeadLetter, line: Line) -> None:
    """Decode the message as its consumer will, with its own routing key and headers."""
    if not found.is_of_kit:
        return
    try:
        event = decode(line.body, found.properties, routing_key_of(found.headers))
        # export.read() has checked the id of any other event.
        if export.is_flat_of_another_type(event) and event.id not in ("", found.event.id):
            export.require_same_id(event, export.key_of(found))
    except MalformedEvent as error:
        raise BadLine(line.number, str(error)) from None


def _fingerprint(found: DeadLetter) -> int:
    """Return a number by which the second pass knows a dead letter without parsing its body."""
    sent = found.properties
    headers = frozenset(map(repr, (found.headers | _DELIVERY_COUNTS).items()))
    return hash((found.digest, sent.type, sent.content_type, sent.content_encoding, headers))


def _digest(body: bytes, fields: dict[str, Any]) -> bytes:
    """Return a digest of all that a line sends."""
    sent = json.dumps([fields.get(name) or None for name in _SENT_FIELDS], sort_keys=True)
    return hashlib.sha256(sent.encode() + body).digest()


# ---------------------------------------------------------------- the fields that are sent


def _correct_properties(
    found: DeadLetter, fields: dict[str, Any], original: dict[str, Any]
) -> None:
    """Raises MalformedEvent for an edit that AMQP cannot carry."""
    # The first two versions exported neither a checksum nor the properties.
    if "body_checksum" in original and "body_checksum" not in fields:
        fields = original | fields
    for name in _SENT_FIELDS:
        if name in original and name not in fields:
            raise MalformedEvent(f"falta el campo {name}; para enviarlo sin él, dale el valor null")
    headers = _corrected_headers(
        found.headers, export.attributes_of(fields), original.get("attributes", {})
    )
    encoding: Any = fields.get("content_encoding") or None
    if encoding != original.get("content_encoding"):
        _require_text("content_encoding", encoding or "", MAX_TEXT_BYTES)
        found.properties.content_encoding = encoding
    elif headers == found.headers:
        return
    found.properties.headers = found.headers = headers | {EDITED: now()}


def _corrected_headers(
    headers: dict[Any, Any], attributes: dict[str, Any], original: dict[str, Any]
) -> dict[Any, Any]:
    """Return the headers with the edited attributes. The others keep their AMQP types."""
    corrected = {}
    prefix = "cloudEvents:"  # A new attribute gets the prefix of the others, if there are any.
    for header, value in headers.items():
        if name := next(iter(attributes_in({header: value})), None):
            prefix = header[: -len(name)]
            if name not in attributes or not _is_same_attribute(attributes[name], original[name]):
                continue
        corrected[header] = value
    room = MAX_ATTRIBUTE_BYTES
    for name, value in attributes.items():
        if value is None or (name in original and _is_same_attribute(value, original[name])):
            continue
        header = prefix + name
        _require_text("el nombre de un campo de attributes", header, MAX_TEXT_BYTES)
        if attributes_in({header: value}).keys() != {name}:
            raise MalformedEvent(f"en attributes, {shown(name)} no es un nombre de CloudEvents")
        _require_text(f"en attributes, {shown(name)}", value, room)
        room -= len(value.encode())
        corrected[header] = value
    return corrected


def _is_same_attribute(value: Any, original: Any) -> bool:
    # jq rounds a long integer.
    is_rounded = type(original) is int and type(value) in (int, float) and abs(original) > 2**53
    return value == original or (is_rounded and abs(value - original) * 10**15 < abs(original))


def _require_text(subject: str, value: Any, most_bytes: int) -> None:
    if not (isinstance(value, str) and is_readable(value) and len(value.encode()) <= most_bytes):
        raise MalformedEvent(
            f"{subject} debe ser un texto entre comillas, de hasta {most_bytes} bytes en UTF-8"
        )


# ---------------------------------------------------------------- the fields that describe


def _is_unedited(name: str, value: Any, original: dict[str, Any]) -> bool:
    if name not in original:
        return False
    if name == "body_controls":  # Any tool may change the second item of each pair.
        return _control_texts(value) == _control_texts(original[name])
    return _says_the_same(value, original[name]) or any(
        _says_the_same(value, earlier) for earlier in _EARLIER_VALUES.get(name, ())
    )


def _follows_from_edits(name: str, line: Line, found: DeadLetter) -> bool:
    """Return whether the field describes the corrected message, as after a "replace all"."""
    if name == "type":
        corrected = DeadLetter(found.properties, line.body)
        return line.fields[name] in (corrected.event.type, found.properties.type)
    if name == "error_message":  # It quotes the wrong value.
        old, new = found.error_message.split('"'), str(line.fields[name]).split('"')
        body = line.body.decode(errors="replace")
        return old[::2] == new[::2] and all(part in old or part in body for part in new[1::2])
    if name == "body_controls":
        with suppress(ValueError, RecursionError):
            controls = build_control_values(_exact_json.loads(line.body.decode()))
            return _control_texts(line.fields[name]) == _control_texts(controls)
    return False


def _control_texts(controls: Any) -> Any:
    with suppress(TypeError, ValueError):
        return [text for text, _ in controls]
    return controls


def _says_the_same(value: Any, original: Any) -> bool:
    """Return whether the value is the original, or what a tool makes of it without an edit."""
    if value == original:
        return True
    if isinstance(original, list | dict) and isinstance(value, str):
        try:  # A spreadsheet has JSON in a cell.
            return _says_the_same(json.loads(value), original)
        except ValueError, RecursionError:  # PowerShell writes so what lies below its -Depth.
            return value.startswith(("@{", "System."))
    if isinstance(original, list):
        items = value if isinstance(value, list) else [value]  # PowerShell unwraps a single item.
        return len(items) == len(original) and all(map(_says_the_same, items, original))
    if isinstance(original, dict):
        return isinstance(value, dict) and all(
            name in original and _says_the_same(value[name], original[name]) for name in value
        )
    if isinstance(value, str) and not is_readable(value):  # Its code page is unknown.
        return True
    return _plain_text(value) == _plain_text(original)


def _plain_text(value: Any) -> str:
    text = f"{value:g}" if isinstance(value, float) else str(value)
    return _NOT_PLAIN_ASCII.sub("", export.normalize_time(text))
