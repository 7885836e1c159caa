"""Follow the events that a consumer gets: what it does with each, and whether it comes back."""

from contextlib import suppress
from dataclasses import dataclass, field
from difflib import SequenceMatcher
from typing import Any

from pika.spec import Queue

from common.exchange import DEAD_LETTER_QUEUE, EXCHANGE
from tools.judge.checklist.runs import Run
from tools.judge.vhost.declarations import DeclarationTracker
from tools.trace.vhost.dead_lettering import BROKER_HEADERS
from tools.trace.vhost.routing import PathsByQueue
from tools.trace.vhost.topology import Topology, UnknownRoute
from tools.wire.events import (
    ChannelClosed,
    Confirmed,
    ConnectionClosed,
    Delivered,
    Message,
    Opened,
    Published,
    Settled,
)

_COMPARED_BYTES = 500  # of two bodies, to tell which event a changed copy comes from


@dataclass
class Move:
    """Where the declarations take an event that is published, copied, rejected or requeued."""

    message: Message
    queues: set[str] = field(default_factory=set)  # in which it stays
    waits: dict[str, float] = field(default_factory=dict)  # seconds in each queue on its way there
    exchanges: set[str] = field(default_factory=set)  # that it passes
    copy: Published | None = None
    is_for_failure: bool = True  # A consumer may also pass on an event that has not failed.
    is_before_ack: bool | None = None  # None unless the wire proves the order of copy and ack
    declared: frozenset[str] = frozenset()  # the queues declared between the delivery and the copy

    @property
    def address(self) -> tuple[str, str] | None:
        """The exchange and the routing key of the copy."""
        return (self.copy.message.exchange, self.copy.message.routing_key) if self.copy else None

    @property
    def destination(self) -> str:
        """The first queue on its way or, if it reaches none, where it was sent."""
        message = self.message
        return next(
            iter([*self.waits, *sorted(self.queues)]), message.routing_key or message.exchange
        )

    @property
    def delay_s(self) -> float:
        return sum(self.waits.values())


@dataclass(eq=False)
class Attempt:
    """One delivery to a consumer."""

    run: Run
    delivery: Delivered
    previous: Attempt | None = None  # the attempt whose retry this is
    has_returned: bool = False
    is_redelivered: bool = False  # Its channel has closed, and it has come again on another.
    settled: Settled | None = None
    moves: list[Move] = field(default_factory=list)
    declared: set[str] = field(default_factory=set)  # the queues declared since the delivery
    connections_at_ack: frozenset[int] = frozenset()  # all that had been opened by then

    def __post_init__(self) -> None:
        self.number: int = self.previous.number + 1 if self.previous else 1
        self.original: Message = self.previous.original if self.previous else self.delivery.message

    @property
    def has_failed(self) -> bool:
        return any(move.is_for_failure for move in self.moves)

    @property
    def has_guessed_copy(self) -> bool:
        """Whether it has a copy with neither the id nor the body of its event."""
        return bool(self.moves) and not _is_same_event(self.delivery.message, self.moves[0].message)

    @property
    def retry(self) -> Move | None:
        """The move that brings the event back to its consumer."""
        return next((move for move in self.moves if move.queues & self.run.queues), None)

    @property
    def is_unacked(self) -> bool:
        return self.delivery.manual_ack and not (self.settled or self.is_redelivered)

    @property
    def is_open(self) -> bool:
        """Whether its consumer has done nothing with it yet."""
        return self.is_unacked and not self.has_failed

    @property
    def is_last(self) -> bool:
        """Whether no other attempt has followed it so far."""
        return not self.has_returned and (self.has_failed or not self.is_redelivered)

    @property
    def has_ended(self) -> bool:
        """Whether its consumer is done with the event."""
        return self.is_last and not (self.is_open or self.retry)

    def is_of(self, publisher: Run) -> bool:
        """Return whether the event came from there, and not as another consumer's retry."""
        sent = (each.message for each in publisher.events)
        is_same = any(_is_unchanged(message, self.original) for message in sent)
        return is_same and "x-death" not in self.original.headers

    def list_waits(self) -> list[float]:
        """Return the declared seconds before each retry of its event, up to its own."""
        waits = []
        attempt: Attempt | None = self
        while attempt:
            if retry := attempt.retry:
                waits.append(retry.delay_s)
            attempt = attempt.previous
        return waits[::-1]


