"""An edit of an exported dead letter changes what was edited, and no other value."""

import json
import tracemalloc
from datetime import UTC, datetime
from decimal import Decimal
from unittest.mock import Mock

import pika
import pytest

from admin.dead_letters import _json_objects, corrections, export
from ecomarket.dead_letters import DeadLetter
from tests.support.dead_letters import DLQ, SCRIPT, dead_letter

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
        found = DeadLetter(pika.BasicProperties(headers=HEADERS), body.encode())
        file = tmp_path / "fallidos.jsonl"
        file.unlink(missing_ok=True)
        export.write(file, [found])
        line = file.read_text(encoding="utf-8")
        for step in steps:
            line = step(line)
        file.write_text(line, encoding="utf-8")
        return export.read(file).find(export.key_of(found)).body.decode()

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
    own["at"] = datetime(2026, 1, 2, tzinfo=UTC)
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


# ---------------------------------------------------------------- the other fields


@pytest.fixture
def file(tmp_path):
    return tmp_path / "fallidos.jsonl"


def exported(kit, file) -> list[dict]:
    kit.call_ok(SCRIPT, "--export", str(file))
    return [json.loads(line) for line in file.read_bytes().splitlines()]


def replay(kit, file, *lines):
    texts = (line if isinstance(line, str) else json.dumps(line) for line in lines)
    file.write_text("\n".join(texts), encoding="utf-8")
    return kit.call(SCRIPT, "--replay", "--from", str(file))


def test_edits_of_attributes_and_content_encoding_are_sent(kit, file):
    kit.declare()
    with kit.channel() as channel:
        channel.queue_declare("orders", durable=True)
    kept = {"ce-time": datetime(2026, 1, 2, tzinfo=UTC), "ce-n": int(HUGE), "own": 1}
    headers = HEADERS | kept | {"ce-type": "Pedid", "CE-Subject": "x"}
    properties = pika.BasicProperties(headers=headers, content_encoding="deflate")
    kit.publish(b"{}", queue=DLQ, properties=properties)
    [line] = exported(kit, file)
    for name in "attributes", "content_encoding":
        refused = replay(kit, file, without(name)(json.dumps(line)))
        assert refused.returncode == 65 and f"falta el campo {name}" in refused.stderr
    for wrong in {"source": [1]}, {"source": "x" * 200_000}, {"Source": "x"}, {"": "x"}:
        refused = replay(kit, file, line | {"attributes": wrong})
        assert refused.returncode == 65 and "attributes" in refused.stderr
    del line["attributes"]["subject"]
    line["attributes"] |= {"type": "Pedido", "source": "/tienda"}
    line["content_encoding"] = None
    assert replay(kit, file, by_doubles(json.dumps(line))).returncode == 0
    [(sent, body)] = kit.messages("orders")
    own = {name: value for name, value in sent.headers.items() if not name.startswith("x-")}
    assert own == kept | {"ce-type": "Pedido", "ce-source": "/tienda"}
    assert (body, sent.content_encoding) == (b"{}", None) and "x-edited-at" in sent.headers


def test_an_edit_that_cannot_be_applied_is_named_and_nothing_is_sent(kit, file):
    kit.declare()
    for _ in range(2):
        dead_letter(kit, "email")
    good, line = exported(kit, file)
    edits = {
        "source_queue": "loyalty_queue",
        "type": "UsuarioBorrado",
        "error_type": "Otro",
        "error_message": "otro",
        "attempts": 99,
        "replays": 1,
        "journey": [line["journey"][0] | {"to": "otra"}],
        "body_controls": [["1.5", 1.5]],
        "body_base64": "e30=",
        "email": "ana@eco.example",
    }
    wrong = [(name, line | {name: value}) for name, value in edits.items()]
    wrong += [(name, without(name)(json.dumps(line))) for name in ("id", "consumer", "failed_at")]
    wrong += [("source_queue", '{"source_queue": "loyalty_queue", ' + json.dumps(line)[1:])]
    for name, edited in wrong:
        refused = replay(kit, file, good, edited)
        assert refused.returncode == 65 and "La línea 2 de " in refused.stderr
        assert name in refused.stderr.partition("no vale")[2]
    above = replay(kit, file, json.dumps(line).replace('"nombre": "', '"nombre": "Doña '), line)
    assert above.returncode == 65 and "La línea 1 de " in above.stderr
    kit.wait_for_depth(DLQ, 2)
    assert (kit.depth("email_queue"), kit.depth("loyalty_queue")) == (0, 0)


def test_a_replace_all_that_also_changes_the_quotation_in_the_error_is_replayed(kit, file):
    kit.declare()
    user = {"user_id": 7, "nombre": "Ana", "email": "ana.eco.com"}
    kit.publish(json.dumps(user).encode(), queue="loyalty_queue")
    kit.call_ok("loyalty_consumer_simple.py", "--limit", "1")
    [line] = exported(kit, file)
    assert "ana.eco.com" in line["error_message"]
    assert replay(kit, file, json.dumps(line).replace("ana.eco.com", "ana@eco.com")).returncode == 0
    [(_, body)] = kit.messages("loyalty_queue")
    assert json.loads(body)["email"] == "ana@eco.com"


