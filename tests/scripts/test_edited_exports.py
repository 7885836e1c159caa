"""An edit of an exported dead letter changes what was edited, and no other value."""

import json
from datetime import datetime, timezone
from decimal import Decimal

import pika
import pytest

from dead_letter_admin import export
from ecomarket.dead_letters import DeadLetter
from tests.support.dead_letters import DLQ, SCRIPT

LONG, ROUNDED = "0.123456789012345678", "0.12345678901234568"
HUGE = "9007199254740993"  # the first integer that a double does not hold
VALUES = [LONG, HUGE, "1.10", "10.0", "-0", "-0.0", "1E3", "1e-400", "7" * 300, r'"a\ud800"']
VALUES += ['{"k": 1, "k": 2}', f'[{LONG}, {{"n": 1.10}}]', r'{"\udc80": true}']
HEADERS = {"x-source-queue": "orders"}


def order(value, country="XX"):
    return f'{{"country": "{country}", "amount": {value}}}'


def last(old, new):
    """Return an edit of the last occurrence, which is in body_json."""
    return lambda line: new.join(line.rsplit(old, 1))


def first(old, new):
    """Return an edit of the first occurrence, which is in body."""
    return lambda line: line.replace(old, new, 1)


def by_python(line):
    return json.dumps(json.loads(line))


def by_doubles(line):
    """Read and write the line as jq 1.6 and JavaScript do."""

    def double(text):
        number = float(text)
        return int(number) if number.is_integer() else number

    return json.dumps(json.loads(line, parse_float=double, parse_int=double))


def without(name):
    return lambda line: json.dumps({k: v for k, v in json.loads(line).items() if k != name})


as_released = without("body_controls")


@pytest.fixture
def replayed(tmp_path):
    """Export a body, change its line step by step, and return the body that a replay would send."""

    def replay(body, *steps):
        dead_letter = DeadLetter(pika.BasicProperties(headers=HEADERS), body.encode())
        file = tmp_path / "fallidos.jsonl"
        file.unlink(missing_ok=True)
        export.write(file, [dead_letter])
        line = file.read_text(encoding="utf-8")
        for step in steps:
            line = step(line)
        file.write_text(line, encoding="utf-8")
        return export.read(file).pop(export.key_of(dead_letter)).decode()

    return replay


@pytest.mark.parametrize("program", [str, by_python, by_doubles, as_released])
def test_an_edit_of_one_field_leaves_the_other_values_as_they_were(replayed, program):
    for value in VALUES:
        assert replayed(order(value), program, last("XX", "MX")) == order(value, "MX")
        assert replayed(f" {order(value)}\n", program) == f" {order(value)}\n"


@pytest.mark.parametrize("value", ["1e400", "7" * 5000, "[" * 600 + "1.10" + "]" * 600], ids=len)
def test_a_body_that_other_programs_cannot_read_is_edited_as_text(replayed, value):
    assert replayed(order(value), last("XX", "MX")) == order(value, "MX")


def deep(value):
    return '[{"a": ' * 300 + value + "}]" * 300


@pytest.mark.parametrize("value", ["1", "1.5", HUGE, '"ñ"'])
def test_a_body_of_hundreds_of_levels_is_edited_in_body_json_or_in_body(replayed, value):
    def in_body_json(line):
        assert '"country": "XX"' in line  # In `body`, the quotes are escaped.
        return line.replace('"country": "XX"', '"country": "MX"')

    body = order(deep(value))
    edited = order(deep(value), "MX")
    assert replayed(body, in_body_json) == edited
    assert replayed(body, in_body_json, without("body")) == edited
    assert replayed(body, first("XX", "MX")) == edited
    assert replayed(f" {body}\n") == f" {body}\n"
    with pytest.raises(export.EditError, match="dicen cosas distintas"):
        replayed(body, in_body_json, first("XX", "AR"))


