"""users_service.py: what a request stores, what is published, and what is refused."""

import json
import socket
import sqlite3
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection

import pytest

from ecomarket import CONSUMERS, events
from terminal.urls import BrokerUrl
from tests.support.paths import ROOT
from tests.support.refusals import SECRET, assert_refused
from tests.support.signups import (
    JSON,
    JUAN,
    SERVICE,
    column,
    new_address,
    new_user,
    register,
    request,
    start_service,
    stored_users,
    waiting_events,
    without_broker,
)
from tests.support.waiting import WAIT_S
from tools.system.ports import free_port

pytestmark = [
    pytest.mark.any_broker,
    pytest.mark.windows(reason="Windows binds and resets sockets in its own way"),
]
QUEUE = "loyalty_queue"
POST = b"POST /users HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n"


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    """The Kit and the port of a service without a broker. All its events stay in its outbox."""
    with closing(without_broker(tmp_path_factory.mktemp("service"))) as kit:
        service = start_service(kit)
        yield kit, service.port
        assert service.interrupt() == 0 and service.err == []


@pytest.fixture
def offline(tmp_path):
    with closing(without_broker(tmp_path)) as kit:
        yield kit


@pytest.fixture
def accents():
    return json.dumps(new_user("Íñigo Peña"), ensure_ascii=False)


def connected(port: int) -> socket.socket:
    return socket.create_connection(("127.0.0.1", port), WAIT_S)


def assert_printed(kit, words: str) -> None:
    """Wait for a line of the shared service."""
    kit.started[0].wait_for(words)


def exchange(port: int, sent: bytes) -> tuple[int, dict]:
    """Send these very bytes, and return the status and the JSON of the answer."""
    with connected(port) as client, client.makefile("rb") as answers:
        client.sendall(sent)
        client.shutdown(socket.SHUT_WR)
        lines = answers.read().splitlines()
    return int(lines[0].split()[1]), json.loads(lines[-1])


def name_of(kit, answer: dict) -> str:
    """Return the name in the user's row, which must also be that in the event."""
    [stored] = column(
        kit, "users.db", f"SELECT nombre FROM users WHERE user_id = '{answer['user_id']}'"
    )
    [body] = column(
        kit, "users.db", f"SELECT body FROM outbox WHERE event_id = '{answer['event_id']}'"
    )
    assert events.decode(body).nombre == stored
    return stored


# ---------------------------------------------------------------- with a broker


def test_a_user_is_stored_and_the_event_reaches_every_queue(kit):
    service = start_service(kit)
    answer = register(service.port)
    short_id = answer["event_id"][-8:]
    service.wait_for(f"usuario guardado: Juan · id {short_id} · eventos en espera: 1")
    service.wait_for(f"confirmado por el broker · id {short_id}")
    for queue in CONSUMERS.values():
        [(properties, body)] = kit.messages(queue)
        event = events.decode(body, properties)
        assert {"user_id": event.user_id, "event_id": event.id} == answer
        assert (properties.message_id, properties.delivery_mode) == (event.id, 2)
        assert properties.content_type == "application/cloudevents+json"
    assert stored_users(kit) == {answer["user_id"]}
    health = request(service.port, "GET", "/health")
    assert health == (200, kit.report(SERVICE)) == (200, {"users": 1, "waiting": 0})
    assert service.interrupt() == 0 and service.out[-1] == "usuarios: 1, eventos en espera: 0."


def test_each_of_many_requests_at_once_is_a_user_with_one_event(kit):
    service = start_service(kit, "--json")
    with ThreadPoolExecutor(8) as pool:
        answers = list(pool.map(register, [service.port] * 40))
    service.wait_for('"confirmed"', count=40)
    assert stored_users(kit) == {answer["user_id"] for answer in answers}
    published = [properties.message_id for properties, _ in kit.messages(QUEUE)]
    assert sorted(published) == sorted({answer["event_id"] for answer in answers})
    outcomes = [json.loads(line)["outcome"] for line in service.out]
    assert sorted(outcomes) == ["confirmed"] * 40 + ["stored"] * 40


