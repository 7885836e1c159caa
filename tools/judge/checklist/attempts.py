"""Follow the events that a consumer gets: what it does with each, and whether it comes back."""

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, NamedTuple

from tools.judge.checklist.runs import Run, route
from tools.judge.vhost.declarations import DeclarationTracker
from tools.trace.vhost.dead_lettering import BROKER_HEADERS
from tools.trace.vhost.topology import UnknownRoute
from tools.wire.events import Delivered, Message, Published, Settled


class Move(NamedTuple):
    """Where the declarations take an event that a consumer has copied, rejected or requeued."""

    message: Message
    queues: frozenset[str]  # in which it stays, after any in which it only waits
    delay_s: float = 0  # as declared


@dataclass(eq=False)
class Attempt:
    """One delivery to a consumer."""

    run: Run
    delivery: Delivered
    previous: Attempt | None = None  # the attempt whose retry this is
    has_returned: bool = False
    settled: Settled | None = None
    is_acked_before_copy: bool = False
    move: Move | None = None

    @property
    def is_retried(self) -> bool:
        return bool(self.move and self.delivery.queue in self.move.queues)

    @property
    def is_awaited(self) -> bool:
        return self.is_retried and not self.has_returned

    def list_history(self) -> list[Attempt]:
        """Return the attempts of its event, from the first to this one."""
        history = [self]
        while earlier := history[-1].previous:
            history.append(earlier)
        return history[::-1]


def list_attempts(consumers: Iterable[Run], declared: DeclarationTracker) -> list[Attempt]:
    return [attempt for run in consumers for attempt in _Follower(run, declared).attempts]


def list_failing(attempts: list[Attempt], simulator: Run | None) -> list[Attempt]:
    """Return the attempts of the simulator's events."""
    bodies = {each.message.body for each in simulator.events} if simulator else set()
    return [each for each in attempts if each.list_history()[0].delivery.message.body in bodies]


def list_held(attempts: list[Attempt]) -> list[Attempt]:
    """Return those without an answer.

    Nothing is known of one if its consumer has connected again, or if its record is full."""
    connections = {each.run: each.delivery.connection for each in attempts}
    return [
        each
        for each in attempts
        if each.delivery.manual_ack and not each.settled
        if each.delivery.connection == connections[each.run] and not each.run.is_record_full
    ]


class _Follower:
    """Reads the traffic of one consumer."""

    def __init__(self, run: Run, declared: DeclarationTracker) -> None:
        self.attempts: list[Attempt] = []
        self._declared = declared
        self._topology = declared.build_topology()
        self._subscribed = declared.subscribed_queues
        for event in run.traffic.copy():
            match event:
                case Delivered():
                    self.attempts.append(Attempt(run, event, self._take_previous(event)))
                case Published():
                    self._note_copy(event)
                case Settled():
                    self._note_answer(event)

    def _take_previous(self, delivery: Delivered) -> Attempt | None:
        """Several events may have one body, so the headers of the retry count too."""
        arrived = delivery.message
        for attempt in self.attempts:
            if (move := attempt.move) and attempt.is_awaited:
                is_same = move.message.body == arrived.body and (
                    _own_headers(move.message) == _own_headers(arrived)
                )
                if is_same and ("x-death" in arrived.headers or not move.delay_s):
                    attempt.has_returned = True
                    return attempt
        return None

    def _note_answer(self, answer: Settled) -> None:
        for attempt in self.attempts:
            got = attempt.delivery
            is_of_channel = (got.connection, got.channel) == (answer.connection, answer.channel)
            if not (is_of_channel and got.delivery_tag in answer.delivery_tags) or attempt.settled:
                continue
            attempt.settled = answer
            if answer.requeue:
                attempt.move = Move(got.message, frozenset({got.queue}))
            elif answer.is_rejection and not attempt.move:
                queues = self._dead_letter(got.message, got.queue, rejected=True)
                attempt.move = self._follow(got.message, queues, expires_s=0)

    def _note_copy(self, sent: Published) -> None:
        """Give it to the attempt that it is a copy of. It may be a new event instead."""
        message = sent.message
        waiting = [each for each in self.attempts if not (each.move or each.settled)]
        acked = [each for each in self.attempts[::-1] if each.settled and not each.move]
        same = [each for each in (*waiting, *acked) if _is_same(each.delivery.message, message)]
        if not (attempt := next(iter([*same, *waiting, *acked]), None)):
            return
        first = route(self._topology, message)
        move = self._follow(message, first, message.expires_s)
        own = attempt.delivery.queue
        # A consumer may change the body of its copy, but a new event goes to none of these.
        is_kept = move.delay_s or first == {own} or any(map(self._is_for_failures, first))
        if is_kept or (same and own in first):
            ack = attempt.settled
            is_on_its_connection = bool(ack and ack.connection == sent.connection)
            attempt.is_acked_before_copy = is_on_its_connection and not sent.in_transaction
            attempt.move = move
        elif same and all(map(self._topology.message_ttl_s, first)):  # No queue keeps this copy.
            attempt.move = Move(message, frozenset())

    def _is_for_failures(self, queue: str) -> bool:
        return queue not in self._subscribed and self._declared.is_dead_letter_queue(queue)

    def _follow(self, message: Message, first: Iterable[str], expires_s: float) -> Move:
        """Follow a message through a queue in which it expires."""
        topology = self._topology
        queues: set[str] = set()
        delays = []
        for name in first:
            ttl_s = min(filter(None, (expires_s, topology.message_ttl_s(name))), default=0)
            moves_on = topology.dead_letter_exchange(name) is not None
            if ttl_s and moves_on and name not in self._subscribed:
                queues.update(self._dead_letter(message, name, rejected=False))
                delays.append(ttl_s)
            else:
                queues.add(name)
        return Move(message, frozenset(queues), min(delays, default=0))

    def _dead_letter(self, message: Message, queue: str, rejected: bool) -> set[str]:
        """Return the queues that get it next. One that would return to its own is dropped."""
        key, headers = message.routing_key, _own_headers(message)
        with suppress(UnknownRoute):
            return set(self._topology.dead_letter_paths(queue, key, headers, rejected=rejected))
        return set()


def _is_same(one: Message, other: Message) -> bool:
    return one.id == other.id or one.body == other.body


def _own_headers(message: Message) -> dict[str, Any]:
    """Return the headers that arrive as they were sent."""
    return {
        name: value
        for name, value in message.headers.items()
        if name not in BROKER_HEADERS and isinstance(value, int | str)
    }
