"""Track published messages until they are in their queues, with their returns and confirms.

Usually the topology predicts the queues, and each copy enters its queue at once. A copy stays at
the exchange when only the broker knows the outcome:

- during a memory or disk alarm;
- when its queue seems to be full;
- when it may be returned to the publisher;
- when it is a direct reply.
"""

from collections import deque
from collections.abc import Iterable, Iterator

from common.history import attempt_of, replays_of
from ecomarket import CONSUMERS
from terminal.config import EXCHANGE
from tools.trace.handlers.republishing import RepublishDetector
from tools.trace.log import risks, sentences
from tools.trace.log.entries import LEAVING, LOST, PUBLISHED, UNROUTABLE
from tools.trace.log.messages import is_replayed_dead_letter, parse_failure_headers
from tools.trace.state import departures
from tools.trace.state.copies import DuplicateDetector, MessageCopy
from tools.trace.state.links import binding_to_link
from tools.trace.state.pending_confirms import PendingConfirms
from tools.trace.state.tracker_state import TrackerState
from tools.trace.vhost.routing import PathsByQueue
from tools.trace.vhost.topology import DIRECT_REPLY_TO, Binding, BrokerQueue, UnknownRoute
from tools.wire.events import Blocked, Confirmed, Published, Returned

MAX_RECENT_PUBLISHES = 200
OUTCOME_TIMEOUT_S = 5  # How long a copy waits for its return, or for its delivery as a reply.
MAX_BLOCK_DELAY_S = 1  # connection.blocked arrives within this time of the publish that caused it.


