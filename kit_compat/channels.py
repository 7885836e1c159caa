"""What connect() could do when it gave a pika.BlockingConnection, for programs that use it.

There a callback ran in the thread that called start_consuming(), sleep() or process_data_events().
Such a program may use SQLite in it, stop in it before its ack, or let an error end the script.
"""

import itertools
import math
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator
from functools import partial
from types import SimpleNamespace
from typing import Any, NamedTuple

from pika.exceptions import ChannelClosedByBroker, NackError, UnroutableError
from pika.spec import Basic

from common._waiting import POLL_S, Inbox, breakable
from common.connection import Connection, check, check_connection, open_channel
from common.errors import ChannelLost
from kit_compat import is_early_program

ANSWER_TIMEOUT_S = 10
TICK_S = 0.02  # how late a timer may be


class Loop:
    """The timers and the channels of one connection."""

    def __init__(self, connection: Connection) -> None:
        self.connection, self.arrived = connection, threading.Event()
        self._channels: list[OlderChannel] = []
        self._timers: dict[int, tuple[float, Callable]] = {}  # id -> when it is due, what
        self._ids = itertools.count(1)
        self._in_callback: set[int] = set()  # threads

    def channel(self, *arguments: Any, channel_number: int | None = None, **more: Any) -> Any:
        if is_early_program():
            vars(self.connection)["add_callback_threadsafe"] = partial(self.call_later, 0)
        new = OlderChannel(open_channel(self.connection, *arguments, **more), self)
        self._channels = [*(channel for channel in self._channels if channel.is_open), new]
        return new

    def call_later(self, delay: float, callback: Callable) -> int:
        timer_id = next(self._ids)
        self._timers[timer_id] = time.monotonic() + delay, callback
        self.arrived.set()
        return timer_id

    def remove_timeout(self, timeout_id: int) -> None:
        self._timers.pop(timeout_id, None)

    def sleep(self, seconds: float = 0, duration: float = 0) -> None:
        ends_at = time.monotonic() + (seconds or duration)
        self.process_data_events()
        while (left_s := ends_at - time.monotonic()) > 0:
            self.process_data_events(left_s)

    def process_data_events(self, time_limit: float | None = 0) -> None:
        """Call what is due; wait up to time_limit for the first."""
        ends_at = time.monotonic() + (math.inf if time_limit is None else time_limit)
        while not self.turn(ends_at - time.monotonic()) and time.monotonic() < ends_at:
            pass

    def turn(self, wait_s: float = TICK_S) -> bool:
        """Call what is due, or wait for a moment. Return whether anything was called."""
        if not self.connection.is_open:
            check_connection(self.connection)
        thread, called = threading.get_ident(), False
        if thread not in self._in_callback:  # a sleep() within a callback calls no other
            self._in_callback.add(thread)
            try:
                for callback in self._due(thread):
                    callback()
                    called = True
            finally:
                self._in_callback.remove(thread)
        if not called and self.arrived.wait(max(0, min(wait_s, TICK_S))):
            self.arrived.clear()
        return called

    def _due(self, thread: int) -> Iterator[Callable]:
        for due_at, timer_id in sorted((at, key) for key, (at, _) in dict(self._timers).items()):
            if due_at <= time.monotonic() and (timer := self._timers.pop(timer_id, None)):
                yield timer[1]
        for channel in self._channels:
            if channel.thread in (None, thread):
                yield from channel.callbacks()


def _of_loop(name: str) -> Callable:
    def method(connection: Connection, *arguments: Any, **more: Any) -> Any:
        loop = vars(connection).setdefault("loop", Loop(connection))
        return getattr(loop, name)(*arguments, **more)

    return method


OF_CONNECTION = {
    name: _of_loop(name)
    for name in ("channel", "call_later", "remove_timeout", "sleep", "process_data_events")
}


class Subscription(NamedTuple):
    callback: Callable | None  # None: consume() yields its messages
    auto_ack: bool
    messages: deque[tuple]  # method, properties, body


