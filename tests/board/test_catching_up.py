"""A page that is behind catches up with one redraw, and reads each entry of its log once.

benchmarks/board_latency.py measures how long that takes.
"""

import random
import time

import pytest

from tests.support.browser import EMAIL, box, expect, has_totals, on_board
from tests.support.waiting import wait_until
from tests.support.written_board import WrittenBoard, WrittenLog
from tools.trace.log.entries import as_json

EVENTS = 40
# Each redraw of a moment asks for its picture, and each reading of the log goes through between().
COUNT_WORK = """() => {
    window.counted = {redraws: 0, entries: 0};
    const [pictureAt, between] = [log.pictureAt.bind(log), log.between.bind(log)];
    log.pictureAt = (n) => {
        counted.redraws += 1;
        return pictureAt(n);
    };
    log.between = (after, n) => {
        const entries = between(after, n);
        counted.entries += entries.length;
        return entries;
    };
}"""
HIDE = "(hides) => { isHidden = hides; document.dispatchEvent(new Event('visibilitychange')); }"


class Stream:
    """A log whose entries the test gives to the page itself, each as a batch of its own."""

    def __init__(self, page, log):
        self.page, self.log = page, log
        self.email = log.start("email")
        self.acks = 0

    def send(self, events: int, age_s: float = 60) -> int:
        """Return the number of entries."""
        known = len(self.log.entries)
        self.log.at = time.time() - age_s
        for _ in range(events):
            copy = self.log.publish()["email"]
            self.log.deliver(copy, self.email)
            self.log.ack(copy)
            self.log.snapshot()
        self.acks += events
        entries = [as_json(entry) for entry in self.log.entries[known:]]
        on_board(self.page, "argument.forEach((entry) => receive([entry]))", entries)
        return len(entries)

    def wait_until_shown(self) -> None:
        has_totals(box(self.page, EMAIL), f"{self.acks} acks")


@pytest.fixture
def stream(page):
    """Yield a Stream whose page already has a log, and counts its work from now on."""
    page.add_init_script("Object.defineProperty(document, 'hidden', {get: () => window.isHidden})")
    stream = Stream(page, WrittenLog(time.time() - 60))
    board = WrittenBoard(stream.log)
    page.goto(board.url)
    expect(page.locator(".program")).to_have_count(1)
    stream.send(EVENTS)
    stream.wait_until_shown()
    on_board(page, f"({COUNT_WORK})()")
    yield stream
    board.shutdown()


@pytest.mark.heavy(reason="CI has quicker tests of the board")
@pytest.mark.parametrize("cause", ["held up", "hidden", "paused"])
def test_a_page_that_is_behind_draws_once_and_reads_only_what_is_new(page, stream, cause):
    if cause == "paused":
        page.get_by_role("button", name="Pausa").click()
        page.evaluate("counted.redraws = counted.entries = 0")
    elif cause == "hidden":
        page.evaluate(HIDE, True)
    new = stream.send(EVENTS // 4)
    if cause == "paused":
        page.get_by_role("button", name="Seguir").click()
    elif cause == "hidden":
        page.evaluate(HIDE, False)
    stream.wait_until_shown()
    assert page.evaluate("counted.redraws") == 1
    assert page.evaluate("counted.entries") <= new + 1


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_a_step_forward_reads_only_the_entries_of_that_step(page, stream):
    """A saved page plays its log in the same way."""
    for _ in range(3):
        page.locator("#back").click()
    page.evaluate("counted.entries = 0")
    page.locator("#forward").click()
    assert 0 < page.evaluate("counted.entries") < 10


@pytest.mark.heavy(reason="CI has quicker tests of the board")
@pytest.mark.parametrize("seed", range(3))
def test_each_ack_is_counted_once_however_the_page_gets_to_it(page, stream, seed):
    choose = random.Random(seed).choice
    moves = [
        lambda: stream.send(2),
        lambda: stream.send(2, age_s=0),
        lambda: page.evaluate(HIDE, choose([True, False])),
        *(
            lambda button=button: page.locator(button).dispatch_event("click")
            for button in ("#pause", "#back", "#forward", "#live")
        ),
    ]
    for _ in range(40):
        choose(moves)()
    page.evaluate(HIDE, False)
    page.locator("#live").click()
    wait_until(lambda: not on_board(page, "dots.isBehind(log.last)"), "the last dot")
    stream.wait_until_shown()
