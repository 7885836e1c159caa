"""Flat JSON: what is read, which event it is, and what is written."""

import gzip
import json
from datetime import datetime

import pika
import pytest

from ecomarket import events, mail
from ecomarket.dead_letters import DeadLetter
from ecomarket.formats.fields import MalformedEvent
from ecomarket.formats.ids import id_of, prepare_copy
from ecomarket.formats.writing import SOURCE
from tests.support.kit import failed_headers
from tests.support.time_zones import JAPAN, MEXICO, in_zone

UUID = "01890a5d-ac96-774b-bcce-b302099a8057"
LOYALTY = "loyalty_consumer_simple.py"
ANA = {"nombre": "Ana Peña", "email": "ana@eco.com"}
TYPED = {"event_type": "UsuarioCreado", **ANA}
FULL = TYPED | {"event_id": "A-1", "user_id": UUID, "timestamp": "2026-10-21T23:30:00.123456"}


def read(fields: dict, **properties) -> events.Event:
    return events.decode(json.dumps(fields).encode(), pika.BasicProperties(**properties))


@pytest.mark.parametrize("fields", [FULL, TYPED | {"id": UUID}, ANA | {"user_id": UUID}])
def test_each_of_the_three_forms_is_a_user_created(fields):
    event = read(fields)
    assert (event.type, event.user_id) == ("UsuarioCreado", UUID)
    assert (event.nombre, event.email) == ("Ana Peña", "ana@eco.com")
    compressed = gzip.compress(json.dumps(fields).encode())
    assert id_of(compressed, pika.BasicProperties()) == event.id


@pytest.mark.parametrize(
    "names",
    [
        "event_type name email event_id user_id timestamp",
        "eventType name email eventId userId timestamp",
        "EventType Name Email EventId UserId Timestamp",
        "EventType Nombre Email EventID UserID TimeStamp",
        "event-type nombre email event-id user-id timestamp",
    ],
)
def test_fields_are_read_however_a_language_spells_them(names):
    spelled = dict(zip(names.split(), FULL.values(), strict=True))
    assert read(spelled) == read(FULL) == read(spelled | FULL)
    assert id_of(json.dumps(spelled).encode(), pika.BasicProperties()) == "A-1"


def test_one_uuid_under_two_spellings_agrees_however_it_is_written():
    assert read(FULL | {"UserId": UUID.upper().replace("-", "")}) == read(FULL)


def test_an_unreadable_time_under_another_spelling_is_ignored():
    event = read(TYPED | {"id": 7, "Timestamp": "26/12/2026"}, timestamp=1792625400)
    assert event.time == "2026-10-21T23:30:00.000Z"


def test_an_empty_spelling_does_not_disagree_with_another():
    assert read(FULL | {"EventId": None, "name": ""}) == read(FULL)


@pytest.mark.parametrize("no_name", [{}, {"name": None}, {"nombre": ""}])
def test_without_a_name_the_address_takes_its_place(no_name):
    assert read({"user_id": 1, "email": "uno@eco.com"} | no_name).nombre == "uno@eco.com"


def test_the_longest_address_also_does_for_a_name():
    email = f"{'a' * 64}@{'b' * 63}.{'c' * 63}.{'d' * 61}"
    assert read({"user_id": 1, "email": email}).email == email


def test_the_id_is_event_id_else_message_id_else_derived_from_the_user():
    assert read(FULL, message_id="m-1").id == "A-1"
    for missing in (None, ""):
        assert read(FULL | {"event_id": missing}, message_id="m-1").id == "m-1"
    assert read(TYPED | {"id": 7}).id == "18089ed2-850d-59ff-b3ec-4dd0f00a1cf1"  # Ledgers hold it.


