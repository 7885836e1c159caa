"""The rows of an outbox: what read() returned, checked before anything is published."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from ..publishing.message import Message

MAX_NAME_BYTES = 255  # AMQP's limit for a message id and for a routing key
ROW_SHAPE_ADVICE = "read() must return each row as (id, body) or (id, body, routing_key)"
EXTRA_COLUMNS = f"{ROW_SHAPE_ADVICE}: all columns after the body are joined into the routing key"
DUPLICATE_ID_ADVICE = (
    "another row has the same id, and delete() would remove both: make the ids unique"
)


class Row(NamedTuple):
    id: Any
    body: bytes
    routing_key: str
    has_extra_columns: bool
    properties: Mapping[str, Any] = {}  # arguments of pika.BasicProperties, for this row alone


class InvalidRow(ValueError):
    """The row cannot be published. Its text says what to change, and quotes nothing of the row."""

    def __init__(self, text: str, row_id: object = "(unknown id)", code: str = "") -> None:
        super().__init__(text)
        self.row_id = row_id
        self.code = code


def parse_rows(items: list[Any], on_wrong_row: Callable[[InvalidRow], None]) -> dict[Any, Row]:
    """Return the rows that can be published, by their ids and in order. Report each other one."""
    rows: dict[Any, Row] = {}
    repeated_ids = set()
    for item in items:
        try:
            row = _parse_row(item)
        except InvalidRow as problem:
            on_wrong_row(problem)
            continue
        if row.id in rows:
            repeated_ids.add(row.id)
        rows[row.id] = row
    for row_id in repeated_ids:
        del rows[row_id]
        on_wrong_row(InvalidRow(DUPLICATE_ID_ADVICE, row_id))
    return rows


def _parse_row(row: object) -> Row:
    """Validate one item that read() returned, and return its Row. Raises InvalidRow."""
    columns = row if type(row) is tuple else _row_to_tuple(row)
    if len(columns) < 2:
        raise InvalidRow(f"{ROW_SHAPE_ADVICE}, but a row has fewer than two columns")
    row_id, body, *rest = columns
    _check_id(row_id)
    body = _body_to_bytes(row_id, body)
    has_properties = len(rest) == 2 and isinstance(rest[1], Mapping)
    properties = _validate_properties(row_id, rest.pop()) if has_properties else {}
    routing_key = _build_routing_key(row_id, rest)
    if _looks_like_json(routing_key) and not _looks_like_json(body.decode(errors="ignore")):
        problem = "the third column looks like the body: select the body second"
        raise InvalidRow(f"{ROW_SHAPE_ADVICE}, but {problem}", row_id)
    if _exceeds_amqp_name_limit(routing_key):
        problem = f"the third column has more than the {MAX_NAME_BYTES} bytes of a routing key"
        raise InvalidRow(f"{ROW_SHAPE_ADVICE}, but {problem}", row_id, "key")
    return Row(row_id, body, routing_key, has_extra_columns=len(rest) > 1, properties=properties)


def _row_to_tuple(row: Any) -> tuple[Any, ...]:
    """Return the row as a tuple. Each database driver has a class of its own for a row."""
    if not isinstance(row, Mapping | str | bytes):
        with suppress(TypeError):
            return tuple(row)
    raise InvalidRow(f"{ROW_SHAPE_ADVICE}, not as {type(row).__name__}: select those columns")


def _check_id(row_id: object) -> None:
    try:
        hash(row_id)
    except TypeError:
        kind = type(row_id).__name__
        raise InvalidRow(f"{ROW_SHAPE_ADVICE}, but an id is a {kind}: convert it to text") from None
    if _exceeds_amqp_name_limit(str(row_id)):
        raise InvalidRow(f"{ROW_SHAPE_ADVICE}, but an id has more than {MAX_NAME_BYTES} bytes")


def _body_to_bytes(row_id: object, body: Any) -> bytes:
    if type(body) is bytes:
        return body
    try:
        return body.encode() if isinstance(body, str) else bytes(memoryview(body))
    except UnicodeEncodeError:
        raise InvalidRow("the body cannot be written as UTF-8: correct the row", row_id) from None
    except TypeError:
        problem = f"the body must be text or bytes, not {type(body).__name__}"
        raise InvalidRow(
            f"{ROW_SHAPE_ADVICE}; {problem}: for a JSON column, use json.dumps()", row_id, "body"
        ) from None


def _validate_properties(row_id: object, properties: Mapping[str, Any]) -> Mapping[str, Any]:
    try:
        Message.of_event("", "", b"", "", **properties)
    except Exception:  # pika raises errors of many types for a value that it cannot send.
        problem = "the fourth column must hold arguments of pika.BasicProperties, with valid values"
        raise InvalidRow(f"{problem}, and no message_id or delivery_mode", row_id) from None
    return properties


def _build_routing_key(row_id: object, columns: list[Any]) -> str:
    """Join the columns into a routing key. An empty column, such as NULL, adds nothing."""
    if columns and isinstance(error := columns[0], Exception):
        raise InvalidRow(f"making its routing key raised {type(error).__name__}", row_id) from error
    try:
        return "".join(filter(None, columns))
    except TypeError:
        raise InvalidRow(
            f"{ROW_SHAPE_ADVICE}, but a column after the body is not text", row_id, "key"
        ) from None


def _looks_like_json(text: str) -> bool:
    return text.lstrip().startswith(("{", "["))


def _exceeds_amqp_name_limit(name: str) -> bool:
    return len(name.encode(errors="replace")) > MAX_NAME_BYTES
