"""Ctrl-C may arrive between any two calls of a wait, and the publisher still ends."""

import sys
import threading
from contextlib import suppress
from itertools import count

import pika

from common import ACK, ConfirmedChannel
from common.plumbing.waiting import InterruptibleEvent, in_background
from tests.support.waiting import WAIT_S


def is_interrupted_at(point, function) -> bool:
    """Call the function, and raise KeyboardInterrupt at that point of it, if it gets so far.

    Python runs a signal handler when a function begins, and when a built-in one has returned."""
    points = count()

    def interrupt(_frame, event, _argument):
        if event in ("call", "c_return") and next(points) == point:
            raise KeyboardInterrupt

    with suppress(KeyboardInterrupt):
        sys.setprofile(interrupt)
        function()
        sys.setprofile(None)
        return False
    return True


def test_a_channel_still_gets_its_confirms_wherever_ctrl_c_has_interrupted_its_wait(kit):
    def publish(channel):
        properties = pika.BasicProperties(message_id="1")
        message = channel.basic_publish("", "email_queue", b"", properties, mandatory=True)
        assert list(channel.answers(0)) == [(message, ACK)]
        return message

    def interrupt_at_each_point():
        with ConfirmedChannel(kit.settings, WAIT_S) as channel:
            answered = publish(channel).answered

            def wait():
                answered.set()
                answered.wait(WAIT_S)
                answered.clear()
                answered.wait(0.001)

            interruptions = 0
            while is_interrupted_at(interruptions, wait):
                interruptions += 1
                publish(channel)
        return interruptions

    # On a thread of its own, a deadlock fails the test instead of blocking it.
    interruptions = in_background(interrupt_at_each_point).result(WAIT_S)
    assert interruptions > 4
    kit.wait_for_depth("email_queue", 1 + interruptions)


def test_the_event_wakes_every_waiting_thread_and_stays_set_until_it_is_cleared():
    event = InterruptibleEvent()
    assert isinstance(event, threading.Event)
    assert not event.is_set() and not event.wait(0) and not event.wait(-1)
    waiters = [in_background(event.wait) for _ in range(3)]
    event.set()
    event.set()
    assert [waiter.result(WAIT_S) for waiter in waiters] == [True, True, True]
    assert event.wait(0) and event.is_set()
    event.clear()
    event.clear()
    assert not event.is_set()
