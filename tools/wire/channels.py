"""What happens on one channel of a connection, read as Moves.

Messages of which only the method is copied are counted, and so are their acks and confirms. Those
that were told before still get theirs one by one.
"""

import hashlib
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from itertools import islice, takewhile
from typing import Any

from pika.exceptions import InvalidFrameError
from pika.spec import Basic, BasicProperties, Confirm, Exchange, Queue, Tx

from common.pika_patches import without_deep_headers
from ecomarket import events
from tools.wire.events import (
    Cancelled,
    Confirmed,
    Consuming,
    Delivered,
    Message,
    Published,
    Returned,
    Settled,
    TopologyChanged,
    WireEvent,
)
from tools.wire.relay_process import BODY_BYTES, HEADER

HASH_DIGITS = 8
MAX_UNANSWERED = 100_000  # of one channel; then the oldest tenth is forgotten, with its answers


@dataclass
class Report:
    """What is told, and what is only counted."""

    heard: Callable[[WireEvent], None]
    at: float = 0.0
    is_brief: bool = False
    counts: dict[str, int] = field(
        default_factory=lambda: {"published": 0, "delivered": 0, "settled": 0}
    )

    def tell(
        self, move: Callable[..., WireEvent], connection: int, *fields: Any, **more: Any
    ) -> None:
        self.heard(move(self.at, connection, *fields, **more))


@dataclass
class Arriving:
    """A message of which not all frames are there. number: of its publish or its delivery; 0 if
    nobody will answer for it."""

    method: Any
    number: int = 0
    queue: str = ""
    size: int = 0
    came: int = 0
    properties: Any = None
    body: bytes = b""

    def add(self, kind: int, payload: bytes, length: int) -> bool:
        """One more frame; whether it was the last. length: of the payload before it was copied."""
        if kind == HEADER:
            self.size = int.from_bytes(payload[4:12], "big")
            try:
                self.properties = BasicProperties().decode(payload[12:])
            except InvalidFrameError:
                self.properties = BasicProperties().decode(without_deep_headers(payload[12:]))
        else:
            self.came += length
            self.body += payload[: BODY_BYTES - len(self.body)]
        return self.came >= self.size

    def message(self) -> Message:
        found = (
            text(self.properties.message_id)
            or events.id_of(self.body, self.properties)
            or hashlib.sha256(self.body).hexdigest()[:HASH_DIGITS]
        )
        milliseconds = text(self.properties.expiration)
        return Message(
            found,
            text(self.method.exchange),
            text(self.method.routing_key),
            self.properties.headers or {},
            self.body,
            int(milliseconds) / 1000 if milliseconds.isdecimal() else 0.0,
            self.size,
        )


