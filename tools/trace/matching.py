"""Decide whether a message matches one binding of a topic or a headers exchange.

An answer of None means that it cannot be known.
"""

from collections.abc import Mapping
from typing import Any


def topic_matches(pattern: str, routing_key: str) -> bool:
    """Return whether a routing key matches. "*" matches one word, and "#" any number of words."""
    words = routing_key.split(".") if routing_key else []
    parts = pattern.split(".") if pattern else []
    positions = {0}  # Each number of words that the parts so far can match.
    for part in parts:
        if not positions:
            return False
        if part == "#":
            positions = set(range(min(positions), len(words) + 1))
        else:
            positions = {
                position + 1
                for position in positions
                if position < len(words) and part in ("*", words[position])
            }
    return len(words) in positions


def headers_match(arguments: Mapping[str, Any], headers: Mapping) -> bool | None:
    """Return whether a message matches the arguments of a binding to a headers exchange.

    x-match is "all" or "any". Names that begin with "x-" count only with the suffix "-with-x"."""
    mode = str(arguments.get("x-match", "all"))
    matches = [
        name in headers and value in (None, "undefined", headers[name])
        for name, value in arguments.items()
        if name != "x-match" and (mode.endswith("-with-x") or not name.startswith("x-"))
    ]
    return any(matches) if mode.startswith("any") else all(matches)
