"""Recognise a message that a consumer publishes again, and find the copy that it was made from.

A consumer that fails publishes the message to a retry queue or a dead letter queue, and acks the
original. That ack does not mean that the work is done, so its real outcome is stored on the
original. The kit's consumers say all this in their headers. For any other program, it is inferred
from the message, from where it goes, and from who sends it.
"""

import re
from collections.abc import Collection, Mapping

from tools.trace.log import sentences
from tools.trace.log.entries import FAILED, GONE
from tools.trace.log.messages import failed_in_queue, is_replayed_dead_letter, parse_failure_headers
from tools.trace.state.copies import DuplicateDetector, MessageCopy
from tools.trace.state.process import ClientProcess
from tools.trace.state.tracker_state import TrackerState
from tools.wire.events import Delivered, Message, Published

# Matches a header such as x-retry-count.
RETRY_COUNT_HEADER_PATTERN = re.compile("retr|tries|attempt|intent", re.IGNORECASE)
MAX_ACK_LEAD_S = 2.0  # Some programs ack first, and publish the retry at most this much later.


class RepublishDetector:
    """Links retries, dead letters and replays to their originals."""

    def __init__(self, state: TrackerState) -> None:
        self._state = state
        # The ids and the body hashes of what other programs got.
        self._delivered = DuplicateDetector()

    # ------------------------------------------------------------ the kit's programs

    def mark_republished(self, event: Published, targets: Collection[str]) -> MessageCopy | None:
        """Mark and return the original of a retry or dead letter of common/, or of any replay.

        `targets` are the queues that get the message. The original gets an `ack_outcome`, so that
        its ack counts neither as work done nor as a discard.
        """
        state = self._state
        message = event.message
        target = event.message.routing_key
        process = state.processes.get_by_connection(event.connection)
        # Another program's replay may keep the headers of the failure.
        is_replay = is_replayed_dead_letter(message) or (
            self._holds_as_dead_letter(process, message)
            and not any(map(state.topology.is_dead_letter_queue, targets))
        )
        failure = None if is_replay else parse_failure_headers(message)
        if failure:
            outcome = (
                FAILED,
                sentences.describe_consumer_failure(failure, state.topology.message_ttl_s(target)),
            )
        elif is_replay:
            queues = sentences.format_list(list(targets))
            outcome = GONE, sentences.describe_ack_after_replay(process.name, queues)
        else:
            return None

        def is_source_queue(queue: str) -> bool:
            return queue == failure.queue if failure else state.topology.is_dead_letter_queue(queue)

        # If a message has no id, its consumer gives one to the copy, so only the bodies are equal.
        same_message = state.copies.find_by_message(state.subjects.get(message).id) or [
            copy
            for copy in state.copies.all_unacked()
            if copy.holder is process and copy.body_hash == hash(message.body)
        ]
        candidates = [
            copy for copy in same_message if copy.delivery and is_source_queue(copy.queue)
        ]
        # Prefer a copy that has no outcome yet, and then one that this process holds. An event has
        # a dead letter for each queue in which it failed, and each is replayed to its own.
        original = min(
            candidates,
            key=lambda copy: (
                copy.ack_outcome is not None,
                copy.holder is not process,
                not failure and failed_in_queue(copy.headers) != target,
            ),
            default=None,
        )
        if original:
            original.ack_outcome = outcome
        return original

    # ------------------------------------------------------------ other programs

    def _holds_as_dead_letter(self, process: ClientProcess, message: Message) -> bool:
        """Return whether the process has taken this message from a dead letter queue."""
        state = self._state
        return process.is_foreign and any(
            copy.delivery
            and copy.holder is process
            and state.topology.is_dead_letter_queue(copy.queue)
            for copy in state.copies.find_by_message(state.subjects.get(message).id)
        )

    def record_delivery(self, event: Delivered) -> None:
        if self._state.processes.get_by_connection(event.connection).is_foreign:
            self._delivered.check_and_add(self._state.subjects.get(event.message).id)
            self._delivered.check_and_add(hash(event.message.body))

    def may_be_retry(self, event: Published) -> bool:
        """Return whether a program outside the kit may be republishing a failed message.

        If not, mark_republished_by_non_kit() will find nothing. This check needs no topology.
        """
        process = self._state.processes.get_by_connection(event.connection)
        message = event.message
        if not process.is_foreign or process.role == "publisher" or parse_failure_headers(message):
            return False
        message_id = self._state.subjects.get(message).id
        return message_id in self._delivered or hash(message.body) in self._delivered

    def mark_republished_by_non_kit(
        self, event: Published, targets: Collection[str]
    ) -> MessageCopy | None:
        """Mark the original as failed and return it, if this is its retry or dead letter.

        `targets` are the queues that get the message. A connection that was opened to publish
        it is assigned to the consumer's process.
        """
        if not targets or not self.may_be_retry(event):
            return None
        state = self._state
        sender = state.processes.get_by_connection(event.connection)
        original = self._find_original_message(event, sender, targets)
        if not original or not original.holder:
            return None
        state.processes.merge(sender, into=original.holder)
        original.ack_outcome = (
            FAILED,
            sentences.describe_ack_after_republish(original.consumer_name, targets),
        )
        if not original.delivery:  # It was acked too early, so the next ack is not a duplicate.
            state.copies.processed.discard((original.queue, original.subject.id))
        return original

    def link_to_failed_original(self, failed: MessageCopy, copy: MessageCopy, queue: str) -> None:
        """Make a new copy, which is about to enter this queue, the successor of a failed one."""
        copy.subject = failed.subject
        copy.exchange = failed.exchange
        copy.key = failed.key
        copy.origin = failed.id
        copy.has_failed = True
        copy.attempt = failed.attempt + 1
        if queue == failed.queue:
            outlook = sentences.describe_immediate_retry(queue)
        elif delay_s := self._retry_delay_s(queue, copy.expires_s, failed.queue):
            outlook = sentences.describe_retry_wait(delay_s, failed.queue)
        else:
            outlook = sentences.describe_republish_to_dlq(queue)
            copy.attempt = failed.attempt
        failure = sentences.describe_republish(failed.consumer_name, failed.attempt)
        copy.arrival_sentence = f"{failure} {outlook}"

    def _find_original_message(
        self, event: Published, sender: ClientProcess, targets: Collection[str]
    ) -> MessageCopy | None:
        """Return the oldest copy that fits, or None if copies of several consumers do."""
        copies = self._state.copies
        message = event.message
        message_id = self._state.subjects.get(message).id
        body_hash = hash(message.body)
        just_acked = [copy for copy in copies.last_acked if event.at < copy.since + MAX_ACK_LEAD_S]
        for delivered in copies.all_unacked(), reversed(just_acked):
            candidates = [
                copy
                for copy in delivered
                if (copy.message_id == message_id or copy.body_hash == body_hash)
                and not (copy.ack_outcome or copy.release_cause)
                and all(self._is_failure_destination(copy, target, message) for target in targets)
                and self._is_sent_by_same_consumer(copy, sender, message, targets)
            ]
            if candidates:
                is_certain = len({copy.holder for copy in candidates}) == 1
                return candidates[0] if is_certain else None
        return None

    def _is_failure_destination(self, copy: MessageCopy, queue: str, message: Message) -> bool:
        """Return whether this is the copy's own queue, its retry queue or a dead letter queue."""
        if queue == copy.queue or self._retry_delay_s(queue, message.expires_s, copy.queue):
            return True
        return bool(copy.delivery) and self._state.topology.receives_dead_letters(queue)

    def _retry_delay_s(self, queue: str, expires_s: float, work_queue: str) -> float:
        """Return how long a message waits in `queue` before it returns to `work_queue`, or 0.

        The delay is the TTL of the queue or that of the message, whichever is shorter."""
        topology = self._state.topology
        if work_queue not in (
            topology.retry_target_queue(queue),
            topology.dead_letter_target(queue),
        ):
            return 0.0
        return min(filter(None, (topology.message_ttl_s(queue), expires_s)), default=0.0)

    def _is_sent_by_same_consumer(
        self, copy: MessageCopy, sender: ClientProcess, message: Message, targets: Collection[str]
    ) -> bool:
        """Return whether the sender is the copy's consumer, perhaps on a new connection.

        A publisher may repeat a text or an event, so the message alone proves nothing."""
        holder = copy.holder
        if sender is holder:
            is_set_aside = bool(copy.delivery) and copy.queue not in targets
            return is_set_aside or _parse_retry_count(message.headers) > _parse_retry_count(
                copy.headers
            )
        if not holder or not holder.is_foreign or sender.role != "other":
            return False
        if (sender.language, sender.user, sender.pid) != (holder.language, holder.user, holder.pid):
            return False
        if _parse_retry_count(message.headers) > _parse_retry_count(copy.headers):
            return True
        is_event = not copy.subject.problem
        return is_event and copy.queue not in targets


def _parse_retry_count(headers: Mapping | None) -> int:
    """Return the value of the header that counts the retries, or 0 if there is none."""
    counts = [
        int(value)
        for name, value in (headers or {}).items()
        if RETRY_COUNT_HEADER_PATTERN.search(str(name)) and re.fullmatch("[0-9]{1,9}", str(value))
    ]
    return max(counts, default=0)
