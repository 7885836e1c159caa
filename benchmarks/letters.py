"""`kit.py bench letters`: dead_letter_consumer.py beside bare pika loops that do the same.

Each dead letter has four attempts, and each program is timed from its start to its end. To count
and to export, both take every message and return it. To replay, both keep 1000 copies in flight,
and ack an original after the confirm of its copy. `--replay --from` gets an unedited export, and
stands beside the kit's plain replay, as no loop checks a file.
"""

import sys
import time
from collections import defaultdict, deque
from itertools import product

import pika

from benchmarks import report
from benchmarks.others import HERE
from benchmarks.report import FROM_FILE
from benchmarks.rig import QUEUE, TIMEOUT_S, Bench, BenchError, Race, peak_mb, wait_until
from common.exchange import DEAD_LETTER_QUEUE
from common.history import now
from common.publishing.channel import WINDOW, ConfirmedChannel
from common.retry import failed_copy
from ecomarket.events import encode, properties, user_created
from ecomarket.simulation import SimulatedFailure

SCRIPT = "dead_letter_consumer.py"
BARE_LOOPS = sys.executable, HERE / "peers" / "letters_with_pika.py"


def letters(bench: Bench) -> dict:
    """Dead letters counted, exported and replayed, by the kit and by a bare pika loop."""
    count = bench.events
    file = bench.folder / "fallidos.jsonl"
    peaks: dict[tuple[str, str], float] = defaultdict(float)

    def rate(action: str, name: str) -> float:
        wait_until(lambda: not bench.look(DEAD_LETTER_QUEUE).consumer_count)  # all have returned
        bench.purge()
        if bench.look(DEAD_LETTER_QUEUE).message_count != count:
            fill_dead_letters(bench, count)
        file.unlink(missing_ok=True)
        if action == FROM_FILE:
            bench.seconds(SCRIPT, "--export", file)
        target = [file] if action in ("export", FROM_FILE) else []
        kit = (SCRIPT, *f"--{action}".split())
        bare = (*BARE_LOOPS, bench.node.url, count, action)
        started_at = time.monotonic()
        peak = peak_mb(bench, *(kit if name == report.KIT else bare), *target)
        seconds = time.monotonic() - started_at
        peaks[action, name] = max(peak, peaks[action, name])
        check(action, name)
        return count / seconds

    def check(action: str, name: str) -> None:
        is_replay = action in ("replay", FROM_FILE)
        bench.expect(count if is_replay else 0, name)
        if is_replay:
            bench.expect(0, name, DEAD_LETTER_QUEUE)
        lines = file.read_bytes().count(b"\n") if file.exists() else 0
        if action == "export" and lines != count:
            raise BenchError(f"{name} copió {lines} mensajes, y no {count}: la medida no vale.")

    bench.purge(DEAD_LETTER_QUEUE)
    races = {action: Race(bench) for action in report.LETTER_ACTIONS}
    runs = [*product(races, (report.KIT, report.BARE_LOOP)), (FROM_FILE, report.KIT)]
    races[FROM_FILE] = Race(bench)
    for action, name in runs * bench.rounds:
        races[action].run(name, rate, action, name)
    for (action, name), peak in peaks.items():
        races[action].add(name, dict, {"peak_mb": peak})
    results: dict[str, object] = {"dead letters": count}
    for action, race in races.items():
        rows = race.results()
        results[action] = rows
        results[f"{action}, MB at most"] = rows[report.KIT]["peak_mb"]
        results[f"{action}, messages/s"] = rows[report.KIT]["events_per_s"]
    return results


def fill_dead_letters(bench: Bench, count: int) -> None:
    """Leave exactly this many dead letters in their queue."""
    bench.purge(DEAD_LETTER_QUEUE)
    headers = headers_after_last_attempt(bench.settings.retry_delays)
    with ConfirmedChannel(bench.settings, TIMEOUT_S) as channel:
        for _ in range(count):
            event = user_created("Juan", "juan@eco.com")
            copy = properties(event, 2, headers)
            channel.basic_publish("", DEAD_LETTER_QUEUE, encode(event), copy, True)
            deque(channel.answers(WINDOW), 0)
        deque(channel.answers(0), 0)


def headers_after_last_attempt(delays: tuple[float, ...]) -> dict | None:
    copy = pika.BasicProperties()
    error = SimulatedFailure("falla siempre")
    for delay in (*delays, None):
        _, copy = failed_copy(
            copy, error, delay, consumer="loyalty", source_queue=QUEUE, failed_at=now()
        )
    return copy.headers
