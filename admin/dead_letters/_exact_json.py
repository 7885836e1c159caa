"""JSON that is read and written again with no value changed.

The json module, like most programs, rounds long numbers, writes 1.10 as 1.1 and -0 as 0, and keeps
only the last of repeated keys."""

import json
import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from terminal.text_files import is_readable

_SHORT_INTEGER = re.compile(r"0|-?[1-9]\d{0,14}")  # a double holds it exactly


@dataclass(frozen=True)
class NumberLiteral:
    text: str  # as it was written


class MultiValueDict(dict[str, Any]):
    """A JSON object that keeps its repeated keys.

    The dict has the last value of each key, and `pairs` has all values.
    """

    def __init__(self, pairs: Iterable[tuple[str, Any]]) -> None:
        self.pairs = list(pairs)
        super().__init__(self.pairs)


DECODER = json.JSONDecoder(
    parse_float=NumberLiteral,
    parse_int=NumberLiteral,
    parse_constant=NumberLiteral,
    object_pairs_hook=MultiValueDict,
)


def loads(text: str) -> Any:
    return DECODER.decode(text.removeprefix("\ufeff"))


def dumps(value: Any, repeated_keys: bool = True) -> str:
    """Return a value as JSON, laid out as by json.dumps(). A lone surrogate is escaped."""
    if isinstance(value, NumberLiteral):
        return value.text
    if isinstance(value, list):
        return "[" + ", ".join(dumps(item, repeated_keys) for item in value) + "]"
    if isinstance(value, MultiValueDict):
        pairs = value.pairs if repeated_keys else value.items()
        members = (f"{dumps(key)}: {dumps(item, repeated_keys)}" for key, item in pairs)
        return "{" + ", ".join(members) + "}"
    return json.dumps(value, ensure_ascii=False).encode("utf-8", "backslashreplace").decode()


def _collect_nested_scalars(value: Any) -> list[Any]:
    """Return the nested values that are not arrays or objects.

    Keys are visited in sorted order, so their order in the JSON does not matter.
    """
    result = []
    pending = [value]
    while pending:
        item = pending.pop()
        if isinstance(item, dict):
            pending += [item[key] for key in sorted(item, reverse=True)]
        elif isinstance(item, list):
            pending += reversed(item)
        else:
            result.append(item)
    return result


def find_fragile_values(value: Any) -> list[NumberLiteral | str]:
    """Return the values inside that another program may change by reading and writing them."""
    return [
        scalar
        for scalar in _collect_nested_scalars(value)
        if (isinstance(scalar, NumberLiteral) and not _SHORT_INTEGER.fullmatch(scalar.text))
        or (isinstance(scalar, str) and not scalar.isascii() and not is_readable(scalar))
    ]
