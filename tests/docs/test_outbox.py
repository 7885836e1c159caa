"""The recipes of docs/en/services/outbox.md, while workers, sender and broker are killed."""

import importlib.util
import json
import os
import re
import shutil
import signal
import sqlite3
import sys
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from functools import partial
from http.client import HTTPConnection, HTTPException
from pathlib import Path

import pytest

from tests.support.examples import OUTBOX_BLOCKS, private_postgres, require, taken
from tests.support.kit import Kit
from tests.support.orders import start
from tests.support.paths import ROOT
from tests.support.running import Running
from tests.support.signups import JSON, new_address, request
from tests.support.waiting import WAIT_S, wait_until
from tools.system.ports import free_port

pytestmark = [pytest.mark.any_broker, pytest.mark.not_on_windows("it has no SIGKILL")]
QUEUE = "welcome_queue"
CLIENTS, PAUSE_S = 3, 0.05  # the pause leaves a small machine time to start the broker
WORKER = re.compile(r"(?:Started server process \[|Booting worker with pid: )(\d+)")


class Clients:
    """They register users without end, so that each kill finds work under way."""

    def __init__(self, port: int) -> None:
        self.port, self.done = port, threading.Event()
        self.registered: list[str] = []  # the users that got a 201

    def register_until_done(self) -> None:
        while not self.done.wait(PAUSE_S):
            http = HTTPConnection("127.0.0.1", self.port, timeout=WAIT_S)
            with closing(http), suppress(OSError, HTTPException, ValueError):  # its worker died
                http.request("POST", "/users", json.dumps({"email": new_address()}), JSON)
                answer = http.getresponse()
                if answer.status == 201:
                    self.registered.append(json.load(answer)["user_id"])

    def wait_for_more(self, web: Running) -> None:
        wanted = len(self.registered) + 15
        wait_until(lambda: len(self.registered) >= wanted, "more users", web.text)


@contextmanager
def serving(web: Running, port: int) -> Iterator[Clients]:
    clients = Clients(port)
    try:
        with ThreadPoolExecutor(CLIENTS) as pool:
            threads = [pool.submit(clients.register_until_done) for _ in range(CLIENTS)]
            try:
                yield clients
            finally:
                clients.done.set()
        for thread in threads:
            thread.result()
    finally:
        web.process.terminate()  # a kill would leave its workers behind
        web.end()


def run_under_kills(
    kit: Kit,
    web: Running,
    port: int,
    start_sender: Callable[[], Running],
    stored_users: Callable[[], list[str]],
    waiting_events: Callable[[], list[str]],
    break_database: Callable[[Running], None] = lambda _sender: None,
) -> None:
    """Kill each part, and assert that the queue has the events of the stored users and no other."""

    def wait_until_it_sends() -> None:
        wait_until(lambda: seen.update(waiting_events()) or seen, "a row", web.text)
        wait_until(lambda: seen - set(waiting_events()), "a row to leave", sender.text)
        seen.clear()

    seen: set[str] = set()
    sender = start_sender()
    with serving(web, port) as clients:
        wait_until(lambda: len(WORKER.findall(web.text())) == 2, "two workers", web.text)
        clients.wait_for_more(web)
        for email, status in ("ana@eco.com", 201), ("Ana@eco.com", 409):
            assert request(port, "POST", "/users", json.dumps({"email": email}))[0] == status
        for worker in WORKER.findall(web.text()):
            clients.wait_for_more(web)
            os.kill(int(worker), signal.SIGKILL)
            wait_until_it_sends()
            sender.kill()
            sender = start_sender()
        wait_until_it_sends()
        kit.node.kill()
        clients.wait_for_more(web)  # the application does not need the broker
        assert waiting_events()
        kit.node.start()
        wait_until_it_sends()
        break_database(sender)
        clients.wait_for_more(web)
    wait_until(lambda: not waiting_events(), "an empty outbox", sender.text)
    sender.process.terminate()
    assert sender.end() == 0, sender.text()

    messages = [(found, json.loads(body)) for found, body in kit.messages(QUEUE)]
    assert set(clients.registered) <= set(stored_users())
    # A duplicate has the id of its original, so each user has one event.
    events = {found.message_id: event["user_id"] for found, event in messages}
    assert sorted(events.values()) == sorted(stored_users())
    for found, event in messages:
        assert (found.message_id, found.content_type) == (event["id"], "application/json")


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    return taken(tmp_path / "facturas")


@pytest.fixture
def postgres() -> Iterator[str]:
    with private_postgres() as url:
        yield url


@pytest.mark.guarantee(number=3)
def test_with_fastapi_every_stored_user_gets_the_event(own_kit, folder):
    for package in ("fastapi", "uvicorn", "sqlalchemy"):
        require(importlib.util.find_spec(package), package)

    def column(query: str) -> list[str]:
        with closing(sqlite3.connect(folder / "users.db", timeout=WAIT_S)) as db:
            return [value for [value] in db.execute(query)]

    port = free_port()
    python = partial(start, own_kit, folder, sys.executable, DATABASE_URL="sqlite:///users.db")
    create, serve, send = (
        line.replace("8000", str(port)).removeprefix("python ").split()
        for language, body in OUTBOX_BLOCKS
        if language == "bash"
        for line in body.splitlines()
    )
    assert python(*create).end() == 0
    run_under_kills(
        own_kit,
        python("-m", *serve),
        port,
        start_sender=lambda: python(*send),
        stored_users=lambda: column("SELECT id FROM users"),
        waiting_events=lambda: column("SELECT event_id FROM outbox"),
    )


@pytest.mark.guarantee(number=3)
def test_with_django_every_stored_user_gets_the_event(own_kit, folder, postgres):
    for package in ("django", "gunicorn"):
        require(importlib.util.find_spec(package), package)
    import psycopg

    def column(query: str) -> list[str]:
        return [str(value) for [value] in db.execute(query)]

    def end_connections(sender: Running) -> None:
        db.execute(
            "SELECT pg_terminate_backend(pid) FROM pg_stat_activity"
            " WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()"
        )
        sender.wait_for("OperationalError")

    shutil.copy(ROOT / "tests" / "support" / "services" / "users_site.py", folder)
    port = free_port()
    python = partial(start, own_kit, folder, sys.executable, DATABASE_URL=postgres)
    assert python("users_site.py", "migrate", "--run-syncdb").end() == 0
    with psycopg.connect(postgres, autocommit=True) as db:
        run_under_kills(
            own_kit,
            python("-m", "gunicorn", "users_site", "--workers=2", f"--bind=127.0.0.1:{port}"),
            port,
            start_sender=lambda: python("users_site.py", "send_outbox"),
            stored_users=lambda: column("SELECT id FROM users_user"),
            waiting_events=lambda: column("SELECT event_id FROM users_outbox"),
            break_database=end_connections,
        )
