"""users_service.py in the soak test: the events that it has accepted, and its memory."""

import json
import sqlite3
import subprocess
from contextlib import closing
from pathlib import Path
from typing import Any
from urllib.request import ProxyHandler, Request, build_opener
from uuid import uuid4

from ecomarket import events
from tests.support.running import Running
from tools.system.ports import can_connect

USER = {"nombre": "Juan", "email": "juan@eco.com"}
LARGE_EVENTS = 200
LARGE_BYTES = 50_000  # one round of the sender is then 10 MB
REQUEST_TIMEOUT_S = 60


class Service:
    """accepted: the ids of the events that were stored, and so must reach every consumer."""

    def __init__(self, script: Running, port: int, state: Path) -> None:
        self.script = script
        self.accepted: list[str] = []
        self._port = port
        self._database = state / "users.db"

    def listens(self) -> bool:
        return can_connect("127.0.0.1", self._port)

    def register(self) -> None:
        user = USER | {"email": f"juan.{uuid4().hex}@eco.example"}  # An address registers once.
        self.accepted.append(self._request("/users", json.dumps(user).encode())["event_id"])

    def waiting(self) -> int:
        return self._request("/health")["waiting"]

    def store_large_events(self) -> set[str]:
        """Write events straight into the outbox, and return their ids.

        The event of a request is so small that a sender could keep thousands unnoticed."""
        bodies = {}
        for _ in range(LARGE_EVENTS):
            event = events.user_created(**USER)
            bodies[event.id] = events.encode(event).ljust(LARGE_BYTES)
        with closing(sqlite3.connect(self._database, timeout=REQUEST_TIMEOUT_S)) as db, db:
            db.executemany("INSERT INTO outbox (event_id, body) VALUES (?, ?)", bodies.items())
        self.accepted.extend(bodies)
        return set(bodies)

    def resident_mb(self) -> float:
        status = Path(f"/proc/{self.script.process.pid}/status")
        if status.exists():
            kb = status.read_text(encoding="utf-8").partition("VmRSS:")[2].split()[0]
        else:  # macOS
            command = ["ps", "-o", "rss=", "-p", str(self.script.process.pid)]
            kb = subprocess.check_output(command, encoding="utf-8")
        return int(kb) * 1024 / 1e6

    def _request(self, path: str, body: bytes | None = None) -> dict[str, Any]:
        url = f"http://127.0.0.1:{self._port}{path}"
        request = Request(url, body, {"Content-Type": "application/json"})
        with build_opener(ProxyHandler({})).open(request, timeout=REQUEST_TIMEOUT_S) as answer:
            return json.load(answer)
