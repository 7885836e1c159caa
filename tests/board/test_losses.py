"""The board deletes its own messages without asking, and those of others only if a yes named them.

These tests send the page's requests. test_questions.py has the ways of answering on the page.
"""

import uuid
from collections import Counter
from dataclasses import replace
from functools import partial

import pytest

from admin.queues import freeing, status
from common.connection import connect
from common.exchange import DEAD_LETTER_QUEUE, EXCHANGE
from terminal.config import KitError
from tests.support.board_process import Board
from tests.support.dead_letters import dead_letter
from tests.support.kit import Kit, own_vhost
from tests.support.waiting import wait_until
from tests.support.watched_broker import watched
from tools.board import queues
from tools.board.deletion import QueueDeleter
from tools.board.losses import LOOP_QUEUE, MessageInventory
from tools.board.scripts import Scripts
from tools.board.validation import ConfirmationRequired
from tools.brokers.private.node import new_node
from tools.trace.log.entries import ClientProgram, Snapshot
from tools.trace.state.copies import MAX_COPIES_PER_QUEUE

QUEUE = "analytics_queue"  # no consumer reads it in these tests
RETRY = "loyalty_queue.retry.300ms"
LOYALTY = ClientProgram("1", "loyalty", "consumer", "loyalty_queue", ours=True)
PREPARE = {"do": "prepare"}
DISCARD = {"do": "discard"}
FIRST = {"do": "lesson", "lesson": "01-dos-consumidores.ini"}
CLASSIC = {"do": "lesson", "lesson": "03-reinicio.ini"}
PUBLISH = {"do": "publish", "level": 3, "nombre": "Ana"}
LEAVE = {"do": "leave"}


@pytest.fixture(scope="module")
def board_in_front(server, tmp_path_factory):
    folder = tmp_path_factory.mktemp("in-front")
    with new_node(folder / "node", stock=True) as node:
        kit = Kit(node.url, folder / "state", node=node)
        yield kit, Board(kit)
        kit.close()


@pytest.fixture(scope="module")
def board_beside(shared_node, tmp_path_factory):
    with own_vhost(shared_node, tmp_path_factory.mktemp("beside")) as kit:
        kit.state.mkdir()
        yield kit, Board(kit.with_api(), folder=kit.state / "no node")


@pytest.fixture
def in_front(board_in_front):
    """Return a Kit and a board that sees all that the Kit publishes. The queues are empty."""
    board_in_front[1].page.agree(**PREPARE)
    return board_in_front


@pytest.fixture
def beside(board_beside):
    """Return a Kit and a board that can only count what the Kit publishes. The queues are empty."""
    board_beside[1].page.agree(**PREPARE)
    return board_beside


def put(kit, queue, count=1):
    for _ in range(count):
        kit.publish(uuid.uuid4().hex.encode(), queue=queue)


def replace_all(kit, queue):
    put(kit, queue, len(kit.messages(queue)))


def yes(board, request, question):
    return board.page.reply(**request, sure=True, asked=question["asked"])


def test_the_question_counts_the_dead_letters_and_names_the_summary(beside):
    kit, board = beside
    dead_letter(kit, "loyalty")
    question = board.page.reply(**PREPARE)["question"]
    assert "Mensajes fallidos: 1." in question and "--summary" in question
    kit.wait_for_depth(DEAD_LETTER_QUEUE, 1)


# ---------------------------------------------------------------- retries in transit


def estimate(kit, find, *programs):
    """Return what a deletion would affect, for a board that knows these programs."""
    snapshot = Snapshot(0, 0, "up", EXCHANGE, (), programs)
    settings = replace(kit.settings, management_url=kit.node.management_url)
    inventory = MessageInventory(set(), lambda: snapshot)
    return inventory.estimate_deletion_impact(settings, find, Counter(), settings.queue_type)


