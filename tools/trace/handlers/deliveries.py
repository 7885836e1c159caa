"""Track deliveries, and the acknowledgements and rejections that settle them."""

from collections import Counter

from common.history import attempt_of, replays_of
from tools.trace.handlers.inference import BrokerReconciler
from tools.trace.log import risks, sentences
from tools.trace.log.entries import AUTO_ACKED, DEAD, DONE, DUPLICATE, GONE, HELD, UNKNOWN
from tools.trace.log.messages import failed_in_queue
from tools.trace.state import departures
from tools.trace.state.copies import DeliveryKey, MessageCopy
from tools.trace.state.process import ClientProcess
from tools.trace.state.tracker_state import TrackerState
from tools.trace.vhost.topology import DIRECT_REPLY_TO
from tools.wire.events import Delivered, Message, Settled

BOARD_NAME = "El tablero"  # The connection on which the board reads the dead letters.


class DeliveryTracker:
    """Handles the Delivered and Settled events."""

    def __init__(self, state: TrackerState, inference: BrokerReconciler) -> None:
        self._state = state
        self._inference = inference

    def on_delivered(self, event: Delivered) -> None:
        state = self._state
        queue = event.queue
        headers = event.message.headers
        process = state.processes.get_by_connection(event.connection)
        state.processes.record_consumed_queue(process, queue)
        state.delivered_at[queue] = event.at
        copy = self._get_or_create_message_copy(event, process)
        if not copy:
            return
        copy.ack_outcome = None  # That was for the ack of an earlier delivery, which never came.
        delivery = event.connection, event.channel, event.delivery_tag
        if process.label == BOARD_NAME:
            self._hold_without_step(copy, process, delivery, event.at)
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
            state.move_to_consumer(
                copy, process, delivery, self._describe_delivery(copy, process), event.at
            )
        elif queue == DIRECT_REPLY_TO:
            state.finish_tracking(
                copy, DONE, sentences.describe_direct_reply(process.name), event.at
            )
        else:
            process.record_loss_risks([risks.AUTO_ACK])  # basic.get has no ConsumerStarted event.
            copy.location = f"program:{process.program_id(queue)}"
            copy.holder = process
            self._finish_as_processed(
                copy, sentences.describe_auto_ack(process.name), event.at, AUTO_ACKED
            )

    def _hold_without_step(
        self, copy: MessageCopy, board: ClientProcess, delivery: DeliveryKey, at: float
    ) -> None:
        """Note that the board holds a dead letter. Its dot stays in the queue.

        The board reads them all to ask its question, which is no part of their history."""
        if copy.state:  # Otherwise it is new, and has been taken off the count already.
            self._state.ready[copy.queue] -= 1
        self._state.copies.mark_delivered(copy, delivery)
        copy.state = HELD
        copy.holder = board
        copy.since = at

    def _return_without_step(self, copy: MessageCopy, at: float) -> None:
        """Undo _hold_without_step(). A dead letter that had no dot is only counted again."""
        self._state.ready[copy.queue] += 1
        if copy.location:
            self._state.copies.enqueue(copy, copy.queue)
            copy.state = DEAD
            copy.since = at
        else:
            self._state.copies.remove(copy)

    def _get_or_create_message_copy(
        self, event: Delivered, process: ClientProcess
    ) -> MessageCopy | None:
        """Return the copy that was delivered, or None if no more copies can be tracked."""
        state = self._state
        queue = event.queue
        message = event.message
        # A stream keeps the messages that it delivers, so each delivery is a new copy.
        if not state.topology.is_stream(queue):
            if copy := self._find_delivered_message(event):
                # The delivery proves that the broker has requeued or dead-lettered the copy.
                if copy.release_cause:
                    self._inference.record_requeue(copy, event.at)
                if copy.queue != queue:
                    self._inference.move_dead_lettered(copy, queue, event.at)
                return copy
            # The message is older than the tracker, or arrived when no more copies were tracked.
            state.ready[queue] -= 1
            self._inference.unnamed -= Counter([queue])
        if state.copies.is_full:
            state.has_missed_messages = True
            return None
        copy = state.copies.create(state.subjects.get(message), message, True, process)
        copy.queue = queue
        return copy

    def _find_delivered_message(self, event: Delivered) -> MessageCopy | None:
        """Return the best match among the copies that are in the queue or may have reached it."""
        state = self._state
        headers = event.message.headers
        attempt = attempt_of(headers)
        replays = replays_of(headers)
        failed_in = failed_in_queue(headers)

        def is_candidate(copy: MessageCopy) -> bool:
            if copy.delivery and not copy.release_cause:
                return False  # Another consumer holds it.
            if copy.queue == event.queue:
                return True
            targets = departures.dead_letter_targets(state.topology, copy)
            if targets is None:
                return _was_dead_lettered_from(copy.queue, event.message)
            return event.queue in targets

        def match_score(copy: MessageCopy) -> tuple[bool, ...]:
            return (
                copy.queue == event.queue,
                failed_in_queue(copy.headers) == failed_in,
                (copy.attempt, copy.replays) == (attempt, replays),
                bool(copy.redelivered or copy.release_cause) == event.redelivered,
            )

        copies = state.copies.find_by_message(state.subjects.get(event.message).id)
        return max(filter(is_candidate, copies), key=match_score, default=None)

    def _describe_delivery(self, copy: MessageCopy, process: ClientProcess) -> str:
        if self._state.topology.is_dead_letter_queue(copy.queue):
            return sentences.describe_dead_letter_viewed(process.name)
        if copy.redelivered:
            return sentences.describe_redelivery(
                process.name,
                copy.last_release_cause,
                copy.consumer_name,
                is_same_process=copy.holder is process,
            )
        if copy.attempt > 1:
            return sentences.describe_retry_attempt(process.name, copy.attempt)
        return sentences.describe_unacked_delivery(process.name, copy.queue)

    def on_settled(self, event: Settled) -> None:
        state = self._state
        process = state.processes.get_by_connection(event.connection)
        for delivery_tag in event.delivery_tags:
            copy = state.copies.find_by_delivery((event.connection, event.channel, delivery_tag))
            if not copy:
                continue
            if process.label == BOARD_NAME:
                if event.verb != "ack":
                    self._return_without_step(copy, event.at)
                    continue
                delivery = event.connection, event.channel, delivery_tag
                why = sentences.describe_dead_letter_taken(process.name)
                state.move_to_consumer(copy, process, delivery, why, event.at)
            if process.is_foreign and (event.verb != "ack" or copy.ack_outcome):
                state.record_possible_format_error(copy, event.at)
            if event.verb == "ack":
                self._handle_ack(copy, process, event.at)
            elif event.is_rejection:
                is_certain = state.is_missing_route_certain(event.at)
                state.dead_letter_or_drop(
                    copy,
                    departures.build_rejection_departure(state.topology, copy, is_certain),
                    event.at,
                )
            elif (event.connection, event.channel) in state.processes.cancelled_channels:
                self._inference.release_unacked([copy], "cancelled", event.at)
            else:
                self._record_requeue(copy, process)
                self._inference.release_unacked([copy], event.verb, event.at)

    def _record_requeue(self, copy: MessageCopy, process: ClientProcess) -> None:
        topology = self._state.topology
        copy.requeues += 1
        # A program that only looks at dead letters requeues them too.
        is_harmless = topology.is_dead_letter_queue(copy.queue) or topology.uses_delayed_retry(
            copy.queue
        )
        if copy.requeues > risks.MAX_REQUEUES and not is_harmless:
            process.record_loss_risks([risks.REQUEUE_LOOP], copy.queue)

    def _handle_ack(self, copy: MessageCopy, process: ClientProcess, at: float) -> None:
        state = self._state
        if copy.ack_outcome:
            if copy.is_replayed:
                copy.word = sentences.REPLAYED_LABEL
            state.finish_tracking(copy, *copy.ack_outcome, at)
        elif copy.since <= state.unseen_publish_at:  # That may have been its retry or dead letter.
            why = sentences.describe_ack_in_heavy_traffic(process.name)
            state.finish_tracking(copy, GONE, why, at, UNKNOWN)
        elif state.topology.is_stream(copy.queue):
            state.finish_tracking(
                copy, DONE, sentences.describe_stream_ack(process.name, copy.queue), at
            )
        elif state.topology.is_dead_letter_queue(copy.queue):
            state.finish_tracking(
                copy, GONE, sentences.describe_dead_letter_discarded(process.name), at
            )
        elif copy.has_failed and state.topology.receives_dead_letters(copy.queue):
            self._finish_as_processed(
                copy, sentences.describe_dead_letter_consumed(process.name, copy.queue), at
            )
        elif self._record_and_check_duplicate(copy):
            state.finish_tracking(
                copy, DONE, sentences.describe_ack_of_duplicate(process.name), at, DUPLICATE
            )
        else:
            self._finish_as_processed(copy, sentences.describe_ack(process.name, copy.queue), at)

    def _record_and_check_duplicate(self, copy: MessageCopy) -> bool:
        """Record the copy as processed, and return whether its event was processed before.

        Two cases never count as duplicates. A body that is not an event may have no id. A
        dead letter queue gets an event once for each consumer that has failed with it.
        """
        if copy.subject.problem or self._state.topology.receives_dead_letters(copy.queue):
            return False
        return self._state.copies.processed.check_and_add((copy.queue, copy.subject.id))

    def _finish_as_processed(
        self, copy: MessageCopy, why: str, at: float, reason: str = ""
    ) -> None:
        """Emit the copy's DONE step and stop tracking it.

        The copy stays in `last_acked`, because its consumer may still publish a retry.
        """
        self._state.finish_tracking(copy, DONE, why, at, reason)
        copy.since = at
        self._state.copies.last_acked.append(copy)


def _was_dead_lettered_from(queue: str, message: Message) -> bool:
    """Return whether this queue dead-lettered the message last, by the first entry of x-death."""
    match message.headers.get("x-death"):
        case [{"queue": last_queue}, *_]:
            return bool(last_queue == queue)
    return False
