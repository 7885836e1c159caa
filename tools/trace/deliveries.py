"""Track deliveries, and the acknowledgements and rejections that settle them."""

from common.retry import attempt_of, replays_of
from tools.trace import departures, risks, sentences
from tools.trace.copies import Copy
from tools.trace.entries import AUTO_ACKED, DEAD, DONE, DUPLICATE, GONE
from tools.trace.inference import Inference
from tools.trace.process import Process
from tools.trace.state import State
from tools.trace.topology import REPLY_TO
from tools.wire.events import Delivered, Message, Settled


class Deliveries:
    """Handles the Delivered and Settled events."""

    def __init__(self, state: State, inference: Inference) -> None:
        self._state = state
        self._inference = inference

    def on_delivered(self, event: Delivered) -> None:
        state = self._state
        queue = event.queue
        headers = event.message.headers
        process = state.processes.of(event.connection)
        state.processes.mark_consumer(process, queue)
        copy = self._take_copy(event, process)
        if not copy:
            return
        copy.attempt = max(copy.attempt, attempt_of(headers))  # Only the kit sets that header.
        if copy.state == DEAD and not state.topology.is_dead_letter_queue(queue):
            copy.attempt = 1  # Its reader has not tried it before.
        copy.replays = replays_of(headers)
        # A redelivered dead letter was only viewed before, so it is not marked as redelivered.
        copy.redelivered = event.redelivered and not state.topology.is_dead_letter_queue(queue)
        failures = headers.get("x-delivery-count")  # Only quorum queues set this header.
        copy.failures = failures if isinstance(failures, int) else 0
        if event.manual_ack:
            delivery = event.connection, event.channel, event.delivery_tag
            state.deliver(copy, process, delivery, self._delivery_sentence(copy, process), event.at)
        elif queue == REPLY_TO:
            state.finish(copy, DONE, sentences.direct_reply_delivered(process.name), event.at)
        else:
            process.note_risks([risks.AUTO_ACK])  # basic.get has no ConsumerStarted event.
            copy.location = f"program:{process.program_id(queue)}"
            copy.holder = process
            self._finish_done(copy, sentences.auto_acked(process.name), event.at, AUTO_ACKED)

    def _take_copy(self, event: Delivered, process: Process) -> Copy | None:
        """Return the copy that was delivered, or None if no more copies can be tracked."""
        state = self._state
        queue = event.queue
        message = event.message
        # A stream keeps the messages that it delivers, so each delivery is a new copy.
        if not state.topology.is_stream(queue):
            if copy := self._find_copy(event):
                # The delivery proves that the broker has requeued or dead-lettered the copy.
                if copy.release_cause:
                    self._inference.requeue(copy, event.at)
                if copy.queue != queue:
                    self._inference.move_dead_lettered(copy, queue, event.at)
                return copy
            # The message is older than the tracker, or arrived when no more copies were tracked.
            state.ready[queue] -= 1
        if state.copies.is_full:
            return None
        copy = state.copies.create(state.subjects.get(message), message, True, process)
        copy.queue = queue
        return copy

    def _find_copy(self, event: Delivered) -> Copy | None:
        """Return the best match among the copies that are in the queue or may have reached it."""
        state = self._state
        headers = event.message.headers
        attempt = attempt_of(headers)
        replays = replays_of(headers)

        def is_candidate(copy: Copy) -> bool:
            if copy.delivery and not copy.release_cause:
                return False  # Another consumer holds it.
            if copy.queue == event.queue:
                return True
            targets = departures.dead_letter_targets(state.topology, copy)
            if targets is None:
                return _was_dead_lettered_from(copy.queue, event.message)
            return event.queue in targets

        def similarity(copy: Copy) -> tuple[bool, bool, bool]:
            return (
                copy.queue == event.queue,
                (copy.attempt, copy.replays) == (attempt, replays),
                bool(copy.redelivered or copy.release_cause) == event.redelivered,
            )

        copies = state.copies.find_by_message(state.subjects.get(event.message).id)
        return max(filter(is_candidate, copies), key=similarity, default=None)

    def _delivery_sentence(self, copy: Copy, process: Process) -> str:
        if self._state.topology.is_dead_letter_queue(copy.queue):
            return sentences.dead_letter_viewed(process.name)
        if copy.redelivered:
            return sentences.redelivered(
                process.name,
                copy.last_release_cause,
                copy.holder_name,
                is_same_process=copy.holder is process,
            )
        if copy.attempt > 1:
            return sentences.tried_again(process.name, copy.attempt)
        return sentences.held_without_ack(process.name, copy.queue)

    def on_settled(self, event: Settled) -> None:
        state = self._state
        process = state.processes.of(event.connection)
        for delivery_tag in event.delivery_tags:
            copy = state.copies.find_by_delivery((event.connection, event.channel, delivery_tag))
            if not copy:
                continue
            if process.is_foreign and (event.verb != "ack" or copy.ack_outcome):
                state.note_possible_format_problem(copy, event.at)
            if event.verb == "ack":
                self._ack(copy, process, event.at)
            elif event.is_rejection:
                is_certain = state.is_topology_certain_at(event.at)
                state.depart(copy, departures.rejection(state.topology, copy, is_certain), event.at)
            elif (event.connection, event.channel) in state.processes.cancelled_channels:
                self._inference.release([copy], "cancelled", event.at)
            else:
                self._note_requeue(copy, process)
                self._inference.release([copy], event.verb, event.at)

    def _note_requeue(self, copy: Copy, process: Process) -> None:
        topology = self._state.topology
        copy.requeues += 1
        # A program that only looks at dead letters requeues them too.
        is_harmless = topology.is_dead_letter_queue(copy.queue) or topology.delays_requeues(
            copy.queue
        )
        if copy.requeues > risks.MAX_REQUEUES and not is_harmless:
            process.note_risks([risks.REQUEUE_LOOP], copy.queue)

    def _ack(self, copy: Copy, process: Process, at: float) -> None:
        state = self._state
        if copy.ack_outcome:
            state.finish(copy, *copy.ack_outcome, at)
        elif state.topology.is_stream(copy.queue):
            state.finish(copy, DONE, sentences.acked_in_stream(process.name, copy.queue), at)
        elif state.topology.is_dead_letter_queue(copy.queue):
            state.finish(copy, GONE, sentences.discarded(process.name), at)
        elif copy.has_failed and state.topology.receives_dead_letters(copy.queue):
            self._finish_done(copy, sentences.read_dead_letter(process.name, copy.queue), at)
        elif self._is_duplicate(copy):
            state.finish(copy, DONE, sentences.duplicate_acked(process.name), at, DUPLICATE)
        else:
            describe = sentences.acked if process.is_foreign else sentences.processed_and_acked
            self._finish_done(copy, describe(process.name, copy.queue), at)

    def _is_duplicate(self, copy: Copy) -> bool:
        """Note that the copy is processed, and return whether its event was processed before.

        A body that is not an event may have no id. A dead letter queue gets an event once for each
        consumer that has failed with it."""
        if copy.subject.problem or self._state.topology.receives_dead_letters(copy.queue):
            return False
        return self._state.copies.processed.check_and_add((copy.queue, copy.subject.id))

    def _finish_done(self, copy: Copy, why: str, at: float, reason: str = "") -> None:
        """Remember the copy for a moment, because its consumer may still publish a retry."""
        self._state.finish(copy, DONE, why, at, reason)
        copy.since = at
        self._state.copies.last_acked.append(copy)


def _was_dead_lettered_from(queue: str, message: Message) -> bool:
    """Return whether this queue dead-lettered the message last, by the first entry of x-death."""
    match message.headers.get("x-death"):
        case [{"queue": last_queue}, *_]:
            return bool(last_queue == queue)
    return False