def test_retries_of_the_boards_consumer_that_have_returned_are_not_asked_about(kit):
    def find_with_old_counts(connection, settings):
        """The broker has counted at a moment when 19 retries were on their way."""
        states = freeing.with_kit_names(connection, settings)
        return [replace(state, in_transit=19) for state in states if state.queue.name == RETRY]

    kit.declare()
    assert estimate(kit, find_with_old_counts, LOYALTY).is_covered_by_consent(Counter())
    assert f"19 en {RETRY}" in estimate(kit, find_with_old_counts).describe()


@pytest.mark.slow
@pytest.mark.any_broker
def test_a_stalled_retry_is_asked_about_although_the_board_has_a_consumer_of_its_queue(kit):
    """Its queue is missing, and the broker tries again only after three minutes."""
    kit.declare()
    with kit.channel() as channel:
        channel.queue_delete(LOYALTY.queue)
    kit.publish_event(queue=RETRY)
    sentence = f"1 en {RETRY}. Mensajes que no constan como publicados por este tablero: 1."
    wait_until(
        lambda: sentence in estimate(kit, freeing.with_kit_names, LOYALTY).describe(), "a question"
    )


# ---------------------------------------------------------------- a yes covers what was named


@pytest.mark.parametrize("request_, queue", [(FIRST, QUEUE), (PREPARE, DEAD_LETTER_QUEUE)])
def test_a_yes_does_not_cover_what_arrived_after_its_question(beside, request_, queue):
    kit, board = beside
    put(kit, queue)
    stale = board.page.reply(**request_)
    put(kit, queue, 3)
    assert f"4 en {queue}" in board.page.reply(**request_)["question"]  # in a second tab
    again = yes(board, request_, stale)
    assert f"4 en {queue}" in again["question"]
    kit.wait_for_depth(queue, 4)
    assert "line" in yes(board, request_, again)
    assert kit.depth(queue) == 0


@pytest.mark.parametrize("action", ["recreate_queues", "free_queue_names"])
def test_a_queue_that_gets_a_message_after_the_board_has_read_it_is_kept(kit, monkeypatch, action):
    read_ids = queues.read_message_ids

    def read_and_publish(*arguments):
        ids = read_ids(*arguments)
        kit.publish(b"later", queue=QUEUE)
        return ids

    kit.declare()
    kit.publish(b"agreed", queue=QUEUE)
    kit.publish(b"agreed", queue="email_queue")
    with watched(kit) as board:
        deletion = QueueDeleter(MessageInventory(set(), board.snapshot), Scripts(lambda run: None))
        delete = partial(getattr(deletion, action), direct=kit.settings, relayed=kit.settings)
        with pytest.raises(ConfirmationRequired):
            delete({})
        monkeypatch.setattr(queues, "read_message_ids", read_and_publish)
        with pytest.raises(KitError, match=f"más mensajes a {QUEUE}, y"):
            delete({"sure": True})
    kit.wait_for_depth(QUEUE, 2)
    assert sorted(body for _, body in kit.messages(QUEUE)) == [b"agreed", b"later"]
    assert kit.depth("email_queue") == 0


@pytest.mark.heavy(reason="CI has quicker tests of the board's questions")
@pytest.mark.any_broker
def test_a_bare_yes_covers_only_what_every_open_question_has_named(beside):
    kit, board = beside
    put(kit, QUEUE)
    assert "question" in board.page.reply(**FIRST, sure=True)  # nothing has been asked yet
    put(kit, QUEUE)
    wait_until(lambda: f"2 en {QUEUE}" in board.page.reply(**FIRST)["question"], "a second tab")
    again = board.page.reply(**FIRST, sure=True)
    assert "question" in again and kit.depth(QUEUE) == 2
    wait_until(lambda: "line" in board.page.reply(**FIRST, sure=True), "a yes to the new question")
    assert kit.depth(QUEUE) == 0