@pytest.mark.parametrize(
    "one, other",
    [
        (TYPED | {"id": 7}, ANA | {"user_id": "7"}),
        (TYPED | {"id": UUID}, TYPED | {"id": UUID.upper().replace("-", "")}),
        (TYPED | {"id": 7, "timestamp": 1}, TYPED | {"id": 7, "timestamp": 2}),
        (FULL | {"event_id": 7}, FULL | {"event_id": "7"}),
    ],
)
def test_an_event_written_in_two_ways_is_one_event_of_one_user(one, other):
    assert (read(one).key, read(one).user_id) == (read(other).key, read(other).user_id)


def test_different_users_with_one_name_and_address_are_different_events():
    ids = [0, 1, -1, "01", "a", "A", " a", 10**30, 10**30 + 1, UUID]
    found = [read(ANA | {"user_id": user_id}) for user_id in ids]
    assert len({event.key for event in found}) == len({event.user_id for event in found}) == 10


def test_an_event_id_is_not_taken_for_the_id_of_a_user_or_of_a_cloudevent():
    cloudevent = events.user_created("Ana", "ana@eco.com")._replace(id="7")
    assert len({read(FULL | {"event_id": 7}).key, read(TYPED | {"id": 7}).key, cloudevent.key}) == 3


@pytest.mark.parametrize(
    "timestamp, in_mexico, in_japan",
    [
        ("2026-10-21T23:30:00.123456", "2026-10-21", "2026-10-21"),
        ("2026-10-21 23:30:00", "2026-10-21", "2026-10-21"),
        ("2026-10-21T00:30:00", "2026-10-21", "2026-10-21"),
        ("2026-10-21T00:30:00Z", "2026-10-20", "2026-10-21"),
        ("2026-10-21T23:30:00-05:00", "2026-10-21", "2026-10-22"),
        (1792625400.5, "2026-10-21", "2026-10-22"),
        (1792625400500, "2026-10-21", "2026-10-22"),
    ],
)
def test_the_day_is_local_but_a_timestamp_without_a_zone_keeps_its_own(
    timestamp, in_mexico, in_japan
):
    event = read(FULL | {"timestamp": timestamp})
    order = read(FULL | {"timestamp": timestamp, "event_type": "PedidoCreado"})
    for zone, day in (MEXICO, in_mexico), (JAPAN, in_japan):
        with in_zone(zone):
            assert event.day == event._replace(nombre="Eva").day == day
            assert events.completed(order, pika.BasicProperties()).day == day


@pytest.mark.parametrize("event_format", ["cloudevents", "flat", "course"])
def test_an_evening_sign_up_of_the_kit_is_of_that_day_in_each_format(event_format):
    made = events.user_created("Ana", "ana@eco.com", event_format)
    body = events.encode(made._replace(time="2026-03-03T01:30:00.000Z"))
    *_, of_outbox = events.as_message(made.id, body)
    with in_zone(MEXICO):
        for properties in events.properties(made, 2), pika.BasicProperties(**of_outbox):
            assert events.decode(body, properties).day == "2026-03-02"


def test_the_date_of_an_e_mail_claims_no_zone_that_its_event_lacks():
    message = mail.message_for(read(FULL), lambda _: ("Hola", "Hola"), mail.SENDER)
    assert b"Date: Wed, 21 Oct 2026 23:30:00 -0000" in message


@pytest.mark.parametrize("kind", ["usuario_creado", "usuariocreado", "USUARIO.CREADO"])
def test_capitals_and_separators_make_no_other_type_and_no_other_event(kind):
    assert read(FULL | {"event_type": kind}) == read(FULL)
    user = ANA | {"user_id": 7}
    expected = read(user)
    for event in (
        read(user | {"event_type": kind}),
        read(user | {"event_name": kind}),
        read(user | {"type": kind}),
        read(user, type=kind),
    ):
        assert (event.type, event.key) == ("UsuarioCreado", expected.key)