def test_what_a_tool_makes_of_the_describing_fields_is_no_edit(kit, file):
    rewrites = [
        lambda line: {name: line[name] for name in ("id", "consumer", "failed_at", "body")},
        lambda line: line | {"attempts": str(line["attempts"]), "replays": 0.0},
        lambda line: line | {"error_location": "", "attributes": None, "content_encoding": ""},
        lambda line: line | {"journey": json.dumps(line["journey"])},
        lambda line: line | {"journey": ["@{attempt=1}"] * len(line["journey"])},
        lambda line: line | {"error_message": line["error_message"] + "Ã³"},
        lambda line: json.dumps(line).replace('Z", "to"', '0000+00:00", "to"'),
    ]
    kit.declare()
    for _ in rewrites:
        dead_letter(kit, "email")
    lines = [rewrite(line) for rewrite, line in zip(rewrites, exported(kit, file))]
    assert replay(kit, file, *lines).returncode == 0
    edited = ["x-edited-at" in sent.headers for sent, _ in kit.messages("email_queue")]
    assert edited == [False] * len(rewrites)


def test_an_unedited_line_replays_only_one_of_two_equal_dead_letters(kit, file):
    kit.declare()
    with kit.channel() as channel:
        channel.queue_declare("orders", durable=True)
    for body in b'{"n": 1}', b'{"n": 1}', b'{"n":1}':
        kit.publish(body, queue=DLQ, properties=pika.BasicProperties(headers=HEADERS))
    assert replay(kit, file, exported(kit, file)[0]).returncode == 0
    assert [body for _, body in kit.messages("orders")] == [b'{"n": 1}']
    kit.wait_for_depth(DLQ, 2)


def test_an_unedited_line_is_compared_once_although_the_broker_changes_headers(
    kit, file, monkeypatch
):
    kit.declare()
    dead_letter(kit, "email")
    [line] = exported(kit, file)
    compare = Mock(wraps=export.is_as_exported)
    monkeypatch.setattr(export, "is_as_exported", compare)
    assert replay(kit, file, line).returncode == 0 and compare.call_count == 1


def checked(file, found: DeadLetter):
    """Return the unedited export of a dead letter, as it is after the first pass."""
    export.write(file, [found])
    lines = export.read(file)
    corrections.apply(lines, found)
    lines.put_all_back()
    return lines


def test_an_unedited_line_whose_dead_letter_leaves_after_the_check_is_reported(file):
    [found] = orders(1)
    lines = checked(file, found)
    assert list(lines) == [export.key_of(found)]
    assert corrections.apply(lines, found) == found.body and list(lines) == []


def test_an_unedited_line_is_compared_with_a_dead_letter_that_it_was_not_checked_for(file):
    first, other = (
        DeadLetter(pika.BasicProperties(headers=HEADERS | {"ce-subject": subject}), b"{}")
        for subject in "ab"
    )
    lines = checked(file, first)
    assert corrections.apply(lines, other) == b"{}" and other.headers["ce-subject"] == "a"
    assert corrections.apply(lines, first) is None


# ---------------------------------------------------------------- large files


def orders(count: int, text: str = "año") -> list[DeadLetter]:
    properties = pika.BasicProperties(headers=HEADERS)
    bodies = (json.dumps({"n": n, "text": text}, ensure_ascii=False) for n in range(count))
    return [DeadLetter(properties, body.encode()) for body in bodies]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-be"])
@pytest.mark.parametrize("indent", [None, 2])
def test_an_export_is_read_whole_wherever_its_chunks_end(file, monkeypatch, encoding, indent):
    written = orders(20)
    export.write(file, written)
    lines = [json.loads(line) for line in file.read_bytes().splitlines()]
    text = json.dumps(lines, indent=indent, ensure_ascii=False).replace("\n", "\r\n")
    file.write_bytes(text.encode(encoding) + b"\x1a")
    monkeypatch.setattr(_json_objects, "CHUNK_BYTES", 23)
    read = export.read(file)
    assert [read.find(export.key_of(one)).body for one in written] == [one.body for one in written]


@pytest.mark.parametrize("start, added", [("utf-8", "utf-16-le"), ("utf-16", "utf-8")])
def test_a_line_that_was_appended_in_another_encoding_is_refused(file, start, added):
    export.write(file, orders(1))
    line = file.read_text(encoding="utf-8")
    file.write_bytes(line.encode(start) + line.encode(added))
    with pytest.raises(export.EditError, match="La línea 2 .* guarda el archivo en UTF-8"):
        export.read(file)


def test_memory_does_not_grow_with_the_export(file):
    export.write(file, orders(400, "x" * 50_000))
    tracemalloc.start()
    try:
        lines = export.read(file)
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert len(list(lines)) == 400 and peak < file.stat().st_size / 4


@pytest.mark.parametrize(
    "start, why",
    [
        (b"Ana\n", "mal escrito"),
        (b'{"features": "', "no es de --export"),
        (b'{"body": "', "más de 5 millones de caracteres"),
    ],
)
def test_a_huge_file_that_is_no_export_is_refused_before_its_end(file, monkeypatch, start, why):
    monkeypatch.setattr(_json_objects, "MAX_OBJECT_CHARACTERS", 5_000_000)
    file.write_bytes(start + b"x" * 20_000_000)
    with file.open("rb") as stream:
        with pytest.raises(_json_objects.BadLine, match=why):
            list(_json_objects.read_objects(stream))
        assert stream.tell() < 7_000_000
