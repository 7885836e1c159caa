"""The board on a broker that it shares: it harms nothing that is not the kit's without asking."""

import json

import pytest

from common.exchange import EXCHANGE
from tests.support.board_process import Board
from tests.support.desk import Desk

pytestmark = pytest.mark.slow

NEIGHBOUR = "facturas"
PUBLISH = {"do": "publish", "level": 3, "nombre": "Ana"}


def board_of(kit):
    return Board(kit, folder=kit.state / "no node")


def ask(board, **request):
    """Send a request, and return the question that the board asks before it, or ""."""
    status, body, _ = board.page.ask("POST", "do", request)
    assert status == 200, body
    return json.loads(body).get("question", "")


@pytest.fixture
def shared(kit):
    """Return a Kit in whose vhost a neighbour's queue is bound to the exchange and has an event."""
    with kit.channel() as channel:
        channel.exchange_declare(EXCHANGE, exchange_type="fanout", durable=True)
        channel.queue_declare(NEIGHBOUR, durable=True)
        channel.queue_bind(NEIGHBOUR, EXCHANGE)
    kit.publish_event()
    return kit.using(management=kit.node.management_url)


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_lessons_leave_a_neighbour_bound_and_send_it_nothing_unasked(shared):
    board = board_of(shared)
    board.page.agree(do="prepare")
    assert ask(board, do="lesson", lesson="03-reinicio.ini") == ""
    register = {"do": "register", "nombre": "Ana"}
    for request in (
        PUBLISH,
        register,
        {"do": "fail", "mode": "transient"},
        {"do": "rate", "rate": 1},
    ):
        assert NEIGHBOUR in ask(board, **request)
    assert board.process.interrupt() == 0  # it replaces the lesson's classic queues
    assert shared.depth(NEIGHBOUR) == 1
    shared.publish_event()
    shared.wait_for_depth(NEIGHBOUR, 2)


@pytest.mark.heavy(reason="CI has quicker tests of the board")
@pytest.mark.any_broker
def test_the_board_asks_once_for_each_neighbour(shared):
    board = board_of(shared)
    assert NEIGHBOUR in ask(board, **PUBLISH)
    assert ask(board, **PUBLISH, sure=True) == ask(board, **PUBLISH) == ""
    shared.wait_for_depth(NEIGHBOUR, 3)
    with shared.channel() as channel:
        channel.queue_declare("envios", durable=True)
        channel.queue_bind("envios", EXCHANGE)
    assert "envios" in ask(board, **PUBLISH)
    assert shared.depth("envios") == 0


@pytest.mark.any_broker
def test_a_lessons_subscriber_takes_nothing_from_a_students_queue_of_its_name(kit):
    with kit.channel() as channel:
        channel.queue_declare("cupones_queue", durable=True)
    kit.publish(b"mine", queue="cupones_queue")
    page = board_of(kit.with_api()).page
    status, sentence = page.do(do="subscribe", subscriber="cupones")
    assert status == 409 and "cupones_queue" in sentence, sentence
    assert kit.depth("cupones_queue") == 1
    for wrong in {"subscriber": "--url=x"}, {"subscriber": "a", "type": "fanout", "key": "k"}:
        assert page.do(do="subscribe", **wrong)[0] == 400
    assert page.do(do="send", type="topic", key="nadie.escucha")[0] == 409  # it has no exchange


@pytest.mark.any_broker
def test_without_a_management_api_the_board_says_that_it_cannot_see_the_neighbours(kit):
    assert "no sabe qué colas" in ask(board_of(kit), **PUBLISH)
    assert kit.depth("email_queue") == 0


def test_a_queue_with_a_name_of_the_kit_is_not_deleted_unasked_if_the_kit_did_not_make_it(shared):
    arguments = {"x-message-ttl": 60_000}
    with shared.channel() as channel:
        channel.queue_declare("email_queue", durable=True, arguments=arguments)
    question = ask(board_of(shared), do="lesson", lesson="03-reinicio.ini")
    assert "colas que el kit no creó: email_queue." in question
    with shared.channel() as channel:  # the broker would refuse this if the queue were the kit's
        channel.queue_declare("email_queue", durable=True, arguments=arguments)


@pytest.mark.any_broker
def test_only_as_many_dead_letters_are_discarded_as_the_user_was_told(kit):
    kit.declare()
    for body in b"told", b"came later":
        kit.publish(body, queue="dead_letter_queue")
    Desk(kit).do({"do": "discard", "limit": 1})
    kit.wait_for_depth("dead_letter_queue", 1)