def test_events_wait_without_a_broker_and_leave_in_order_at_the_next_start(kit, offline):
    service = start_service(offline)
    service.wait_for("No hay broker")
    ids = [register(service.port)["event_id"] for _ in range(3)]
    assert request(service.port, "GET", "/health") == (200, {"users": 3, "waiting": 3})
    assert service.interrupt() == 0 and "confirmado" not in service.text()
    assert "eventos en espera: 3. Saldrán" in service.out[-1]

    service = start_service(kit)
    service.wait_for("usuarios: 3, eventos en espera: 3")
    service.wait_for("confirmado", count=3)
    assert [properties.message_id for properties, _ in kit.messages(QUEUE)] == ids


def test_an_event_finds_its_queues_also_after_they_were_deleted(kit):
    service = start_service(kit)
    register(service.port)
    service.wait_for("confirmado")
    with kit.channel() as channel:
        for queue in CONSUMERS.values():
            channel.queue_delete(queue)
    event_id = register(service.port)["event_id"]
    service.wait_for("confirmado", count=2)
    assert [properties.message_id for properties, _ in kit.messages(QUEUE)] == [event_id]
    assert "El exchange no tiene ninguna cola" in service.text()


def test_an_event_that_the_broker_does_not_take_is_not_called_confirmed(kit):
    vhost = BrokerUrl(kit.url).vhost
    read_only = {"configure": ".*", "read": ".*", "write": "_queue|^amq.default$"}
    kit.node.management.request("PUT", f"permissions/{vhost}/guest", read_only)
    service = start_service(kit)
    event_id = register(service.port)["event_id"]
    service.wait_for(f"El evento {event_id[-8:]} sigue en la bandeja de salida")
    assert "no tiene permiso" in service.text() and "confirmado" not in service.text()
    assert waiting_events(kit) == [event_id]


def test_with_event_format_flat_a_simple_consumer_finds_its_fields(kit):
    service = start_service(kit, EVENT_FORMAT="flat")
    answer = register(service.port, JUAN)
    service.wait_for("confirmado")
    [(properties, body)] = kit.messages(QUEUE)
    assert json.loads(body).items() > (answer | JUAN | {"event_type": "UsuarioCreado"}).items()
    assert properties.content_type == "application/json"


def test_a_wrong_password_ends_the_service_at_its_start(kit):
    wrong = kit.using(url=BrokerUrl(kit.url).with_login("guest", SECRET))
    assert_refused(wrong.call(SERVICE, "--port", "0"), 78, "no acepta el usuario o la contraseña")


# ---------------------------------------------------------------- requests


@pytest.mark.parametrize(
    "fields, name",
    [
        ({"name": "Ana"}, "Ana"),
        ({"Name": "Ana", "nombre": "Ana", "password": "not stored"}, "Ana"),
        ({}, None),
        ({"nombre": "007"}, "007"),
        ({"nombre": " Ana María\xa0\n", "name": "Ana María"}, "Ana María"),
        ({"nombre": "  "}, None),
        ({"nombre": "'); DROP TABLE users; -- 🎉"}, "'); DROP TABLE users; -- 🎉"),
    ],
)
@pytest.mark.heavy("windows", reason="it takes seconds under Wine")
def test_the_name_is_nombre_or_name_or_else_the_address(shared, fields, name):
    kit, port = shared
    email = new_address()
    assert name_of(kit, register(port, fields | {"email": email})) == (name or email)


@pytest.mark.heavy("windows", reason="it takes seconds under Wine")
def test_spaces_around_an_address_are_neither_stored_nor_published(shared):
    kit, port = shared
    assert name_of(kit, register(port, {"email": " eva@eco.com "})) == "eva@eco.com"
    assert "eva@eco.com" in column(kit, "users.db", "SELECT email FROM users")


@pytest.mark.parametrize("field", ["nombres", "Nonbre", "nombre ", "nmae", "userName", "full_name"])
def test_a_field_that_looks_like_a_misspelt_name_is_mentioned_and_not_used(shared, field):
    kit, port = shared
    email = new_address()
    answer = register(port, {field: "Ana", "email": email})
    assert f'"{field}"' in answer["warning"] and name_of(kit, answer) == email
    assert_printed(kit, f"aviso: {answer['warning']}")


