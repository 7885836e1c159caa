"""The tracker keeps what each publisher has sent, and calls it confirmed only after a confirm."""

from dataclasses import replace

import pytest

from tests.support.waiting import wait_until
from tests.support.watched_broker import watched
from tests.support.written_wire import WrittenWire, event_message, failed_copy
from tools.trace.log.entries import (
    AWAITING_CONFIRM,
    CONFIRM_NOT_REQUESTED,
    CONFIRMED,
    KIT_PUBLISHER,
    NACKED,
    QUEUED,
    REJECTED_WITH_REQUEUE,
    RESENT,
    RETURNED,
    UNANSWERED,
)
from tools.trace.state.publisher_totals import MAX_LATEST_PUBLISHES
from tools.wire.events import Returned


@pytest.fixture
def wire():
    return WrittenWire()


def answers(wire):
    [sent] = wire.snapshot().sent
    return [publish.answer for publish in sent.latest]


@pytest.mark.parametrize(
    "level, answer", [(1, CONFIRM_NOT_REQUESTED), (2, CONFIRM_NOT_REQUESTED), (3, AWAITING_CONFIRM)]
)
def test_a_message_that_a_consumer_has_acked_is_not_confirmed_by_that(wire, level, answer):
    publisher, email, message = wire.connect("publisher"), wire.consume("email"), event_message()
    wire.publish(publisher, message, level=level)
    wire.settle(email, wire.deliver(email, "email_queue", message))
    assert answers(wire) == [answer]


def test_a_confirm_counts_also_when_every_copy_has_already_been_acked(wire):
    publisher, email = wire.connect("publisher"), wire.consume("email")
    message = event_message(queue="email_queue")
    tag = wire.publish(publisher, message, level=3)
    wire.settle(email, wire.deliver(email, "email_queue", message))
    wire.confirm(publisher, tag)
    assert answers(wire) == [CONFIRMED]


def test_a_returned_message_stays_returned_when_the_broker_confirms_it(wire):
    publisher, message = wire.connect("publisher"), event_message(queue="nowhere")
    tags = [wire.publish(publisher, each, level=3) for each in (event_message(), message)]
    wire.handle(Returned, publisher, 1, message, "NO_ROUTE")
    wire.confirm(publisher, *tags)
    assert answers(wire) == [CONFIRMED, RETURNED]


@pytest.mark.parametrize("first_answer", [NACKED, UNANSWERED])
def test_a_message_without_a_confirm_is_called_sent_again_only_once_it_is(wire, first_answer):
    publisher, message = wire.connect("publisher"), event_message()
    tag = wire.publish(publisher, message, level=3)
    if first_answer == NACKED:
        wire.confirm(publisher, tag, confirmed=False)
    wire.close(publisher)
    assert answers(wire) == [first_answer]
    publisher = wire.connect("publisher")
    wire.confirm(publisher, wire.publish(publisher, message, level=3))
    assert answers(wire) == [RESENT, CONFIRMED]
    assert wire.snapshot().sent[0].totals == {RESENT: 1, CONFIRMED: 1}


def test_a_retry_is_not_a_message_of_a_publisher(wire):
    loyalty, message = wire.consume("loyalty"), event_message()
    wire.deliver(loyalty, "loyalty_queue", message)
    wire.publish(loyalty, failed_copy(message, ValueError(), 5, "loyalty_queue.retry.5s"), level=3)
    assert wire.snapshot().sent == ()


def test_a_follow_up_belongs_to_the_consumer_that_has_sent_it(wire):
    wire.publish(wire.connect("publisher"), event_message())
    wire.publish(wire.consume("loyalty"), event_message("Eva"))
    snapshot = wire.snapshot()
    [loyalty] = [program.id for program in snapshot.programs if program.name == "loyalty"]
    counts = {sent.publisher: sum(sent.totals.values()) for sent in snapshot.sent}
    assert counts == {KIT_PUBLISHER: 1, loyalty: 1}


def test_another_program_has_its_own_totals_and_only_its_latest_messages_are_kept(wire):
    wire.publish(wire.connect("publisher"), event_message())
    other = wire.connect("tienda.py")
    for number in range(20):
        wire.publish(other, event_message(f"Eva {number}"))
    of_kit, of_other = wire.snapshot().sent
    assert (of_kit.publisher, of_kit.totals) == (KIT_PUBLISHER, {CONFIRM_NOT_REQUESTED: 1})
    assert (of_other.totals, len(of_other.latest)) == (
        {CONFIRM_NOT_REQUESTED: 20},
        MAX_LATEST_PUBLISHES,
    )
    assert of_other.latest[-1].name == "Eva 19"


def test_the_answers_are_those_that_a_real_broker_gave(kit):
    kit.declare()
    with watched(kit) as board:
        for level in "13":
            user = "--nombre=Ana", "--email=ana@eco.com"
            board.kit.run_ok("events_publisher_levels.py", f"--level={level}", *user)
        board.kit.run("simulate_fail_publisher.py", "--mode=unroutable")

        def totals():
            return [sent.totals for sent in board.snapshot().sent]

        expected = [{CONFIRM_NOT_REQUESTED: 1, CONFIRMED: 1, RETURNED: 1}]
        wait_until(lambda: totals() == expected, "the three answers", lambda: str(totals()))


@pytest.mark.parametrize("is_rejected", [True, False])
def test_a_reject_is_told_from_a_missing_ack(wire, is_rejected):
    email, message = wire.consume("email"), event_message()
    wire.publish(wire.connect("publisher"), message)
    tag = wire.deliver(email, "email_queue", message)
    if is_rejected:
        wire.settle(email, tag, verb="reject", requeue=True)
    else:
        wire.close(email)
    wire.count(email_queue=1)
    step = wire.last("email_queue")
    assert (step.state, step.again, step.reason == REJECTED_WITH_REQUEUE) == (
        QUEUED,
        True,
        is_rejected,
    )


def test_a_format_that_has_just_failed_is_not_offered_again(wire):
    program, publisher = wire.consume("altas.py", "email_queue"), wire.connect("publisher")
    cloudevent = event_message()
    flat = replace(event_message(), body=b'{"event_type":"UsuarioCreado","id":7,"email":"a@b.es"}')
    offered = []
    for message in cloudevent, flat:
        wire.publish(publisher, message)
        wire.settle(program, wire.deliver(program, "email_queue", message), verb="reject")
        offered.append(wire.snapshot().other_format)
    assert offered == ["flat", ""]
    assert "el otro formato también acaba de fallar" in wire.snapshot().format_hint