@pytest.mark.heavy(reason="CI has quicker tests of the board's questions")
@pytest.mark.any_broker
@pytest.mark.parametrize("place, queue", [("in_front", QUEUE), ("beside", DEAD_LETTER_QUEUE)])
@pytest.mark.usefixtures("server")
def test_a_yes_does_not_cover_as_many_other_messages(request, place, queue):
    kit, board = request.getfixturevalue(place)
    put(kit, queue, 2)
    question = board.page.reply(**PREPARE)
    replace_all(kit, queue)
    assert "question" in yes(board, PREPARE, question)
    kit.wait_for_depth(queue, 2)


@pytest.mark.heavy(reason="CI has quicker tests of the board's questions")
@pytest.mark.any_broker
def test_a_yes_does_not_cover_a_queue_that_was_emptied_and_filled_again(beside):
    kit, board = beside
    put(kit, QUEUE)
    stale = board.page.reply(**FIRST)
    board.page.agree(**PREPARE)  # in a second tab
    put(kit, QUEUE)
    assert "question" in yes(board, FIRST, stale)
    assert kit.depth(QUEUE) == 1


def test_a_message_that_took_the_place_of_the_boards_own_unseen_is_asked_about(beside):
    kit, board = beside
    board.page.reply(**PUBLISH)
    replace_all(kit, QUEUE)
    question = board.page.reply(**FIRST)
    kit.wait_for_depth(QUEUE, 1)
    assert "line" in yes(board, FIRST, question)
    assert kit.depth(QUEUE) == 0


@pytest.mark.any_broker
def test_a_question_does_not_mark_a_waiting_message_as_redelivered(beside):
    kit, board = beside
    put(kit, QUEUE)
    assert "question" in board.page.reply(**FIRST)
    with kit.channel() as channel:
        assert not channel.basic_get(QUEUE, auto_ack=True)[0].redelivered


@pytest.mark.heavy(reason="CI has quicker tests of the board's questions")
@pytest.mark.any_broker
def test_leaving_a_lesson_with_classic_queues_asks_about_a_message_of_others(beside):
    kit, board = beside
    board.page.reply(**CLASSIC)
    put(kit, QUEUE)
    assert f"1 en {QUEUE}" in board.page.reply(**LEAVE)["question"]
    assert kit.depth(QUEUE) == 1


def test_a_yes_to_discarding_deletes_the_dead_letters_that_were_named_and_no_others(beside):
    kit, board = beside
    put(kit, DEAD_LETTER_QUEUE, 2)
    stale = board.page.reply(**DISCARD)
    replace_all(kit, DEAD_LETTER_QUEUE)
    again = yes(board, DISCARD, stale)
    assert "que sean: 2." in again["question"]
    kit.publish(b"later", queue=DEAD_LETTER_QUEUE)
    assert yes(board, DISCARD, again)["line"] == (
        "2 mensajes fallidos: el broker los borró."
        " Se conservan los que llegaron después de la pregunta: 1."
    )
    assert [body for _, body in kit.messages(DEAD_LETTER_QUEUE)] == [b"later"]


@pytest.mark.any_broker
def test_a_stale_yes_to_publishing_does_not_cover_a_newer_neighbour(beside):
    kit, board = beside
    questions = []
    with kit.channel() as channel:
        for neighbour in "facturas", "envios":
            channel.queue_declare(neighbour, exclusive=True)
            channel.queue_bind(neighbour, EXCHANGE)
            questions.append(board.page.reply(**PUBLISH))
        assert "envios" in yes(board, PUBLISH, questions[0])["question"]
    assert kit.depth(QUEUE) == 0


# ---------------------------------------------------------------- the board's own messages


@pytest.mark.heavy(reason="CI has quicker tests of the board's questions")
def test_nothing_is_asked_about_own_retries_and_dead_letters_that_are_still_moving(in_front):
    kit, board = in_front
    board.page.reply(do="lesson", lesson="05-reintento.ini")
    board.page.reply(do="fail", mode="malformed", consumer="email")
    board.page.reply(do="rate", rate=5, times=2, consumer="email")
    wait_until(lambda: kit.depth("email_queue.retry.2s"), "a second retry")
    assert kit.depth(DEAD_LETTER_QUEUE) == 1
    assert "line" in board.page.reply(**FIRST)
    assert kit.depth(DEAD_LETTER_QUEUE) == kit.depth(QUEUE) == 0