@pytest.mark.parametrize("fields", [{"edad": 20}, {"password": "x"}, JUAN | {"username": "j"}])
def test_another_unknown_field_is_not_mentioned(shared, fields):
    assert "warning" not in register(shared[1], fields | {"email": new_address()})


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "latin-1", "utf-16"])
def test_accents_arrive_whole(shared, accents, encoding):
    kit, port = shared
    status, answer = request(port, "POST", "/users", accents.encode(encoding))
    assert status == 201 and name_of(kit, answer) == "Íñigo Peña"


def test_a_body_may_come_in_chunks(shared, accents):
    kit, port = shared
    chunks = iter([accents[:15].encode(), accents[15:].encode()])
    status, answer = request(port, "POST", "/users/?from=node", chunks)
    assert status == 201 and name_of(kit, answer) == "Íñigo Peña"


def test_powershell_5_is_told_to_continue_and_sends_latin_1(shared, accents):
    kit, port = shared
    body = accents.encode("latin-1")
    with connected(port) as client, client.makefile("rb") as answers:
        client.sendall(POST + b"Content-Length: %d\r\nExpect: 100-continue\r\n\r\n" % len(body))
        assert b" 100 " in answers.readline()
        client.sendall(body)
        answer = json.loads(answers.read().splitlines()[-1])
    assert name_of(kit, answer) == "Íñigo Peña"


def post(fields: object) -> tuple:
    return "POST", "/users", json.dumps(fields)


def body(text: str) -> tuple:
    return "POST", "/users", text.encode()


FORM = {"Content-Type": "application/x-www-form-urlencoded"}
REFUSED = {
    "no body": (("POST", "/users"), 400, "está vacío"),
    "a trailing comma": (body('{"email": "a@eco.com", }'), 400, "línea 1, columna 2"),
    "a comma in a list": (body('{"a": [1,\n]}'), 400, "error de sintaxis en la línea"),
    "a comment": (body('{\n  // yo\n"email": "a@eco.com"}'), 400, "línea 2, columna 3"),
    "no comma": (body('{"name": "a" "email": "a@eco.com"}'), 400, "línea 1, columna 14"),
    "no colon": (body('{"email" = "a@eco.com"}'), 400, "columna 10"),
    "no value": (body('{"email": }'), 400, "columna 11"),
    "no end": (body('{"email": "a@eco.com"'), 400, "columna 22"),
    "an open text": (body('{"email": "a@eco.com}'), 400, "columna 11"),
    "two objects": (body("{}{}"), 400, "columna 3"),
    "a dict of Python": (body(str(JUAN)), 400, "columna 2"),
    "True": (body('{"a": True}'), 400, "columna 7"),
    "curly quotes": (body("{“email”: 1}"), 400, "columna 2"),
    "escaped quotes": (body(r"{\"email\": 1}"), 400, "columna 2"),
    "a path of Windows": (body(r'{"a": "C:\Datos"}'), 400, "columna 10"),
    "a line break": (body('{"a": "b\n"}'), 400, "columna 9"),
    "an invisible space": (body('{"a":\xa01}'), 400, "columna 6"),
    "cmd.exe": (body("'{nombre:"), 400, "cmd.exe y PowerShell"),
    "JSON in a text": (post(json.dumps(JUAN)), 400, "es un texto"),
    "the fields of a form": (body("email=ana%40eco.com"), 400, "línea 1, columna 1"),
    "no stringify": (body("[object Object]"), 400, "columna 2"),
    "a hashtable": (body("System.Collections.Hashtable"), 400, "columna 1"),
    "no quotes": (("POST", "/users", "{email: juan@eco.com}"), 400, "cmd.exe y PowerShell"),
    "a list": (post([JUAN]), 400, "es una lista"),
    "too deep": (("POST", "/users", "[" * 60_000), 400, "no es un objeto JSON"),
    "no text": (("POST", "/users", b'{"email": "\x81"}'), 400, "su byte 12 no es texto"),
    "a form": ((*post(JUAN), FORM), 415, "Content-Type: application/json"),
    "no type": ((*post(JUAN), {}), 415, "Content-Type: application/json"),
    "a wrong length": (("POST", "/users", "{}", JSON | {"Content-Length": "-1"}), 400, "Length"),
    "no address": (post({"nombre": "Juan"}), 422, "Falta la dirección de correo"),
    "a misspelt address": (post({"emial": "a@eco.com"}), 422, 'cambia el campo "emial" por'),
    "a space in an address": (post({"email": "a b@eco.com"}), 422, "correo no vale"),
    "a wrong address": (post({"email": "juan"}), 422, "La dirección de correo no vale"),
    "a number for an address": (post({"email": 7}), 422, "La dirección de correo no vale"),
    "a list for a name": (post(JUAN | {"nombre": ["Juan"]}), 422, "El nombre no vale"),
    "an escape code": (post(JUAN | {"nombre": "\x1b[2J"}), 422, "El nombre no vale"),
    "half a character": (post(JUAN | {"nombre": "\ud800", "name": "\udfff"}), 422, "mismo campo"),
    "two names": (post(JUAN | {"name": "Eva"}), 422, "son el mismo campo"),
    "over 64 kB": (post(JUAN | {"more": "x" * 64_000}), 413, "más de 64 kB"),
    "far over 64 kB": (post(JUAN | {"more": "x" * 5_000_000}), 413, "más de 64 kB"),
    "over 64 kB in chunks": (("POST", "/users", [b" " * 40_000] * 2), 413, "más de 64 kB"),
    "another path": (("POST", "/usuarios", json.dumps(JUAN)), 404, "usa POST /users o GET /health"),
    "a line end in the path": (("POST", "/users%0A?clave=x"), 404, 'la ruta "/users%0A":'),
    "a long path": (("GET", "/" + "x" * 70_000), 414, "demasiado larga"),
    "a browser": (("GET", "/users"), 405, "usa POST /users"),
    "another method": (("PUT", "/users", json.dumps(JUAN)), 405, "usa POST /users"),
    "an unknown method": (("BREW", "/users"), 400, "no se entiende"),
}


