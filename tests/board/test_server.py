"""The board's log and its web server: who gets what, and who gets nothing."""

import json
import socket
import threading
import time
from dataclasses import replace

import pytest

from tests.support.board_client import Page
from tools.board import log
from tools.board.export import render_standalone_page
from tools.board.log import Log
from tools.board.server import MAX_BODY_BYTES, SOCKET_TIMEOUT_S, Server
from tools.trace.log.entries import DONE, HELD, QUEUED, Snapshot, Step, as_json

pytestmark = [
    pytest.mark.any_broker,
    pytest.mark.windows(reason="Windows binds and resets sockets in its own way"),
]


def snapshot(n: int) -> Snapshot:
    return Snapshot(n, float(n), "up", "user_events", (), ())


def step(n: int, copy: str = "a", state: str = QUEUED) -> Step:
    return Step(n, float(n), copy, copy, copy, "Ana", state, "queue:email_queue", "Así.")


# ---------------------------------------------------------------- the log


def numbers(found) -> list[int]:
    return [record.n for record in found]


def written(entry: Snapshot | Step) -> dict:
    return json.loads(json.dumps(as_json(entry)))


def test_a_page_that_comes_back_gets_what_it_missed():
    kept = Log()
    for entry in (snapshot(1), step(2), step(3), snapshot(4)):
        kept.add(entry)
    assert numbers(kept.read()) == [1, 2, 3, 4]
    assert numbers(kept.read(after=2)) == [3, 4]
    assert kept.read(after=4) == []


def test_a_log_begins_with_a_snapshot():
    kept = Log()
    for entry in (step(1), snapshot(1), step(2)):
        kept.add(entry)
    assert [json.loads(record.text) for record in kept.read()] == [
        written(entry) for entry in (snapshot(1), step(2))
    ]


def test_a_lasting_notice_of_the_snapshots_hides_none_of_the_board():
    kept = Log()
    kept.add(replace(snapshot(1), notice="Sin página de gestión."))
    kept.set_notice("email ha terminado.")
    assert kept.snapshot.notice == "Sin página de gestión. email ha terminado."
    kept.set_notice("")
    assert kept.snapshot.notice == "Sin página de gestión."


def test_a_full_log_still_draws_the_present(monkeypatch):
    """Copy a is in its queue from the start, b was moved on and on, c has left."""
    monkeypatch.setattr(log, "MAX_BYTES", 20_000)
    kept = Log()
    for entry in (
        snapshot(1),
        step(2, "a"),
        step(3, "b"),
        step(4, "c"),
        snapshot(5),
        step(6, "c", DONE),
    ):
        kept.add(entry)
    for n in range(7, 1000):
        kept.add(step(n, "b", HELD))
    found = [json.loads(record.text) for record in kept.read()]
    assert found[0]["scene"].pop("forgotten")["until"] == found[2]["step"]["n"] - 1
    assert found[0] == written(replace(snapshot(5), n=0, at=2.0))
    assert found[1] == written(step(2, "a"))
    assert {entry["step"]["copy"] for entry in found[2:]} == {"b"}
    assert sum(len(record.text) for record in kept.read_all()) < 21_000
    assert numbers(kept.read(after=998)) == [999]
    anew = kept.read(after=500)  # what comes next is no longer there
    assert anew[1:] == kept.read()[1:]
    assert anew[0].at > 999


def test_of_too_many_copies_the_oldest_are_forgotten(monkeypatch):
    monkeypatch.setattr(log, "MAX_BYTES", 20_000)
    monkeypatch.setattr(log, "MAX_RETAINED_STEPS", 10)
    kept = Log()
    kept.add(snapshot(1))
    for n in range(2, 1000):
        kept.add(step(n, f"copy-{n}"))
    found = numbers(kept.read_all())
    assert found[0] == 0
    assert found[1:] == list(range(found[1], 1000))


# ---------------------------------------------------------------- the server


@pytest.fixture
def web():
    """Return a running server whose buttons only repeat what was asked."""
    own = Server(0, Log(), lambda request: f"Hecho: {request['do']}.")
    threading.Thread(target=own.serve_forever, args=[0.05], daemon=True).start()
    yield own
    own.shutdown()
    own.server_close()


@pytest.fixture
def page(web):
    return Page(web.url)


def test_the_server_does_not_look_up_its_host_name(monkeypatch):
    for lookup in "getfqdn", "gethostbyaddr", "gethostbyname":
        monkeypatch.setattr(socket, lookup, lambda *_: pytest.fail("it can take 35 s on a Mac"))
    with Server(0, Log(), str) as server:
        assert server.url.startswith("http://127.0.0.1:")


def test_who_knows_the_address_gets_an_answer(web, page):
    assert page.ask("POST", "do", {"do": "x"})[:2] == (200, b'{"line": "Hecho: x."}')
    local = f"localhost:{web.server_port}"
    assert page.ask("POST", "do", {"do": "x"}, Host=local, Origin=f"http://{local}")[0] == 200


