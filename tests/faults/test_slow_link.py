"""A timeout measures the broker's silence. Each transfer here takes longer than those 10 s."""

import gc
import time
from contextlib import closing
from dataclasses import replace

import pika
import pytest

from common import (
    ACK,
    NACK,
    ConfirmedChannel,
    DeadLetters,
    NotConfirmed,
    OutboxSender,
    PermanentError,
    Settings,
    Subscriber,
    connect,
    exchange,
)
from tests.support.fault_proxy import Proxy
from tests.support.waiting import wait_until

QUEUE = "orders"
DEAD = "dead_letter_queue"
LARGE = b'"%s"' % (b"x" * 3_200_000)  # It takes 13 s.
PUBLISH = b"\x00\x3c\x00\x28"  # how a message begins


@pytest.fixture
def link(kit):
    with closing(Proxy(kit.node.port)) as proxy:
        proxy.bytes_per_s = 250_000
        yield proxy


@pytest.fixture
def settings(kit, link):
    settings = Settings(urls=(link.url_for(kit.url),), queues=(QUEUE,), retry_delays=())
    with kit.channel() as channel:
        exchange.declare(channel, settings)
    return settings


@pytest.mark.parametrize("count", [1, 40])
def test_a_consumer_keeps_its_connection_and_is_not_idle(kit, link, settings, count):
    for _ in range(count):
        kit.publish(b'"%s"' % (b"x" * (len(LARGE) // count)))
    handled = []
    Subscriber("slow", settings, idle_timeout=5, limit=count).run(QUEUE, handled.append)
    assert (len(handled), link.accepted, kit.depth(QUEUE)) == (count, 1, 0)


def test_an_outbox_sends_a_large_row_and_those_behind_it_once(kit, link, settings):
    rows = {"large": LARGE} | {f"small-{number}": b"{}" for number in range(5)}
    ids = list(rows)
    with OutboxSender(settings, lambda _: list(rows.items()), lambda ids: [*map(rows.pop, ids)]):
        wait_until(lambda: not rows, "an empty outbox", timeout=90)
    assert [properties.message_id for properties, _ in kit.messages(QUEUE)] == ids
    assert link.accepted == 1


def test_an_outbox_that_gets_no_confirm_says_so(link, settings, monkeypatch):
    warnings = []
    monkeypatch.setattr("common.connection.log.warning", lambda *args, **_: warnings.append(args))
    link.mute_at = PUBLISH
    with OutboxSender(settings, lambda _: [("1", b"{}")], pytest.fail):
        wait_until(lambda: "no ack for 10 s" in str(warnings), "a warning")


def test_publish_waits_for_the_transfer_unless_the_caller_gave_a_deadline(kit, settings):
    with ConfirmedChannel(settings, timeout_s=2) as channel, pytest.raises(NotConfirmed):
        channel.publish(LARGE, "late")
    with ConfirmedChannel(settings) as channel:
        channel.publish(LARGE, "patient")
    assert [properties.message_id for properties, _ in kit.messages(QUEUE)] == ["patient"]


def test_a_black_hole_in_the_middle_of_a_transfer_ends_the_wait(link, settings):
    link.hold_at = b"yy"
    with ConfirmedChannel(settings) as channel, pytest.raises(NotConfirmed):
        channel.publish(LARGE[:500_000] + b"yyy" + LARGE, "1")


def test_the_end_of_a_connect_block_waits_for_what_is_still_being_sent(kit, settings):
    with connect(settings) as connection:
        connection.channel().basic_publish("", QUEUE, LARGE)
    kit.wait_for_depth(QUEUE, 1)


def test_a_large_event_becomes_one_dead_letter_and_is_replayed_once(kit, link, settings):
    kit.publish(LARGE)
    with Subscriber("slow", replace(settings, urls=(kit.url,)), copies=settings) as subscriber:
        for delivery in subscriber.basic_consume(QUEUE):
            subscriber.dead_letter(delivery, PermanentError())
            break
    kit.wait_for_depth(DEAD, 1)
    with connect(settings) as connection, DeadLetters(connection, settings) as dead_letters:
        for dead_letter in dead_letters:
            dead_letters.replay(dead_letter)
    assert (kit.depth(QUEUE), kit.depth(DEAD), link.accepted) == (1, 0, 3)


def test_the_pause_of_a_caller_before_publish_again_is_no_silence(kit, settings):
    limits = {"x-max-length": 1, "x-overflow": "reject-publish"}
    with kit.channel() as plain:
        plain.queue_declare("full", durable=True, arguments=limits)
    kit.publish(b"fills it", queue="full")
    with ConfirmedChannel(settings, timeout_s=5) as channel:
        channel.basic_publish("", "full", b"event", pika.BasicProperties(), True)
        [(message, answer)] = channel.answers(0)
        assert answer == NACK and kit.messages("full")
        time.sleep(5.5)  # This is the pause that is tested.
        channel.publish_again(message)
        assert list(channel.answers(0)) == [(message, ACK)]
    assert [body for _, body in kit.messages("full")] == [b"event"]


def test_no_connection_is_left_after_publishes_that_time_out_in_an_alarm(own_kit, request):
    own_kit.declare()
    own_kit.node.ctl("set_vm_memory_high_watermark", "0.00001")
    request.addfinalizer(lambda: own_kit.node.ctl("set_vm_memory_high_watermark", "0.4"))
    gc.disable()  # A collection would close them too, at some time.
    request.addfinalizer(gc.enable)
    with closing(Proxy(own_kit.node.port)) as proxy:
        with ConfirmedChannel(Settings(urls=(proxy.url_for(own_kit.url),)), 2) as channel:
            for number in "123":
                with pytest.raises(NotConfirmed):
                    channel.publish(b"{}", number)
        wait_until(lambda: proxy.accepted > 1 and not proxy.open, "no open connection")