@pytest.mark.heavy(reason="CI has quicker tests of the board's questions")
@pytest.mark.any_broker
def test_nothing_is_asked_about_own_events_that_a_consumer_held_when_the_lesson_ended(beside):
    kit, board = beside
    board.page.reply(do="lesson", lesson="09-sin-ack.ini")  # its email consumer is stuck
    board.page.reply(**PUBLISH, count=7)
    assert "line" in board.page.reply(**LEAVE)
    assert "line" in board.page.reply(**FIRST)
    assert kit.depth(QUEUE) == 0


@pytest.mark.heavy(reason="CI has quicker tests of the board's questions")
def test_among_more_own_events_than_the_trace_follows_only_one_of_others_is_asked_about(beside):
    kit, board = beside
    many = MAX_COPIES_PER_QUEUE + 100
    board.page.reply(**PUBLISH, count=many)
    assert "line" in board.page.reply(**CLASSIC)
    board.page.reply(**PUBLISH, count=many)
    put(kit, QUEUE)
    assert "por este tablero: 1." in board.page.reply(**FIRST)["question"]
    kit.wait_for_depth(QUEUE, many + 1)


@pytest.mark.heavy(reason="CI has quicker tests of the board's questions")
@pytest.mark.any_broker
def test_an_event_from_a_terminal_is_asked_about_and_the_consumers_go_on(in_front):
    kit, board = in_front
    board.page.reply(**FIRST)
    board.page.reply(**PUBLISH)
    kit.call_ok("events_publisher_levels.py", "--level=3", "--nombre=Ana", "--email=a@eco.com")
    assert f"2 en {QUEUE}" in board.page.reply(**CLASSIC)["question"]
    assert (kit.depth(QUEUE), kit.consumers("email_queue")) == (2, 1)


@pytest.mark.heavy(reason="CI has quicker tests of the board's questions")
@pytest.mark.any_broker
def test_a_kit_consumer_in_a_terminal_is_asked_about_only_if_it_could_not_go_on(in_front):
    kit, board = in_front
    email = kit.start_consumer("email")
    assert "line" in board.page.reply(do="lesson", lesson="12-demasiados.ini")
    wait_until(lambda: b"otro email en una terminal" in board.page.ask(name="lesson")[1], "a hint")
    assert "leen de email_queue" in board.page.reply(**CLASSIC)["question"]
    assert email.interrupt() == 0


@pytest.mark.heavy(reason="the lesson's program runs for five seconds")
@pytest.mark.parametrize("is_in_lesson, strangers", [(True, 0), (True, 1), (False, 0)])
def test_the_queue_that_lesson_10_leaves_goes_with_the_kits_only_if_the_lesson_made_it(
    in_front: tuple[Kit, Board], is_in_lesson: bool, strangers: int
) -> None:
    kit, board = in_front
    if is_in_lesson:
        board.page.agree(do="lesson", lesson="10-tres-maneras.ini")
    kit.run_ok("docs/broker_retries.py", "--no-limit")
    put(kit, LOOP_QUEUE, strangers)
    kit.wait_for_depth(LOOP_QUEUE, 1 + strangers)
    question = board.page.reply(**PREPARE)["question"]
    assert (f"{1 + strangers} en {LOOP_QUEUE}" in question) == is_in_lesson
    assert ("no constan como publicados" in question) == bool(strangers)
    board.page.agree(**PREPARE)
    with connect(kit.settings) as connection:
        assert status.depth(connection, LOOP_QUEUE) == (None if is_in_lesson else (1, 0))
        connection.channel().queue_delete(LOOP_QUEUE)
