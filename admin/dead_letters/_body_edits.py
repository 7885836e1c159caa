"""Apply to a dead letter's body what a person changed in its `body_json`, and nothing else.

A program such as jq rewrites the numbers of the file that it edits, so a number that differs from
the body's may not have been edited. To tell the two apart, each exported line has `body_controls`.
It holds each fragile value of the body twice: as text, which no program changes, and as a JSON
value, the control. A program changes the control just as it changes the value in `body_json`. So a
value counts as edited only if it differs from its control.
"""

import json
from collections import defaultdict
from collections.abc import Hashable
from decimal import Decimal
from typing import Any

from admin.dead_letters._exact_json import (
    MultiValueDict,
    NumberLiteral,
    dumps,
    find_fragile_values,
    loads,
)
from ecomarket.formats.fields import MalformedEvent, shown
from terminal.text_files import is_readable

WRONG_ENCODING_MESSAGE = "tiene letras en otra codificación; guarda el archivo en UTF-8"
_ABSENT = object()  # the original of a value that was added


def build_control_values(body: Any) -> list[list[Any]]:
    return [[dumps(value), value] for value in find_fragile_values(body)]


class JsonEditMerger:
    """Merges the edits in an exported line's `body_json` into the original body.

    It takes the parsed contents of the line's `body` and `body_controls`.
    """

    def __init__(self, body: Any, controls: list[list[Any]] | None) -> None:
        self._body = body
        self._has_controls = controls is not None
        self._ignores_spelling = False
        # Earlier versions wrote no controls, and rounded as the json module does.
        if controls is None:
            controls = [
                [text, loads(json.dumps(json.loads(text)))]
                for text, _ in build_control_values(body)
            ]
            self._ignores_spelling = bool(controls)  # jq may have rewritten 10.0 as 10.
        self._exported = [loads(text) for text, _ in controls]
        self._controls = [control for _, control in controls]
        self._control_of = dict(zip(self._exported, self._controls))
        self._rounded_from = {
            control: exported
            for exported, control in self._control_of.items()
            if control != exported and _equality_key(control) != _equality_key(exported)
        }

    def body_keeps_fragile_values(self) -> bool:
        """Return whether the fragile values of `body` are unedited.

        Its checksum does not show that."""
        return find_fragile_values(self._body) == self._exported

    def body_json_keeps_fragile_values(self, body_json: Any) -> bool:
        """Return whether the fragile values of `body_json` are unedited."""
        return not self._has_controls or find_fragile_values(body_json) == find_fragile_values(
            self._controls
        )

    def is_equivalent_to_body(self, body_json: Any) -> bool:
        return body_json == self._body or self._is_unedited(self._body, body_json)

    def build_edited_body(self, body_json: Any) -> str:
        """Return the body with the edits of `body_json`. Raises MalformedEvent."""
        return dumps(self._merge_value(self._body, body_json))

    def _merge_value(self, original: Any, edited: Any) -> Any:
        if self._is_unedited(original, edited):
            return original
        if isinstance(edited, MultiValueDict):
            return self._merge_object(
                original if isinstance(original, MultiValueDict) else MultiValueDict([]), edited
            )
        if isinstance(edited, list):
            return self._merge_array(original if isinstance(original, list) else [], edited)
        if isinstance(edited, str) and not is_readable(edited):
            raise MalformedEvent(WRONG_ENCODING_MESSAGE)
        if edited != original and edited in self._rounded_from:  # it was moved, or its key renamed
            raise _build_rounded_value_error(self._rounded_from[edited])
        return edited

    def _merge_object(self, original: MultiValueDict, edited: MultiValueDict) -> MultiValueDict:
        """Return the original object with the edits applied.

        A repeated key stays repeated unless it was edited. An edited key is written once,
        so that all JSON parsers read the same value.
        """
        if not all(is_readable(key) for key in edited.keys() - original.keys()):
            raise MalformedEvent(WRONG_ENCODING_MESSAGE)
        merged = {key: self._merge_value(original.get(key, _ABSENT), edited[key]) for key in edited}
        unedited = {key for key in merged if merged[key] is original.get(key, _ABSENT)}
        pairs = []
        for key, value in original.pairs:
            if key in unedited:
                pairs.append((key, value))
            elif key in merged:
                pairs.append((key, merged.pop(key)))
        return MultiValueDict(pairs + [pair for pair in merged.items() if pair[0] not in original])

    def _merge_array(self, original: list[Any], edited: list[Any]) -> list[Any]:
        """Return the original array with the edits applied.

        An item that has only moved is matched by its value, and any other by its position.
        """
        by_form: dict[Hashable, dict[str, Any]] = defaultdict(dict)
        for item in original:
            by_form[self._normalize_for_comparison(item, self._control_of)][dumps(item)] = item
        same_length = len(original) == len(edited)
        merged = []
        for index, item in enumerate(edited):
            in_place = original[index] if index < len(original) else _ABSENT
            alike = list(by_form[self._normalize_for_comparison(item, {})].values())
            if not alike or (same_length and self._is_unedited(in_place, item)):
                merged.append(self._merge_value(in_place if same_length else _ABSENT, item))
            elif len(alike) == 1:
                merged.append(alike[0])
            else:  # rounding has made different items look the same
                merged.append(self._merge_value(_ABSENT, item))
        return merged

    def _is_unedited(self, original: Any, edited: Any) -> bool:
        return self._normalize_for_comparison(
            original, self._control_of
        ) == self._normalize_for_comparison(edited, {})

    def _normalize_for_comparison(self, value: Any, replaced: dict[Any, Any]) -> Hashable:
        """Return a hashable form of a JSON value, with its scalars mapped by `replaced`."""
        if isinstance(value, dict):
            return frozenset(
                (key, self._normalize_for_comparison(item, replaced)) for key, item in value.items()
            )
        if isinstance(value, list):
            return tuple(self._normalize_for_comparison(item, replaced) for item in value)
        value = replaced.get(value, value)
        return _equality_key(value) if self._ignores_spelling else value


def _equality_key(scalar: Any) -> Hashable:
    """Return a key that is equal for 1.10 and 1.1, but not for 1 and true."""
    return (NumberLiteral, Decimal(scalar.text)) if isinstance(scalar, NumberLiteral) else scalar


def _build_rounded_value_error(exported: Any) -> MalformedEvent:
    return MalformedEvent(
        f"en body_json, el valor {shown(dumps(exported))} parece redondeado y cambiado de sitio;"
        " escríbelo entero con un editor de texto"
    )