class PublishTracker:
    """Handles the Published, Returned, Confirmed and Blocked events."""

    def __init__(self, state: TrackerState, republishing: RepublishDetector) -> None:
        self._state = state
        self._republishing = republishing
        self._event_ids = DuplicateDetector()
        self._largest_size = 0  # Of all bodies so far.
        self._unconfirmed = PendingConfirms[list[MessageCopy]]()  # The copies of each message.
        # Copies at the exchange for which no confirm will come, oldest first.
        self._awaiting_outcome = deque[MessageCopy]()
        self._recent = deque[tuple[Published, list[MessageCopy]]](maxlen=MAX_RECENT_PUBLISHES)
        self._blocked_connections = set[int]()
        self._blocked_copies: dict[MessageCopy, Published] = {}  # The broker has not read them yet.

    def expire_and_unblock_messages(self, at: float) -> None:
        """Give up on outcomes that are overdue, and enqueue copies that are no longer blocked."""
        awaiting = self._awaiting_outcome
        while awaiting and awaiting[0].since < at - OUTCOME_TIMEOUT_S:
            copy = awaiting.popleft()
            if copy.state == PUBLISHED:
                self._mark_outcome_unknown(copy, sentences.describe_missing_broker_reply(), at)
        if not self._state.topology.alarm:
            for copy, event in list(self._blocked_copies.items()):
                if event.connection not in self._blocked_connections:
                    self._enqueue_from_exchange(copy, at)

    # ------------------------------------------------------------ routing

    def show_deferred_publish(self, event: Published) -> MessageCopy | None:
        """Show a message at its exchange until it can be routed, and return that copy.

        A message that may be a retry is not shown, because only its route tells who sent it."""
        if self._republishing.may_be_retry(event) or self._state.copies.is_full:
            return None
        self._record_publish(event)
        return self._create_message_at_exchange(event)

    def on_published(
        self,
        event: Published,
        first: MessageCopy | None = None,
        delivered_from: tuple[str, ...] = (),
    ) -> None:
        """Give a copy to each queue that the message is routed to.

        For an event that was deferred, `first` is the result of show_deferred_publish(), and
        `delivered_from` lists the queues that have delivered the message since.
        """
        doubt = None
        try:
            paths = self._paths_to_queues(event, delivered_from)
        except UnknownRoute as error:
            paths = {}
            doubt = error
        failed = None if first else self._republishing.mark_republished_by_non_kit(event, paths)
        if not first and not failed:
            self._record_publish(event)
        self._record_loss_risks(event, paths)
        if failed:
            self._route_republished_failure(event, paths, failed)
        elif paths:
            self._copy_to_queues(event, paths, first)
        elif copy := first or self._create_message_at_exchange(event):
            if _is_direct_reply(event):
                copy.queue = DIRECT_REPLY_TO
                self._awaiting_outcome.append(copy)
            elif doubt:
                self._mark_outcome_unknown(copy, sentences.describe_unknown_route(doubt), event.at)
            else:
                self._handle_unroutable(event, copy)

    def _paths_to_queues(self, event: Published, delivered_from: tuple[str, ...]) -> PathsByQueue:
        """Return the path to each queue, or none if no queue gets it. Raises UnknownRoute.

        A queue that has delivered the message counts too, because it may have been deleted before
        it was listed."""
        state = self._state
        message = event.message
        if _is_direct_reply(event):
            return {}
        if paths := state.topology.find_paths_to_queues(
            message.exchange, message.routing_key, message.headers
        ):
            return paths
        if not delivered_from and not state.is_missing_route_certain(event.at):
            raise UnknownRoute("unlisted")
        return {
            queue: [] if message.exchange else [Binding("", queue, queue)]
            for queue in delivered_from
        }

    def _record_publish(self, event: Published) -> None:
        state = self._state
        if self._is_shown_at_exchange(event):
            state.processes.record_publish_target(event)
        if not (parse_failure_headers(event.message) or is_replayed_dead_letter(event.message)):
            process = state.processes.get_by_connection(event.connection)
            state.publishes.on_published(event, process, state.subjects.get(event.message))

    def _record_loss_risks(self, event: Published, queues: Iterable[str]) -> None:
        """Record the rules that this publish breaks.

        Only a classic queue loses a message that is not persistent (docs/facts.md, broker 9)."""
        listed = self._state.topology.queues
        has_classic = any(queue in listed and listed[queue].kind == "classic" for queue in queues)
        broken = risks.rules_broken_by_publish(
            event.expects_confirmation, event.persistent or not has_classic
        )
        self._state.processes.get_by_connection(event.connection).record_loss_risks(broken)

    def _copy_to_queues(
        self, event: Published, paths: PathsByQueue, first: MessageCopy | None
    ) -> None:
        shows_exchange = self._is_shown_at_exchange(event)
        original = self._republishing.mark_republished(event, paths)
        subject = self._state.subjects.get(event.message)
        # A body that is not an event may have no id, so two equal bodies are not duplicates.
        is_duplicate = (
            not original and not subject.problem and self._event_ids.check_and_add(subject.id)
        )
        # It is one publish, so all copies are at the exchange before any enters its queue.
        copies: list[MessageCopy] = []
        queues = []
        for queue in paths:
            copy = first
            first = None  # Only the first queue gets the existing copy.
            if not copy and self._state.copies.has_capacity_for_queue(queue):
                copy = self._create_message_copy(event, copies[0].id if copies else "")
                if copy and shows_exchange:
                    self._show_at_exchange(copy, event)
            if copy:
                copies.append(copy)
                queues.append(queue)
            else:
                self._state.count_untracked_message(queue)
        for copy, queue in zip(copies, queues, strict=True):
            path = paths[queue]
            copy.origin = original.id if original else ""
            copy.via = tuple(binding_to_link(binding, self._state.topology) for binding in path)
            if original and original.is_replayed:
                copy.attempt = 1
                copy.replays = max(copy.replays, 1)  # Only the kit counts them in a header.
                why = sentences.describe_dead_letter_replayed(self._publisher_name(event), queue)
            else:
                why = self._describe_queue_arrival(event, queue, path, is_duplicate)
            copy.arrival_sentence = why
            self._enqueue_or_hold_message(copy, queue, event)
        self._keep_for_broker_replies(event, copies, shows_exchange)

    def _route_republished_failure(
        self, event: Published, queues: Iterable[str], failed: MessageCopy
    ) -> None:
        """Route a retry or a dead letter that a program outside the kit has published.

        Like the kit's, it is shown going straight from the consumer to the queue.
        """
        state = self._state
        copies = []
        for queue in queues:
            copy = (
                self._create_message_copy(event)
                if state.copies.has_capacity_for_queue(queue)
                else None
            )
            if not copy:
                state.count_untracked_message(queue)
                continue
            self._republishing.link_to_failed_original(failed, copy, queue)
            self._enqueue_or_hold_message(copy, queue, event)
            copies.append(copy)
        self._keep_for_broker_replies(event, copies, shows_confirm=False)

    def _keep_for_broker_replies(
        self, event: Published, copies: list[MessageCopy], shows_confirm: bool
    ) -> None:
        """Store the copies, so that a later confirm, return or alarm can be applied to them."""
        if shows_confirm or any(copy.state == PUBLISHED for copy in copies):
            self._unconfirmed.add(event, copies)
        self._recent.append((event, copies))

    def _is_shown_at_exchange(self, event: Published) -> bool:
        """Return whether the page shows the message at its exchange.

        It does not for retries, dead letters and the kit's other uses of the default exchange."""
        message = event.message
        if message.exchange:
            return True
        is_foreign = self._state.processes.get_by_connection(event.connection).is_foreign
        return is_foreign and not (
            parse_failure_headers(message) or is_replayed_dead_letter(message)
        )

    def _enqueue_or_hold_message(self, copy: MessageCopy, queue: str, event: Published) -> None:
        """Put the copy in its queue, or keep it at the exchange if the outcome is still open."""
        state = self._state
        definition = state.topology.queues.get(queue)
        if definition:
            copy.exceeded_limit = self._find_exceeded_length_limit(copy, definition)
        if state.topology.alarm or event.connection in self._blocked_connections:
            copy.queue = queue
            self._mark_blocked_by_alarm(copy, event, event.at)
        elif queue in state.topology.omitted:
            copy.location = "exchange"
            self._mark_outcome_unknown(copy, sentences.describe_undisplayed_queue(queue), event.at)
        elif (
            definition
            and definition.rejects_when_full
            and copy.exceeded_limit
            and event.delivery_tag
        ):
            copy.queue = queue  # The confirm will show whether the queue accepted it.
            if not copy.state:
                self._show_at_exchange(copy, event)
        else:
            state.move_to_queue(copy, queue, copy.arrival_sentence, event.at)

    def _find_exceeded_length_limit(self, copy: MessageCopy, queue: BrokerQueue) -> str:
        """Return the length limit that the queue seems to exceed with this copy, or ""."""
        ready = self._state.ready[queue.name]
        if queue.rejects_when_full:  # The last count may be older than the tracked copies.
            ready = max(ready, len(self._state.copies.ready_in_queue(queue.name)))
        if not queue.find_exceeded_length_limit(ready + 1, self._largest_size):
            # Even this cheap upper bound is within the limits.
            return ""
        sizes = [other.size for other in (*self._state.copies.ready_in_queue(queue.name), copy)]
        return queue.find_exceeded_length_limit(ready + 1, sum(sizes) / len(sizes))

    def _enqueue_from_exchange(self, copy: MessageCopy, at: float) -> None:
        """Put a waiting copy in its queue, unless a consumer has already received it from there."""
        self._blocked_copies.pop(copy, None)
        if copy.state == PUBLISHED:
            self._state.move_to_queue(copy, copy.queue, copy.arrival_sentence, at)

    # ------------------------------------------------------------ new copies and their sentences

    def _create_message_at_exchange(self, event: Published) -> MessageCopy | None:
        """Create a copy at the exchange. Return None if no more copies can be tracked."""
        copy = self._create_message_copy(event)
        if copy:
            self._show_at_exchange(copy, event)
        return copy

    def _create_message_copy(self, event: Published, first_copy: str = "") -> MessageCopy | None:
        if self._state.copies.is_full:
            self._state.has_missed_messages = True
            return None
        message = event.message
        subject = self._state.subjects.get(message)
        process = self._state.processes.get_by_connection(event.connection)
        copy = self._state.copies.create(subject, message, event.persistent, process)
        copy.publisher = process.id
        copy.first_copy = first_copy
        copy.attempt = attempt_of(message.headers)
        copy.replays = replays_of(message.headers)
        copy.mandatory = event.mandatory
        copy.expires_s = message.expires_s
        copy.size = message.size
        self._largest_size = max(self._largest_size, copy.size)
        return copy

    def _show_at_exchange(self, copy: MessageCopy, event: Published) -> None:
        process = self._state.processes.get_by_connection(event.connection)
        exchange = event.message.exchange
        if process.is_foreign or exchange not in ("", EXCHANGE):
            why = sentences.describe_publish_with_key(process.name, exchange, copy.key)
        else:
            problem = self._event_validation_error(event)
            self._state.format_hint = None
            why = sentences.describe_kit_publish(
                process.name, exchange, copy.key, _infer_reliability_level(event), problem
            )
        self._state.move_to_exchange(copy, why, event.at)

    def _describe_queue_arrival(
        self, event: Published, queue: str, path: list[Binding], is_duplicate: bool
    ) -> str:
        """Return the sentence that says why the message enters this queue."""
        message = event.message
        topology = self._state.topology
        if failure := parse_failure_headers(message):
            if topology.is_dead_letter_queue(queue) or not topology.message_ttl_s(queue):
                return sentences.describe_no_retries_left(failure)
            return sentences.describe_failure_and_retry_wait(failure, topology.message_ttl_s(queue))
        if is_replayed_dead_letter(message):
            return sentences.describe_dead_letter_replayed(self._publisher_name(event), queue)
        if is_duplicate:
            return sentences.describe_duplicate_publish(self._publisher_name(event), queue)
        if not self._is_shown_at_exchange(event):
            problem = self._event_validation_error(event)
            return sentences.describe_publish_to_queue(self._publisher_name(event), queue, problem)
        has_consumer = self._state.has_consumer(queue, event.at)
        if not path:
            return sentences.describe_enqueue(message.exchange, queue, has_consumer)
        last = path[-1]
        key = last.matched_key or message.routing_key
        match = sentences.describe_binding_match(
            topology.exchange_type(last.source), key, binding_to_link(last, topology)
        )
        return match + sentences.describe_enqueue(last.source, queue, has_consumer)

    def _mark_outcome_unknown(self, copy: MessageCopy, why: str, at: float) -> None:
        self._state.dead_letter_or_drop(copy, departures.build_unknown_departure(why), at)

    def _publisher_name(self, event: Published | Returned | Confirmed) -> str:
        return self._state.processes.get_by_connection(event.connection).name

    def _event_validation_error(self, event: Published) -> str:
        """Return why the body is not a valid event, or "".

        Only messages for the kit's exchange and queues are checked, because other services have
        their own formats."""
        message = event.message
        is_for_kit = (message.exchange or message.routing_key) in (EXCHANGE, *CONSUMERS.values())
        return self._state.subjects.get(message).problem if is_for_kit else ""

    # ------------------------------------------------------------ unroutable messages

    def _handle_unroutable(self, event: Published, copy: MessageCopy) -> None:
        exchange = event.message.exchange
        if not self._state.topology.has_exchange(exchange):
            self._state.finish_tracking(
                copy, LOST, sentences.describe_missing_exchange(exchange), event.at
            )
            return
        if not (event.mandatory and event.delivery_tag):
            # Without confirms, pika reports a return only to a callback, which the wire hides.
            publisher = self._state.processes.get_by_connection(event.connection)
            publisher.record_loss_risks([risks.UNROUTABLE], is_certain=not event.mandatory)
        if event.delivery_tag:
            # The broker's reply shows whether the publisher learns about the loss.
            self._unconfirmed.add(event, [copy])
        elif event.mandatory:
            self._awaiting_outcome.append(copy)
        else:
            why = sentences.describe_unroutable(exchange, copy.key)
            self._state.finish_tracking(copy, LOST, why, event.at, UNROUTABLE)

    def on_returned(self, event: Returned) -> None:
        """Mark the copies of the returned message as lost."""
        subject = self._state.subjects.get(event.message)
        self._state.publishes.on_returned(event, subject)
        for copies in self._possibly_returned_messages(event):
            if copies and copies[0].message_id == subject.id and copies[0].state not in LEAVING:
                why = sentences.describe_return_to_publisher(self._publisher_name(event))
                for copy in copies:
                    if copy.state not in LEAVING:
                        self._state.finish_tracking(copy, LOST, why, event.at, UNROUTABLE)
                return

    def _possibly_returned_messages(self, event: Returned) -> Iterator[list[MessageCopy]]:
        """Yield the copies of each message that the return may refer to, most likely first."""
        yield from self._unconfirmed.values_on_channel(event.connection, event.channel)
        for copy in self._awaiting_outcome:
            yield [copy]
        for publish, copies in reversed(self._recent):
            is_same_connection = publish.connection == event.connection
            if is_same_connection and publish.mandatory and not publish.delivery_tag:
                yield copies

    # ------------------------------------------------------------ alarms

    def on_blocked(self, event: Blocked) -> None:
        self._state.topology.alarm = event.blocked
        if event.blocked:
            self._blocked_connections.add(event.connection)
            self._mark_last_publish_blocked(event)
        else:
            self._blocked_connections.discard(event.connection)
            self.expire_and_unblock_messages(event.at)

    def _mark_last_publish_blocked(self, event: Blocked) -> None:
        """Take the connection's last message back to the exchange.

        If the tracker did not know about the alarm yet, it has enqueued that message too early."""
        of_connection = [
            recent for recent in self._recent if recent[0].connection == event.connection
        ]
        if not of_connection:
            return
        publish, copies = of_connection[-1]
        if publish.at <= event.at - MAX_BLOCK_DELAY_S:
            return
        for copy in copies:
            is_enqueued = not copy.delivery and copy.state not in (PUBLISHED, *LEAVING)
            if is_enqueued and copy.since == publish.at and not copy.confirmed:
                self._mark_blocked_by_alarm(copy, publish, event.at)

    def _mark_blocked_by_alarm(self, copy: MessageCopy, event: Published, at: float) -> None:
        self._blocked_copies[copy] = event
        self._state.move_to_exchange(
            copy, sentences.describe_blocked_publish(self._publisher_name(event)), at
        )

    # ------------------------------------------------------------ publisher confirms

    def on_confirmed(self, event: Confirmed) -> None:
        self._state.publishes.on_confirmed(event)
        for copies in self._unconfirmed.pop_confirmed(event):
            for copy in copies:
                if copy.state not in LEAVING:
                    self._apply_confirm(copy, event)

    def _apply_confirm(self, copy: MessageCopy, event: Confirmed) -> None:
        state = self._state
        publisher = self._publisher_name(event)
        if copy.state == PUBLISHED and copy.exceeded_limit and not event.confirmed:
            state.dead_letter_or_drop(
                copy, departures.build_overflow_departure(state.topology, copy, publisher), event.at
            )
            return
        if copy.state == PUBLISHED and copy.queue:
            copy.exceeded_limit = ""
            self._enqueue_from_exchange(copy, event.at)
        if copy.state == PUBLISHED and copy.mandatory:  # It was not returned, so some queue has it.
            self._mark_outcome_unknown(
                copy, sentences.describe_unknown_route(UnknownRoute("unlisted")), event.at
            )
        elif copy.state == PUBLISHED:
            state.finish_tracking(
                copy, LOST, sentences.describe_confirmed_unroutable(), event.at, UNROUTABLE
            )
        elif event.confirmed:
            copy.confirmed = True
            holder = copy.consumer_name if copy.delivery else ""
            state.emit_log_step(
                copy, sentences.describe_publisher_confirm(publisher, copy.queue, holder), event.at
            )
        else:
            state.emit_log_step(copy, sentences.describe_nacked_publish(publisher), event.at)

    def on_channels_closed(self, at: float, connection: int, channel: int | None = None) -> None:
        """Stop waiting for the confirms of one channel, or by default of the whole connection."""
        self._state.publishes.on_channels_closed(connection, channel)
        publisher = self._state.processes.get_by_connection(connection).name
        if channel is None:
            self._blocked_connections.discard(connection)
        for copies in self._unconfirmed.pop_for_closed_channels(connection, channel):
            for copy in copies:
                self._stop_waiting_for_confirm(copy, publisher, at)

    def _stop_waiting_for_confirm(self, copy: MessageCopy, publisher: str, at: float) -> None:
        if copy.state == PUBLISHED and copy.queue:
            self._mark_outcome_unknown(copy, sentences.describe_missing_broker_reply(), at)
        elif copy.state == PUBLISHED:
            self._state.finish_tracking(
                copy, LOST, sentences.describe_unroutable(copy.exchange, copy.key), at, UNROUTABLE
            )
        elif copy.state not in LEAVING:
            self._state.emit_log_step(copy, sentences.describe_unconfirmed_publish(publisher), at)


def _is_direct_reply(event: Published) -> bool:
    return not event.message.exchange and event.message.routing_key.startswith(DIRECT_REPLY_TO)


def _infer_reliability_level(event: Published) -> int:
    """Return the level of events_publisher_levels.py that publishes like this."""
    if event.delivery_tag:
        return 3
    return 2 if event.persistent else 1