@pytest.mark.parametrize(
    "label",
    [
        "event_name",
        "eventName",
        "event-kind",
        "event.type",
        "type",
        "@type",
        "kind",
        "action",
        "operation",
        "op",
        "messageType",
        "routing_key",
        "detail-type",
        "evento",
        "tipo",
        "tipo_evento",
        "tipoDeEvento",
        "nombre_del_evento",
        "acción",
        "operacion",
        "suceso",
        "typeName",
        "event_type_name",
    ],
)
def test_a_type_under_another_label_is_a_dead_letter_that_names_it(label):
    user = ANA | {"user_id": 7}
    for fields, headers in (
        (user | {label: "baja"}, None),
        (user | {"metadata": {label: "baja"}}, None),
        (user, {label: "baja"}),
    ):
        with pytest.raises(MalformedEvent, match=f'"{label}" es "baja", y sin event_type'):
            read(fields, headers=headers)
    assert read(FULL | {label: "premium"}, headers={label: "premium"}) == read(FULL)


@pytest.mark.parametrize(
    "more",
    [
        {"name": "user.deleted"},
        {"estado": "Eliminado"},
        {"subject": "ecomarket.user.deactivated.v1"},
        {"verb": "delete"},
        {"Status": "disabled"},
        {"user_account_status": "deleted"},
        {"account": "disabled"},
        {"estado_de_la_cuenta_del_usuario": "eliminada"},
        {"metadata": {"state": "dado de baja"}},
        {"newsletter": "user.disabled"},
        {"asunto": "baja_de_usuario"},
        {"deleted": True},
        {"context": {"event": "UserDeleted"}},
    ],
)
def test_a_deletion_is_no_sign_up_under_any_label(more):
    with pytest.raises(MalformedEvent, match="no se sabe si el evento es un alta"):
        read({"user_id": 7, "email": "ana@eco.com"} | more)


def test_a_deletion_is_no_sign_up_under_any_header():
    with pytest.raises(MalformedEvent, match='la cabecera "__TypeId__"'):
        read(ANA | {"user_id": 7}, headers={"__TypeId__": "com.eco.UserDeleted"})


@pytest.mark.parametrize(
    "value", ["disabled", "Desactivado", "eliminada", "dado de baja", "updated"]
)
def test_an_option_that_is_turned_off_leaves_it_a_sign_up(value):
    option = {"newsletter": value, "newsletter_status": value}
    assert read(ANA | {"user_id": 7} | option, headers=option).type == "UsuarioCreado"


@pytest.mark.parametrize("key", ["user.deleted", "eco.usuario.actualizado.v1", "deleted"])
def test_a_deletion_in_the_routing_key_is_no_sign_up_unless_event_type_says_so(key):
    with pytest.raises(MalformedEvent, match=f'la clave de enrutamiento es "{key}"'):
        events.decode(json.dumps(ANA | {"user_id": 7}).encode(), None, key)
    assert events.decode(json.dumps(FULL).encode(), None, key) == read(FULL)


@pytest.mark.parametrize("key", ["user.created", "altas", "email_queue", b"\xff"])
def test_another_routing_key_leaves_it_a_sign_up(key):
    event = events.decode(json.dumps(ANA | {"user_id": 7}).encode(), None, key)
    assert event.type == "UsuarioCreado"


def test_a_deletion_in_the_routing_key_stays_a_dead_letter_after_a_replay(kit):
    kit.declare()
    with kit.channel() as channel:
        channel.confirm_delivery()
        for user_id, key in enumerate(["user.deleted", "user.created"]):
            channel.basic_publish("user_events", key, json.dumps(ANA | {"user_id": user_id}))
    kit.call_ok(LOYALTY, "--limit", "2")
    assert "evento inválido" in kit.call_ok("dead_letter_consumer.py", "--limit", "1").stdout
    kit.call_ok("dead_letter_consumer.py", "--replay")
    assert '"user.deleted"' in kit.call_ok(LOYALTY, "--limit", "1").stdout
    assert (kit.report(LOYALTY)["points"], kit.depth("dead_letter_queue")) == (100, 1)


