"""`kit.py bench`: the kit's speed, alone and beside other libraries, on a private broker.

The kit is measured through its own scripts, with its outbox, ledger, SQLite effect and fsync. A
publisher's time starts just before it connects. Each consumer is timed from the start of its
process to its end, and `flow` from the start of the publisher's process. Rounds are interleaved, so
that other load on the machine affects all programs. The result is the median. A part is a function
of the bench; PARTS lists them.

Each target of report.py is a ratio of two figures of one run, and is printed with its part. A peer
that fails is shown as "failed", and a target that depends on it is "unknown".

To judge a change on a busy machine, count instructions: run a consumer under
`valgrind --tool=cachegrind --cache-sim=no` with two values of --limit, and subtract the counts.
"""

import itertools
import json
import os
import platform
import random
import re
import sqlite3
import statistics
import tempfile
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from datetime import date
from pathlib import Path
from typing import Any

from terminal import cli, console
from benchmarks import race, report
from benchmarks.backlog import backlog
from benchmarks.checklist import checklist
from benchmarks.letters import SCRIPT as DEAD
from benchmarks.letters import letters
from benchmarks.narrow import narrow
from benchmarks.others import Peer, available, draw
from benchmarks.rig import (
    EVENTS,
    PUBLISHER,
    SCRIPTS,
    TIMEOUT_S,
    Bench,
    consuming,
    effects,
    peak_kb,
    peak_mb,
    percentile,
    rated,
    seconds_of,
    took,
    wait_until,
)
from benchmarks.signup import signup
from common.publishing.channel import ConfirmedChannel
from ecomarket import CONSUMERS
from ecomarket.events import Event, user_created
from ecomarket.outbox import Outbox
from ecomarket.state.ledger import Ledger
from events_publisher_levels import level_3_confirmed
from terminal.config import ROOT
from terminal.exit_codes import EXIT_OK
from terminal.usage import wrong_usage
from tools.brokers import discovery
from tools.brokers.control.probes import answers_amqp
from tools.brokers.private.node import Node

QUICK_EVENTS = 600
MANY = 10  # times EVENTS, to show that memory does not grow with the count
LATENCY_RATE = 100  # events per second
STARTS = 7  # of each command, in a round of start_up
BOARD = """if True:
    import sys
    from pathlib import Path
    from tools.brokers.private import node
    from tools.commands import board
    node.LOCAL_NODE = Path(sys.argv[1])
    sys.exit(board.main(port=None, browser=False, yes=True))
"""
DOCS = ROOT / "docs" / "dev"
PAGE = "performance.md"


def latency(bench: Bench) -> dict:
    """From an event's creation to its third effect, at a hundred events a second."""
    latencies = latencies_ms(bench)
    return {
        "at_events_per_s": LATENCY_RATE,
        "p50_ms": percentile(latencies, 50),
        "p99_ms": percentile(latencies, 99),
        "max_ms": percentile(latencies, 100),
    }


