"""The board leaves the queue names to a student's program until a button needs the kit's queues."""

import json

import pytest

from common import exchange
from common.exchange import DEAD_LETTER_QUEUE
from ecomarket import CONSUMERS
from tests.support.board_process import Board
from tests.support.names import declare_as_a_student, queues_of
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

NAMES = {*CONSUMERS.values(), DEAD_LETTER_QUEUE}
PUBLISH = {"do": "publish", "level": 1, "nombre": "Ana"}
FREE = {"do": "free"}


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


@pytest.mark.heavy(reason="CI has quicker tests of the board")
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


@pytest.mark.any_broker
def test_the_other_buttons_answer_on_an_empty_broker_and_take_no_name(kit):
    page = board_of(kit).page
    assert page.do(do="replay") == (200, "No hay mensajes fallidos.")
    assert page.do(do="discard") == (409, "No hay mensajes fallidos que borrar.")
    assert page.reply(**FREE)["line"].startswith("No hay nada que liberar")
    assert page.do(do="subscribe", subscriber="cupones") == (200, "cupones está en marcha.")
    assert queues_of(kit) == {"cupones_queue"}


# ---------------------------------------------------------------- «Liberar los nombres»


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_one_button_frees_the_names_after_a_lesson_and_closing_does_not_take_them_again(kit):
    board = board_of(kit)
    board.page.reply(do="lesson", lesson="03-reinicio.ini")  # it has classic queues
    board.page.reply(do="start", consumer="email")
    board.page.reply(**PUBLISH)
    assert "ya puede usar sus nombres" in board.page.reply(**FREE)["line"]
    assert "playing" not in json.loads(board.page.ask(name="lesson")[1])
    declare_as_a_student(kit, *NAMES)
    assert board.page.do(do="leave")[0] == 200
    assert board.process.interrupt() == 0
    assert queues_of(kit) == NAMES and "--reset" not in board.process.text()


@pytest.mark.heavy(reason="CI has quicker tests of the board")
@pytest.mark.any_broker
def test_names_that_were_freed_in_a_terminal_stay_free_when_the_board_closes(kit):
    board = board_of(kit)
    board.page.reply(do="lesson", lesson="03-reinicio.ini")
    kit.with_api().call_ok("setup_queues.py", "--free")
    assert board.process.interrupt() == 0
    assert queues_of(kit) <= {DEAD_LETTER_QUEUE}  # a classic one is no different from a student's


@pytest.mark.heavy(reason="CI has quicker tests of the board")
@pytest.mark.any_broker
def test_freeing_waits_for_a_consumer_in_a_terminal_and_asks_about_messages_of_others(kit):
    with kit.channel() as channel:
        exchange.declare(channel, kit.settings, "loyalty_queue", "analytics_queue")
    declare_as_a_student(kit, "email_queue")
    kit.publish(b"mine", queue="email_queue")
    kit.publish_event(queue="analytics_queue")
    page, loyalty = board_of(kit).page, kit.start_consumer("loyalty")
    status, sentence = page.do(**FREE, sure=True)
    assert status == 409 and "Detenlos" in sentence
    loyalty.interrupt()
    assert "borran: 1 en analytics_queue." in page.reply(**FREE)["question"]
    assert kit.depth("analytics_queue") == 1
    assert "del kit: email_queue." in page.agree(**FREE)
    assert queues_of(kit) == {"email_queue"} and kit.depth("email_queue") == 1


# ---------------------------------------------------------------- the student came first


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_a_students_queue_with_a_name_of_the_kit_gets_nothing_unasked_and_is_not_replaced(kit):
    students = {"email_queue", DEAD_LETTER_QUEUE}
    declare_as_a_student(kit, *students)
    with kit.channel() as channel:
        exchange.declare_exchange(channel)
        channel.queue_bind("email_queue", exchange.EXCHANGE)
    page = board_of(kit).page
    assert "email_queue" in page.reply(**PUBLISH)["question"]
    assert kit.depth("email_queue") == 0
    page.agree(**PUBLISH)
    for request in (
        PUBLISH | {"level": 3},
        {"do": "fail", "mode": "malformed", "consumer": "email"},
        {"do": "rate", "rate": 1},
        {"do": "start", "consumer": "email"},
    ):
        status, sentence = page.do(**request)
        assert status == 409 and all(f"{name} ya existe" in sentence for name in students)
    question = page.reply(do="lesson", lesson="03-reinicio.ini")["question"]
    assert "colas que el kit no creó: dead_letter_queue, email_queue." in question
    assert queues_of(kit) == students and kit.depth("email_queue") == 1
