"""The tracker tells the truth about programs that know nothing of the kit."""

import sys
from dataclasses import replace

import pika
import pytest

from common.exchange import DEAD_LETTER_QUEUE, EXCHANGE
from tests.support import course_project
from tests.support.running import Running
from tests.support.waiting import wait_until
from tests.support.watched_broker import watched
from tests.support.written_wire import WrittenWire, event_message
from tools.trace.log.entries import (
    DEAD,
    DONE,
    DUPLICATE,
    FAILED,
    GONE,
    HELD,
    LOST,
    PUBLISHED,
    QUEUED,
    UNKNOWN,
    WAITING,
)
from tools.trace.tracker import TOPOLOGY_TIMEOUT_S
from tools.trace.vhost.topology import Binding, BrokerQueue, Topology
from tools.wire.events import ConsumerCancelled, Message, Published, TopologyChanged

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

RETRY = "q.retry.2000"
TEXT = Message("1", EXCHANGE, "", {}, b"Hola")


def project(*more_queues, dead_letter_exchange="fanout", with_retry_queue=True):
    """Return the topology of two consumers, of which that of "q" has a retry queue."""
    to_dead_letters = {"x-dead-letter-exchange": "dead_letters"}
    back = {"x-message-ttl": 2000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q"}
    queues = [BrokerQueue(name, to_dead_letters, "classic") for name in ("q", "other")]
    queues += [BrokerQueue(name, kind="classic") for name in ("dead", *more_queues)]
    bindings = [Binding(EXCHANGE, "", name) for name in ("q", "other")]
    bindings += [Binding("dead_letters", "", name) for name in ("dead", *more_queues)]
    if with_retry_queue:
        queues.append(BrokerQueue(RETRY, back, "classic"))
        bindings.append(Binding("retries", RETRY, RETRY))
    exchanges = {EXCHANGE: "fanout", "retries": "direct", "dead_letters": dead_letter_exchange}
    return Topology(queues, exchanges, bindings)


@pytest.fixture
def wire():
    return WrittenWire(project())


@pytest.fixture
def board(kit):
    with watched(kit) as own:
        yield own


def addressed(message, exchange, key, **headers):
    return replace(message, exchange=exchange, routing_key=key, headers=headers)


def publish_and_leave(wire, message):
    connection = wire.connect("amqplib")
    wire.publish(connection, message)
    wire.close(connection, "closed")


def program_names(wire):
    return [program.name for program in wire.snapshot().programs]


# ---------------------------------------------------------------- retries


@pytest.mark.slow
@pytest.mark.also_on_rabbitmq("3.10", reason="RabbitMQ 4 treats x-death differently")
def test_the_courses_retries_are_one_chain_of_attempts_for_each_consumer(board, tmp_path):
    def start(*words):
        command = [sys.executable, course_project.__file__, *words]
        board.kit.started.append(Running(command, board.kit.environment(), tmp_path))
        return board.kit.started[-1]

    start("dead_letters").wait_for("waiting")
    for queue, fails in zip(course_project.QUEUES, ("always", "always", "2"), strict=True):
        start("consume", queue, "--fails", fails, "--delays", "200", "300", "400").wait_for(
            "waiting"
        )
    wait_until(
        lambda: sum(len(each.retries) for each in board.snapshot().queues) == 9, "the queues"
    )
    assert start("publish", "Ana").end() == 0
    done = board.wait_for(3, state=DONE)
    assert sorted((step.attempt, step.reason) for step in done) == [(1, ""), (1, ""), (3, "")]
    for dead in board.wait_for(2, state=DEAD):
        chain = [board.steps(copy=dead.copy)[0]]
        while chain[0].origin:
            chain.insert(0, board.steps(copy=chain[0].origin)[0])
        assert [step.attempt for step in chain] == [1, 2, 3, 4]
        assert [board.history(step.copy) for step in chain] == [
            [PUBLISHED, QUEUED, HELD, FAILED],
            [WAITING, QUEUED, HELD, FAILED],
            [WAITING, QUEUED, HELD, FAILED],
            [WAITING, QUEUED, HELD, DEAD, HELD, DONE],
        ]
        assert len({step.place.partition(".")[0] for step in chain[1:]}) == 1
    programs = {each for snapshot in board.snapshots() for each in snapshot.programs}
    assert len({each.id for each in programs if each.role == "publisher"}) == 1
    assert {each.role for each in programs if each.queue} == {"consumer"}
    wait_until(
        lambda: [len(risk.programs) for risk in board.snapshot().risks] == [1, 4], "two entries"
    )
    snapshot = board.snapshot()
    assert [each.name for each in snapshot.exchanges] == ["dead_letters", EXCHANGE]
    assert [(each.name, each.kit, each.dead_letters) for each in snapshot.queues] == [
        *((name, False, False) for name in sorted(course_project.QUEUES)),
        (DEAD_LETTER_QUEUE, False, True),
    ]


@pytest.mark.parametrize(
    "exchange, key, state, attempt",
    [
        ("retries", RETRY, WAITING, 2),
        ("", RETRY, WAITING, 2),
        ("", "q", QUEUED, 2),
        ("dead_letters", "", DEAD, 1),
    ],
)
@pytest.mark.parametrize("is_new_connection", [True, False])
def test_a_message_that_its_consumer_publishes_again_has_failed(
    wire, exchange, key, state, attempt, is_new_connection
):
    consumer = wire.consume("amqplib", "q")
    tag = wire.deliver(consumer, "q", TEXT)
    original = wire.steps[-1]
    again = replace(addressed(TEXT, exchange, key, reintentos="1"), id="it lacks the message_id")
    wire.publish(wire.connect("amqplib") if is_new_connection else consumer, again)
    wire.settle(consumer, tag)
    copy, failed = wire.steps[1:]
    assert (copy.state, copy.attempt, copy.origin) == (state, attempt, original.copy)
    assert (failed.state, failed.copy, copy.message) == (FAILED, original.copy, original.message)
    assert program_names(wire) == ["consumidor de q"]


def test_a_retry_queue_that_is_declared_at_the_failure_adds_no_publisher():
    wire, message = WrittenWire(project(with_retry_queue=False)), event_message()
    consumer = wire.consume("amqplib", "q")
    tag = wire.deliver(consumer, "q", message)
    sender = wire.connect("amqplib")
    wire.handle(TopologyChanged, sender, "/", declared=RETRY)
    wire.publish(sender, addressed(message, "retries", RETRY))
    wire.close(sender, "closed")
    wire.settle(consumer, tag)
    wire.set_topology(project())
    assert [step.state for step in wire.steps] == [HELD, WAITING, FAILED]
    assert program_names(wire) == ["consumidor de q"]


def test_a_retry_may_carry_its_own_delay():
    back = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q"}
    queues = [BrokerQueue("q"), BrokerQueue("espera", back)]
    wire = WrittenWire(Topology(queues, {EXCHANGE: "fanout"}, [Binding(EXCHANGE, "", "q")]))
    consumer, message = wire.consume("amqplib", "q"), event_message()
    tag = wire.deliver(consumer, "q", message)
    retry = replace(addressed(message, "", "espera"), expires_s=2)
    publish_and_leave(wire, retry)
    wire.settle(consumer, tag)
    wire.at += 2
    wire.settle(consumer, wire.deliver(consumer, "q", retry))
    assert [step.state for step in wire.steps] == [HELD, QUEUED, FAILED, QUEUED, HELD, DONE]
    assert (wire.steps[-1].attempt, wire.steps[-1].reason) == (2, "")
    assert not any(queue.dead_letters for queue in wire.snapshot().queues)


def test_the_attempt_after_an_early_ack_is_no_duplicate_but_a_second_copy_is(wire):
    consumer, message = wire.consume("amqplib", "q"), event_message()
    wire.settle(consumer, wire.deliver(consumer, "q", message))
    retry = addressed(message, "retries", RETRY, retry_count=1)
    publish_and_leave(wire, retry)
    wire.at += 2
    for delivered in retry, message:
        wire.settle(consumer, wire.deliver(consumer, "q", delivered))
    done = [(step.attempt, step.reason) for step in wire.steps if step.state == DONE]
    assert done == [(1, ""), (2, ""), (1, DUPLICATE)]


@pytest.mark.parametrize(
    "message",
    [
        addressed(TEXT, "", "q"),
        addressed(TEXT, "", "q", sequence=2),
        addressed(TEXT, "retries", RETRY),
        addressed(TEXT, EXCHANGE, "", retries=1),
        addressed(event_message(), "", "q"),
    ],
    ids=["same text", "numbered", "delayed", "to every queue", "same event"],
)
def test_a_publisher_that_repeats_a_message_has_not_made_its_consumer_fail(wire, message):
    consumer = wire.consume("amqplib", "q")
    tag = wire.deliver(consumer, "q", replace(message, headers={}))
    publish_and_leave(wire, message)
    wire.settle(consumer, tag)
    assert wire.steps[-1].state == DONE
    assert not any(step.origin for step in wire.steps)
    assert program_names(wire) == ["consumidor de q", "publicador 1"]


@pytest.mark.parametrize("ids", ["abcd", "aaaa"])
def test_a_program_that_sends_itself_equal_bodies_has_not_failed(wire, ids):
    program, tags = wire.consume("amqplib", "q"), []
    for message_id in ids:
        message = replace(addressed(TEXT, "", "q"), id=message_id)
        wire.publish(program, message)
        tags.append(wire.deliver(program, "q", message))
    for tag in tags:
        wire.settle(program, tag)
    assert [(step.state, step.attempt) for step in wire.steps[-4:]] == [(DONE, 1)] * 4


def test_a_dead_letter_that_two_consumers_may_have_sent_is_given_to_neither(wire):
    message = event_message()
    for queue in "q", "other":
        wire.deliver(wire.consume("amqplib", queue), queue, message)
    publish_and_leave(wire, addressed(message, "dead_letters", ""))
    assert (wire.steps[-1].place, wire.steps[-1].origin) == ("queue:dead", "")


def test_a_delay_queue_gets_its_own_row_when_a_publisher_uses_its_binding(wire):
    assert [retry.name for queue in wire.snapshot().queues for retry in queue.retries] == [RETRY]
    publish_and_leave(wire, addressed(TEXT, "retries", RETRY))
    assert RETRY in [queue.name for queue in wire.snapshot().queues]
    assert set(wire.steps[-1].via) <= set(wire.snapshot().links)


# ---------------------------------------------------------------- what the board does not know


def reject(wire):
    consumer = wire.consume("amqplib", "q")
    wire.settle(consumer, wire.deliver(consumer, "q", TEXT), verb="nack")


def test_a_dead_letter_reaches_every_queue_of_its_exchange():
    wire = WrittenWire(project("audit"))
    reject(wire)
    assert [(step.state, step.place) for step in wire.steps[1:]] == [
        (DEAD, "queue:audit"),
        (DEAD, "queue:dead"),
    ]


def test_a_rejection_into_a_plugins_exchange_is_not_called_a_loss():
    wire = WrittenWire(project(dead_letter_exchange="x-random"))
    reject(wire)
    assert (wire.steps[-1].state, wire.steps[-1].reason) == (GONE, UNKNOWN)
    assert "no se sabe" in wire.steps[-1].why
    assert wire.snapshot().risks == ()


@pytest.mark.parametrize("is_listed_in_time", [True, False])
def test_a_rejection_waits_for_the_exchange_that_has_just_been_declared(is_listed_in_time):
    wire = WrittenWire(Topology(project().queues.values()))
    wire.handle(TopologyChanged, wire.connect("amqplib"), "/")
    reject(wire)
    assert wire.steps[-1].state == HELD
    if is_listed_in_time:
        wire.set_topology(project())
        assert wire.steps[-1].state == DEAD
    else:
        wire.tracker.apply_timeouts(wire.at + TOPOLOGY_TIMEOUT_S + 1)
        assert (wire.steps[-1].state, wire.steps[-1].reason) == (GONE, UNKNOWN)
    assert wire.snapshot().risks == ()


def test_a_message_is_not_called_lost_by_a_listing_from_after_a_removal(wire):
    program = wire.connect("amqplib")
    wire.handle(TopologyChanged, program, "/", declared="short")
    wire.publish(program, addressed(TEXT, "", "short"), level=2)
    wire.handle(TopologyChanged, program, "/", deleted="short")
    wire.set_topology(project())
    assert (wire.steps[-1].state, wire.steps[-1].reason) == (GONE, UNKNOWN)


@pytest.mark.parametrize("flag", ["exclusive", "auto_delete"])
def test_a_message_that_comes_after_its_queue_has_gone_was_never_in_it(wire, flag):
    subscriber = wire.consume("amqplib", "temporary")
    wire.handle(TopologyChanged, subscriber, "/", declared="temporary", **{flag: True})
    wire.set_topology(Topology([BrokerQueue("temporary", **{flag: True})]))
    if flag == "exclusive":
        wire.close(subscriber, "closed")
    else:
        wire.handle(ConsumerCancelled, subscriber, 1, "tag")
    publish_and_leave(wire, addressed(TEXT, "", "temporary"))
    wire.set_topology(Topology())
    assert [step.state for step in wire.steps] == [PUBLISHED, LOST]


def test_whether_a_message_reached_a_queue_that_was_deleted_unseen_is_not_known(wire):
    publish_and_leave(wire, addressed(TEXT, "", "q"))
    wire.set_topology(Topology())
    assert (wire.steps[-1].state, wire.steps[-1].reason) == (GONE, UNKNOWN)


def test_a_message_is_not_called_lost_by_a_listing_that_has_overtaken_the_wire(wire):
    program = wire.connect("amqplib")
    in_transit = Published(wire.at, program, 1, addressed(TEXT, "", "q"), True, 0)
    wire.set_topology(Topology())  # The deletion of "q" is in transit too, behind the message.
    wire.tracker.handle(in_transit, wire.at)
    assert (wire.steps[-1].state, wire.steps[-1].reason) == (GONE, UNKNOWN)
    publish_and_leave(wire, addressed(TEXT, "", "q"))
    assert wire.steps[-1].state == LOST


def test_a_full_queue_has_refused_the_later_of_two_messages_that_were_sent_together():
    limit = {"x-max-length": 1, "x-overflow": "reject-publish"}
    wire = WrittenWire(Topology([BrokerQueue("q", limit, "classic")]))
    program = wire.connect("amqplib")
    sent_at = wire.at
    wire.count(q=1)  # This count has overtaken both messages.
    for name in "first", "second":
        message = Message(name, "", "q", {}, b"Hola")
        wire.tracker.handle(Published(sent_at, program, 1, message, True, 0), wire.at)
    wire.count(q=1)
    wire.count(after_s=2, q=1)
    assert [step.message for step in wire.steps if step.state == LOST] == ["second"]


def test_a_burst_that_the_broker_has_counted_already_is_not_added_to_its_count():
    wire = WrittenWire(Topology([BrokerQueue("q", {}, "classic")]))
    program = wire.connect("amqplib")
    sent_at = wire.at
    wire.count(q=500)
    for number in range(500):
        message = Message(str(number), "", "q", {}, b"Hola")
        wire.tracker.handle(Published(sent_at, program, 1, message, True, 0), wire.at)
    assert [queue.ready for queue in wire.snapshot().queues] == [500]


def test_a_waiting_message_is_promised_to_no_consumer(wire):
    wire.consume("amqplib", "q")
    wire.count(consumers={"q": 1, "other": 1})  # That of "other" does not pass the board.
    publish_and_leave(wire, TEXT)
    for queue in "q", "other":
        assert wire.last(queue).why == f"{EXCHANGE} pone una copia en {queue}."


def test_a_program_that_ends_without_closing_its_connection_has_not_died(wire):
    consumer = wire.consume("amqplib", "q")
    wire.deliver(consumer, "q", TEXT)
    wire.close(consumer, "killed")
    wire.count(q=1)
    assert wire.steps[-1].why.startswith("consumidor de q se desconectó antes del ack")
    assert [program.gone for program in wire.snapshot().programs] == ["se desconectó"]


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.slow
def test_no_script_of_the_kit_that_ends_normally_has_died(board):
    kit, user = board.kit, ("--nombre=Ana", "--email=ana@eco.com")
    kit.run_ok("setup_queues.py")
    for level in "123":
        kit.run_ok("events_publisher_levels.py", f"--level={level}", *user)
    kit.run_ok("simulate_fail_publisher.py", "--mode=permanent")
    consumer = kit.start_consumer("email")
    board.wait_for(state=DEAD)
    assert consumer.interrupt() == 0
    kit.run_ok("dead_letter_consumer.py", "--replay")
    processes = board.tracker.state.processes
    wait_until(lambda: not processes.connected(), "the last connection to end")
    assert {process.disconnect_cause for process in processes.all()} == {"closed"}


def test_a_students_queues_are_not_the_kits_because_of_their_names(board):
    names = [DEAD_LETTER_QUEUE, "email_queue", "email_queue.retry.5s", "email_queue.turn"]
    with pika.BlockingConnection(pika.URLParameters(board.kit.url)) as connection:
        channel = connection.channel()
        for name in names:
            channel.queue_declare(name, durable=True)
        channel.basic_publish("", DEAD_LETTER_QUEUE, "Hola")
        channel.basic_ack(next(channel.consume(DEAD_LETTER_QUEUE))[0].delivery_tag)
        [done] = board.wait_for(state=DONE)
        wait_until(lambda: [queue.name for queue in board.snapshot().queues] == names, "the rows")
    assert board.history(done.copy) == [PUBLISHED, QUEUED, HELD, DONE]
    assert not any(queue.kit or queue.dead_letters for queue in board.snapshot().queues)