@pytest.mark.parametrize("sent, status, words", REFUSED.values(), ids=REFUSED)
def test_bad_input_gets_one_sentence_which_is_also_printed_and_stores_nothing(
    shared, sent, status, words
):
    kit, port = shared
    before = stored_users(kit), waiting_events(kit)
    found, answer = request(port, *sent)
    assert (found, list(answer)) == (status, ["error"])
    assert words in answer["error"] and answer["error"].endswith(".")
    assert (stored_users(kit), waiting_events(kit)) == before
    assert_printed(kit, f"petición rechazada ({status}): {answer['error']}")


def test_a_body_that_has_its_quotes_is_not_blamed_on_the_terminal(shared):
    for text in '{"email": }', str(JUAN):
        assert "PowerShell" not in request(shared[1], *body(text))[1]["error"]


def test_a_refusal_shows_no_password_of_the_request(shared):
    _, port = shared
    for sent in body(f'{{"password": {SECRET}}}'), ("GET", f"http://a:{SECRET}@b/c?d={SECRET}"):
        assert SECRET not in request(port, *sent)[1]["error"]


ADDRESS = new_address()  # Each has the same length.
BODY = json.dumps(JUAN | {"email": ADDRESS}).encode()
LENGTH = b"Content-Length: %d\r\n" % len(BODY)
CHUNKED = b"Transfer-Encoding: chunked\r\n"
CHUNK = b"%x\r\n%s\r\n" % (len(BODY), BODY)
WHOLE = POST + LENGTH + b"\r\n" + BODY
WELL_FORMED = {
    "a whole URL": WHOLE.replace(b"/users", b"http://localhost:8000/users?a=b"),
    "an encoded letter": WHOLE.replace(b"/users", b"/%75sers"),
    "the same length twice": POST + LENGTH + LENGTH + b"\r\n" + BODY,
    "bytes after the body": WHOLE + b"\r\n" * 50_000,
    "chunks and a length": POST + CHUNKED + b"Content-Length: 2\r\n\r\n" + CHUNK + b"0\r\n\r\n",
    "a trailer": POST + CHUNKED + b"\r\n" + CHUNK + b"0;a=b\r\nA: b\r\nC: d\r\n\r\n",
}
MALFORMED = {
    "no host": (WHOLE.replace(b"Host: localhost\r\n", b""), 400, "cabecera Host"),
    "two hosts": (WHOLE.replace(b"Host: ", b"Host: a\r\nHost: "), 400, "cabecera Host"),
    "a space in the path": (WHOLE.replace(b"/users", b"/mis users"), 400, "un espacio"),
    "two lengths": (POST + LENGTH + b"Content-Length: 2\r\n\r\n" + BODY, 400, "un solo número"),
    "a length with a sign": (WHOLE.replace(b"Length: ", b"Length: +"), 400, "un solo número"),
    "no length": (POST + b"\r\n" + BODY, 400, "falta su Content-Length"),
    "too short a length": (POST + b"Content-Length: 17\r\n\r\n" + BODY, 400, "columna"),
    "gzip": (POST + b"Transfer-Encoding: gzip\r\n" + LENGTH + b"\r\n" + BODY, 400, '"gzip"'),
    "gzip in chunks": (POST + b"Transfer-Encoding: gzip, chunked\r\n\r\n", 501, '"gzip, chunked"'),
    "no last chunk": (POST + CHUNKED + b"\r\n" + CHUNK, 400, "chunks"),
    "no end after it": (POST + CHUNKED + b"\r\n" + CHUNK + b"0\r\n", 400, "chunks"),
    "a size with 0x": (POST + CHUNKED + b"\r\n0x" + CHUNK + b"0\r\n\r\n", 400, "chunks"),
    "a long chunk": (POST + CHUNKED + b"\r\n" + CHUNK[:-2] + b"xx0\r\n\r\n", 400, "chunks"),
}


