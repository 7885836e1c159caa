"""Dead letters as a file, one JSON object a line: written, and read again when it was edited.

A body that is a JSON object stands there twice: as it was sent, in `body`, and in `body_json`,
which can be edited without escaping. `body_checksum` tells which of the two was edited.
_body_edits.py applies an edit of `body_json` to the body, whose other values stay as they are.
corrections.py applies or refuses an edit of any other field.
"""

import base64
import json
import os
import re
import zlib
from collections import Counter
from collections.abc import Iterable
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

import pika

from terminal import console, windows
from admin.dead_letters import _exact_json
from admin.dead_letters._body_edits import (
    WRONG_ENCODING_MESSAGE,
    JsonEditMerger,
    build_control_values,
)
from admin.dead_letters._json_objects import NO_EXPORT, BadLine, read_objects
from admin.dead_letters.lines import Key, Line, Lines
from ecomarket import CONSUMERS
from ecomarket.dead_letters import DeadLetter
from ecomarket.events import Event, decode
from ecomarket.formats import cloudevents, flat
from ecomarket.formats.fields import USER_CREATED, MalformedEvent, as_uuid, shown
from ecomarket.formats.times import as_text
from terminal.config import ConfigError, KitError
from terminal.text_files import is_readable

BODY_FIELDS = "body", "body_json", "body_base64"
_REQUIRED_FIELDS = "id", "consumer", "failed_at"
_BOTH_EDITED = "body y body_json se han editado, y dicen cosas distintas; quita uno"
_SAFE_DIGITS = 15  # Every program reads an integer of so many digits exactly.
_SURROGATE_ESCAPE = re.compile(r"\\u[dD][89a-fA-F]")
_TIME = re.compile(r"(\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d)(?:\.(\d+))?(Z|[+-]\d\d:?\d\d)?")
# json.dumps() with an option makes a new encoder at each call.
_as_json_line = json.JSONEncoder(ensure_ascii=False, default=str).encode
_as_strict_json = json.JSONEncoder(allow_nan=False).encode
_as_sorted_json = json.JSONEncoder(sort_keys=True).encode


class EditError(KitError):
    """What was edited is no event."""

    exit_code = 65


def key_of(found: DeadLetter) -> Key:
    checksum = _body_checksum(found, _parse_body_as_object(found))
    return Key(found.id, found.consumer, normalize_time(found.failed_at), checksum)


def normalize_time(time: str) -> str:
    """Return the time as the kit writes it, or unchanged if it cannot be parsed.

    A tool may write the same moment in another zone, or with more or fewer decimals."""
    if match := _TIME.fullmatch(time):
        clock, decimals, zone = match.groups("")
        if (clock[10], len(decimals), zone) == ("T", 3, "Z"):
            return time
        with suppress(ValueError, OverflowError):
            moment = datetime.fromisoformat(f"{clock}.{decimals[:3]:0<3}{zone or 'Z'}")
            return as_text(moment.astimezone(UTC))
    return time


# ---------------------------------------------------------------- written


def write(target: Path, letters: Iterable[DeadLetter]) -> int:
    """Write all dead letters, or leave no file. Return how many were written.

    Raises ConfigError if the file cannot be written, and KitError if it exists already."""
    if windows.is_bad_name(target):
        raise ConfigError(f"No se puede escribir {target}: {windows.BAD_NAME}.")
    draft = Path(f"{target}.{os.getpid()}.tmp")
    number = 0
    try:
        # A lone surrogate is written as \ud800, which JSON reads again
        with draft.open("w", encoding="utf-8", errors="backslashreplace") as file:
            for dead_letter in letters:
                file.write(_serialize_dead_letter(dead_letter) + "\n")
                number += 1
        if os.path.lexists(target):  # since the script looked
            raise KitError(f"{target} ya existe: elige otro nombre.")
        draft.replace(target)
    except ConnectionError, TimeoutError:  # of the broker, while the messages are read
        raise
    except OSError as error:
        raise ConfigError(
            f"No se puede escribir {target} ({console.reason(error)}):"
            " elige otra carpeta o libera espacio."
        ) from None
    finally:
        with suppress(OSError):  # it is gone
            draft.unlink()
    return number