@pytest.mark.parametrize(
    "key, properties, cause",
    [
        ("user.deleted", {}, "la clave de enrutamiento"),
        ("", {"headers": {"event": "user.deleted"}}, "la cabecera"),
        ("", {"type": "user.deleted"}, "la propiedad"),
    ],
)
def test_a_file_with_a_deletion_outside_its_body_is_replayed_only_once_it_has_a_type(
    kit, tmp_path, key, properties, cause
):
    kit.declare()
    with kit.channel() as channel:
        channel.confirm_delivery()
        body = json.dumps(ANA | {"user_id": 7})
        channel.basic_publish("user_events", key, body, pika.BasicProperties(**properties))
    kit.call_ok(LOYALTY, "--limit", "1")
    file = tmp_path / "dead.jsonl"
    kit.call_ok("dead_letter_consumer.py", "--export", str(file))
    replay = "dead_letter_consumer.py", "--replay", "--from", str(file)
    line = json.loads(file.read_bytes())
    for edit in ({}, {"nombre": "Ana María"}):
        file.write_text(json.dumps(line | {"body_json": line["body_json"] | edit}))
        refused = kit.call(*replay)
        assert refused.returncode == 65 and f"no vale: {cause}" in refused.stderr
        assert (kit.depth("loyalty_queue"), kit.depth("dead_letter_queue")) == (0, 1)

    file.write_text(json.dumps(line | {"body_json": line["body_json"] | TYPED}))
    kit.call_ok(*replay)
    kit.call_ok(LOYALTY, "--limit", "1")
    assert (kit.report(LOYALTY)["points"], kit.depth("dead_letter_queue")) == (100, 0)


@pytest.mark.parametrize(
    "fields, message_id, edit, code",
    [
        ({"event_type": "Pago", "event_id": "A-1"}, "made by the client", {}, 0),
        ({"event_type": "Pago", "event_id": "A-1", "id": 7}, "A-1", {"total": 5}, 0),
        ({"event_type": "Pago"}, "A-1", {"total": 5}, 0),
        (ANA | {"user_id": 7, "estado": "eliminado"}, "A-1", {"event_type": "Baja"}, 0),
        ({"event_type": "Pago", "event_id": "A-1"}, "A-1", {"event_id": "A-2"}, 65),
        (FULL, "A-1", {"event_type": "Pago", "event_id": "A-2"}, 65),
        (FULL | {"email": "ana"}, "A-1", {"event_type": "Pago", "event_id": "A-2"}, 65),
        ({"event_type": "Pago"}, "A-1", {"event_id": "A-2"}, 65),
        ({"event_type": "Pago", "event_id": "A-1"}, "made by the client", {"event_id": "A-2"}, 65),
        ({"event_type": "Pago"}, "sin-id-1", {"event_id": "A-2"}, 0),
    ],
)
def test_a_line_of_another_type_is_refused_for_its_id_only_if_that_was_changed(
    kit, tmp_path, fields, message_id, edit, code
):
    kit.declare()
    headers = failed_headers(None, OSError("sin red"), None, "loyalty")
    properties = pika.BasicProperties(message_id=message_id, headers=headers)
    kit.publish(json.dumps(fields).encode(), queue="dead_letter_queue", properties=properties)
    file = tmp_path / "dead.jsonl"
    kit.call_ok("dead_letter_consumer.py", "--export", str(file))
    file.write_text(json.dumps(json.loads(file.read_bytes()) | {"body_json": fields | edit}))
    result = kit.call("dead_letter_consumer.py", "--replay", "--from", str(file))
    assert (result.returncode, "no se cambia" in result.stderr) == (code, code == 65)
    sent = [json.loads(body) for _, body in kit.messages("loyalty_queue")]
    assert sent == ([] if code else [fields | edit])


def test_a_body_that_was_no_json_can_become_a_flat_event_of_another_type(kit, tmp_path):
    kit.declare()
    kit.publish(b"{oops")
    kit.call_ok(LOYALTY, "--limit", "1")
    file = tmp_path / "dead.jsonl"
    kit.call_ok("dead_letter_consumer.py", "--export", str(file))
    body = '{"event_type": "Pago", "event_id": "A-1"}'
    file.write_text(json.dumps(json.loads(file.read_bytes()) | {"body": body}))
    kit.call_ok("dead_letter_consumer.py", "--replay", "--from", str(file))
    assert [sent for _, sent in kit.messages("loyalty_queue")] == [body.encode()]


