"""Cuánto tarda el tablero en mostrar un evento.

  python benchmarks/board_latency.py

Mide dos tramos: desde que una entrada llega al registro del tablero hasta que un cliente la recibe,
y desde que un programa publica un evento hasta que Chromium dibuja cada copia. También mide cuánto
tarda la página en contestar a un clic después de un atasco de cinco segundos. Usa un broker
privado, y necesita lo que instala python kit.py test --all. Sale con código 1 si una medida supera
su objetivo.
"""

import argparse
import math
import statistics
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import closing
from itertools import product
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from terminal import cli, console
from ecomarket import CONSUMERS
from terminal.config import KitError
from terminal.exit_codes import EXIT_OK
from tests.support.board_client import Page
from tests.support.board_process import Board
from tests.support.browser import PROJECTOR, chromium, on_board
from tests.support.kit import Kit
from tests.support.written_board import WrittenBoard, WrittenLog
from tools.board.log import Log
from tools.board.server import Server
from tools.brokers.private.node import new_node
from tools.system.dev_tools import find_browser, has_driver
from tools.system.wait import wait_until
from tools.trace.log.entries import Snapshot

ENTRIES = 30
EVENTS = 400  # per round
RATE = 100  # events per second
ROUNDS = 3
DRAW_TIMEOUT_S = 10  # for the last copies of a round
STREAM_TARGET_MS = 50
SCREEN_TARGET_MS = 100
CLASS_EVENTS = 200  # in the log of a usual class
LOAD_TIMEOUT_S = 60
HOLD_UP_MS = 5000
HOLD_UP_RATE = 10  # events per second, as in lesson 12
CLICKING_S = 10
CLICK_TARGET_MS = 2000
EXIT_TARGET_MISSED = 1

HOLD_UP = "(ms) => { for (const end = Date.now() + ms; Date.now() < end;); }"
NEXT_FRAME = "() => new Promise((done) => requestAnimationFrame(() => setTimeout(done)))"

# For each copy, record the time from its publication to the end of the frame that first shows it.
RECORD_DELAYS = """async () => {
    const {dots} = await import("./board.js");
    window.delays = [];
    const go = dots.go.bind(dots);
    dots.go = (step) => {
        go(step);
        if (step.state === "published") {
            requestAnimationFrame(() => setTimeout(() => delays.push(Date.now() - step.at * 1000)));
        }
    };
}"""


def main(argv: list[str] | None = None) -> int:
    argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    ).parse_args(argv)
    if not (find_browser() and has_driver()):
        raise KitError("Faltan Chromium o playwright: los instala python kit.py test --all.")
    results = [("del registro al cliente", stream_latency_ms(), STREAM_TARGET_MS)]
    for number, median_ms in enumerate(screen_latencies_ms(), 1):
        results.append(
            (f"del publicador a la pantalla, ronda {number}", median_ms, SCREEN_TARGET_MS)
        )
    print_results(f"Medianas; cada ronda tiene {EVENTS} eventos, {RATE} por segundo:", results)
    clicks = [
        (f"{events} eventos, CPU {slowdown}× más lenta", answer_ms, CLICK_TARGET_MS)
        for events, slowdown, answer_ms in click_answers_ms()
    ]
    print_results("La respuesta más lenta a un clic, después de un atasco:", clicks)
    if any(measured_ms > target_ms for _, measured_ms, target_ms in results + clicks):
        return EXIT_TARGET_MISSED
    return EXIT_OK


def print_results(title: str, results: list[tuple[str, float, int]]) -> None:
    console.print_line(title)
    for label, measured_ms, target_ms in results:
        verdict = "cumple" if measured_ms <= target_ms else "no cumple"
        console.print_line(f"  {label:<38}{measured_ms:5.0f} ms   {verdict} ({target_ms} ms)")


