"""Decide whether a message matches one binding of a headers exchange.

The management API's JSON loses the types of a binding's arguments (docs/facts.md, broker 47), so
the answer for a headers exchange may be None, which means that it cannot be known.
"""

from collections.abc import Container, Mapping
from datetime import datetime
from decimal import Decimal
from typing import Any

# How the management API lists an argument without a value, and one that is not text.
API_VOID_VALUE = "undefined"
API_BINARY_PREFIX = "Not UTF-8, base64 is: "


def headers_match(
    arguments: Mapping[str, Any], headers: Mapping | None, uncertain: Container[str] = ()
) -> bool | None:
    """Return whether a message matches the arguments of a binding to a headers exchange.

    x-match is "all" or "any". Names that begin with "x-" count only with the suffix "-with-x".
    `headers` is None if none of them is known, and `uncertain` names single ones that are not."""
    mode = str(arguments.get("x-match", "all"))
    matches = {
        None
        if headers is None or name in uncertain
        else name in headers
        and _value_matches(_decode_if_bytes(expected), _decode_if_bytes(headers[name]))
        for name, expected in arguments.items()
        if name != "x-match" and (mode.endswith("-with-x") or not name.startswith("x-"))
    }
    needs_all = mode.startswith("all")
    if needs_all and False in matches:
        return False
    if not needs_all and True in matches:
        return True
    return None if None in matches else needs_all


def _value_matches(expected: Any, value: Any) -> bool | None:
    """Compare an argument of a binding with the header of the same name."""
    if expected is None:  # An argument without a value asks only that the header is there.
        return True
    if expected == API_VOID_VALUE:
        return True if value == API_VOID_VALUE else None
    if isinstance(expected, str) and expected.startswith(API_BINARY_PREFIX):
        return None
    if isinstance(expected, (list, dict)):  # The broker compares the types of their items too.
        return None if isinstance(value, (list, dict)) else False
    if isinstance(expected, bool) or isinstance(value, bool):
        return expected is value
    if isinstance(value, Decimal):  # A decimal is listed as a float with other digits.
        return None if isinstance(expected, (float, Decimal)) else False
    if isinstance(value, datetime):  # Only 3.10 says that it is its number of seconds.
        return None if isinstance(expected, (int, float, datetime)) else False
    if isinstance(expected, float) or isinstance(value, float):  # Only 3.10 says that 1 is 1.0.
        return None if expected == value else False
    return bool(expected == value)


def _decode_if_bytes(value: Any) -> Any:
    """Decode a value if it is bytes, because the broker does not tell bytes from text."""
    return value.decode(errors="surrogateescape") if isinstance(value, bytes) else value