def latencies_ms(bench: Bench) -> list[float]:
    """Publish at LATENCY_RATE, and return each event's time from creation to third effect."""
    created_at: dict[str, float] = {}

    def new_events():
        for _ in cli.paced(range(max(bench.events // 30, 100)), LATENCY_RATE, time.sleep):
            event = user_created("Juan", "juan@eco.com")
            created_at[event.id] = time.time()
            yield event

    with consuming(bench, *CONSUMERS) as files:
        outbox = Outbox(bench.settings.state_dir)
        with ConfirmedChannel(bench.settings, TIMEOUT_S, outbox) as channel:
            list(level_3_confirmed(channel, new_events()))
        last_at: dict[str, float] = {}
        for event_id, at in effects(files, 3 * len(created_at)):
            last_at[event_id] = max(at, last_at.get(event_id, 0))
    return [1000 * (last_at[event_id] - at) for event_id, at in created_at.items()]


def board(bench: Bench) -> dict:
    """The flow without `kit.py board` and with it, in turn: events a second, and what is kept."""
    rates: dict[str, list[float]] = {"without": [], "with": []}
    kit, peaks = race.Racer(report.KIT), [0.0]
    for _ in range(bench.rounds):
        rates["without"].append(race.flow_rate(bench, kit, bench.events))
        with behind_board(bench) as pids:
            rates["with"].append(race.flow_rate(bench, kit, bench.events))
            peaks.append(sum(peak_kb(pid) for pid in pids) * 1024 / 1e6)
    kept = [with_it / alone for alone, with_it in zip(*rates.values())]
    return {
        "events": bench.events,
        **{f"{name} the board, events/s": list(map(round, runs)) for name, runs in rates.items()},
        "kept with it, median": round(statistics.median(kept), 2),
        "board and relay, MB at most": round(max(peaks)),
    }


@contextmanager
def behind_board(bench: Bench) -> Iterator[list[int]]:
    """Run the board in front of the node, and yield its pids (on Linux; elsewhere none)."""
    out = bench.folder / "board.txt"
    process = bench.start("-c", BOARD, bench.node.folder, out=out)
    try:
        wait_until(lambda: b"http://" in out.read_bytes() or process.poll() is not None)
        bench.check_exit_code(process.poll() or 0, "kit.py board")
        children = Path(f"/proc/{process.pid}/task/{process.pid}/children")
        yield (
            [process.pid, *map(int, children.read_text(encoding="utf-8").split())]
            if children.exists()
            else []
        )
    finally:
        process.terminate()
        process.wait(TIMEOUT_S)
        wait_until(lambda: answers_amqp("127.0.0.1", bench.node.port))


def scale(bench: Bench) -> dict:
    """One consumer in one, two and four processes: events a second, first to last effect."""
    rates: dict[int, list[float]] = {1: [], 2: [], 4: []}
    for _ in range(bench.rounds):
        for processes, each in rates.items():
            bench.fill(bench.events)
            with consuming(bench, *["loyalty"] * processes) as files:
                times = [at for _, at in effects(files, bench.events)]
                shortest_s = 0.001  # the times are whole milliseconds
                each.append(bench.events / max(max(times) - min(times), shortest_s))
    return {str(processes): rated(each) for processes, each in rates.items()}


def memory(bench: Bench) -> dict:
    """Peak memory of a publisher and of a consumer with many events to process."""
    if not Path("/proc/self/status").exists():
        return {}
    count = MANY * bench.events
    publisher_mb = peak_mb(bench, *PUBLISHER, count)
    bench.expect(count, report.KIT)
    return {
        "events": count,
        "publisher_mb": publisher_mb,
        "consumer_mb": peak_mb(bench, SCRIPTS["loyalty"], "--limit", count),
    }


def ledger(bench: Bench) -> dict:
    """Time and disk space that the ledger needs for complete sign-ups, each of another user."""
    count = MANY * bench.events
    book = Ledger(bench.folder, "age")
    rates: list[float] = []
    again: list[Event] = []  # some events of each tenth, which then come a second time
    with closing(book.db):
        for _ in range(10):
            events = [user_created("Juan", "juan@eco.com") for _ in range(count // 10)]
            rates.append(fill_ledger(book, events))
            again += random.sample(events, min(100, len(events)))
        lookup_s = took(lambda: [book.once(event, no_effect) for event in again]) / len(again)
        book.commit()
        book.db.execute("PRAGMA wal_checkpoint(TRUNCATE)")
        size = book.path.stat().st_size
    return {
        "sign_ups": 10 * (count // 10),
        "first_tenth_per_s": round(rates[0]),
        "last_tenth_per_s": round(rates[-1]),
        "repeated_us": round(lookup_s * 1e6),
        "bytes_per_sign_up": round(size / count),
    }


def no_effect(event: Event, db: sqlite3.Connection) -> str:
    return ""


def fill_ledger(book: Ledger, events: list[Event]) -> float:
    """Note these events, 200 in each transaction; return the events per second."""

    def fill() -> None:
        for batch in itertools.batched(events, 200, strict=False):
            for event in batch:
                book.once(event, no_effect)
            book.commit()

    return len(events) / took(fill)


def retries(bench: Bench) -> dict:
    """How late each delay ends with many retries waiting, from one failure to the next."""
    count, delays = max(bench.events // 60, 20), bench.settings.retry_delays
    out = bench.folder / "retries.jsonl"
    bench.purge("dead_letter_queue")
    with consuming(bench, "loyalty") as files:
        bench.seconds("simulate_fail_publisher.py", "--consumer", "loyalty", "--count", count)
        effects(files, count * (len(delays) + 1))
    bench.seconds(DEAD, "--export", out)
    journeys = [
        [seconds_of(stop["failed_at"]) for stop in json.loads(line)["journey"]]
        for line in out.read_bytes().splitlines()
    ]
    found: dict[str, object] = {"waiting": len(journeys)}
    for number, delay in enumerate(delays):
        late_ms = [
            1000 * (failed_at[number + 1] - failed_at[number] - delay) for failed_at in journeys
        ]
        found[f"{delay:g}"] = {
            "p50_ms": percentile(late_ms, 50),
            "p99_ms": percentile(late_ms, 99),
            "least_ms": percentile(late_ms, 0),
        }
    return found


def start_up(bench: Bench) -> dict:
    """Milliseconds that --help takes, and that Python takes alone and with pika."""
    commands = {
        "python -c pass": ("-c", "pass"),
        report.IMPORT_PIKA: ("-c", "import pika"),
        **{f"{name} --help": (name, "--help") for name in (str(PUBLISHER[0]), SCRIPTS["loyalty"])},
    }
    for command in commands.values():
        bench.seconds(*command)  # the first start writes the bytecode
    times: dict[str, list[float]] = {name: [] for name in commands}
    for _ in range(STARTS * bench.rounds):
        for name, command in commands.items():
            times[name].append(1000 * bench.seconds(*command))
    return {name: round(statistics.median(each)) for name, each in times.items()}


PARTS = {
    part.__name__: part
    for part in (
        race.publish,
        race.apart,
        race.threads,
        race.distant,
        race.consume,
        race.outbox,
        backlog,
        race.work,
        narrow,
        race.flow,
        signup,
        letters,
        latency,
        board,
        scale,
        memory,
        ledger,
        retries,
        start_up,
        checklist,
    )
}


def main(parts: list[str], rounds: int, quick: bool, out: Path, yes: bool) -> int:
    """Measure and print the parts; write performance.md, .json and .svg to `out`."""
    unknown = set(parts) - set(PARTS)
    if unknown:
        wrong_usage(f"no se mide {', '.join(sorted(unknown))}; se mide {', '.join(PARTS)}")
    parts = parts or list(PARTS)
    if "outbox" in parts and "backlog" not in parts:  # its second half, which needs no peers
        parts = [*parts, "backlog"]
    beside_peers = any(hasattr(race, part) for part in parts)
    discovery.stop_it_on_signals()
    discovery.require_server(yes)
    with (
        tempfile.TemporaryDirectory(prefix="kit-bench-") as name,
        Node(Path(name) / "node", stock=True) as node,
    ):
        node.start()
        peers = available(Path(name), yes) if beside_peers else []
        with Bench(node, Path(name), peers, rounds, QUICK_EVENTS if quick else EVENTS) as bench:
            results = measure(bench, parts, out / "performance.json")
    page = report.fill((DOCS / PAGE).read_text(encoding="utf-8"), results)
    (out / PAGE).write_text(page, encoding="utf-8")
    if beside_peers:
        draw(out)
    console.print_line(f"\nResultados en {out}.")
    return EXIT_OK


def measure(bench: Bench, parts: list[str], figures: Path) -> dict[str, Any]:
    """Measure and print the parts, and write each into `figures` when it is done."""
    earlier = json.loads(figures.read_text(encoding="utf-8")) if figures.exists() else {}
    found_versions = versions(bench.node, bench.peers)
    run = {
        "when": date.today().isoformat(),
        "machine": machine(),
        "rounds": bench.rounds,
        "events": bench.events,
    }
    runs = earlier.get("runs", {})  # by part: the others keep their figures, and say of which run
    results = {
        **run,
        "versions": earlier.get("versions", {}) | found_versions,
        "runs": runs,
        **{part: earlier[part] for part in runs},
    }
    figures.parent.mkdir(parents=True, exist_ok=True)
    for part in parts:
        console.print_line(f"\n{part}: {PARTS[part].__doc__}", "bold")
        bench.purge()
        results[part] = PARTS[part](bench)
        runs[part] = report.RUN.format(**run, broker=found_versions["RabbitMQ"])
        console.print_line("\n".join(report.table(results, part)))
        if targets := report.goals({part: results[part]}):
            console.print_line("\n".join(["", *targets]))
        figures.write_text(json.dumps(results, indent=1) + "\n", encoding="utf-8")
    return results


def machine() -> str:
    info = Path("/proc/cpuinfo")
    text = info.read_text(encoding="utf-8") if info.exists() else ""
    model = re.search(r"^model name\s*: (.+)", text, re.MULTILINE)
    return (
        f"{platform.system()} {platform.machine()}, {os.cpu_count()} CPU"
        f"{f' ({model[1]})' if model else ''}, Python {platform.python_version()}"
    )


def versions(node: Node, peers: list[Peer]) -> dict[str, str]:
    overview = node.management.request("GET", "overview")
    return {"RabbitMQ": overview["rabbitmq_version"], **{peer.name: peer.version for peer in peers}}