def follow(topology: Topology, message: Message, rejected_in: str = "") -> Move:
    """Follow a message that is published, or rejected in a queue, to where it stays."""
    move = Move(message)
    headers = _own_headers(message)
    subscribed = topology.queues_bound_to(EXCHANGE)

    def arrive(paths: PathsByQueue, key: str, expires_s: float) -> None:
        for name, bindings in paths.items():
            move.exchanges.update(binding.source for binding in bindings)
            ttl_s = min(filter(None, (expires_s, topology.message_ttl_s(name))), default=0)
            is_read = name in subscribed or name == DEAD_LETTER_QUEUE
            if is_read or not ttl_s or topology.dead_letter_exchange(name) is None:
                move.queues.add(name)
            elif name not in move.waits:
                move.waits[name] = ttl_s
                leave(name, key, rejected=False)

    def leave(queue: str, key: str, rejected: bool) -> None:
        with suppress(UnknownRoute):
            paths = topology.dead_letter_paths(queue, key, headers, rejected=rejected)
            arrive(paths, topology.dead_letter_key_and_headers(queue, key, None)[0], expires_s=0)

    if rejected_in:
        leave(rejected_in, message.routing_key, rejected=True)
    else:
        with suppress(UnknownRoute):
            paths = topology.find_paths_to_queues(message.exchange, message.routing_key, headers)
            arrive(paths, message.routing_key, message.expires_s)
    return move


def list_attempts(consumer: Run, declared: DeclarationTracker) -> list[Attempt]:
    return _Follower(consumer, declared).attempts


