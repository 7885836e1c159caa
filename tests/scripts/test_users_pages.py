"""Which web pages may call users_service.py."""

import json
import threading
from contextlib import closing
from functools import partial
from http.client import HTTPConnection
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

import pytest

from tests.support.signups import JSON, JUAN, start_service, stored_users, without_broker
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
        http.request(method, "/users", json.dumps(JUAN), JSON | {"Origin": origin})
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
    ],
)
def test_a_page_of_another_origin_is_refused_and_a_line_says_why(shared, origin):
    kit, service = shared
    before = stored_users(kit)
    assert ask(service.port, "OPTIONS", origin) == (403, None)
    assert stored_users(kit) == before
    assert "no le deja usar el servicio" in service.wait_for(origin)[0]


def test_a_proxy_that_forwards_another_origin_works_as_released_and_gets_a_warning(shared):
    _, service = shared
    assert ask(service.port, "POST", "http://192.168.1.7:5173") == (201, None)
    service.wait_for('aviso: La página de "http://192.168.1.7:5173"')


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
    with_key = REGISTER | {"headers": JSON | {"Idempotency-Key": host}}
    status, answer = tab.evaluate(FETCH, [url, with_key])
    assert status == 201 and tab.evaluate(FETCH, [url, with_key]) == [201, answer]
    assert tab.evaluate(FETCH, [url, {"body": json.dumps(JUAN)}])[0] == 415
    assert tab.evaluate(FETCH, [f"{url}s", REGISTER])[0] == 404
    assert "stringify" in tab.evaluate(FETCH, [url, REGISTER | {"body": JUAN}])[1]["error"]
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
