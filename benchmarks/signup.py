"""`kit.py bench signup`: three ways in which a web service can publish for each new user.

Eight clients send the requests, each on a new connection. The outbox's time ends when its last
event is confirmed. The latency is the median of one client that sends 20 requests a second.
"""

import json
import socket
import sqlite3
import statistics
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from itertools import product
from typing import Any
from urllib.request import ProxyHandler, build_opener
from uuid import uuid4

from terminal import cli
from benchmarks import report
from benchmarks.rig import QUEUE, TIMEOUT_S, Bench, BenchError, Race, took, wait_until
from ecomarket.events import decode
from tools.system.ports import can_connect, free_port

WAYS = {
    report.CONNECTION_EACH: ("-m", "benchmarks.signup_ways", "connection"),
    "commit, then publish()": ("-m", "benchmarks.signup_ways", "confirm"),
    report.OUTBOX: ("users_service.py",),
}
CLIENTS = 8
EVENTS_PER_REQUEST = 20  # a round has this many times fewer requests than the bench has events
LATENCY_RATE = 20  # requests a second
# The measurement of the latency ends at the first of these two limits.
LATENCY_REQUESTS = 60
LATENCY_S = 3
BODY = b'{"nombre": "Juan", "email": "juan.%s@eco.example"}'  # An address registers only once.
HEAD = (
    b"POST /users HTTP/1.1\r\nHost: localhost\r\n"
    b"Content-Type: application/json\r\nContent-Length: %d\r\n\r\n"
)


@dataclass
class Service:
    process: subprocess.Popen
    port: int

    def post(self, _: object = None) -> int:
        """Return the status code. A bare socket leaves the CPU to the service."""
        body = BODY % uuid4().hex.encode()
        with socket.create_connection(("127.0.0.1", self.port), TIMEOUT_S) as client:
            client.sendall(HEAD % len(body) + body)
            with client.makefile("rb") as answer:
                _version, status, _rest = answer.read().split(maxsplit=2)
        return int(status)

    def health(self) -> dict[str, int]:
        url = f"http://127.0.0.1:{self.port}/health"
        with build_opener(ProxyHandler({})).open(url, timeout=TIMEOUT_S) as answer:
            return json.load(answer)

    def wait_until_sent(self) -> None:
        wait_until(lambda: not self.health()["waiting"], poll_s=0.01)


def signup(bench: Bench) -> dict:
    """POST /users in three ways: requests a second, latency, and users left without an event."""
    count = max(bench.events // EVENTS_PER_REQUEST, 2 * CLIENTS)

    def rate(way: str) -> float:
        with bench.state(), running(bench, way) as service:
            return count / took(partial(register, service, count))

    race = Race(bench, kit=report.OUTBOX)
    for _, way in product(range(bench.rounds), WAYS):
        race.run(way, rate, way)
    for way in WAYS:
        race.add(way, under_faults, bench, way, count)
    return race.results()


@contextmanager
def running(bench: Bench, way: str, *flags: str) -> Iterator[Service]:
    port = free_port()
    with bench.ending_programs():
        process = bench.start(*WAYS[way], "--port", port, *flags)
        wait_until(lambda: can_connect("127.0.0.1", port) or process.poll() is not None)
        bench.check_exit_code(process.poll() or 0, way)
        yield Service(process, port)


def register(service: Service, count: int) -> None:
    """Return when the last event has left the outbox, so that postponed work counts too."""
    with ThreadPoolExecutor(CLIENTS) as pool:
        if set(pool.map(service.post, range(count))) != {201}:
            raise BenchError("El servicio no registró a todos los usuarios: la medida no vale.")
    service.wait_until_sent()


def under_faults(bench: Bench, way: str, count: int) -> dict:
    """Kill the service under load, run it without a broker, and then run it with one again."""
    bench.purge()
    with bench.state() as state:
        with running(bench, way) as service:
            _, with_broker_ms = latency(service, count)
            kill_under_load(service, count // 2)
        with running(bench, way, "--url", f"amqp://127.0.0.1:{free_port()}") as service:
            status, without_broker_ms = latency(service, count)
        with running(bench, way) as service:
            service.wait_until_sent()
        with closing(sqlite3.connect(state / "users.db")) as db:
            users = {user_id for [user_id] in db.execute("SELECT user_id FROM users")}
    return {
        "with_broker_ms": with_broker_ms,
        "without_broker_ms": without_broker_ms,
        "status_without_broker": status,
        "users": len(users),
        "without_event": len(users - bench.on_channel(published_users)),
    }


def latency(service: Service, count: int) -> tuple[int, float]:
    """Return the worst status code of one client's requests, and their median time in ms."""
    statuses: list[int] = []
    times_ms: list[float] = []
    ends_at = time.monotonic() + LATENCY_S
    for _ in cli.paced(range(min(count, LATENCY_REQUESTS)), LATENCY_RATE, time.sleep):
        times_ms.append(1000 * took(lambda: statuses.append(service.post())))
        if time.monotonic() > ends_at:
            break
    return max(statuses), round(statistics.median(times_ms), 1)


def kill_under_load(service: Service, users: int) -> None:
    def post_until_dead() -> None:
        with suppress(OSError, ValueError):
            while True:
                service.post()

    wanted = service.health()["users"] + users
    with ThreadPoolExecutor(CLIENTS) as pool:
        for _ in range(CLIENTS):
            pool.submit(post_until_dead)
        try:
            wait_until(lambda: service.health()["users"] >= wanted)
        finally:
            service.process.kill()


def published_users(channel: Any) -> set[str]:
    user_ids = set()
    while body := channel.basic_get(QUEUE, auto_ack=True)[2]:
        user_ids.add(decode(body).user_id)
    return user_ids
