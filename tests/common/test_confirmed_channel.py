"""ConfirmedChannel in other people's code: its end, its threads, and what the broker refuses."""

import gc
import sys
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from dataclasses import replace
from urllib.parse import urlsplit

import pika
import pytest

from common.connection import connect
from common.errors import BrokerRefuses, BrokerUnavailable, MessageRefused, NotConfirmed
from common.publishing.channel import ConfirmedChannel
from common.publishing.message import ACK, NACK, RETURN, TIMEOUT, Message
from common.settings import Settings
from tests.support.fault_proxy import Proxy
from tests.support.orders import ids_in, start, through
from tests.support.paths import ROOT
from tests.support.waiting import WAIT_S, wait_until
from tools.wire.events import Published
from tools.wire.proxy import AmqpProxy

QUEUE = "billing_queue"
PUBLISHER = "events_publisher_levels.py", "--nombre", "Ana", "--email", "ana@eco.com", "--level"
NO_BROKER = Settings(("amqp://127.0.0.1:9",))
IDS = [f"{number:02}" for number in range(100)]


@pytest.fixture
def settings(kit):
    return Settings((kit.url,), retry_delays=(), queues=(QUEUE,))


def ignore(*_):
    pass


def send(channel, ids, queue=QUEUE, **more):
    """Publish as with pika, with one object for the properties of all messages."""
    properties = pika.BasicProperties(**more)
    for one in ids:
        properties.message_id = one
        channel.basic_publish("", queue, b"{}", properties, mandatory=True)


# ---------------------------------------------------------------- the end of the block


@pytest.mark.any_broker
@pytest.mark.parametrize("error", [None, SystemExit, ValueError])
def test_the_end_of_the_block_sends_and_confirms_what_is_left(kit, settings, error):
    with suppress(SystemExit, ValueError), ConfirmedChannel(settings) as channel:
        send(channel, IDS)
        if error:
            raise error
    assert (ids_in(kit, QUEUE), channel.left) == (IDS, {ACK: 100})


@pytest.mark.any_broker
def test_close_connects_and_sends_a_batch_that_nothing_else_has_sent(kit, settings, monkeypatch):
    monkeypatch.setattr("common.publishing.channel.BATCH_S", float("inf"))
    with ConfirmedChannel(settings) as channel:
        send(channel, IDS)
    assert (ids_in(kit, QUEUE), channel.left) == (IDS, {ACK: 100})


def test_close_raises_once_for_what_has_no_confirm():
    channel = ConfirmedChannel(NO_BROKER, timeout_s=0.2)
    send(channel, IDS)
    with pytest.raises(NotConfirmed, match="message 00 and 99 more"):
        channel.close()
    channel.close()
    assert channel.left == {TIMEOUT: 100}


def test_close_does_not_raise_for_answers_that_were_taken_or_given_up():
    with ConfirmedChannel(NO_BROKER, timeout_s=0.2) as channel:
        send(channel, ["taken"])
        assert [answer for _, answer in channel.answers(0)] == [TIMEOUT]
        send(channel, ["given up"])
        channel.give_all_up()
    assert channel.left == {TIMEOUT: 1}


def test_a_channel_that_is_never_closed_warns():
    channels = [ConfirmedChannel(NO_BROKER)]
    send(channels[0], IDS)
    with pytest.warns(RuntimeWarning, match="never closed") as warned:
        wait_until(lambda: (channels.clear(), gc.collect()) and warned.list, "the warning")


@pytest.mark.any_broker
def test_a_channel_that_is_dropped_closes_its_connection_and_says_so(kit, settings, records):
    with closing(Proxy(kit.node.port)) as proxy:
        ConfirmedChannel(through(proxy, settings)).publish(b"{}", "1")
        wait_until(lambda: not proxy.open, "the end of the connection")
    assert "never_closed" in records.codes and ids_in(kit, QUEUE) == ["1"]


@pytest.mark.any_broker
def test_the_block_may_be_left_at_a_failure_to_read_what_is_left(settings):
    with ConfirmedChannel(settings) as channel:
        send(channel, "123", queue="misspelt")
        assert next(channel.answers(0))[1] == RETURN
    assert channel.left == {RETURN: 2}


@pytest.mark.any_broker
def test_an_earlier_failure_excuses_no_later_message(settings):
    channel = ConfirmedChannel(settings)
    send(channel, "1", queue="misspelt")
    assert [answer for _, answer in channel.answers(0)] == [RETURN]
    send(channel, "2", queue="misspelt")
    with pytest.raises(NotConfirmed, match="no queue takes message 2"):
        channel.close()


