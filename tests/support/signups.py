"""Run users_service.py, send it requests, and read what it has stored."""

import json
import re
import sqlite3
import subprocess
from contextlib import closing
from http.client import HTTPConnection
from urllib.parse import urlsplit
from uuid import uuid4

from tests.support.kit import Kit
from tests.support.paths import WINDOWS
from tests.support.waiting import WAIT_S
from tools.system.ports import free_port

SERVICE = "users_service.py"
JUAN = {"nombre": "Juan", "email": "juan@eco.com"}
JSON = {"Content-Type": "application/json"}


def without_broker(folder) -> Kit:
    return Kit(f"amqp://guest:guest@127.0.0.1:{free_port()}/%2F", folder / "state")


def request(port: int, method: str, path: str, body=None, headers=JSON) -> tuple[int, dict]:
    """Return the status and the JSON of the answer."""
    with closing(HTTPConnection("127.0.0.1", port, timeout=WAIT_S)) as http:
        http.request(method, path, body, headers)
        answer = http.getresponse()
        return answer.status, json.load(answer)


def new_address() -> str:
    return f"{uuid4().hex}@eco.example"


def new_user(nombre: str = "Juan") -> dict:
    """Return a user whose address no service has registered."""
    return {"nombre": nombre, "email": new_address()}


def register(port: int, user: dict | None = None) -> dict:
    status, answer = request(port, "POST", "/users", json.dumps(user or new_user()))
    assert status == 201, answer
    return answer


def curl(words: list[str]) -> dict:
    """Run a page's `curl URL -H TYPE -d JSON`, and return the answer.

    Wine has neither curl nor PowerShell, so there the body is sent as PowerShell 5 sends it."""
    if WINDOWS:
        return request(urlsplit(words[1]).port, "POST", "/users", words[-1].encode("latin-1"))[1]
    done = subprocess.run([*words, "--noproxy", "*"], capture_output=True, timeout=WAIT_S)
    return json.loads(done.stdout)


def start_service(kit, *arguments: str, script=SERVICE, **environment):
    """Start the service on a free port, which the result has as `port`."""
    service = kit.start(script, "--port", "0", *arguments, **environment)
    [line] = service.wait_for("escucha en")
    service.port = int(re.search(r"http://127\.0\.0\.1:(\d+)", line)[1])
    return service


def column(kit, file: str, query: str) -> list:
    with closing(sqlite3.connect(kit.state / file, timeout=WAIT_S)) as db:
        return [value for [value] in db.execute(query)]


def stored_users(kit) -> set[str]:
    return set(column(kit, "users.db", "SELECT user_id FROM users"))


def waiting_events(kit) -> list[str]:
    return column(kit, "users.db", "SELECT event_id FROM outbox ORDER BY rowid")