def stream_latency_ms() -> float:
    """Return the median time from Log.add() until a client of the server has the entry."""
    log = Log()
    snapshot = Snapshot(0, 0, "up", "", (), ())
    log.add(snapshot)
    delays_s = []
    with Server(0, log, lambda request: "") as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        with closing(Page(server.url).listen()) as stream:
            stream.next()
            for _ in range(ENTRIES):
                added_at = time.monotonic()
                log.add(snapshot)
                stream.next()
                delays_s.append(time.monotonic() - added_at)
        server.shutdown()
    return 1000 * statistics.median(delays_s)


def screen_latencies_ms() -> list[float]:
    """Return the median of each round, on a board with three running consumers."""
    with (
        tempfile.TemporaryDirectory() as folder,
        new_node(Path(folder, "node")) as node,
        closing(Kit(node.url, Path(folder, "state"), node=node)) as kit,
        chromium() as browser,
    ):
        board = Board(kit)
        board.page.do(do="leave")  # «Tablero libre»
        for consumer in CONSUMERS:
            status, reply = board.page.do(do="start", consumer=consumer)
            if status != 200:
                raise KitError(reply)
        page = browser.new_page(viewport=PROJECTOR)
        page.goto(board.url)
        page.evaluate(RECORD_DELAYS)
        return [measure_round(kit, page) for _ in range(ROUNDS)]


def measure_round(kit: Kit, page: Any) -> float:
    copies = EVENTS * len(CONSUMERS)
    page.evaluate("delays = []")
    kit.run_ok(
        "events_publisher_levels.py",
        "--level=3",
        f"--count={EVENTS}",
        f"--rate={RATE}",
        "--nombre=Juan",
        "--email=juan@eco.com",
    )
    wait_until(lambda: page.evaluate("delays.length") >= copies, DRAW_TIMEOUT_S)
    delays_ms = page.evaluate("delays")
    # The page does not animate a copy that arrives seconds late. Count it as infinitely late.
    missing = copies - len(delays_ms)
    return statistics.median(delays_ms + [math.inf] * missing)


def click_answers_ms() -> Iterator[tuple[int, int, float]]:
    """Yield the events in the log, the CPU's slowdown and the slowest answer to a click."""
    with chromium() as browser:
        for events, slowdown in product((CLASS_EVENTS, 10 * CLASS_EVENTS), (1, 4)):
            with closing(browser.new_page(viewport=PROJECTOR)) as page:
                yield events, slowdown, measure_hold_up(page, events, slowdown)


def measure_hold_up(page: Any, events: int, slowdown: int) -> float:
    """Hold the page up once while events arrive, and return its slowest answer afterwards."""
    log = WrittenLog(time.time() - 3600)
    consumers = {name: log.start(name) for name in CONSUMERS}
    has_ended = threading.Event()

    def write_event() -> None:
        for name, copy in log.publish().items():
            log.deliver(copy, consumers[name])
            log.ack(copy)
            del log.copies[copy]
        log.snapshot()

    def keep_writing() -> None:
        while not has_ended.wait(1 / HOLD_UP_RATE):
            log.at = time.time()
            write_event()
            board.flush()

    for _ in range(events):
        write_event()
    with WrittenBoard(log) as board:
        page.goto(board.url)
        wait_until(lambda: on_board(page, "log.last") == len(log.entries), LOAD_TIMEOUT_S)
        throttling = {"rate": slowdown}
        page.context.new_cdp_session(page).send("Emulation.setCPUThrottlingRate", throttling)
        threading.Thread(target=keep_writing, daemon=True).start()
        page.evaluate(HOLD_UP, HOLD_UP_MS)
        answers_s = []
        clicks_until = time.monotonic() + CLICKING_S
        while (clicked_at := time.monotonic()) < clicks_until:
            page.mouse.click(0, 0)
            page.evaluate(NEXT_FRAME)
            answers_s.append(time.monotonic() - clicked_at)
        has_ended.set()
        board.shutdown()
    return 1000 * max(answers_s)


if __name__ == "__main__":
    cli.run(main)
