"""The board leaves the queue names to a student's program until a button needs the kit's queues."""

import json

import pytest

from common import exchange
from common.exchange import DEAD_LETTER_QUEUE
from ecomarket import CONSUMERS
from tests.support.board_process import Board
from tests.support.names import declare_a_project, declare_as_a_student, queues_of
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

NAMES = {*CONSUMERS.values(), DEAD_LETTER_QUEUE}
PUBLISH = {"do": "publish", "level": 1, "nombre": "Ana"}
FREE = {"do": "free"}
CLASSIC_LESSON = {"do": "lesson", "lesson": "03-reinicio.ini"}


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
    assert "son clásicas" in board.page.reply(**FREE)["question"]
    assert "ya puede usar sus nombres" in board.page.agree(**FREE)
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
    kit.with_api().call_ok("setup_queues.py", "--free", "--yes")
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


# ---------------------------------------------------------------- classic queues


def rows_are(board: Board, kind: str, of_the_kit: bool) -> bool:
    """Wait for a snapshot that has all the names, with this type and owner."""
    wanted = {(name, kind, of_the_kit) for name in NAMES}
    return bool(
        board.scene(
            lambda scene: (
                {(row["name"], row["kind"], row["kit"]) for row in scene["queues"]} == wanted
            )
        )
    )


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_the_queues_of_a_project_are_drawn_as_its_own_and_no_button_touches_them_unasked(kit):
    project, board = declare_a_project(kit), board_of(kit)
    assert rows_are(board, "classic", of_the_kit=False)
    assert "email_queue" in board.page.reply(**PUBLISH)["question"]
    for request in FREE, CLASSIC_LESSON, {"do": "lesson", "lesson": "02-no-estaba.ini"}:
        named = board.page.reply(**request)["question"].partition("son clásicas")[2]
        assert all(name in named for name in project - {DEAD_LETTER_QUEUE})
    assert queues_of(kit) == project and kit.depth("email_queue") == 0
    board.page.agree(**FREE)
    assert queues_of(kit) == {DEAD_LETTER_QUEUE}


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_a_board_with_classic_settings_draws_them_as_the_kits_but_asks_to_delete_them(kit):
    kit = kit.using(queue_type="classic")
    kit.declare()
    before, board = queues_of(kit), board_of(kit)
    assert rows_are(board, "classic", of_the_kit=True)
    for request in FREE, CLASSIC_LESSON:
        assert "son clásicas" in board.page.reply(**request)["question"]
    assert "line" in board.page.reply(**PUBLISH)
    assert queues_of(kit) == before


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_a_lessons_classic_queues_are_the_kits_and_are_replaced_unasked(kit):
    board = board_of(kit)
    assert "line" in board.page.reply(**CLASSIC_LESSON)
    assert rows_are(board, "classic", of_the_kit=True)
    for request in PUBLISH, CLASSIC_LESSON, {"do": "leave"}:
        assert "line" in board.page.reply(**request)
    kit.using(delays="1,2,4").with_api().call_ok("setup_queues.py", "--check")


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_leaving_a_lesson_says_that_classic_queues_from_a_terminal_stay(kit):
    board = board_of(kit)
    board.page.reply(**CLASSIC_LESSON)
    kit = kit.using(queue_type="classic", delays="5,30,120")
    kit.with_api().call_ok("setup_queues.py", "--reset", "--yes", "--force")
    assert "Quedan colas clásicas" in board.page.reply(do="leave")["line"]
    kit.with_api().call_ok("setup_queues.py", "--check")


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_a_project_that_takes_the_freed_names_of_a_lesson_outlasts_the_board(kit):
    board = board_of(kit)
    board.page.reply(**CLASSIC_LESSON)
    declare_as_a_student(kit, "facturas")  # Earlier snapshots lack it.
    kit.with_api().call_ok("setup_queues.py", "--free", "--yes")
    left = {"facturas", DEAD_LETTER_QUEUE}
    board.scene(lambda scene: {row["name"] for row in scene["queues"]} == left)
    project = declare_a_project(kit, delays_s=(1, 2, 4))
    assert board.process.interrupt() == 0
    assert declare_a_project(kit, delays_s=(1, 2, 4)) == project  # Quorum queues would refuse it.
    assert "--reset" not in board.process.text()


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