@pytest.mark.parametrize("sent", WELL_FORMED.values(), ids=WELL_FORMED)
def test_what_rfc_9112_allows_is_read(shared, sent):
    kit, port = shared
    status, answer = exchange(port, sent.replace(ADDRESS.encode(), new_address().encode()))
    assert (status, list(answer)) == (201, ["user_id", "event_id"])
    assert name_of(kit, answer) == "Juan"


@pytest.mark.parametrize("sent, status, words", MALFORMED.values(), ids=MALFORMED)
def test_a_target_or_a_length_that_rfc_9112_forbids_stores_nothing(shared, sent, status, words):
    kit, port = shared
    before = stored_users(kit)
    answered, answer = exchange(port, sent)
    assert answered == status and words in answer["error"]
    assert stored_users(kit) == before


def test_a_body_that_is_cut_short_stores_nothing(shared):
    kit, port = shared
    before = stored_users(kit)
    with connected(port) as client, client.makefile("rb") as answers:
        client.sendall(POST + b"Content-Length: 500\r\n\r\n" + json.dumps(JUAN).encode())
        client.shutdown(socket.SHUT_WR)
        assert b" 400 " in answers.readline()
    assert stored_users(kit) == before


WITHOUT_TIMEOUT = """
import users_service
from ecomarket.web._handler import Handler
Handler.timeout = None
users_service.cli.run(users_service.main)
"""


@pytest.mark.heavy("windows", reason="it takes seconds under Wine")
def test_clients_that_send_nothing_hold_up_neither_a_request_nor_the_stop(offline, tmp_path):
    script = tmp_path / "without_timeout.py"
    script.write_text(WITHOUT_TIMEOUT)
    service = start_service(offline, script=script, PYTHONPATH=str(ROOT))
    with ExitStack() as stack:
        silent = [stack.enter_context(connected(service.port)) for _ in range(20)]
        silent[0].sendall(POST + b"Content-Length: 500\r\n\r\n")
        register(service.port)
        assert service.interrupt() == 0
        with suppress(ConnectionResetError):
            assert silent[0].recv(1) == b""


# ---------------------------------------------------------------- the same address again


