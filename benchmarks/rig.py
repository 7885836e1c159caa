"""What the parts of `kit.py bench` share: the broker, running programs, and statistics."""

import json
import os
import re
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections import defaultdict, deque
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from datetime import datetime
from pathlib import Path
from typing import Any

from terminal import config, console
from benchmarks import report
from benchmarks.others import Peer
from common.connection import connect
from common.exchange import declare
from common.publishing.channel import WINDOW, ConfirmedChannel
from ecomarket import CONSUMERS
from ecomarket.events import encode, properties, user_created
from terminal.config.sources import OVERRIDDEN_ON_PURPOSE
from terminal.exit_codes import EXIT_CHECK_FAILED
from tools.brokers.private.node import Node
from tools.system import wait
from tools.system.supervisor import Supervised, kill_all, kill_new_processes_on_exit

PUBLISHER = (
    "events_publisher_levels.py",
    "--level",
    3,
    "--nombre",
    "Juan",
    "--email",
    "juan@eco.com",
    "--count",
)
SCRIPTS = {
    "email": "email_consumer_simple.py",
    "loyalty": "loyalty_consumer_simple.py",
    "analytics": "analytics_consumer.py",
}
QUEUE = CONSUMERS["loyalty"]
EVENTS = 30_000  # per round: a script's start-up takes at most a tenth of the time
TIMEOUT_S = 900
POLL_S = 0.05


class BenchError(config.KitError):
    """A measurement that is not valid."""

    exit_code = EXIT_CHECK_FAILED


