"""The tracker reports what a real broker did with a message, also in the unusual cases."""

import time
from contextlib import closing

import pika
import pytest

from common import exchange
from terminal.management import segment
from terminal.urls import BrokerUrl
from tests.support.waiting import wait_until
from tests.support.watched_broker import watched
from tools.trace.log.entries import DEAD, DONE, GONE, HELD, LOST, PUBLISHED, QUEUED
from tools.trace.polls import listing

# These tests use BlockingConnection, as RabbitMQ's tutorials do. Only it supports transactions.
pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")


@pytest.fixture
def board(kit):
    with watched(kit) as own:
        yield own


@pytest.fixture
def channel(board):
    connection = pika.BlockingConnection(pika.URLParameters(board.kit.url))
    yield connection.channel()
    if connection.is_open:
        connection.close()


def wait_for_topology(board) -> None:
    """Wait until the tracker has read the topology again."""
    now = time.time()
    wait_until(lambda: board.tracker.state.topology.asked_at > now + 0.05, "a new topology")


def declare(board, channel, name: str = "q", **arguments) -> None:
    channel.queue_declare(
        name,
        durable=True,
        arguments={f"x-{key.replace('_', '-')}": value for key, value in arguments.items()},
    )
    wait_until(lambda: name in board.tracker.state.topology.queues, name)


def send(channel, name: str, key: str = "q", exchange: str = "", mandatory=False, **more) -> None:
    channel.basic_publish(
        exchange, key, name, pika.BasicProperties(message_id=name, **more), mandatory
    )


def set_policy(kit, pattern: str, **definition) -> None:
    kit.node.management.request(
        "PUT",
        f"policies/{segment(BrokerUrl(kit.url).vhost)}/p",
        {
            "pattern": pattern,
            "definition": {name.replace("_", "-"): value for name, value in definition.items()},
        },
    )


def states(board, message: str) -> list[str]:
    return list(dict.fromkeys(step.state for step in board.steps(message=message)))


def test_messages_that_were_there_before_it_are_counted_in_two_snapshots_as_the_page_needs(kit):
    kit.declare()
    for _ in range(5):
        kit.publish_event()
    with watched(kit) as board:

        def ready_counts() -> list[int]:
            return [snapshot.queues[0].ready for snapshot in board.snapshots() if snapshot.queues]

        wait_until(lambda: ready_counts()[-2:] == [5, 5], "two snapshots with 5 ready messages")


@pytest.mark.heavy(reason="each case raises and clears an alarm under a board")
@pytest.mark.parametrize("known", [True, False], ids=["known before", "reported by the broker"])
def test_in_an_alarm_the_event_waits_at_the_exchange_and_then_enters(own_kit, monkeypatch, known):
    def last_steps(board) -> list[tuple[str, bool]]:
        last = {step.copy: step for step in board.steps()}.values()
        return [(step.state, "espera." in step.why) for step in last]

    if not known:
        monkeypatch.setattr(listing, "_has_alarm", lambda _: False)
    own_kit.declare()
    with watched(own_kit) as board:
        own_kit.node.ctl("set_disk_free_limit", "100000GB")
        try:
            wait_for_topology(board)
            wait_until(lambda: not known or "alarma" in board.snapshot().notice, "the notice")
            publisher = board.kit.start("simulate_fail_publisher.py")
            publisher.wait_for("alarma")
            waiting = [(PUBLISHED, True)] * 3
            wait_until(lambda: last_steps(board) == waiting, "three waiting copies", board.text)
            wait_for_topology(board)
            assert last_steps(board) == waiting
            assert own_kit.depth("email_queue") == 0 and not (known and board.steps(state=QUEUED))
        finally:
            own_kit.node.ctl("set_disk_free_limit", "50MB")
        assert publisher.end() == 0
        wait_until(board.agrees, "one in each queue", board.text)


@pytest.mark.parametrize("limit", [{"max_length": 1}, {"max_length_bytes": 7}], ids=str)
@pytest.mark.parametrize("confirms", [True, False])
def test_a_full_queue_refuses_the_newest(board, channel, limit, confirms):
    declare(board, channel, overflow="reject-publish", **limit)
    send(channel, "first")
    if confirms:
        channel.confirm_delivery()
        with pytest.raises(pika.exceptions.NackError):
            send(channel, "second")
    else:
        send(channel, "second")
    [refused] = board.wait_for(state=LOST)
    assert "rechaza el más nuevo" in refused.why and ("nack" in refused.why) == confirms
    assert (refused.message, states(board, "first")) == ("second", [PUBLISHED, QUEUED])
    assert not confirms or states(board, "second") == [PUBLISHED, LOST]


def test_a_limit_in_bytes_that_does_not_refuse_removes_the_oldest(board, channel):
    declare(board, channel, max_length_bytes=7)
    for name in ("first", "second"):
        send(channel, name)
    [gone] = board.wait_for(state=GONE)
    assert gone.message == "first" and "(x-max-length-bytes: 7)" in gone.why


def test_what_is_rolled_back_did_not_happen(board, channel):
    declare(board, channel)
    channel.tx_select()
    send(channel, "undone")
    channel.tx_rollback()
    send(channel, "kept")
    channel.tx_commit()
    tag = channel.basic_get("q")[0].delivery_tag
    channel.basic_ack(tag)
    channel.tx_rollback()
    send(channel, "later")
    channel.tx_commit()
    board.wait_for(message="later")
    assert (states(board, "undone"), states(board, "kept")) == ([], [PUBLISHED, QUEUED, HELD])
    channel.basic_ack(tag)
    channel.tx_commit()
    board.wait_for(message="kept", state=DONE)