def test_a_user_id_that_two_people_share_can_be_corrected_in_a_file(kit, tmp_path):
    kit.declare()
    for user in ANA, {"nombre": "Leo", "email": "leo@eco.com"}:
        kit.publish(json.dumps(user | {"user_id": 1}).encode())
    kit.call_ok(LOYALTY, "--limit", "2")
    file = tmp_path / "dead.jsonl"
    kit.call_ok("dead_letter_consumer.py", "--export", str(file))
    line = json.loads(file.read_bytes())
    line["body_json"]["user_id"] = 2
    file.write_text(json.dumps(line))
    kit.call_ok("dead_letter_consumer.py", "--replay", "--from", str(file))
    kit.call_ok(LOYALTY, "--limit", "1")
    assert kit.report(LOYALTY) == {"accounts": 2, "points": 200}


def test_fields_that_describe_the_user_leave_it_a_sign_up():
    more = {"user_type": "premium", "tipo_documento": "DNI", "status": "active", "mensaje": "Hola"}
    more |= {"deleted": False, "prioridad": "baja", "updated": "2026-01-31"}
    failed = {"x-error-type": "OSError", "x-source-queue": "email_queue", "x-routing-key": "altas"}
    failed |= {"__TypeId__": "java.util.HashMap", "eventType": b"UsuarioCreado"}
    assert read(ANA | {"user_id": 7} | more, headers=failed).type == "UsuarioCreado"


def test_an_event_in_doubt_keeps_its_id_when_it_is_mended():
    fields = ANA | {"user_id": 7, "event_id": "A-1", "tipo": "premium"}
    in_doubt = DeadLetter(pika.BasicProperties(message_id="m-1"), json.dumps(fields).encode())
    assert in_doubt.id == read(fields | TYPED, message_id="m-1").id


def test_an_event_of_another_type_is_no_user_created_whatever_its_fields():
    assert read({"event_type": "PedidoCreado", "timestamp": []}).type == "PedidoCreado"
    assert read({"EventType": "PedidoCreado", "EventId": 1, "event_id": 2}).type == "PedidoCreado"
    assert read(ANA | {"user_id": 7, "eventType": "UsuarioBorrado"}).type == "UsuarioBorrado"


@pytest.mark.parametrize("kind", ["UsuarioBorrado", "user.created"])
def test_a_bare_user_under_another_message_type_is_a_dead_letter_and_is_not_skipped(kind):
    with pytest.raises(MalformedEvent):
        read(ANA | {"user_id": 7}, type=kind)