class Bench:
    """A private broker with the kit's queues, and the programs that run against it."""

    def __init__(self, node: Node, folder: Path, peers: list[Peer], rounds: int, events: int):
        self.node = node
        self.folder = folder
        self.peers = peers
        self.rounds = rounds
        self.events = events
        self.started: list[Supervised] = []
        self.environment = os.environ | {
            "RABBITMQ_URL": node.url,
            "STATE_DIR": str(folder / "state"),
            "QUEUE_TYPE": "quorum",
            "RETRY_DELAYS": "5,10,20",
            OVERRIDDEN_ON_PURPOSE: "1",
        }
        self.environment.pop("PYTHONDONTWRITEBYTECODE", None)  # or each start compiles the kit
        self.settings = config.load(
            {name: self.environment[name] for name in config.DEFAULTS if name in self.environment}
        )
        self.log = folder / "log.txt"
        self.body = folder / "event.json"
        self.body.write_bytes(encode(user_created("Juan", "juan@eco.com")))
        self.on_channel(lambda channel: declare(channel, self.settings))

    def on_channel[T](self, work: Callable[[Any], T]) -> T:
        with connect(self.settings) as connection:
            return work(connection.channel())

    @contextmanager
    def state(self) -> Iterator[Path]:
        """Give the programs that start inside this block their own STATE_DIR, and end them."""
        previous = self.environment["STATE_DIR"]
        with tempfile.TemporaryDirectory(dir=self.folder) as name, self.ending_programs():
            self.environment["STATE_DIR"] = name
            try:
                yield Path(name)
            finally:
                self.environment["STATE_DIR"] = previous

    def ending_programs(self) -> AbstractContextManager[None]:
        """Kill the programs that start inside this block and still run at its end."""
        return kill_new_processes_on_exit(self.started)

    def start(self, *command: object, out: Path = Path(os.devnull)) -> subprocess.Popen:
        """Start a script, or a program given by its absolute path. Its stderr goes to the log."""
        program = map(
            str, command if Path(str(command[0])).is_absolute() else (sys.executable, *command)
        )
        with out.open("wb") as target, self.log.open("ab") as log:
            self.started.append(Supervised([*program], self.environment, config.ROOT, target, log))
        return self.started[-1].process

    def __enter__(self) -> Bench:
        return self

    def __exit__(self, *_: object) -> None:
        kill_all(self.started)  # a part that failed leaves its processes running

    def wait(self, process: subprocess.Popen, who: object) -> None:
        """Wait for a program, and raise BenchError unless it ends well within TIMEOUT_S.

        Popen.wait() with a timeout would notice the end up to 50 ms late."""
        timer = threading.Timer(TIMEOUT_S, process.kill)
        timer.start()
        try:
            self.check_exit_code(process.wait(), who)
        finally:
            timer.cancel()

    def seconds(self, *command: object) -> float:
        """Run a program; return how long its process took."""
        started_at = time.monotonic()
        self.wait(self.start(*command), command[0])
        return time.monotonic() - started_at

    def output(self, who: object, *command: object) -> str:
        """Run a program; return what it printed."""
        out = self.folder / "out.txt"
        self.wait(self.start(*command, out=out), who)
        return out.read_text(encoding="utf-8")

    def publish_rate(self) -> float:
        """Run the publisher and return the rate that it reports.

        Like the peers, it measures from just before it connects until it has disconnected."""
        match = re.search(
            r"(\d+)(?:,\d+)? eventos/s", self.output(PUBLISHER[0], *PUBLISHER, self.events)
        )
        if not match:
            raise BenchError(f"{PUBLISHER[0]} no dijo a cuántos eventos/s publicó.")
        return float(match[1])

    def peer_seconds(self, peer: Peer, role: str, *arguments: object) -> float:
        """Run a peer; return the time that it measured."""
        return float(self.output(peer.name, *peer.command, role, self.node.url, *arguments))

    def check_exit_code(self, code: int, program: object) -> None:
        if code:
            lines = self.log.read_text(encoding="utf-8", errors="replace").splitlines()[-3:]
            raise BenchError(f"{program} salió con código {code}: {' · '.join(lines)}")

    def purge(self, *queues: str) -> None:
        """Purge these queues; without arguments, the queues of all consumers."""
        self.on_channel(
            lambda channel: [channel.queue_purge(queue) for queue in queues or CONSUMERS.values()]
        )

    def fill(self, count: int) -> None:
        """Put this many new events in the loyalty queue, and in no other."""
        self.purge()
        with ConfirmedChannel(self.settings, TIMEOUT_S) as channel:
            for _ in range(count):
                event = user_created("Juan", "juan@eco.com")
                channel.basic_publish("", QUEUE, encode(event), properties(event, 2), True)
                deque(channel.answers(WINDOW), 0)
            deque(channel.answers(0), 0)

    def look(self, queue: str) -> Any:
        """Return the queue's message_count and consumer_count, as attributes."""
        return self.on_channel(lambda channel: channel.queue_declare(queue, passive=True).method)

    def expect(self, queued: int, who: str, queue: str = QUEUE) -> None:
        """Raise BenchError unless exactly this many events are in the queue."""
        count = self.look(queue).message_count
        if count != queued:
            raise BenchError(
                f"Con {who} quedan {count} eventos en {queue}, y no {queued}: la medida no vale."
            )


class Race:
    """The rates of the kit and of its peers in one table.

    A peer that fails loses its row and does not run again. A failure of the kit ends the run."""

    def __init__(self, bench: Bench, kit: str = report.KIT) -> None:
        self._bench = bench
        self._kit = kit
        self._rates: dict[str, list[float]] = defaultdict(list)
        self._figures: dict[str, dict] = defaultdict(dict)
        self._failures: dict[str, str] = {}

    def run(self, name: str, measure: Callable[..., float], *arguments: object) -> None:
        """Add a round: measure(*arguments) returns its rate."""
        self._attempt(name, lambda: self._rates[name].append(measure(*arguments)))

    def add(self, name: str, measure: Callable[..., dict], *arguments: object) -> None:
        """Add to a row the other figures that measure(*arguments) returns."""
        self._attempt(name, lambda: self._figures[name].update(measure(*arguments)))

    def _attempt(self, name: str, work: Callable[[], None]) -> None:
        if name in self._failures:
            return
        try:
            with self._bench.ending_programs():
                work()
        except BenchError as error:
            if name == self._kit:
                raise
            self._failures[name] = str(error)
            console.print_line(f"{name} se queda sin cifra. {error}", "warn")
            wait_for_consumers(self._bench)  # what it held returns before the next purge

    def results(self) -> dict:
        """Return a row for each program. `kit_is` is the kit's rate divided by the program's."""
        kit = statistics.median(self._rates[self._kit])
        rows = {}
        for name, rates in self._rates.items():
            if name not in self._failures:
                ratio = round(kit / statistics.median(rates), 2)
                rows[name] = rated(rates) | {"kit_is": ratio} | self._figures[name]
        return rows | {name: {report.FAILED: why} for name, why in self._failures.items()}