class Unanswered:
    """Numbers of messages that wait for an ack or a confirm."""

    def __init__(self) -> None:
        self._numbers: dict[int, bool] = {}  # the value: whether the message was told

    def add(self, number: int, is_told: bool) -> None:
        if number:
            self._numbers[number] = is_told
            if len(self._numbers) > MAX_UNANSWERED:
                for oldest in list(islice(self._numbers, MAX_UNANSWERED // 10)):
                    del self._numbers[oldest]

    def take(self, last: int, multiple: bool) -> tuple[tuple[int, ...], int]:
        """What an answer is for: the numbers of the messages that were told, and how many were only
        counted. multiple: for all up to the last; 0 is for all."""
        if multiple:
            found = list(takewhile(lambda number: not last or number <= last, self._numbers))
        else:
            found = [last] if last in self._numbers else []
        told = tuple(number for number in found if self._numbers.pop(number))
        return told, len(found) - len(told)


class OpenChannel:
    """connection, number: as the Moves have them."""

    def __init__(self, report: Report, connection: int, number: int, vhost: str) -> None:
        self._report, self._connection, self._number = report, connection, number
        self._vhost = vhost
        self._queue = ""  # the last one declared: an empty name means it
        self._consumers: dict[Any, tuple[str, int]] = {}  # tag: its queue; 1 if it acks, else 0
        self._requests: deque[Any] = deque()  # not done yet; answers come in their order
        self._confirms = False
        self._uncommitted: list[Callable[[], None]] | None = None  # after tx.select
        self._published = 0  # since then
        self._unconfirmed, self._unacked = Unanswered(), Unanswered()
        self._arriving: dict[bool, Arriving] = {}  # one from the program, one from the broker

    # ------------------------------------------------------------ methods

    def asked(self, method: Any) -> None:
        """The program sent this method."""
        match method:
            case Basic.Publish():
                self._published += self._confirms
                self._begin(True, Arriving(method, self._published))
            case Basic.Ack():
                self._at_commit(self._settle, method.delivery_tag, method.multiple, "ack", False)
            case Basic.Nack():
                self._at_commit(
                    self._settle, method.delivery_tag, method.multiple, "nack", method.requeue
                )
            case Basic.Reject():
                self._at_commit(self._settle, method.delivery_tag, False, "reject", method.requeue)
            case Tx.Select():
                self._uncommitted = self._uncommitted or []
            case Tx.Commit() if self._uncommitted:  # deliveries may come before its answer
                for act in self._uncommitted:
                    act()
                self._uncommitted.clear()
            case Tx.Rollback() if self._uncommitted:
                self._uncommitted.clear()
            case Basic.Recover() | Basic.RecoverAsync():
                self._settle(0, True, "nack", True)
            case Confirm.Select():
                self._confirms = True
            case (
                Basic.Get()
                | Basic.Consume()
                | Basic.Cancel()
                | Exchange.Declare()
                | Exchange.Delete()
                | Exchange.Bind()
                | Exchange.Unbind()
                | Queue.Declare()
                | Queue.Delete()
                | Queue.Bind()
                | Queue.Unbind()
                | Queue.Purge()
            ):
                self._requests.append(method)
                self._finish_silent()

    def answered(self, method: Any) -> None:
        """The broker sent this method."""
        match method:
            case Basic.Deliver():
                queue, acks = self._consumers[method.consumer_tag]
                self._begin(False, Arriving(method, acks * (method.delivery_tag or 0), queue))
            case Basic.GetOk():
                request = self._requests.popleft()
                number = 0 if request.no_ack else method.delivery_tag or 0
                self._begin(False, Arriving(method, number, text(request.queue) or self._queue))
                self._finish_silent()
            case Basic.Return():
                self._begin(False, Arriving(method))
            case Basic.Ack() | Basic.Nack():
                numbers, _ = self._unconfirmed.take(method.delivery_tag, method.multiple)
                if numbers:
                    self._tell(Confirmed, numbers, isinstance(method, Basic.Ack))
            case Basic.Cancel():
                self._tell(Cancelled, text(method.consumer_tag))
            case (
                Basic.GetEmpty()
                | Basic.ConsumeOk()
                | Basic.CancelOk()
                | Exchange.DeclareOk()
                | Exchange.DeleteOk()
                | Exchange.BindOk()
                | Exchange.UnbindOk()
                | Queue.DeclareOk()
                | Queue.DeleteOk()
                | Queue.BindOk()
                | Queue.UnbindOk()
                | Queue.PurgeOk()
            ):
                self._done(self._requests.popleft(), method)
                self._finish_silent()

    def _at_commit(self, act: Callable[..., None], *arguments: Any) -> None:
        """Without a transaction, that is now."""
        if self._uncommitted is None:
            act(*arguments)
        elif len(self._uncommitted) < MAX_UNANSWERED:
            self._uncommitted.append(partial(act, *arguments))

    def _finish_silent(self) -> None:
        """What wants no answer is done once all is that was asked for before."""
        while self._requests and getattr(self._requests[0], "nowait", False):
            request = self._requests.popleft()
            self._done(request, request)

    def _done(self, request: Any, answer: Any) -> None:
        """The broker did what it was asked for. answer: the request itself, if it wants none."""
        match request:
            case Basic.Consume():
                queue = text(request.queue) or self._queue
                self._consumers[answer.consumer_tag] = queue, 0 if request.no_ack else 1
                self._tell(Consuming, text(answer.consumer_tag), queue)
            case Basic.Cancel():
                self._tell(Cancelled, text(request.consumer_tag))
            case Basic.Get():
                pass  # the queue was empty
            case Queue.Purge():
                self._report.tell(
                    TopologyChanged,
                    self._connection,
                    self._vhost,
                    purged=text(request.queue) or self._queue,
                )
            case _:
                declared = ""
                if isinstance(request, Queue.Declare):
                    declared = self._queue = text(answer.queue)
                if not getattr(request, "passive", False):
                    self._report.tell(TopologyChanged, self._connection, self._vhost, declared)

    def _settle(self, tag: int, multiple: bool, verb: str, requeue: bool) -> None:
        numbers, counted = self._unacked.take(tag, multiple)
        self._report.counts["settled"] += counted
        if numbers:
            self._tell(Settled, numbers, verb, requeue)

    # ------------------------------------------------------------ messages

    def _begin(self, from_program: bool, arriving: Arriving) -> None:
        self._arriving[from_program] = arriving
        if self._report.is_brief:
            self.drop_incomplete()

    def drop_incomplete(self) -> None:
        """The rest of what is arriving does not come: it is counted."""
        for arriving in self._arriving.values():
            if isinstance(arriving.method, Basic.Publish):
                self._report.counts["published"] += 1
                self._unconfirmed.add(arriving.number, is_told=False)
            elif not isinstance(arriving.method, Basic.Return):
                self._report.counts["delivered"] += 1
                self._unacked.add(arriving.number, is_told=False)
        self._arriving.clear()

    def read_content(self, from_program: bool, kind: int, payload: bytes, length: int) -> None:
        """One more frame of a message, unless that was counted."""
        arriving = self._arriving.get(from_program)
        if not arriving or not arriving.add(kind, payload, length):
            return
        del self._arriving[from_program]
        method, message = arriving.method, arriving.message()
        match method:
            case Basic.Publish():
                self._unconfirmed.add(arriving.number, is_told=True)
                self._at_commit(
                    self._tell,
                    Published,
                    message,
                    arriving.properties.delivery_mode == 2,
                    arriving.number,
                    method.mandatory,
                )
            case Basic.Return():
                self._tell(Returned, message, text(method.reply_text))
            case _:
                self._unacked.add(arriving.number, is_told=True)
                self._tell(
                    Delivered,
                    method.delivery_tag,
                    arriving.queue,
                    method.redelivered,
                    message,
                    arriving.number > 0,
                )

    def _tell(self, move: Callable[..., WireEvent], *fields: Any) -> None:
        self._report.tell(move, self._connection, self._number, *fields)


def text(value: str | bytes | None) -> str:
    """As pika gives bytes that are no UTF-8."""
    return value.decode(errors="replace") if isinstance(value, bytes) else value or ""
