"""Deliveries: from a queue to a program, and what the program answers."""

from common.retry import attempt_of, replays_of
from tools.trace import sentences
from tools.trace.clients import Process
from tools.trace.copies import Copy, Recent
from tools.trace.entries import DONE, GONE
from tools.trace.inference import Counting
from tools.trace.state import Picture
from tools.trace.topology import REPLY_TO
from tools.wire.events import Delivered, Settled


class Deliveries:
    def __init__(self, picture: Picture, counting: Counting) -> None:
        self._picture, self._counting = picture, counting
        self._done = Recent()  # (queue, message) that had an ack

    def delivered(self, move: Delivered) -> None:
        picture, queue, headers = self._picture, move.queue, move.message.headers
        process = picture.processes.of(move.connection)
        picture.processes.receives(process, queue)
        is_stream = picture.topology.is_stream(queue)  # it keeps what it delivers
        copy = None if is_stream else self._known(move)
        if copy:
            if copy.let_go:
                self._counting.comes_back(copy, move.at)
            if copy.queue != queue:
                self._counting.has_moved(copy, queue, move.at)
        else:  # it was there before the board, or beyond what is remembered
            picture.ready[queue] -= not is_stream
            if picture.copies.is_full:
                return
            copy = picture.copies.new(
                picture.subjects.of(move.message), move.message.routing_key, persistent=True
            )
            copy.queue = queue
        copy.attempt, copy.replays = attempt_of(headers), replays_of(headers)
        # A dead letter that comes again was only looked at.
        copy.again = move.redelivered and not picture.topology.holds_dead_letters(queue)
        failures = headers.get("x-delivery-count")  # of quorum queues
        copy.failures = failures if isinstance(failures, int) else 0
        if move.manual_ack:
            picture.hand_over(
                copy,
                process,
                (move.connection, move.channel, move.delivery_tag),
                self._why_held(copy, process),
                move.at,
            )
        elif queue == REPLY_TO:
            picture.leave(copy, DONE, sentences.replied(process.name), move.at)
        else:
            picture.leave(copy, DONE, sentences.held_without_acks(process.name), move.at)

    def _known(self, move: Delivered) -> Copy | None:
        """The copy that this must be: one that waits in the queue, or that the broker has moved
        there since."""
        picture, headers = self._picture, move.message.headers
        attempt, replays = attempt_of(headers), replays_of(headers)
        found = [
            copy
            for copy in picture.copies.of_message(picture.subjects.of(move.message).id)
            if (not copy.delivery or copy.let_go)
            and move.queue in (copy.queue, picture.topology.after(copy.queue, copy.routing_key))
        ]
        return max(
            found,
            default=None,
            key=lambda copy: (
                copy.queue == move.queue,
                (copy.attempt, copy.replays) == (attempt, replays),
                bool(copy.again or copy.let_go) == move.redelivered,
            ),
        )

    def _why_held(self, copy: Copy, process: Process) -> str:
        if self._picture.topology.holds_dead_letters(copy.queue):
            return sentences.looked_at(process.name)
        if copy.again:
            before = copy.holder.name if copy.holder else ""
            return sentences.held_again(
                process.name, copy.why_again, before, is_same=copy.holder is process
            )
        return sentences.held(process.name, copy.queue, copy.attempt)

    def settled(self, move: Settled) -> None:
        process = self._picture.processes.of(move.connection)
        for number in move.delivery_tags:
            copy = self._picture.copies.held((move.connection, move.channel, number))
            if not copy:
                continue
            if move.verb == "ack":
                self._picture.leave(copy, *self._meaning_of_ack(copy, process), move.at)
            elif move.requeue:
                stops = (move.connection, move.channel) in self._picture.processes.stopping
                self._counting.let_go([copy], "stops" if stops else move.verb, move.at)
            else:
                self._reject(copy, process, move.at)

    def _meaning_of_ack(self, copy: Copy, process: Process) -> tuple[str, str]:
        """Its state and why."""
        if copy.end:
            return copy.end
        if self._picture.topology.is_stream(copy.queue):
            return DONE, sentences.done_in_stream(process.name, copy.queue)
        if self._picture.topology.holds_dead_letters(copy.queue):
            return GONE, sentences.discarded(process.name)
        if not copy.subject.problem and self._done.has((copy.queue, copy.subject.id)):
            return DONE, sentences.done_twice(process.name)
        return DONE, sentences.done(process.name, copy.queue)

    def _reject(self, copy: Copy, process: Process, at: float) -> None:
        target = self._picture.topology.after(copy.queue, copy.routing_key)
        why = sentences.rejected(process.name, copy.queue, target)
        if target:
            self._picture.enter(copy, target, why, at)
        else:
            self._picture.leave(copy, GONE, why, at)
