"""Ctrl-C while a button is at work on the broker."""

import os
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.board_process import Board
from tests.support.kit import Kit

END_TIMEOUT_S = 180  # A broker restarts on a busy machine.


@pytest.mark.heavy(reason="it restarts the broker")
@pytest.mark.parametrize("is_the_boards, state", [(False, "down"), (True, "up")])
def test_ctrl_c_during_a_restart_waits_for_it_and_says_so_in_one_sentence(
    own_kit: Kit, is_the_boards: bool, state: str
) -> None:
    """Once the broker is up again, the restart still has to run rabbitmqctl."""
    if is_the_boards:
        own_kit.node.stop()
    board = Board(own_kit, more="import os; os.setsid()")
    before = len(board.process.out)
    with ThreadPoolExecutor(1) as pool:
        pool.submit(board.page.do, do="broker", act="restart")
        down = board.scene(lambda scene: scene["broker"] == "down")
        board.scene(lambda scene: scene["broker"] == state and scene["n"] >= down["n"])
        os.killpg(board.process.process.pid, signal.SIGINT)  # A terminal signals the whole group.
        assert board.process.end(END_TIMEOUT_S) == 0
    said = [line for line in board.process.out[before:] if not line.startswith("Nodo parado")]
    assert said == ["Se espera a que el broker termine de pararse o de arrancar."]
    assert own_kit.node.running != is_the_boards
    assert is_the_boards or own_kit.depth("email_queue") == 0
