"""Which web pages may call users_service.py."""

import json
import threading
from contextlib import closing
from email.message import Message
from functools import partial
from http.client import HTTPConnection
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

import pytest

from ecomarket import web
from ecomarket.web._origins import check_caller
from tests.support.signups import (
    JSON,
    JUAN,
    new_user,
    request,
    start_service,
    stored_users,
    without_broker,
)
from tests.support.waiting import WAIT_S

pytestmark = pytest.mark.any_broker
FETCH = """async ([url, options]) => {
    try {
        const answer = await fetch(url, {method: "POST", ...options});
        return [answer.status, await answer.json()];
    } catch (error) {
        return [0, error.name];
    }
}"""
REGISTER = {"headers": JSON, "body": json.dumps(JUAN)}


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    with closing(without_broker(tmp_path_factory.mktemp("service"))) as kit:
        yield kit, start_service(kit)


@pytest.fixture
def site(tmp_path):
    """Serve a page as `python -m http.server` does, and yield its port."""
    (tmp_path / "index.html").write_text("<h1>Registro</h1>")
    handler = partial(SimpleHTTPRequestHandler, directory=tmp_path)
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server.server_port
        server.shutdown()


@pytest.fixture
def tab(browser):
    with closing(browser.new_page()) as opened:
        yield opened


def ask(port: int, method: str, origin: str) -> tuple[int, str | None]:
    """Return the status, and the origin that may read the answer."""
    with closing(HTTPConnection("127.0.0.1", port, timeout=WAIT_S)) as http:
        http.request(method, "/users", json.dumps(new_user()), JSON | {"Origin": origin})
        answer = http.getresponse()
        return answer.status, answer.headers["Access-Control-Allow-Origin"]


@pytest.mark.parametrize(
    "origin",
    [
        "http://localhost",
        "https://localhost:5173",
        "http://127.0.0.1:5500",
        "http://[::1]:8080",
        "http://0.0.0.0:8080",
        "http://tienda.localhost:3000",
    ],
)
def test_a_page_of_this_computer_may_call(shared, origin):
    _, service = shared
    assert ask(service.port, "OPTIONS", origin) == (204, origin)
    assert ask(service.port, "POST", origin) == (201, origin)


@pytest.mark.parametrize(
    "origin",
    [
        "null",
        "https://example.com",
        "http://localhost.example.com",
        "http://127.0.0.1.example.com",
        "http://notlocalhost",
        "http://localhost@example.com",
        "http://localhost:80.example.com",
        "http://192.168.1.20:5500",
        "file://",
        "ftp://example.com",
    ],
)
def test_a_page_of_another_origin_is_refused_and_a_line_says_why(shared, origin):
    kit, service = shared
    before = stored_users(kit)
    assert ask(service.port, "OPTIONS", origin) == (403, None)
    assert ask(service.port, "POST", origin) == (403, None)
    assert stored_users(kit) == before
    assert "no puede usar el servicio" in service.wait_for(origin)[0]


@pytest.mark.parametrize("method", ["GET", "POST", "PUT", "PATCH", "DELETE"])
@pytest.mark.parametrize("host", ["localhost", "otra.example", "192.168.1.7:5173"])
def test_no_route_runs_for_another_origin_whatever_the_host(method, host):
    calls = []
    routes = {f"{method} /users": lambda fields: (200, {"result": calls.append(fields)})}
    headers = JSON | {"Host": host, "Origin": f"http://{host.replace('localhost', 'otra.example')}"}
    with web.serving("127.0.0.1", 0, routes) as url:
        status, _ = request(int(url.rpartition(":")[2]), method, "/users", "{}", headers)
    assert (status, calls) == (403, [])


@pytest.mark.parametrize(
    "host", ["otra.example:8000", "OTRA.example.", "localhost.example.com", "127.0.0.1.example.com"]
)
def test_a_page_that_reaches_the_service_under_its_own_sites_name_cannot_read(shared, host):
    status, answer = request(shared[1].port, "GET", "/health", headers={"Host": host})
    assert (status, list(answer)) == (403, ["error"]) and "--host" in answer["error"]


@pytest.mark.parametrize(
    "host",
    ["LOCALHOST.:8000", "[::1]:8000", "192.168.1.7", "users:8000", "pc.local", "a.docker.internal"],
)
def test_a_get_by_an_address_or_by_a_private_name_is_answered(shared, host):
    assert request(shared[1].port, "GET", "/health", headers={"Host": host})[0] == 200


def test_a_get_by_the_name_on_which_the_service_listens_is_answered():
    headers = Message()
    headers["Host"] = "aula.example:8000"
    check_caller("GET", headers, own_host="Aula.example")
    with pytest.raises(web.Refusal):
        check_caller("HEAD", headers, own_host="0.0.0.0")


def test_a_program_may_register_under_any_name_of_the_service(shared):
    kit, service = shared
    headers = JSON | {"Host": "aula.example"}
    _, answer = request(service.port, "POST", "/users", json.dumps(new_user()), headers)
    assert answer["user_id"] in stored_users(kit)


def test_a_client_that_is_a_browsers_extension_works_as_released(shared):
    assert ask(shared[1].port, "POST", "chrome-extension://abcdef") == (201, None)


@pytest.mark.parametrize("host", ["localhost", "127.0.0.1"])
def test_fetch_registers_from_a_page_of_this_computer_and_can_read_a_refusal(
    shared, site, tab, host
):
    kit, service = shared
    before = stored_users(kit)
    url = f"http://localhost:{service.port}/users"
    tab.goto(f"http://{host}:{site}/")
    with_key = {"headers": JSON | {"Idempotency-Key": host}, "body": json.dumps(new_user())}
    status, answer = tab.evaluate(FETCH, [url, with_key])
    assert status == 201 and tab.evaluate(FETCH, [url, with_key]) == [201, answer]
    assert tab.evaluate(FETCH, [url, {"body": json.dumps(JUAN)}])[0] == 415
    assert tab.evaluate(FETCH, [f"{url}s", REGISTER])[0] == 404
    assert "columna 2" in tab.evaluate(FETCH, [url, REGISTER | {"body": JUAN}])[1]["error"]
    assert stored_users(kit) - before == {answer["user_id"]}


def test_fetch_from_a_page_that_is_opened_as_a_file_stores_nothing(shared, site, tab, tmp_path):
    kit, service = shared
    before, lines = stored_users(kit), service.text().count("Origin: null")
    url = f"http://127.0.0.1:{service.port}/users"
    tab.goto((tmp_path / "index.html").as_uri())
    assert tab.evaluate(FETCH, [url, REGISTER]) == [0, "TypeError"]
    assert tab.evaluate(FETCH, [url, REGISTER | {"mode": "no-cors"}])[0] == 0  # without a preflight
    service.wait_for("Origin: null", count=lines + 1)
    assert stored_users(kit) == before