@pytest.mark.parametrize("path", ["/", "/x/", "/x/do", "//", "/../do", "/%00/", "x"])
def test_without_the_token_there_is_nothing(web, page, path):
    status, body, _ = page.ask(path=path)
    assert (status, web.token.encode() in body) == (404, False)


@pytest.mark.parametrize(
    "host", ["evil.example", "evil.example:{}", "127.0.0.1", "[::1]:{}", "", None]
)
def test_another_host_name_gets_nothing(web, page, host):
    wrong = host and host.format(web.server_port)
    assert page.ask(Host=wrong)[:2] == (403, b"")
    assert page.ask("POST", "do", {"do": "x"}, Host=wrong)[:2] == (403, b"")


@pytest.mark.parametrize("origin", ["http://evil.example", "null", "https://127.0.0.1:{}", None])
def test_another_page_cannot_press_a_button(web, page, origin):
    wrong = origin and origin.format(web.server_port)
    assert page.ask("POST", "do", {"do": "x"}, Origin=wrong)[:2] == (403, b"")


@pytest.mark.parametrize(
    "method, name, body, headers, status",
    [
        ("POST", "do", b"{" * 5000, {}, 400),
        ("POST", "do", b"[1]", {}, 400),
        ("POST", "do", b"\xff", {}, 400),
        ("POST", "do", b"", {}, 400),
        ("POST", "do", b"{}", {"Content_Type": "text/plain"}, 415),
        ("POST", "do", b"{}", {"Content_Length": None}, 411),
        ("POST", "do", b"{}", {"Content_Length": "-2"}, 411),
        ("POST", "do", b"x" * (MAX_BODY_BYTES + 1), {}, 413),
        ("POST", "", b"{}", {}, 404),
        ("GET", "do", b"", {}, 404),
        ("GET", "../server.py", b"", {}, 404),
        ("GET", "%2e%2e/server.py", b"", {}, 404),
        ("PUT", "do", b"", {}, 405),
        ("DELETE", "", b"", {}, 405),
        ("OPTIONS", "do", b"", {}, 405),
    ],
)
def test_a_wrong_request_is_refused_and_the_server_goes_on(
    page, capfd, method, name, body, headers, status
):
    found, answer, _ = page.ask(method, name, body, **headers)
    assert found == status
    assert b"Traceback" not in answer
    assert page.do(do="x") == (200, "Hecho: x.")
    assert capfd.readouterr() == ("", "")


def test_a_bug_behind_a_button_is_one_sentence(page, capfd):
    status, line = page.do()
    assert (status, line) == (500, "Falló el tablero (KeyError: 'do').")
    assert capfd.readouterr().err == line + "\n"


def test_a_saved_page_knows_how_the_live_one_counts_and_has_no_printed_line():
    work = {"working": ["email_queue"], "points": 300, "lines": {"email_queue": {"a": "a@eco.com"}}}
    html = render_standalone_page([snapshot(1)], status={"since": 7, "work": work})
    saved = json.loads(html.partition('id="log">')[2].partition("</script>")[0])
    assert (saved["since"], saved["printed"]) == (7, work | {"lines": {}})


def test_every_answer_forbids_other_pages_to_use_it(page):
    for name in ("", "saved.html", "nothing"):
        headers = page.ask(name=name)[2]
        assert "default-src 'self'" in headers["Content-Security-Policy"]
        assert "frame-ancestors 'none'" in headers["Content-Security-Policy"]
        assert headers["X-Content-Type-Options"] == "nosniff"
        assert headers["Referrer-Policy"] == "no-referrer"
        assert headers["Cache-Control"] == "no-store"
        assert "Server" not in headers


def test_several_pages_follow_the_log_each_from_where_it_was(web, page):
    for entry in (snapshot(1), step(2), step(3)):
        web.log.add(entry)
    pages = [
        page.listen(),
        page.listen(after=2),
        page.listen(Last_Event_ID="x"),
        page.listen(after=1, **{"Last-Event-ID": "2"}),
    ]
    web.log.add(step(4))
    assert [each.until(4) for each in pages] == [[1, 2, 3, 4], [3, 4], [1, 2, 3, 4], [3, 4]]
    for each in pages:
        each.close()


@pytest.mark.slow
def test_a_page_that_reads_nothing_holds_no_other_up(web, page):
    web.log.add(snapshot(1))
    dead, alive = page.listen(), page.listen()
    started_at = time.monotonic()
    for n in range(2, 60_000):  # more than the buffers of a connection take
        web.log.add(step(n))
    assert alive.until(59_999)[-1] == 59_999
    assert time.monotonic() - started_at < SOCKET_TIMEOUT_S  # which would drop the dead page
    dead.close()
    alive.close()


def test_an_entry_is_sent_without_waiting_for_later_ones(web, page):
    """benchmarks/board_latency.py measures how long it takes."""
    web.log.add(snapshot(1))
    stream = page.listen()
    stream.until(1)
    for n in range(2, 32):
        web.log.add(step(n))
        assert stream.until(n) == [n]
    stream.close()
