"""The losses that only a count has shown belong to the time in which they happened."""

from typing import Any

import pytest

from tests.support.browser import box, expect
from tests.support.written_board import WrittenBoard, WrittenLog, write_acks
from tools.board import log as board_log
from tools.trace.log.entries import RestartLosses

EVENTS = 40  # enough to fill a small log


@pytest.mark.heavy(reason="CI has quicker tests of the board")
@pytest.mark.parametrize(
    "is_forgotten, since, note",
    [
        (False, "start", "5 perdidos"),
        (False, "first loss", "2 perdidos"),
        (True, "start", "al menos 5 perdidos"),
        (True, "first loss", "al menos 2 perdidos"),
    ],
)
def test_a_step_of_a_lesson_does_not_count_the_losses_of_an_earlier_one(
    page: Any, monkeypatch: pytest.MonkeyPatch, is_forgotten: bool, since: str, note: str
) -> None:
    if is_forgotten:
        monkeypatch.setattr(board_log, "MAX_BYTES", 30_000)
    log = WrittenLog()
    email = log.start("email")
    positions = {"start": len(log.entries)}
    log.snapshot(restart_losses={"loyalty_queue": RestartLosses(counted=3)})
    positions["first loss"] = len(log.entries)
    write_snapshot = log.snapshot
    monkeypatch.setattr(
        log,
        "snapshot",
        lambda: write_snapshot(restart_losses={"loyalty_queue": RestartLosses(counted=3)}),
    )
    write_acks(log, email, EVENTS)
    write_snapshot(restart_losses={"loyalty_queue": RestartLosses(counted=5)})
    board = WrittenBoard(log)
    board.status = {"since": positions[since], "position": len(log.entries)}
    page.goto(board.url)
    expect(box(page, "loyalty_queue").locator(".note")).to_have_text(note)
    board.shutdown()