@pytest.mark.parametrize("spelt", [str, str.upper, " {} ".format], ids=["same", "upper", "spaces"])
def test_an_address_that_is_registered_gets_409_and_stores_nothing(shared, spelt):
    kit, port = shared
    email = new_address()
    register(port, {"email": email})
    before = stored_users(kit), waiting_events(kit)
    status, answer = request(port, *post({"nombre": "Eva", "email": spelt(email)}))
    assert status == 409 and "usa otro correo" in answer["error"]
    assert (stored_users(kit), waiting_events(kit)) == before
    assert request(port, "GET", "/health")[1] == {
        "users": len(before[0]),
        "waiting": len(before[1]),
    }
    assert_printed(kit, f"petición rechazada (409): {answer['error']}")


@pytest.mark.heavy("windows", reason="it takes seconds under Wine")
def test_of_equal_requests_that_race_in_two_services_one_is_a_user_with_one_event(offline):
    ports = [start_service(offline).port for _ in range(2)]  # on one file
    with ThreadPoolExecutor(8) as pool:
        for _ in range(5):
            sent = post(new_user())
            answers = [pool.submit(request, port, *sent) for port in ports * 4]
            assert sorted(answer.result()[0] for answer in answers) == [201] + [409] * 7
    assert len(stored_users(offline)) == len(waiting_events(offline)) == 5


def test_the_address_of_a_deleted_user_can_be_registered_again(shared):
    kit, port = shared
    user = new_user()
    user_id = register(port, user)["user_id"]
    with closing(sqlite3.connect(kit.state / "users.db", timeout=WAIT_S)) as db, db:
        db.execute("DELETE FROM users WHERE user_id = ?", [user_id])
    assert register(port, user)["user_id"] in stored_users(kit)


# ---------------------------------------------------------------- Idempotency-Key


def with_key(port: int, key: str, text: str = json.dumps(JUAN)) -> tuple[int, dict]:
    return request(port, "POST", "/users", text, JSON | {"Idempotency-Key": key})


@pytest.mark.heavy("windows", reason="it takes seconds under Wine")
def test_requests_with_one_key_at_once_all_get_the_first_answer_also_after_a_kill(offline):
    services = start_service(offline), start_service(offline)  # on one file
    with ThreadPoolExecutor(8) as pool:
        answers = list(pool.map(with_key, [each.port for each in services] * 8, ["k"] * 16))
    status, first = answers[0]
    assert status == 201 and answers == [answers[0]] * 16
    for service in services:
        service.kill()
    service = start_service(offline)
    other_layout = '{"email":"juan@eco.com","nombre":"Juan"}'
    assert with_key(service.port, '"k"', other_layout) == (201, first)
    service.wait_for(f"petición repetida: no se guarda otro usuario · id {first['event_id'][-8:]}")
    assert "guardado" not in service.text()
    assert stored_users(offline) == {first["user_id"]}
    assert waiting_events(offline) == [first["event_id"]]
    assert request(service.port, "GET", "/health") == (200, {"users": 1, "waiting": 1})


@pytest.mark.parametrize("change", [{"nombre": "Eva"}, {"edad": 20}], ids=["nombre", "edad"])
def test_a_key_with_another_body_is_refused_and_keeps_its_first_answer(shared, change):
    kit, port = shared
    key = f"key of {[*change]}"
    user = new_user()
    first = with_key(port, key, json.dumps(user))
    before = stored_users(kit), waiting_events(kit)
    status, answer = with_key(port, key, json.dumps(user | change))
    assert status == 422 and "otro cuerpo" in answer["error"]
    assert first[0] == 201 and with_key(port, key, json.dumps(user)) == first
    assert (stored_users(kit), waiting_events(kit)) == before


def test_a_refused_request_does_not_use_up_its_key_and_another_key_is_another_user(shared):
    _, port = shared
    assert with_key(port, "a", '{"email": "juan"}')[0] == 422
    first, second = (with_key(port, key, json.dumps(new_user()))[1] for key in "aA")
    assert first["user_id"] != second["user_id"]


def test_a_new_key_does_not_register_an_address_again_and_is_not_used_up(shared):
    _, port = shared
    user = json.dumps(new_user())
    assert [with_key(port, key, user)[0] for key in "bccb"] == [201, 409, 409, 201]
    assert with_key(port, "c", json.dumps(new_user()))[0] == 201