@pytest.mark.any_broker
@pytest.mark.parametrize("id, key", [(b"1", "a"), ("1", b"a"), (b"\xff", b"\xff")])
def test_an_id_or_a_key_in_bytes_hides_no_return(settings, id, key):
    with ConfirmedChannel(replace(settings, queues=())) as channel:
        with pytest.raises(NotConfirmed) as raised:
            channel.publish(b"{}", id, routing_key=key)
        assert raised.value.code == RETURN


def test_the_error_for_an_absent_broker_names_its_address_and_no_password():
    settings = Settings(("amqp://ana:s3cret@127.0.0.1:9",))
    with pytest.raises(NotConfirmed) as unconfirmed, ConfirmedChannel(settings, 0.1) as channel:
        channel.publish(b"{}", "1")
    with pytest.raises(BrokerUnavailable) as unavailable, connect(settings):
        pass
    assert all("at amqp://127.0.0.1:9" in str(one.value) for one in (unconfirmed, unavailable))


# ---------------------------------------------------------------- in a server


@pytest.mark.any_broker
def test_what_basic_publish_leaves_behind_is_sent_without_another_call(kit, settings, records):
    with closing(Proxy(kit.node.port)) as proxy, ConfirmedChannel(through(proxy, settings)) as one:
        send(one, IDS[:3])
        wait_until(lambda: all(message.answer for message in list(one.unanswered)), "the acks")
        proxy.reset()
        send(one, IDS[3:6])
        kit.wait_for_depth(QUEUE, 6)
        wait_until(lambda: "unconfirmed" in records.codes, "the advice to take the answers")
    assert ids_in(kit, QUEUE) == IDS[:6]


FORK = """
import os, pika
from common import ConfirmedChannel, Settings

with ConfirmedChannel(Settings((os.environ["RABBITMQ_URL"],), queues=("q",))) as channel:
    for id in "12":
        channel.basic_publish("", "q", b"{}", pika.BasicProperties(message_id=id), True)
    if child := os.fork():
        assert os.waitpid(child, 0)[1] == 0
    channel.publish(b"{}", "parent" if child else "child")
"""


@pytest.mark.any_broker
@pytest.mark.not_on_windows("it has no fork")
def test_a_forked_child_has_a_connection_of_its_own_and_none_of_the_parents_messages(kit):
    assert start(kit, ROOT, sys.executable, "-c", FORK).end() == 0
    assert ids_in(kit, "q") == ["1", "2", "child", "parent"]


@pytest.mark.any_broker
def test_publish_does_not_swallow_the_return_of_another_message(kit, settings):
    channel = ConfirmedChannel(settings)
    send(channel, ["lost"], queue="misspelt")
    channel.publish(b"{}", "good")
    with pytest.raises(NotConfirmed, match="no queue takes message lost"):
        channel.close()
    assert ids_in(kit, QUEUE) == ["good"]


# ---------------------------------------------------------------- threads


@pytest.mark.any_broker
def test_threads_wait_for_their_confirms_together_and_none_returns_before_its_own(kit, settings):
    with closing(Proxy(kit.node.port)) as proxy, ThreadPoolExecutor(32) as pool:
        url = kit.url.replace(f":{kit.node.port}/", f":{proxy.port}/")
        with ConfirmedChannel(replace(settings, urls=(url,)), timeout_s=60) as channel:
            channel.publish(b"{}", IDS[0])
            proxy.held = {"down"}
            calls = [pool.submit(channel.publish, b"{}", one) for one in IDS[1:]]
            kit.wait_for_depth(QUEUE, 33)
            assert not any(call.done() for call in calls)
            proxy.held = set()
            assert not any(call.exception() for call in calls)
    assert ids_in(kit, QUEUE) == IDS


def test_without_a_broker_each_thread_gets_its_timeout():
    with ConfirmedChannel(NO_BROKER, timeout_s=0.3) as channel, ThreadPoolExecutor(50) as pool:
        calls = [pool.submit(channel.publish, b"{}", one) for one in IDS]
    assert {call.exception().code for call in calls} == {TIMEOUT}


@pytest.mark.any_broker
def test_threads_that_share_basic_publish_lose_nothing(kit, settings):
    with ConfirmedChannel(settings) as channel, ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda one: send(channel, [one]), IDS))
    assert ids_in(kit, QUEUE) == IDS


# ---------------------------------------------------------------- refusals