def exported_fields(dead_letter: DeadLetter) -> dict:
    """Return the fields of a dead letter's unedited line, as read() would parse them."""
    return json.loads(_serialize_dead_letter(dead_letter))


def is_as_exported(fields: dict, dead_letter: DeadLetter) -> bool:
    """Return True only if a line has no edit outside its body and its checksum."""
    own = _plain_fields(dead_letter)
    if not all(isinstance(value, str) for value in own.get("attributes", {}).values()):
        return False  # JSON changes some other types of AMQP.
    ignored = dict.fromkeys((*BODY_FIELDS, "body_checksum"))
    return fields | ignored == own | ignored


def _plain_fields(dead_letter: DeadLetter) -> dict:
    fields = dead_letter.as_json()
    # What read() needs for a body that is no event by itself
    if dead_letter.properties.content_encoding:
        fields["content_encoding"] = dead_letter.properties.content_encoding
    if attributes := cloudevents.attributes_in(dead_letter.headers):
        fields["attributes"] = attributes
    return fields


def _serialize_dead_letter(dead_letter: DeadLetter) -> str:
    fields = _plain_fields(dead_letter)
    simple_body = _parse_body_if_lossless(dead_letter)
    body = simple_body or _parse_body_as_object(dead_letter)
    if (checksum := _body_checksum(dead_letter, body)) is not None:
        fields["body_checksum"] = checksum
    if body is None:
        return _as_json_line(fields)
    if simple_body:
        return _as_json_line(fields | {"body_json": body})
    try:
        return _serialize_with_exact_numbers(fields, dead_letter.body.decode())
    except RecursionError:  # The body has hundreds of levels: see _apply_edits_to_deep_body().
        if _survives_json_round_trip(dead_letter.body.decode()):
            fields["body_json"] = body
        return _as_json_line(fields)


def _serialize_with_exact_numbers(fields: dict, body: str) -> str:
    """Return a line whose `body_json` has each number as the body writes it."""
    exact = _exact_json.loads(body)
    line = _as_json_line(fields).removesuffix("}")
    if controls := build_control_values(exact):
        line += f', "body_controls": {_exact_json.dumps(controls)}'
    return f'{line}, "body_json": {_exact_json.dumps(exact, repeated_keys=False)}}}'


def _parse_safe_integer(text: str) -> int:
    if len(text) > _SAFE_DIGITS or text == "-0" or not text.lstrip("-").isdigit():
        raise ValueError(text)
    return int(text)


_decode_with_safe_integers = json.JSONDecoder(
    parse_int=_parse_safe_integer,
    parse_float=_parse_safe_integer,
    parse_constant=_parse_safe_integer,
).decode


def _parse_body_if_lossless(dead_letter: DeadLetter) -> dict | None:
    """Return the parsed body if it is a JSON object that needs no `body_controls`.

    Return None if it may need them. Most bodies do not, and are thus parsed only once.
    """
    try:
        text = dead_letter.body.decode()
        body = _decode_with_safe_integers(text)
    except ValueError, RecursionError:
        return None
    return body if isinstance(body, dict) and not _SURROGATE_ESCAPE.search(text) else None


def _survives_json_round_trip(body: str) -> bool:
    """Return whether the json module reads and writes this body without changing a value."""

    def reject_duplicate_keys(pairs: list[tuple[str, object]]) -> None:
        if len(dict(pairs)) < len(pairs):
            raise ValueError("a key is repeated")

    try:
        json.loads(body.removeprefix("\ufeff"), object_pairs_hook=reject_duplicate_keys)
        return _scalars_survive_round_trip(_exact_json.loads(body))
    except ValueError, RecursionError:
        return False


def _scalars_survive_round_trip(exact: object) -> bool:
    texts = [_exact_json.dumps(value) for value in _exact_json.find_fragile_values(exact)]
    return all(_as_json_line(json.loads(text)) == text for text in texts)


def _body_checksum(dead_letter: DeadLetter, body: dict | None) -> int | None:
    """Return the checksum of a dead letter's body.

    `body` is the parsed body, or None if it is not a JSON object. In that case, a dead
    letter of the kit has no checksum. One of another service has that of its raw bytes,
    because such a service may send any bytes, and no id.
    """
    if body is not None:
        return _json_checksum(body)
    return None if dead_letter.is_of_kit else zlib.crc32(dead_letter.body)