def test_an_empty_key_is_no_key_and_the_answer_says_so(shared):
    (_, first), (_, second) = (with_key(shared[1], "", json.dumps(new_user())) for _ in range(2))
    assert first["user_id"] != second["user_id"] and "está vacía" in second["warning"]


# ---------------------------------------------------------------- its file and its port


def test_a_user_whose_event_cannot_be_stored_is_not_stored(offline):
    service = start_service(offline)
    with closing(sqlite3.connect(offline.state / "users.db")) as db:
        db.execute("CREATE TRIGGER no BEFORE INSERT ON outbox BEGIN SELECT raise(ABORT, 'no'); END")
    status, _ = request(service.port, *post(JUAN))
    service.wait_for("Falló una petición")
    assert status == 500 and stored_users(offline) == set() and "guardado" not in service.text()


def test_while_another_program_locks_the_file_a_request_fails_and_the_service_goes_on(offline):
    service = start_service(offline)
    with closing(sqlite3.connect(offline.state / "users.db")) as db:
        db.execute("BEGIN IMMEDIATE")
        assert request(service.port, *post(JUAN))[0] == 503
    service.wait_for("otro programa lo tiene bloqueado")
    assert {register(service.port)["user_id"]} == stored_users(offline)


@pytest.mark.parametrize("table", ["outbox (position, event_id, body)", "usuarios (id)"])
def test_the_users_db_of_another_program_is_left_as_it_is(offline, table):
    file = offline.state / "users.db"
    offline.state.mkdir()
    with closing(sqlite3.connect(file)) as db:
        db.execute(f"CREATE TABLE {table}")
    before = file.read_bytes()
    assert_refused(offline.call(SERVICE, "--port", "0"), 78, "no son las de este script")
    assert file.read_bytes() == before


def test_a_damaged_file_is_one_sentence(offline):
    offline.state.mkdir()
    (offline.state / "users.db").write_text("usuarios\n" * 100)
    assert_refused(offline.call(SERVICE, "--port", "0"), 78, "no es una base de datos")


def test_a_report_creates_no_file(offline):
    offline.state.mkdir()
    assert offline.report(SERVICE) == {"users": 0, "waiting": 0}
    assert list(offline.state.iterdir()) == []


def listening_on_ipv6() -> socket.socket:
    """Listen on a port that is also free on 127.0.0.1, and reserved for this process."""
    try:
        return socket.create_server(("::1", free_port()), family=socket.AF_INET6)
    except OSError:
        pytest.skip("this computer has no ::1")


def test_localhost_works_where_it_means_the_address_of_ipv6(shared):
    kit, port = shared
    listening_on_ipv6().close()
    with closing(HTTPConnection("::1", port, timeout=WAIT_S)) as http:
        http.request(*post(new_user()), JSON)
        assert name_of(kit, json.load(http.getresponse())) == "Juan"


def test_another_program_on_the_same_port_of_ipv6_is_mentioned(offline):
    with listening_on_ipv6() as other:
        service = start_service(offline, "--port", str(other.getsockname()[1]))
        service.wait_for("puede recibir lo que envíes a localhost")
        register(service.port)


def test_a_port_in_use_is_one_sentence(offline):
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = str(other.getsockname()[1])
        assert_refused(offline.call(SERVICE, "--port", port), 78, f"usa el puerto {port}", "--port")


@pytest.mark.parametrize("host, code", [("192.0.2.1", 78), ("ñ" * 100, 78), ("", 2)])
def test_a_host_that_is_not_this_computer_is_one_sentence(offline, host, code):
    assert_refused(offline.call(SERVICE, "--port", "0", "--host", host), code, "--host")


@pytest.mark.slow
@pytest.mark.not_on_windows("it has no SIGTERM")
def test_sigterm_ends_the_service_with_0_and_it_can_listen_on_its_port_again(offline):
    service = start_service(offline)
    register(service.port)
    service.process.terminate()
    assert service.end() == 0
    again = start_service(offline, "--port", str(service.port))
    assert request(again.port, "GET", "/health") == (200, {"users": 1, "waiting": 1})