@pytest.mark.parametrize(
    "wrong, reason",
    [
        ({"expiration": "60s"}, "invalid expiration"),
        ({"user_id": "ana"}, "user_id property"),
        ({"headers": {"note": "x" * 200_000}}, "frame_too_large"),
    ],
    ids=["expiration", "user", "headers"],
)
def test_a_refused_message_raises_the_reason_and_the_next_one_arrives(kit, settings, wrong, reason):
    with ConfirmedChannel(settings, timeout_s=60) as channel:
        with pytest.raises(MessageRefused, match=reason):
            channel.publish(b"{}", "wrong", **wrong)
        channel.publish(b"{}", "next")
    assert ids_in(kit, QUEUE) == ["next"]


@pytest.mark.guarantee
def test_a_refused_message_in_a_batch_multiplies_no_other(kit, settings):
    def publish_batch():
        with channel:
            send(channel, IDS[:25])
            send(channel, ["wrong"], expiration="60s")
            send(channel, IDS[25:50])

    channel = ConfirmedChannel(settings, timeout_s=60)
    with pytest.raises(MessageRefused):
        publish_batch()
    arrived = ids_in(kit, QUEUE)
    assert len(arrived) == len(set(arrived))
    assert {one.id for one in channel.unanswered if one.answer == ACK} <= set(arrived)


def test_a_refusal_that_arrives_during_a_declaration_multiplies_no_message(
    kit, settings, monkeypatch
):
    """A return makes the channel declare again. The proxy holds the other messages until then."""
    monkeypatch.setattr(
        "common.publishing.channel.BATCH_S", float("inf")
    )  # The three are one batch.

    def declare(pika_channel):
        if proxy.published:
            proxy.release()
        pika_channel.queue_declare(QUEUE, durable=True)

    def publish_batch():
        with ConfirmedChannel(through(proxy, settings), timeout_s=60, declare=declare) as channel:
            channel.enqueue(Message.of_event("", "nowhere", b"{}", "returned"))
            send(channel, ["right"], delivery_mode=2)
            send(channel, ["wrong"], expiration="60s")

    wire = []
    with closing(AmqpProxy(("127.0.0.1", kit.node.port), ignore, wire.append)) as proxy:
        proxy.catch("publish", skip=1)
        with pytest.raises(MessageRefused, match="expiration"):
            publish_batch()
    # The returned message did not cause the refusal, so it may be sent again on a new connection.
    published = Counter(event.message.id for event in wire if isinstance(event, Published))
    assert (ids_in(kit, QUEUE), published["wrong"]) == (["right"], 1)


def test_only_the_thread_whose_message_is_refused_gets_the_error(kit, settings):
    with ConfirmedChannel(settings, timeout_s=60) as channel, ThreadPoolExecutor(16) as pool:
        calls = {
            one: pool.submit(channel.publish, b"{}", one, expiration="60s" if one == "40" else None)
            for one in IDS
        }
    assert {one: type(call.exception()) for one, call in calls.items() if call.exception()} == {
        "40": MessageRefused
    }
    arrived = Counter(ids_in(kit, QUEUE))
    assert set(arrived) == set(IDS) - {"40"} and max(arrived.values()) <= 2


def test_an_exchange_that_nobody_declares_is_named(settings):
    misspelt = replace(settings, exchange="ordres", declare=lambda _: None)
    with ConfirmedChannel(misspelt) as channel, pytest.raises(BrokerRefuses, match="ordres"):
        channel.publish(b"{}", "1")


def test_a_refusal_of_the_last_message_without_confirms_is_raised(settings):
    with pytest.raises(MessageRefused, match="expiration"), connect(settings) as connection:
        send(connection.channel(), ["1"], expiration="60s")


def forbid_writing(kit, exchange):
    kit.node.management.request(
        "PUT",
        f"permissions{urlsplit(kit.url).path}/guest",
        {"configure": ".*", "read": ".*", "write": f"^(?!{exchange}$)"},
    )


@pytest.mark.parametrize("level", "123")
def test_a_publisher_without_write_permission_names_the_exchange_and_exits_with_78(kit, level):
    forbid_writing(kit, "user_events")
    result = kit.call(*PUBLISHER, level)
    assert result.returncode == 78 and "exchange 'user_events'" in result.stderr
    assert "Conectado de nuevo" not in result.stdout


def test_a_refused_publish_is_named_also_if_the_connection_does_not_close_cleanly(kit):
    def publish_and_lose_the_connection(proxy):
        settings = Settings((kit.url.replace(f":{kit.node.port}/", f":{proxy.port}/"),))
        with connect(settings) as connection:
            channel = connection.channel()
            channel.basic_publish("", QUEUE, b"{}")
            wait_until(lambda: not channel.is_open, "the refusal")
            proxy.reset()
            wait_until(lambda: not connection.is_open, "the end of the connection")

    forbid_writing(kit, "amq.default")
    with closing(Proxy(kit.node.port)) as proxy, pytest.raises(BrokerRefuses, match="amq.default"):
        publish_and_lose_the_connection(proxy)