class OlderChannel:
    """pika's channel, with the methods of a BlockingChannel."""

    def __init__(self, channel: Any, loop: Loop) -> None:
        self._own, self._loop, self.connection = channel, loop, loop.connection
        self.thread: int | None = None  # the one that is in start_consuming()
        self._consumers: dict[str, Subscription] = {}  # by consumer tag
        self._cancelled: set[str] = set()  # by the broker
        self._generators: dict[str, str] = {}  # of consume(): queue -> consumer tag
        self._answers: Inbox | None = None  # with confirms
        channel.add_on_cancel_callback(lambda frame: self._cancelled.add(frame.method.consumer_tag))

    def __getattr__(self, name: str) -> Any:
        if name in ("tx_select", "tx_commit", "tx_rollback", "basic_recover", "flow"):
            return partial(self._ask, name)
        return getattr(self._own, name)

    def __enter__(self) -> "OlderChannel":
        return self

    def __exit__(self, *_: object) -> None:
        if self.is_open:
            self.close()

    def close(self, *arguments: Any, **more: Any) -> None:
        self._consumers.clear()
        self._own.close(*arguments, **more)

    def _ask(self, name: str, *arguments: Any, **more: Any) -> Any:
        """A method that only the channel within pika's channel has."""
        method = partial(getattr(self._own._channel, name), *arguments, **more)
        return breakable(
            lambda: self._own._blocking_rpc(
                name, lambda answered: method(callback=answered), ANSWER_TIMEOUT_S
            )
        )

    def _check(self) -> None:
        try:
            check(self.connection, self._own)
        except ChannelLost as lost:
            if is_early_program() and isinstance(lost.__cause__, ChannelClosedByBroker):
                raise lost.__cause__ from None
            raise

    # ------------------------------------------------------------ consuming

    @property
    def consumer_tags(self) -> list[str]:
        return [
            tag
            for tag, consumer in dict(self._consumers).items()
            if consumer.messages or tag not in self._cancelled
        ]

    def basic_consume(
        self,
        queue: str,
        on_message_callback: Callable | None,
        auto_ack: bool = False,
        *others: Any,
        **more: Any,
    ) -> str:
        consumer = Subscription(on_message_callback, auto_ack, deque())

        def put(_channel: Any, *message: Any) -> None:
            consumer.messages.append(message)
            self._loop.arrived.set()

        tag = self._own.basic_consume(queue, put, auto_ack, *others, **more)
        self._consumers[tag] = consumer
        return tag

    def callbacks(self) -> Iterator[Callable]:
        """A call for each message that has arrived. One of them may cancel its consumer."""
        for consumer in list(self._consumers.values()):
            for _ in range(len(consumer.messages)):
                if consumer.callback and consumer.messages and self.is_open:
                    yield partial(consumer.callback, self, *consumer.messages.popleft())

    def start_consuming(self) -> None:
        """Call the callbacks until the program or the broker has cancelled all consumers."""
        self.thread = threading.get_ident()
        try:
            while self.consumer_tags:
                self._check()
                self._loop.turn()
        finally:
            self.thread = None

    def consume(
        self,
        queue: str,
        auto_ack: bool = False,
        exclusive: Any = False,
        arguments: dict | None = None,
        inactivity_timeout: float | None = None,
    ) -> Iterator[tuple]:
        """(method, properties, body) of each message; (None, None, None) after each
        inactivity_timeout without one."""
        if not isinstance(exclusive, bool):  # the third parameter in 3.0-1 and 3.0-2
            exclusive, inactivity_timeout = False, exclusive
        if self._generators.get(queue) not in self.consumer_tags:
            self._generators[queue] = self.basic_consume(
                queue, None, auto_ack, exclusive, arguments=arguments
            )
        tag, quiet_since = self._generators[queue], time.monotonic()
        messages = self._consumers[tag].messages
        patience_s = math.inf if inactivity_timeout is None else inactivity_timeout
        while tag in self.consumer_tags:
            self._check()
            self._loop.turn(0 if messages else TICK_S)
            if messages or time.monotonic() - quiet_since > patience_s:
                yield messages.popleft() if messages else (None, None, None)
                quiet_since = time.monotonic()

    def get_waiting_message_count(self) -> int:
        return sum(len(one.messages) for one in self._consumers.values() if not one.callback)

    def stop_consuming(self, consumer_tag: str | None = None) -> None:
        for tag in [consumer_tag] if consumer_tag else list(self._consumers):
            self.basic_cancel(tag)

    def cancel(self) -> int:
        self.stop_consuming()
        return 0

    def basic_cancel(self, consumer_tag: str, *arguments: Any, **more: Any) -> None:
        """Return to the queue what the program has not got yet; the rest waits for its ack."""
        consumer = self._consumers.pop(consumer_tag, None)
        if consumer and consumer_tag not in self._cancelled:
            self._own.basic_cancel(consumer_tag, *arguments, **more)
        while consumer and consumer.messages:
            method, *_ = consumer.messages.popleft()
            if not consumer.auto_ack:
                self._own.basic_nack(method.delivery_tag)

    # ------------------------------------------------------------ publishing

    def confirm_delivery(self, ack_nack_callback: Callable | None = None) -> None:
        """Without a callback, basic_publish() waits for the broker's answer from now on."""
        if ack_nack_callback:
            self._own.confirm_delivery(ack_nack_callback)
        elif not self._answers:
            answers = self._answers = Inbox()
            self._own.add_on_return_callback(
                lambda _, method, properties, body: answers.put(
                    SimpleNamespace(method=method, properties=properties, body=body)
                )
            )
            self._own.confirm_delivery(lambda frame: answers.put(frame.method))

    def basic_publish(self, *arguments: Any, **more: Any) -> None:
        """With confirms, raises UnroutableError, NackError."""
        self._check()
        self._own.basic_publish(*arguments, **more)
        if self._answers:
            answer = self._next(self._answers)
            if isinstance(answer, SimpleNamespace):  # its ack follows
                self._next(self._answers)
                raise UnroutableError([answer])
            if isinstance(answer, Basic.Nack):
                raise NackError([])

    def _next(self, answers: Inbox) -> Any:
        while not (answer := answers.take(POLL_S)):
            self._check()
        return answer