def _parse_body_as_object(dead_letter: DeadLetter) -> dict | None:
    with suppress(UnicodeDecodeError):
        return _parse_json_object(dead_letter.body.decode())
    return None


def _parse_json_object(body: str) -> dict | None:
    with suppress(ValueError, RecursionError):
        content = cloudevents.from_json(body.removeprefix("\ufeff"))
        _as_strict_json(content)  # 1e999 is read as Infinity, which is no JSON
        if isinstance(content, dict):
            return content
    return None


def _json_checksum(body: object) -> int:
    """Return a checksum that does not depend on how the JSON is written."""
    return zlib.crc32(_as_sorted_json(body).encode())


# ---------------------------------------------------------------- read


def read(file: Path) -> Lines:
    """Return the lines of an exported file. After an EditError, nothing may be replayed."""
    lines = Lines()
    try:
        with file.open("rb") as stream:
            for number, fields, exact in read_objects(stream):
                try:
                    key, body, as_written = _parse_line(fields, exact)
                    rest = {name: fields[name] for name in fields if name not in BODY_FIELDS}
                    line = Line(number, key, body, rest)
                except Exception as error:  # whatever an edit made of it
                    why = str(error) if isinstance(error, MalformedEvent) else NO_EXPORT
                    raise BadLine(number, why) from None
                lines.add(line, as_written)
    except BadLine as error:
        raise refusal(file, error) from None
    except OSError as error:
        why = console.reason(error)
        raise EditError(f"No se puede leer {file} ({why}): da el archivo de --export.") from None
    return lines


def refusal(file: Path, line: BadLine) -> EditError:
    return EditError(
        f"La línea {line.number} de {file} no vale: {line.why.rstrip('.')}. No se ha"
        " reenviado nada: corrígela o quítala."
    )


def _parse_line(fields: dict, exact: _exact_json.MultiValueDict) -> tuple[Key, bytes, Key]:
    """Return the dead letter's key, its body, and the key as the line has it.

    The first key has the event's id if the line has only a placeholder. `exact` holds the
    same fields as `fields`, with their numbers as they are written.
    """
    _require_each_field_once(exact)
    checksum = fields.get("body_checksum")
    checksum = int(checksum) if isinstance(checksum, float) else checksum
    key = Key(fields["id"], fields["consumer"], normalize_time(fields["failed_at"]), checksum)
    hash(key)  # It raises if a part is an array or an object.
    body = _extract_body(fields, exact)
    if not _is_from_kit_consumer(fields):  # only its own service knows what a valid body is
        if "body_json" in fields and _parse_json_object(body.decode()) is None:
            content = cloudevents.content_of(body, None)
            why = f" ({content})" if isinstance(content, MalformedEvent) else ""
            raise MalformedEvent(f"el cuerpo era un objeto JSON, y ya no lo es{why}")
        return key, body, key
    attributes = {f"cloudEvents:{name}": value for name, value in attributes_of(fields).items()}
    properties = pika.BasicProperties(
        content_encoding=fields.get("content_encoding"),
        headers=attributes,
        message_id=key.id,  # the id of a flat event without event_id
    )
    event = decode(body, properties)
    if _has_placeholder_id(key):
        return key._replace(id=event.id), body, key
    if not is_flat_of_another_type(event):
        require_same_id(event, key)
    return key, body, key


def is_flat_of_another_type(event: Event) -> bool:
    """The line of such an event may show the message_id instead of the event_id."""
    return event.is_flat and event.type != USER_CREATED


def require_same_id(event: Event, key: Key) -> None:
    """Raise MalformedEvent if the event's id is not the line's, unless the kit made that one up."""
    if not key.id or key.id == event.id:
        return
    if not (key.id.startswith(flat.MADE_UP) or _has_placeholder_id(key)):
        raise MalformedEvent(
            f"el id del cuerpo no es el de la línea, {shown(key.id)}, y no se cambia"
        )


