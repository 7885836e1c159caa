"""The board leaves the queue names to a student's program until a button needs the kit's queues."""

import pytest

from common.exchange import DEAD_LETTER_QUEUE
from ecomarket import CONSUMERS
from tests.support.board_process import Board
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

NAMES = {*CONSUMERS.values(), DEAD_LETTER_QUEUE}
PUBLISH = {"do": "publish", "level": 1, "nombre": "Ana"}


def queues_of(kit) -> set[str]:
    return {each["name"] for each in kit.node.management.request("GET", f"queues/{kit.vhost}")}


def board_of(kit) -> Board:
    return Board(kit.with_api(), folder=kit.state / "no node", empty=True)


@pytest.mark.any_broker
def test_a_board_that_only_looks_declares_nothing(kit):
    board = board_of(kit)
    assert board.scene(lambda scene: scene["broker"] == "up")["queues"] == []
    assert board.page.do(do="leave")[0] == board.page.do(do="rate", rate=0)[0] == 200
    assert board.page.do(**PUBLISH, count=0)[0] == 400
    assert board.process.interrupt() == 0
    assert queues_of(kit) == set()


@pytest.mark.any_broker
@pytest.mark.parametrize(
    "request_, has_worked",
    [
        (PUBLISH, lambda kit: kit.depth("email_queue") == 1),
        ({"do": "start", "consumer": "email"}, lambda kit: kit.consumers("email_queue") == 1),
    ],
    ids=["publish", "start"],
)
def test_the_kits_queues_appear_when_a_button_needs_them(kit, request_, has_worked):
    assert "line" in board_of(kit).page.reply(**request_)
    wait_until(lambda: has_worked(kit), "the effect of the button")
    assert queues_of(kit) >= NAMES