@pytest.mark.parametrize("value", ["1.10", LONG, '{"k": 1, "k": 2}'])
def test_an_edit_of_a_deep_body_json_is_refused_if_it_would_change_another_value(replayed, value):
    def as_released_with_an_edit(line):
        fields = json.loads(line)
        return json.dumps(fields | {"body_json": json.loads(fields["body"]) | {"country": "MX"}})

    with pytest.raises(export.EditError, match="demasiados niveles"):
        replayed(order(deep(value)), as_released_with_an_edit)


@pytest.mark.parametrize("place", [first, last])
@pytest.mark.parametrize(
    "old, new",
    [
        (LONG, LONG[:-1] + "9"),
        (LONG, ROUNDED),
        (HUGE, HUGE[:-1] + "2"),
        ("1.10", "1.1"),
        ("10.0", "10"),
        ("1", "1.0"),
        ("1", "true"),
    ],
)
def test_the_smallest_edit_of_a_number_is_an_edit(replayed, place, old, new):
    assert replayed(order(old), place(f": {old}}}", f": {new}}}")) == order(new)


def test_a_far_digit_is_edited_in_the_file_of_a_released_version(replayed):
    new = LONG[:-1] + "9"
    assert replayed(order(LONG), as_released, last(ROUNDED, new)) == order(new)
    assert replayed(order(LONG), as_released, first(LONG, new)) == order(new)
    assert replayed(order("10.0"), as_released, by_doubles) == order("10.0")


def test_a_far_digit_in_one_place_and_another_edit_in_the_other_are_refused(replayed):
    for number, country in (first, last), (last, first):
        with pytest.raises(export.EditError, match="dicen cosas distintas"):
            replayed(order(LONG), number(LONG, LONG + "1"), country("XX", "MX"))


def test_a_repeated_key_that_is_edited_has_only_its_new_value(replayed):
    assert replayed('{"k": "a", "n": 1, "k": "XX"}', last("XX", "MX")) == '{"k": "MX", "n": 1}'


def test_the_items_of_an_array_keep_their_values_when_another_is_removed(replayed):
    body = order(f'["XX", {LONG}, {{"n": {HUGE}}}]', "MX")
    assert replayed(body, by_doubles, last('"XX", ', "")) == body.replace('"XX", ', "")


def test_a_renamed_field_keeps_its_value(replayed):
    assert replayed(order(LONG), last("amount", "total")) == order(LONG).replace("amount", "total")


@pytest.mark.parametrize(
    "value, edit",
    [
        (LONG, last("amount", "total")),
        (LONG, without("body")),
        (f"[{LONG}, {LONG}1]", last(f"{ROUNDED}, ", "")),
    ],
    ids=["renamed", "no body", "which of the two"],
)
def test_a_rounded_number_whose_original_is_not_certain_is_refused(replayed, value, edit):
    with pytest.raises(export.EditError, match=f"{LONG}.* parece redondeado"):
        replayed(order(value), by_python, edit)


def test_the_queue_gets_the_edit_with_the_other_values_and_the_headers_unchanged(kit, tmp_path):
    kit.declare()
    own = {"ratio": 0.1, "price": Decimal("1.10"), "n": int(HUGE), "raw": b"\xff"}
    own["at"] = datetime(2026, 1, 2, tzinfo=timezone.utc)
    with kit.channel() as channel:
        channel.queue_declare("orders", durable=True)
    body = order(f"[{', '.join(VALUES)}]")
    kit.publish(body.encode(), queue=DLQ, properties=pika.BasicProperties(headers=HEADERS | own))
    file = tmp_path / "fallidos.jsonl"
    kit.call_ok(SCRIPT, "--export", str(file))
    file.write_text(last("XX", "MX")(file.read_text(encoding="utf-8")), encoding="utf-8")
    kit.call_ok(SCRIPT, "--replay", "--from", str(file))
    [(properties, sent)] = kit.messages("orders")
    assert sent.decode() == body.replace("XX", "MX")
    assert {name: properties.headers[name] for name in own} == own
    assert "x-edited-at" in properties.headers and kit.depth(DLQ) == 0