def _require_each_field_once(exact: _exact_json.MultiValueDict) -> None:
    """Raise MalformedEvent if a field is missing, or if one would hide another."""
    names = Counter(name for name, _ in exact.pairs)
    if names.keys().isdisjoint(BODY_FIELDS + _REQUIRED_FIELDS):
        raise MalformedEvent(NO_EXPORT)
    for name in _REQUIRED_FIELDS:
        if name not in names:
            raise MalformedEvent(f"falta el campo {name}")
    if names.keys().isdisjoint(BODY_FIELDS):
        raise MalformedEvent("falta el campo body")
    for name, count in names.items():
        if count > 1:
            raise MalformedEvent(f"el campo {shown(name)} está repetido")
    if "body_base64" in names and (exact.get("body") or exact.get("body_json")):
        raise MalformedEvent("body_base64 no va junto con body ni body_json; deja solo uno")


def attributes_of(fields: dict) -> dict:
    """Return the CloudEvents attributes of a line. Raises MalformedEvent."""
    attributes = fields.get("attributes") or {}
    if not isinstance(attributes, dict):
        raise MalformedEvent("el campo attributes debe ser un objeto JSON")
    return attributes


def _is_from_kit_consumer(fields: dict) -> bool:
    queue = CONSUMERS.get(fields["consumer"])
    return queue is not None and fields.get("source_queue", queue) == queue


def _has_placeholder_id(key: Key) -> bool:
    """Return whether the line has no checksum, and its id is empty or a random UUID.

    The first two versions exported the message_id. That was either missing, or the random
    one that a failed message gets when it is republished.
    """
    if key.checksum is not None:
        return False
    uuid = as_uuid(key.id)
    return not key.id or (uuid is not None and uuid.version == 4)


def _extract_body(fields: dict, exact: dict) -> bytes:
    """Return the line's body. Of `body` and `body_json`, use the one that was edited."""
    if "body_base64" in fields:
        return base64.b64decode(fields["body_base64"], validate=True)
    if "body_json" not in fields:
        return _encode_utf8(fields["body"])
    try:
        return _apply_body_edits(fields, exact["body_json"], exact.get("body_controls"))
    except RecursionError:
        return _apply_edits_to_deep_body(fields, exact["body_json"])


def _apply_body_edits(fields: dict, body_json: object, controls: list | None) -> bytes:
    if "body" not in fields:
        return JsonEditMerger(None, controls).build_edited_body(body_json).encode()
    body = _encode_utf8(fields["body"])
    in_body = _parse_json_object(fields["body"])
    edits = JsonEditMerger(None if in_body is None else _exact_json.loads(fields["body"]), controls)
    checksum = fields.get("body_checksum")
    if edits.is_equivalent_to_body(body_json):
        return body
    if _json_checksum(in_body) == checksum and edits.body_keeps_fragile_values():
        return edits.build_edited_body(body_json).encode()
    if _json_checksum(fields["body_json"]) == checksum and edits.body_json_keeps_fragile_values(
        body_json
    ):
        return body
    raise MalformedEvent(_BOTH_EDITED)


def _apply_edits_to_deep_body(fields: dict, body_json: object) -> bytes:
    """Return the edited body if it has more levels than JsonEditMerger can compare.

    The json module reaches deeper. It writes the whole of `body_json` anew, so it is used only if
    that changes no value."""
    checksum = fields.get("body_checksum")
    if "body" in fields:
        in_body = _json_checksum(_parse_json_object(fields["body"]))
        is_unedited = _json_checksum(fields["body_json"]) in (checksum, in_body)
        if is_unedited and _scalars_survive_round_trip(body_json):
            return _encode_utf8(fields["body"])
        if in_body != checksum:
            raise MalformedEvent(_BOTH_EDITED)
    if not (
        _survives_json_round_trip(fields.get("body", "{}"))
        and _scalars_survive_round_trip(body_json)
    ):
        raise MalformedEvent("body_json tiene demasiados niveles; quítalo y edita body")
    return _encode_utf8(_as_json_line(fields["body_json"]))


def _encode_utf8(text: str) -> bytes:
    if not is_readable(text):
        raise MalformedEvent(WRONG_ENCODING_MESSAGE)
    return text.encode()