def peak_mb(bench: Bench, *command: object) -> float:
    """Run a program and read its peak memory from /proc.

    The value that wait4() returns would include this process's own memory at the fork.
    """
    process = bench.start(*command)
    peak = 0

    def has_ended() -> bool:
        nonlocal peak
        peak = max(peak, peak_kb(process.pid))
        return process.poll() is not None

    wait_until(has_ended)
    bench.check_exit_code(process.returncode, command[0])
    return round(peak * 1024 / 1e6, 1)


def peak_kb(pid: int) -> int:
    """Return the peak resident memory of a process, or 0 if it has just exited."""
    match = re.search(r"VmHWM:\s+(\d+) kB", Path(f"/proc/{pid}/status").read_text(encoding="utf-8"))
    return int(match[1]) if match else 0


def cpu_seconds(pid: int | None) -> float:
    """Return the CPU time of a running process; 0 where there is no /proc."""
    stat = Path(f"/proc/{pid}/stat")
    if not stat.exists():
        return 0.0
    ticks = stat.read_text(encoding="utf-8").rpartition(")")[2].split()[11:13]
    return sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")


@contextmanager
def consuming(bench: Bench, *names: str) -> Iterator[list[Path]]:
    """Run these consumers; yield the files with their --json lines."""
    wait_for_consumers(bench)
    files = [bench.folder / f"{index}.jsonl" for index in range(len(names))]
    processes = [bench.start(SCRIPTS[name], "--json", out=file) for name, file in zip(names, files)]
    try:
        wait_for_consumers(bench, *names)
        yield files
    finally:
        for process in processes:
            process.terminate()
        for process in processes:
            process.wait(TIMEOUT_S)


def wait_for_consumers(
    bench: Bench, *names: str, check: Callable[[], object] = lambda: None
) -> None:
    """Wait until these consumers, and no others, are on their queues, or until check() raises."""

    def are_there(channel) -> bool:
        check()
        return all(
            channel.queue_declare(queue, passive=True).method.consumer_count == names.count(name)
            for name, queue in CONSUMERS.items()
        )

    bench.on_channel(lambda channel: wait_until(lambda: are_there(channel)))


def effects(files: list[Path], count: int) -> list[tuple[str, float]]:
    """Wait for `count` lines from the consumers, and return the event id and time of each."""
    wait_until(lambda: sum(file.read_bytes().count(b"\n") for file in files) >= count)
    records = [json.loads(line) for file in files for line in file.read_bytes().splitlines()]
    return [(record["event_id"], seconds_of(record["time"])) for record in records]


def seconds_of(utc: str) -> float:
    return datetime.fromisoformat(utc).timestamp()


def wait_until(
    condition: Callable[[], bool], timeout_s: float = TIMEOUT_S, poll_s: float = POLL_S
) -> None:
    """Wait for the condition, and raise BenchError if the time is up first."""
    if not wait.wait_until(condition, timeout_s, poll_s):
        raise BenchError(f"Tras {timeout_s} s no ha llegado lo que se esperaba.")


def took(work: Callable[[], object]) -> float:
    started_at = time.perf_counter()
    work()
    return time.perf_counter() - started_at


def percentile(values: list[float], percent: int) -> float:
    return round(sorted(values)[min(len(values) * percent // 100, len(values) - 1)], 1)


def rated(rates: list[float]) -> dict:
    return {
        "events_per_s": round(statistics.median(rates)),
        "rounds": [round(rate) for rate in rates],
    }