def test_a_direct_reply_is_delivered(board, channel):
    declare(board, channel)
    channel.basic_consume("amq.rabbitmq.reply-to", lambda *_: None, auto_ack=True)
    send(channel, "question", reply_to="amq.rabbitmq.reply-to")
    send(channel, "answer", next(channel.consume("q"))[1].reply_to)
    assert "direct reply-to" in board.wait_for(message="answer", state=DONE)[0].why
    assert states(board, "answer") == [PUBLISHED, DONE]


def test_a_mandatory_message_is_returned_also_without_confirms(board, channel):
    send(channel, "back", "nowhere", mandatory=True)
    assert "el broker lo devuelve a publicador 1" in board.wait_for(state=LOST)[0].why


def test_headers_and_an_alternate_exchange_by_policy_lead_to_their_queues(board, channel):
    set_policy(board.kit, "^x$", alternate_exchange="amq.fanout")
    channel.exchange_declare("x", "headers")
    for name in ("all", "any", "rest"):
        declare(board, channel, name)
        channel.queue_bind(
            name,
            "amq.fanout" if name == "rest" else "x",
            arguments={"x-match": name, "a": 1, "b": "2"},
        )
    wait_for_topology(board)
    for name, headers in {"both": {"a": 1, "b": "2"}, "one": {"a": 1}, "none": {"a": 2}}.items():
        send(channel, name, exchange="x", headers=headers)
    assert {(step.message, step.place) for step in board.wait_for(4, state=QUEUED)} == {
        ("both", "queue:all"),
        ("both", "queue:any"),
        ("one", "queue:any"),
        ("none", "queue:rest"),
    }
    wait_until(board.agrees, "the broker's counts")


def test_a_shorter_life_by_policy_counts_before_the_argument(board, channel):
    set_policy(board.kit, "^q$", message_ttl=300)
    declare(board, channel, message_ttl=60_000)
    send(channel, "short")
    assert "Caducó en q, donde nada espera más de 0,3 s" in board.wait_for(state=GONE)[0].why


def test_a_lower_delivery_limit_by_policy_counts_before_the_argument(board, channel):
    set_policy(board.kit, "^email_queue$", delivery_limit=1)
    board.kit.declare()
    wait_for_topology(board)
    send(channel, "twice", "email_queue")
    for _ in range(2):
        channel.basic_reject(next(channel.consume("email_queue"))[0].delivery_tag)
    assert "solo lo permite una vez" in board.wait_for(state=DEAD)[0].why
    board.kit.wait_for_depth("dead_letter_queue", 1)


@pytest.mark.heavy(reason="CI has other tests of full queues and of policies")
@pytest.mark.parametrize(
    "kind, overflow, lost, kept",
    [
        ("quorum", "drop-head", "first", b"second"),
        ("quorum", "reject-publish-dlx", "first", b"second"),
        ("classic", "drop-head", "second", b"first"),
    ],
)
def test_only_a_quorum_queue_prefers_the_overflow_of_its_policy(
    board, channel, kind, overflow, lost, kept
):
    set_policy(board.kit, "^q$", max_length=1, overflow=overflow)
    declare(board, channel, queue_type=kind, overflow="reject-publish")
    send(channel, "first")
    send(channel, "second")
    wait_until(lambda: {GONE, LOST} & {*states(board, lost)}, f"{lost} to leave")
    assert states(board, kept.decode())[-1] == QUEUED
    assert channel.basic_get("q")[2] == kept


def test_after_its_ack_a_message_is_still_in_its_stream(board, channel):
    declare(board, channel, queue_type="stream")
    send(channel, "stays")
    channel.basic_qos(prefetch_count=1)
    method, *_ = next(channel.consume("q", arguments={"x-stream-offset": "first"}))
    channel.basic_ack(method.delivery_tag)
    assert "sigue en q: un stream no borra" in board.wait_for(state=DONE)[0].why
    wait_for_topology(board)
    assert board.snapshot().queues[0].ready == 1 and not board.steps(state=GONE)


def test_an_exclusive_queue_goes_with_its_connection(board, channel):
    with closing(channel.connection):
        channel.queue_declare("q", exclusive=True)
        wait_for_topology(board)
        send(channel, "mine")
        # If a listing overtook the message, the tracker could not know that it entered.
        board.wait_for(state=QUEUED)
        wait_for_topology(board)
    assert "se ha ido con su conexión" in board.wait_for(state=LOST)[0].why


def test_a_queue_beyond_the_sixty_is_said_not_to_be_shown(board, channel):
    for number in range(62):
        channel.queue_declare(f"q{number:02}", exclusive=True)
    wait_until(lambda: board.snapshot().notice.endswith("no se muestran: 2."), "the notice")
    send(channel, "far", "q60")
    assert board.wait_for(message="far", state=GONE)[0].why.startswith("Está en q60, que no se")


def test_a_purge_is_named_when_the_board_has_seen_it(board, channel):
    declare(board, channel)
    send(channel, "purged")
    board.kit.wait_for_depth("q", 1)
    channel.queue_purge("q")
    assert board.wait_for(state=GONE)[0].why == "Ya no está en q: alguien vació la cola."


def test_of_other_retry_delays_only_a_queue_with_messages_is_shown(board, kit):
    def delays() -> list[float]:
        return [retry.delay_s for queue in board.snapshot().queues[:1] for retry in queue.retries]

    for own in kit, kit.using(delays="100,200"):  # These connections bypass the relay.
        with own.channel() as channel:
            exchange.declare(channel, own.settings, "email_queue")
    kit.publish(b"waits", queue="email_queue.retry.200s")
    wait_until(lambda: delays() == [0.3, 0.6, 0.9, 200], "its own delays", lambda: str(delays()))
    board.kit.using(delays="100,200").start_consumer("email")
    wait_until(lambda: delays() == [100, 200], "those of the consumer", lambda: str(delays()))
