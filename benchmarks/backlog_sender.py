"""An OutboxSender on an SQLite table, in a process of its own, so that its CPU time and its memory
are its own: python -m benchmarks.backlog_sender CASE URL FOLDER SIZE

It prints its figures as JSON, and uses only the public names of common/.
"""

import json
import logging
import re
import sqlite3
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from common import OutboxSender, Settings, connect

NAME = "backlog"  # of the topic exchange, and of its queue
# Routing keys. Only GOOD is permitted, and bound from the start.
GOOD = "good"
OTHER = "other"
BODY = b"x" * 250  # about the size of the kit's event
AWAY_ROWS = 200
AWAY_BODY = b"x" * 50_000
DENIED_S = 40  # the longest wait for the row behind the denied ones


class Table:
    """An outbox with these routing keys, one a row."""

    def __init__(self, folder: Path, keys: list[str], body: bytes = BODY) -> None:
        self._db = sqlite3.connect(folder / "outbox.db", check_same_thread=False)
        self._db.executescript(
            "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;"
            " CREATE TABLE outbox (id TEXT PRIMARY KEY, body BLOB, routing_key TEXT)"
        )
        rows = [(f"{number:036}", body, key) for number, key in enumerate(keys)]
        with self._db:
            self._db.executemany("INSERT INTO outbox VALUES (?, ?, ?)", rows)
        self._last_id = rows[-1][0]
        self.waiting = len(rows)
        self.was_read = threading.Event()
        self.last_has_left = threading.Event()
        self.is_empty = threading.Event()

    def read(self, count: int) -> list[tuple]:
        rows = self._db.execute("SELECT * FROM outbox ORDER BY rowid LIMIT ?", [count]).fetchall()
        self.was_read.set()
        return rows

    def delete(self, ids: list[str]) -> None:
        with self._db:
            deleted = self._db.executemany("DELETE FROM outbox WHERE id = ?", zip(ids))
        self.waiting -= deleted.rowcount
        if self._last_id in ids:
            self.last_has_left.set()
        if not self.waiting:
            self.is_empty.set()


def declare(channel: Any) -> None:
    channel.exchange_declare(NAME, "topic", durable=True)
    channel.queue_declare(NAME, durable=True)
    channel.queue_bind(NAME, NAME, GOOD)


def bind_other(settings: Settings) -> None:
    with connect(settings) as connection:
        channel = connection.channel()
        declare(channel)
        channel.queue_bind(NAME, NAME, OTHER)


def away(settings: Settings, folder: Path, seconds: float) -> dict:
    """Measure the memory at the start, after a tenth of the time, and at its end."""
    table = Table(folder, [GOOD] * AWAY_ROWS, AWAY_BODY)
    sizes_mb = []
    with OutboxSender(settings, table.read, table.delete):
        table.was_read.wait()
        for share in 0.02, 0.08, 0.9:
            time.sleep(share * seconds)
            sizes_mb.append(resident_mb())
    return {"sizes_mb": sizes_mb, "waiting": table.waiting}


def resident_mb() -> float:
    status = Path("/proc/self/status").read_text(encoding="utf-8")
    return int(re.findall(r"VmRSS:\s+(\d+) kB", status)[0]) * 1024 / 1e6


def held(settings: Settings, folder: Path, rows: float) -> dict:
    """When the good row behind them has left, the sender has seen all the others. Then bind."""
    table = Table(folder, [OTHER] * int(rows) + [GOOD])
    with OutboxSender(settings, table.read, table.delete):
        table.last_has_left.wait()
        bind_other(settings)
        costs = stopwatch()
        table.is_empty.wait()
        return costs()


def never_held(settings: Settings, folder: Path, rows: float) -> dict:
    table = Table(folder, [OTHER] * int(rows) + [GOOD])
    bind_other(settings)
    costs = stopwatch()
    with OutboxSender(settings, table.read, table.delete):
        table.is_empty.wait()
        return costs()


def denied(settings: Settings, folder: Path, rows: float) -> dict:
    table = Table(folder, [OTHER] * int(rows) + [GOOD])
    port = urlsplit(settings.urls[0]).port
    connections = 0

    def count_connections(event: str, arguments: tuple) -> None:
        nonlocal connections
        if event == "socket.connect" and arguments[1][1] == port:
            connections += 1

    sys.addaudithook(count_connections)
    costs = stopwatch()
    with OutboxSender(settings, table.read, table.delete):
        table.last_has_left.wait(DENIED_S)
        figures = costs() | {"connections": connections}
    return figures | {"has_left": table.last_has_left.is_set(), "waiting": table.waiting}


def stopwatch() -> Callable[[], dict]:
    """Return a function that gives the CPU time of all threads, and the time, from now on."""
    cpu_s = time.process_time()
    started_at = time.monotonic()
    return lambda: {"cpu_s": time.process_time() - cpu_s, "seconds": time.monotonic() - started_at}


CASES = {case.__name__: case for case in (away, held, never_held, denied)}


def main(case: str, url: str, folder: str, size: str) -> None:
    logging.getLogger("common").addHandler(logging.NullHandler())  # warnings are made, not shown
    settings = Settings((url,), exchange=NAME, queues=(), declare=declare)
    print(json.dumps(CASES[case](settings, Path(folder), float(size))))


if __name__ == "__main__":
    main(*sys.argv[1:])
