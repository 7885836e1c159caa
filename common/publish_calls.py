"""Calls of publish() from several threads, which wait for their confirms together.

One of the waiting threads is the leader: it sends the messages of all, and wakes each thread whose
answer has come. When it has its own answer, another takes over (the leader/followers pattern).
"""

import math
import threading
import time
from collections import deque
from dataclasses import dataclass, field
from typing import Protocol

from ._message import NACK, RETURN, TIMEOUT, Message
from ._waiting import POLL_S

GAP_S = 0.0006  # between two messages to a distant broker


class Sender(Protocol):
    """The part of a ConfirmedChannel that the leader uses."""

    blocked: bool
    unanswered: deque[Message]  # those of basic_publish()

    def enqueue(self, message: Message) -> None: ...
    def poll(self, waiting_since: float) -> None: ...
    def gives_up(self, waiting_since: float) -> bool: ...


@dataclass(slots=True, eq=False)
class Call:
    message: Message
    started_at: float = field(default_factory=time.monotonic)
    wake: threading.Event = field(default_factory=threading.Event)
    result: str | Exception = ""  # the final answer, or the error to raise
    was_returned: bool = False
    alone: bool = False  # no other call may be under way with it

    def end(self, result: str | Exception) -> None:
        self.result = result
        self.wake.set()


class PublishCalls:
    """Setting `arrived` ends the leader's wait in channel.poll()."""

    def __init__(self, channel: Sender, arrived: threading.Event) -> None:
        self.lock = threading.RLock()  # held by the thread that uses the channel
        self._channel, self._arrived = channel, arrived
        self._has_leader = False
        self._waiting: list[Call] = []  # all that have not returned
        self._new: deque[Call] = deque()
        self._under_way: list[Call] = []  # only the leader uses this list
        self._round_trip_s = math.inf  # of the fastest call so far
        self._next_start_at = 0.0  # of time.perf_counter()

    def publish(self, message: Message) -> str:
        """Return its final answer: ACK, RETURN or TIMEOUT."""
        call = Call(message)
        self._waiting.append(call)
        try:
            self._pace()
            self._new.append(call)
            self._arrived.set()
            while not self._has_ended(call):
                if self.lock.acquire(blocking=False):
                    self._lead(call)
                elif call.wake.wait(POLL_S):
                    call.wake.clear()
        finally:
            message.abandoned = True
            self._waiting.remove(call)
            if not self._has_leader:
                for newest in self._waiting[-1:]:
                    newest.wake.set()
        if isinstance(call.result, Exception):
            raise call.result
        self._round_trip_s = min(self._round_trip_s, time.monotonic() - call.started_at)
        return call.result or TIMEOUT

    def _pace(self) -> None:
        """Spread the calls over the round trip, if it is long enough for all. Threads that one
        confirm wakes would otherwise stay one burst, in which each message waits for the others."""
        if len(self._waiting) * GAP_S < self._round_trip_s:
            now = time.perf_counter()
            start_at = max(now, self._next_start_at)
            self._next_start_at = start_at + GAP_S
            if start_at > now:
                time.sleep(start_at - now)

    def _has_ended(self, call: Call) -> bool:
        return bool(call.result) or self._channel.gives_up(call.started_at)

    def _lead(self, own: Call) -> None:
        """Serve all calls until this one has ended, and release the lock."""
        try:
            self._has_leader = True
            while not self._has_ended(own):
                self._start_new_calls()
                try:
                    self._channel.poll(own.started_at)
                except Exception as error:
                    self._find_cause(error)
                self._hand_out_answers()
        finally:
            self._has_leader = False
            self.lock.release()

    def _start_new_calls(self) -> None:
        """During an alarm they wait here, because pika would keep their messages in memory."""
        while self._new and (not self._channel.blocked or self._new[0].message.abandoned):
            if self._under_way and (self._under_way[0].alone or self._new[0].alone):
                return
            call = self._new.popleft()
            self._under_way.append(call)
            self._channel.enqueue(call.message)

    def _hand_out_answers(self) -> None:
        """A message is sent again after each nack, and after its first return."""
        for call in self._under_way:
            answer = call.message.answer
            if answer == NACK or (answer == RETURN and not call.was_returned):
                call.was_returned |= answer == RETURN
                self._channel.enqueue(call.message)
            elif answer:
                call.end(answer)
        self._under_way = [
            call for call in self._under_way if not call.result and not call.message.abandoned
        ]

    def _find_cause(self, error: Exception) -> None:
        """The broker does not say which message it refuses. If several were under way, each is
        sent again by itself, so that only the call that caused the error raises it."""
        suspects = [call for call in self._under_way if call.message.answer == TIMEOUT]
        for call in reversed(suspects):
            self._under_way.remove(call)
            if call.alone or (len(suspects) == 1 and not self._channel.unanswered):
                call.end(error)
            else:
                call.alone = True
                self._new.appendleft(call)