class _Follower:
    """Reads the traffic of one consumer."""

    def __init__(self, run: Run, declared: DeclarationTracker) -> None:
        self.attempts: list[Attempt] = []
        self._declared = declared
        self._topology = declared.build_topology()
        self._subscribed = declared.subscribed_queues
        self._connections: frozenset[int] = frozenset()
        for event in run.traffic.copy():
            match event:
                case Delivered():
                    self.attempts.append(Attempt(run, event, self._take_previous(event)))
                case Published():
                    self._note_copy(event)
                case Settled():
                    self._note_answer(event)
                case Opened():
                    self._connections |= {event.connection}
                case Confirmed() | ChannelClosed() | ConnectionClosed(cause="closed"):
                    self._note_end_of_copies(event)
                case Queue.Declare():
                    for attempt in self._list_unacked():
                        attempt.declared.add(str(event.queue))

    def _list_unacked(self) -> list[Attempt]:
        return [attempt for attempt in self.attempts if attempt.is_unacked]

    def _take_previous(self, delivery: Delivered) -> Attempt | None:
        """Several events may have one body, so the headers of the retry count too."""
        arrived = delivery.message
        for attempt in self._list_unacked() if delivery.redelivered else ():
            earlier = attempt.delivery
            if _is_unchanged(earlier.message, arrived) and not _share_channel(earlier, delivery):
                attempt.is_redelivered = True
                return attempt.previous
        for attempt in self.attempts:
            if not attempt.has_returned and (retry := attempt.retry):
                has_waited = "x-death" in arrived.headers or not retry.waits
                if has_waited and _is_unchanged(retry.message, arrived):
                    attempt.has_returned = True
                    return attempt
        return None

    def _note_answer(self, answer: Settled) -> None:
        for attempt in self._list_unacked():
            got = attempt.delivery
            if _share_channel(got, answer) and got.delivery_tag in answer.delivery_tags:
                self._correct_guess(attempt)
                attempt.settled = answer
                attempt.connections_at_ack = self._connections
                if answer.requeue:
                    attempt.moves.append(Move(got.message, {got.queue}))
                elif answer.is_rejection:
                    attempt.moves.append(follow(self._topology, got.message, got.queue))

    def _correct_guess(self, answered: Attempt) -> None:
        """Of the changed copies that await an ack, give it the one that is most like its event.

        Until then, such a copy is with any open attempt: a consumer may work on several at once."""
        holders = [each for each in self._list_unacked() if each.has_guessed_copy]
        if holders and (answered.has_guessed_copy or not answered.moves):
            got = answered.delivery.message
            holder = max(holders, key=lambda each: _similarity(got, each.moves[0].message))
            answered.moves, holder.moves = holder.moves, answered.moves

    def _note_copy(self, sent: Published) -> None:
        """Give it to the attempt that it is a copy of. It may be a new event instead."""
        if not (attempt := self._find_original(sent.message)):
            return
        move = follow(self._topology, sent.message)
        own = attempt.run.queues
        original = attempt.delivery.message
        is_same = _is_same_event(original, sent.message)
        # A consumer may change the body of its copy, but a new event goes to none of these.
        move.is_for_failure = bool(
            move.waits
            or (move.queues & own and (original.body == sent.message.body or move.queues <= own))
            or any(map(self._is_for_failures, move.queues))
        )
        if move.is_for_failure or is_same:
            move.copy = sent
            move.is_before_ack = _is_before_ack(sent, attempt)
            move.declared = frozenset(attempt.declared)
            attempt.moves.append(move)

    def _find_original(self, copy: Message) -> Attempt | None:
        waiting = [each for each in self.attempts if each.is_open]
        copied = [each for each in self._list_unacked()[::-1] if each.has_failed]
        acked = [each for each in self.attempts[::-1] if not (each.is_unacked or each.has_failed)]
        for attempt in *waiting, *copied, *acked:
            known = attempt.delivery.message, *(move.message for move in attempt.moves)
            if any(_is_same_event(message, copy) for message in known):
                return attempt
        return next(iter([*waiting, *acked]), None)

    def _note_end_of_copies(self, end: Confirmed | ChannelClosed | ConnectionClosed) -> None:
        """A copy that is confirmed, or whose channel has closed, precedes an ack still to come."""
        for move in (move for attempt in self._list_unacked() for move in attempt.moves):
            if not move.copy or move.copy.connection != end.connection:
                continue
            is_covered = not isinstance(end, Confirmed) or (
                move.copy.delivery_tag in end.delivery_tags
            )
            if isinstance(end, ConnectionClosed) or (is_covered and _share_channel(move.copy, end)):
                move.is_before_ack = True

    def _is_for_failures(self, queue: str) -> bool:
        return queue not in self._subscribed and self._declared.is_dead_letter_queue(queue)


def _is_before_ack(copy: Published, attempt: Attempt) -> bool | None:
    """Frames keep their order only within a connection. Across two, the times prove nothing."""
    is_ordered = copy.connection == attempt.delivery.connection
    if not attempt.settled:
        return True if is_ordered or copy.in_transaction else None
    if copy.in_transaction and _share_channel(copy, attempt.settled):
        return True  # One commit has both.
    is_opened_later = copy.connection not in attempt.connections_at_ack
    return False if is_ordered or is_opened_later or copy.expects_confirmation else None


def _share_channel(one: Any, other: Any) -> bool:
    return bool(one.connection == other.connection and one.channel == other.channel)


def _is_same_event(one: Message, other: Message) -> bool:
    return one.id == other.id or one.body == other.body


def _similarity(one: Message, other: Message) -> float:
    bodies = one.body[:_COMPARED_BYTES], other.body[:_COMPARED_BYTES]
    return SequenceMatcher(None, *bodies, autojunk=False).ratio()


def _is_unchanged(sent: Message, arrived: Message) -> bool:
    return sent.body == arrived.body and _own_headers(sent) == _own_headers(arrived)


def _own_headers(message: Message) -> dict[str, Any]:
    """Return the headers that arrive as they were sent."""
    return {
        name: value
        for name, value in message.headers.items()
        if name not in BROKER_HEADERS and isinstance(value, int | str)
    }