def test_a_retry_without_write_permission_exits_with_78_and_the_event_stays(kit):
    kit.call_ok("simulate_fail_publisher.py")
    forbid_writing(kit, "amq.default")
    result = kit.call("loyalty_consumer_simple.py")
    assert result.returncode == 78 and "exchange 'amq.default'" in result.stderr
    kit.wait_for_depth("loyalty_queue", 1)


def test_an_event_that_is_too_large_for_the_broker_exits_with_65_and_stays_in_the_outbox(own_kit):
    def set_limit(size):
        own_kit.node.ctl(
            "eval",
            f"application:set_env(rabbit, max_message_size, {size}),"
            f" persistent_term:put(max_message_size, {size}).",
        )

    usual = own_kit.node.ctl("eval", "application:get_env(rabbit, max_message_size, 0).").strip()
    set_limit(100)
    try:
        result = own_kit.call(*PUBLISHER, "3")
    finally:
        set_limit(usual)
    assert result.returncode == 65 and "max size 100" in result.stderr
    own_kit.call_ok(PUBLISHER[0], "--resume")
    own_kit.wait_for_depth("loyalty_queue", 1)


@pytest.mark.any_broker
@pytest.mark.only_on_rabbitmq("3.10", reason="RabbitMQ 4 accepts no message over 16 MiB")
def test_a_message_of_70_mb_takes_no_other_event_to_the_dead_letters(own_kit):
    try:
        with ConfirmedChannel(
            replace(own_kit.settings, exchange=""), 60, declare=lambda _: own_kit.declare()
        ) as channel:
            channel.publish(b"x" * 70_000_000, "large", routing_key="loyalty_queue")
    except MessageRefused:
        pytest.skip("RabbitMQ 4 accepts no message over 16 MiB")
    own_kit.call_ok(*PUBLISHER, "3", "--count", "20")
    own_kit.call_ok("loyalty_consumer_simple.py", "--limit", "21")
    assert own_kit.report("loyalty_consumer_simple.py")["accounts"] == 20
    own_kit.wait_for_depth("dead_letter_queue", 1)


@pytest.mark.any_broker
def test_a_channel_to_a_healthy_broker_reports_no_alarm(settings):
    with ConfirmedChannel(settings) as channel:
        send(channel, ["1"])
        assert [answer for _, answer in channel.answers(0)] == [ACK]
        assert (channel.blocked, channel.alarm) == (False, "")


@pytest.mark.any_broker
def test_close_sends_a_nacked_message_again_until_its_queue_has_room(kit):
    def declare(channel):
        one_message = {"x-max-length": 1, "x-overflow": "reject-publish"}
        channel.queue_declare(QUEUE, durable=True, arguments=one_message)

    channel = ConfirmedChannel(Settings((kit.url,), declare=declare), timeout_s=60)
    send(channel, ["first"])
    assert [answer for _, answer in channel.answers(0)] == [ACK]
    message = channel.basic_publish("", QUEUE, b"second", pika.BasicProperties(), mandatory=True)
    wait_until(lambda: message.answer == NACK, "the nack")
    with ThreadPoolExecutor(1) as pool, kit.channel() as other:
        closed = pool.submit(channel.close)
        wait_until(lambda: message.times_sent > 2, "a nack during close()")
        other.basic_get(QUEUE, auto_ack=True)
    closed.result()
    assert [body for _, body in kit.messages(QUEUE)] == [b"second"]


@pytest.mark.any_broker
def test_a_message_that_has_timed_out_can_be_published_again(kit, settings):
    may_connect = threading.Event()

    def declare(channel):
        may_connect.wait(WAIT_S)
        channel.queue_declare(QUEUE, durable=True)

    with ConfirmedChannel(settings, timeout_s=1, declare=declare) as channel:
        send(channel, ["1"])
        [(message, answer)] = channel.answers(0)
        assert answer == TIMEOUT
        assert repr(message).endswith(f"routing_key='{QUEUE}', state=TIMED_OUT)")
        may_connect.set()

        def is_confirmed():
            channel.publish_again(message)
            return list(channel.answers(0)) == [(message, ACK)]

        wait_until(is_confirmed, "the ack")
    assert set(ids_in(kit, QUEUE)) == {"1"}