@pytest.mark.parametrize(
    "fields, words",
    [
        (ANA, "no trae ningún id"),
        (TYPED | {"id": None, "user_id": ""}, "no trae ningún id"),
        (TYPED | {"event_id": "A-1"}, "falta el id del usuario"),
        (TYPED | {"event_id": "A-1", "empresa": {"id": 3}}, "falta el id del usuario"),
        ({"event_type": "UsuarioCreado", "data": {"user_id": 7}}, 'están dentro de "data"'),
        ({"event_type": "UsuarioCreado", "data": {"user": ANA}}, 'están dentro de "data"'),
        ({"event_type": "UsuarioCreado", "user_id": 7, "data": {"referrer": ANA}}, "falta email"),
        ({"eventType": "UsuarioCreado", "eventId": 1, "payload": FULL}, 'dentro de "payload"'),
        ({"event_type": "UsuarioCreado", "app": {"name": "web"}, "user": ANA}, 'dentro de "user"'),
        ({"event_type": "UsuarioCreado", "email": None, "data": ANA}, 'dentro de "data"'),
        ({"event_type": "UsuarioCreado", "id": 7, "plan": {"name": "gratis"}}, "falta email"),
        ({"event_type": "UsuarioCreado", "user_id": 7, "referrer": ANA}, "falta email"),
        ({"event_type": "UsuarioCreado", "id": 7, "data": ANA}, 'están dentro de "data"'),
        (TYPED | {"id": True}, "id es true. Debe ser un texto o un número entero"),
        (FULL | {"user_id": 1.5}, "user_id es 1.5"),
        (FULL | {"user_id": " "}, 'user_id es " "'),
        (FULL | {"event_id": ["A"]}, "event_id es una lista"),
        (FULL | {"event_id": "a\nb"}, "event_id es "),
        (FULL | {"event_type": 7}, "event_type es 7"),
        (FULL | {"timestamp": "ayer"}, 'timestamp es "ayer"'),
        (FULL | {"timestamp": 1e300}, "timestamp es 1e+300"),
        (FULL | {"email": "ana@eco.com\r\nBcc: x@y.z"}, "La dirección de correo no vale"),
        ({"user_id": 7, "name": "Ana", "mail": "ana@eco.com"}, 'falta email (¿es "mail"?)'),
        ({"user_id": 7, "name": 0, "email": "ana@eco.com"}, "nombre es 0. El nombre no vale"),
        (FULL | {"event_type": None}, "falta event_type"),
        (FULL | {"eventId": "B-2"}, 'event_id es "A-1" y eventId es "B-2", pero son el mismo'),
        (FULL | {"UserId": 7}, "y UserId es 7"),
        (FULL | {"name": "Eva"}, 'nombre es "Ana Peña" y name es "Eva"'),
        (FULL | {"Email": "eva@eco.com"}, 'y Email es "eva@eco.com"'),
        (FULL | {"EventType": "UsuarioBorrado"}, 'y EventType es "UsuarioBorrado"'),
        (FULL | {"specversion": "1.0"}, "faltan id, source y type"),
        (FULL | {"specversion": None}, "faltan specversion"),
        (ANA | {"user_id": 7, "type": "UsuarioBorrado"}, '"type" es "UsuarioBorrado"'),
        (ANA | {"user_id": 7, "tipo": "UsuarioBorrado"}, '"tipo" es "UsuarioBorrado"'),
        (ANA | {"user_id": 7, "event": {"name": "baja"}}, '"event" es un objeto'),
        (ANA | {"user_id": 7, "type": "premium", "data": {}}, "faltan specversion"),
    ],
)
def test_a_refusal_says_what_is_wrong(fields, words):
    with pytest.raises(MalformedEvent) as refused:
        read(fields)
    assert words in str(refused.value)


def test_a_cloudevent_in_binary_mode_that_lacks_an_attribute_stays_malformed():
    with pytest.raises(MalformedEvent, match="faltan specversion, source y type"):
        read(ANA | {"user_id": UUID}, headers={"ce-id": "A-1"})


def test_the_flat_format_is_the_first_form_and_the_same_event_as_its_cloudevent():
    event = events.user_created("Zoë", "zoe@eco.com", "flat")
    written = json.loads(events.encode(event))
    assert datetime.fromisoformat(written.pop("timestamp")).tzinfo is None
    assert written == {
        "event_type": "UsuarioCreado",
        "event_id": event.id,
        "user_id": event.user_id,
        "nombre": "Zoë",
        "email": "zoe@eco.com",
    }
    assert events.decode(events.encode(event)) == event
    assert event.key == event._replace(source=SOURCE).key


def test_the_format_of_the_course_is_flat_and_has_the_user_in_id_too():
    event = events.user_created("Zoë", "zoe@eco.com", "course")
    written = json.loads(events.encode(event))
    assert written["id"] == written["user_id"] == event.user_id
    assert written["event_id"] == event.id
    assert events.decode(events.encode(event)) == event
    assert events.properties(event, 2).content_type == "application/json"


def test_a_dead_letter_without_any_id_does_not_take_the_one_made_up_for_its_replay():
    found = DeadLetter(pika.BasicProperties(), json.dumps(TYPED).encode())
    prepare_copy(found.body, found.properties)
    assert found.properties.message_id and found.id == ""
