"""The event: how it is encoded, decoded and checked."""

import copy
import json
import pickle
import random
import uuid

import pika
import pytest

from ecomarket import events
from ecomarket.formats.cloudevents import MAX_BYTES
from ecomarket.formats.fields import MalformedEvent
from ecomarket.formats.user_input import InvalidUser

pytestmark = pytest.mark.windows(reason="Windows has another clock and other limits for dates")
EVENT = events.user_created("Zoë Ñandú 🎉", "zoe@eco.com")


def test_decode_returns_the_encoded_event():
    assert events.decode(events.encode(EVENT)) == EVENT


def test_an_encoded_event_has_the_cloudevents_fields():
    wire = json.loads(events.encode(EVENT))
    assert wire == {
        "specversion": "1.0",
        "id": EVENT.id,
        "source": "/ecomarket/usuarios",
        "type": "UsuarioCreado",
        "time": EVENT.time,
        "data": {"user_id": EVENT.user_id, "nombre": EVENT.nombre, "email": EVENT.email},
    }
    assert EVENT.time.endswith("Z") and uuid.UUID(EVENT.id) != uuid.UUID(EVENT.user_id)


def test_each_event_has_its_own_id_and_user_id():
    made = [events.user_created("Ana", "ana@eco.com") for _ in range(3)]
    assert len({event.id for event in made} | {event.user_id for event in made}) == 6


def test_the_properties_carry_the_id_and_type_of_the_event():
    found = events.properties(EVENT, 2, {"x-simulate": {}})
    assert (found.message_id, found.type) == (EVENT.id, "UsuarioCreado")
    assert (found.content_type, found.delivery_mode) == ("application/cloudevents+json", 2)
    assert found.headers == {"x-simulate": {}}
    assert found.timestamp and found.app_id
    found.encode()  # pika can encode them
    assert isinstance(found, pika.BasicProperties)


def test_unknown_fields_are_ignored():
    wire = changed(trace="x", data={"extra": [1, None]})
    assert events.decode(wire) == EVENT


def test_an_event_of_another_type_is_decoded_whatever_its_data():
    for data in ({}, None, 7, {"total": 3}):
        wire = json.loads(events.encode(EVENT)) | {"type": "PedidoCreado", "data": data}
        expected = events.Event(EVENT.id, "PedidoCreado", EVENT.time)
        assert events.decode(json.dumps(wire).encode()) == expected


@pytest.mark.parametrize(
    "when",
    [
        "2025-11-24T08:30:00Z",
        "2025-11-24t08:30:00.1z",
        "2025-11-24T08:30:00.123456789Z",
        "2025-11-24T08:30:00+05:30",
    ],
)
def test_every_rfc_3339_time_is_valid(when):
    assert events.decode(changed(time=when)).time == when


def changed(*removed: str, **fields) -> bytes:
    """Return EVENT encoded, with fields removed or changed. data={…} changes fields of data."""
    wire = json.loads(events.encode(EVENT))
    data = wire["data"] | fields.pop("data", {})
    wire |= {"data": data} | fields
    for name in removed:
        wire.pop(name, None)
        data.pop(name, None)
    return json.dumps(wire).encode()


MALFORMED = {
    "empty": b"",
    "blank": b"  ",
    "not UTF-8": b"\xff\xfe{}",
    "UTF-16": events.encode(EVENT).decode().encode("utf-16"),
    "NUL": b"\0",
    "not JSON": b"{'id': 1}",
    "cut": events.encode(EVENT)[:-1],
    "two": events.encode(EVENT) * 2,
    "deep": b"[" * 100_000,
    "deep object": b'{"a":' * 50_000 + b"1" + b"}" * 50_000,
    "huge number": b'{"id": ' + b"9" * 5000 + b"}",
    "huge": changed(data={"nota": "x" * MAX_BYTES}),
    "list": b"[]",
    "null": b"null",
    "text": b'"UsuarioCreado"',
    "number": b"1",
    "NaN": changed(nota=1).replace(b"1}", b"NaN}"),
    "Infinity": changed(nota=1).replace(b"1}", b"-Infinity}"),
    "specversion 2": changed(specversion="2.0"),
    "specversion number": changed(specversion=1.0),
    **{
        f"without {name}": changed(name)
        for name in ("specversion", "id", "source", "type", "data", "user_id", "nombre", "email")
    },
    **{
        f"{name} {value!r}": changed(**{name: value})
        for name in ("id", "source", "type", "time")
        for value in (1, True, [], {}, "", "\ud800", "a\nb", "\x1b[2J")
    },
    **{
        f"{name} {value!r}": changed(data={name: value})
        for name in ("user_id", "nombre", "email")
        for value in (
            None,
            1,
            False,
            [],
            {},
            "",
            " ",
            "x" * 300,
            "\ud800",
            "a\nb",
            "\x1b[2J",
            "\x9b2J",
            "a\u2028b",
        )
    },
    **{
        f"data {value!r}": events.encode(EVENT).split(b'"data"')[0] + b'"data":' + value + b"}"
        for value in (b"null", b"[]", b'"x"', b"1")
    },
    **{
        f"time {text}": changed(time=text)
        for text in (
            "ayer",
            "1764000000",
            "2025-13-01T00:00:00Z",
            "2025-11-24T25:00:00Z",
            "2025-11-24",
            "2025-11-24T08:30:00",
            "20251124T083000Z",
            "2025-W48-1T08:30:00Z",
            "2025-11-24 08:30",
            "２０２５-11-24T08:30:00Z",
            "0000-11-24T08:30:00Z",
            "9999-11-24T08:30:00Z",
        )
    },
    "user_id no UUID": changed(data={"user_id": "juan"}),
    **{
        f"email {text!r}": changed(data={"email": text})
        for text in (
            "juan",
            "@eco.com",
            "juan@",
            "juan@eco",
            "a@b@eco.com",
            "juan @eco.com",
            "juan@eco.com\r\nBcc: x@y.z",
            "josé@eco.com",
            "juan@-eco.com",
            "juan@eco..com",
            "a" * 65 + "@eco.com",
            "<juan@eco.com>",
            "a,b@eco.com",
        )
    },
}


@pytest.mark.parametrize("body", MALFORMED.values(), ids=[ascii(name) for name in MALFORMED])
def test_a_malformed_body_is_rejected_with_a_reason(body):
    with pytest.raises(MalformedEvent) as raised:
        events.decode(body)
    assert 5 < len(str(raised.value)) < 300
    str(raised.value).encode()  # printable, whatever the body contains


@pytest.mark.parametrize(
    "nombre, email",
    [
        ("", "a@eco.com"),
        ("  ", "a@eco.com"),
        ("x" * 201, "a@eco.com"),
        ("a\r\nb", "a@eco.com"),
        ("\x1b[31m", "a@eco.com"),
        ("\udce9", "a@eco.com"),
        ("Ana", ""),
        ("Ana", "ana"),
        ("Ana", "a@eco.com\n"),
        ("Ana", "a" * 60 + "@" + "b." * 120 + "com"),
    ],
)
def test_an_invalid_user_is_rejected_with_exit_code_65(nombre, email):
    with pytest.raises(InvalidUser) as raised:
        events.user_created(nombre, email)
    assert raised.value.exit_code == 65


def test_the_longest_name_and_any_alphabet_are_valid():
    for nombre in ("x" * 200, "محمد", "王小明", "O'Brien-Núñez", "👩‍👩‍👧"):
        event = events.user_created(nombre, "a+b@sub.eco-market.com")
        assert events.decode(events.encode(event)) == event
    assert events.decode(events.encode(EVENT._replace(nombre="a\u0301"))).nombre == "a\u0301"


@pytest.mark.parametrize("event_format", ["cloudevents", "flat"])
def test_an_event_with_more_data_is_still_a_tuple_of_eight(event_format):
    made = events.user_created("Ana", "ana@eco.com", event_format, telefono="555")
    event = events.decode(events.encode(made))
    assert len(event) == 8 and event == made == events.Event(*made)
    for same in (copy.deepcopy(event), pickle.loads(pickle.dumps(event)), event._replace(id="7")):
        assert events.decode(events.encode(same)).data["telefono"] == "555"
    assert event._replace(nombre="Eva").data["nombre"] == "Eva"
    assert events.Event(*made).data["email"] == "ana@eco.com"


def test_a_dict_in_place_of_the_format_is_the_data_of_the_event():
    paid = events.new_event("PagoAceptado", {"order_id": "7", "event_type": "x"}, total=5)
    expected = {"order_id": "7", "event_type": "x", "total": 5}
    assert events.decode(events.encode(paid)).data == expected
    assert events.user_created("Ana", "ana@eco.example", {"pais": "es"}).data["pais"] == "es"
    user = events.new_event("UsuarioCreado", {"nombre": "Ana", "email": "ana@eco.example"})
    assert user.nombre == "Ana"


def test_other_data_in_place_of_the_format_is_not_dropped_in_silence():
    with pytest.raises(TypeError, match="con su nombre"):
        events.new_event("PagoAceptado", ["7"])
    for no_format in "pedido-7", "Flat":
        with pytest.raises(ValueError, match="usa cloudevents, flat, course"):
            events.new_event("PagoAceptado", no_format)


def test_the_first_hour_of_year_1_east_of_greenwich_has_a_day():
    event = events.user_created("Ana", "ana@eco.example")
    assert event._replace(time="0001-01-01T00:00:00+01:00").day == "0001-01-01"


@pytest.mark.parametrize("event_type", ["UsuarioCreado", "PedidoCreado"])
@pytest.mark.parametrize("event_format, field", [("cloudevents", "time"), ("flat", "timestamp")])
@pytest.mark.parametrize(
    "unset",
    [
        "0001-01-01T00:00:00Z",
        "0001-01-01T00:00:00",
        "0001-01-01T00:00:00.0000000+01:00",
        "1969-12-31T23:59:59Z",
        "1970-01-01T00:30:00+01:00",
        -62135596800000,
        0,
    ],
)
def test_a_time_before_1970_counts_as_missing(event_type, event_format, field, unset):
    written = events.new_event(event_type, event_format, nombre="Ana", email="ana@eco.example")
    body = json.dumps(json.loads(events.encode(written)) | {field: unset}).encode()
    sent = pika.BasicProperties(timestamp=1792625400)
    event = events.decode(body, sent)
    event = event if event_type == "UsuarioCreado" else events.completed(event, sent)
    assert (event.time, event.lacks_zone) == ("2026-10-21T23:30:00.000Z", False)


def test_a_program_that_seeds_random_still_gets_a_new_id_for_each_event_and_user():
    ids, state = set(), random.getstate()
    for _ in range(200):
        random.seed(42)
        event = events.user_created("Ana", "ana@eco.example")
        ids |= {event.id, event.user_id}
    random.setstate(state)
    assert len(ids) == 400
