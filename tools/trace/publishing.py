"""Track published messages until they are in their queues, with their returns and confirms.

Usually the topology predicts the queues, and each copy enters its queue at once. A copy stays at
the exchange when only the broker knows the outcome:

- during a memory or disk alarm;
- when its queue seems to be full;
- when it may be returned to the publisher;
- when it is a direct reply.
"""

from collections import deque
from collections.abc import Iterator
from contextlib import suppress

from common.exchange import EXCHANGE
from common.retry import attempt_of, replays_of
from ecomarket import CONSUMERS
from tools.trace import risks, sentences
from tools.trace.copies import Copy, RecentKeys
from tools.trace.entries import FAILED, GONE, LEAVING, LOST, PUBLISHED, UNROUTABLE, Link
from tools.trace.links import link_of
from tools.trace.messages import failure_in, is_replay
from tools.trace.state import State
from tools.trace.topology import REPLY_TO, Binding, BrokerQueue, UnknownRoute
from tools.wire.events import Blocked, Confirmed, Published, Returned

MAX_UNCONFIRMED = 2000  # Per channel. Above it, the oldest message is forgotten.
MAX_RECENT_PUBLISHES = 200
OUTCOME_TIMEOUT_S = 5  # How long a copy waits for its return, or for its delivery as a reply.
MAX_BLOCK_DELAY_S = 1  # connection.blocked arrives within this time of the publish that caused it.


class Publishing:
    """Handles the Published, Returned, Confirmed and Blocked events."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._event_ids = RecentKeys()
        self._largest_size = 0  # Of all bodies so far.
        # (connection, channel) -> delivery tag -> the copies of that message
        self._unconfirmed: dict[tuple[int, int], dict[int, list[Copy]]] = {}
        # Copies at the exchange for which no confirm will come, oldest first.
        self._awaiting_outcome = deque[Copy]()
        self._recent = deque[tuple[Published, list[Copy]]](maxlen=MAX_RECENT_PUBLISHES)
        self._seemed_unroutable = deque[Published](maxlen=MAX_RECENT_PUBLISHES)
        self._blocked_connections = set[int]()
        self._blocked_copies: dict[Copy, Published] = {}  # The broker has not read them yet.

    def tick(self, at: float) -> None:
        """Give up on outcomes that are overdue, and enqueue copies that are no longer blocked."""
        self._report_unroutable()
        awaiting = self._awaiting_outcome
        while awaiting and awaiting[0].since < at - OUTCOME_TIMEOUT_S:
            copy = awaiting.popleft()
            if copy.state == PUBLISHED:
                self._state.finish(copy, GONE, sentences.no_answer(), at)
        if not self._state.topology.alarm:
            for copy, event in list(self._blocked_copies.items()):
                if event.connection not in self._blocked_connections:
                    self._enqueue_from_exchange(copy, at)

    # ------------------------------------------------------------ routing

    def note_publisher(self, event: Published) -> None:
        """Record what a publish shows about its program. This does not need the topology."""
        processes = self._state.processes
        if self._shows_exchange(event):
            processes.mark_publisher(event)
        is_confirmed = bool(event.delivery_tag) or event.in_transaction
        processes.of(event.connection).note_risks(risks.of_publish(is_confirmed, event.persistent))

    def published(
        self, event: Published, first: Copy | None = None, delivered_from: tuple[str, ...] = ()
    ) -> None:
        """Give a copy to each queue that the message is routed to.

        For an event that was deferred, `first` is the copy that is already at the exchange, and
        `delivered_from` lists the queues that have delivered the message since. They are used when
        the topology has no route, because they may have been deleted before they were listed."""
        message = event.message
        exchange, routing_key = message.exchange, message.routing_key
        if not exchange and routing_key.startswith(REPLY_TO):
            if copy := first or self.create_at_exchange(event):
                copy.queue = REPLY_TO
                self._awaiting_outcome.append(copy)
            return
        try:
            paths = self._state.topology.paths(exchange, routing_key, message.headers)
        except UnknownRoute as error:
            if copy := first or self.create_at_exchange(event):
                why = sentences.unknown_route(exchange, error.exchange_type)
                self._state.finish(copy, GONE, why, event.at)
            return
        if not paths:
            paths = {
                queue: [] if exchange else [Binding("", queue, queue)] for queue in delivered_from
            }
        if paths:
            self._copy_to_queues(event, paths, first)
        elif copy := first or self.create_at_exchange(event):
            self._handle_unroutable(event, copy)

    def _copy_to_queues(
        self, event: Published, paths: dict[str, list[Binding]], first: Copy | None
    ) -> None:
        shows_exchange = self._shows_exchange(event)
        original = self._mark_original(event)
        subject = self._state.subjects.of(event.message)
        # A body that is not an event may have no id, so two equal bodies are not duplicates.
        is_duplicate = (
            not original and not subject.problem and self._event_ids.check_and_add(subject.id)
        )
        copies: list[Copy] = []
        for queue, path in paths.items():
            copy, first = first, None  # Only the first queue gets the existing copy.
            if not copy and self._state.copies.has_capacity(queue):
                copy = self._create_copy(event, copies[0].id if copies else "")
                if copy and shows_exchange:
                    self._show_at_exchange(copy, event)
            if copy:
                copy.origin = original.id if original else ""
                copy.via = tuple(link_of(binding, self._state.topology) for binding in path)
                copy.arrival_sentence = self._arrival_sentence(event, queue, copy.via, is_duplicate)
                self._route_copy(copy, queue, event)
                copies.append(copy)
            else:
                self._state.ready[queue] += 1
        if shows_exchange or any(copy.state == PUBLISHED for copy in copies):
            self._await_confirm(event, copies)
        self._recent.append((event, copies))

    def _shows_exchange(self, event: Published) -> bool:
        """Return whether the page shows the message at its exchange.

        It does not for retries, dead letters and the kit's other uses of the default exchange."""
        message = event.message
        if message.exchange:
            return True
        is_foreign = self._state.processes.of(event.connection).is_foreign
        return is_foreign and not (failure_in(message) or is_replay(message))

    def _route_copy(self, copy: Copy, queue: str, event: Published) -> None:
        """Put the copy in its queue, or keep it at the exchange if the outcome is still open."""
        state = self._state
        found = state.topology.queues.get(queue)
        if found:
            copy.exceeded_limit = self._limit_exceeded_by(copy, found)
        if state.topology.alarm or event.connection in self._blocked_connections:
            copy.queue = queue
            self._block(copy, event, event.at)
        elif queue in state.topology.omitted:
            copy.location = "exchange"
            state.finish(copy, GONE, sentences.in_omitted_queue(queue), event.at)
        elif found and found.rejects_when_full and copy.exceeded_limit and event.delivery_tag:
            copy.queue = queue  # The confirm will show whether the queue accepted it.
            if not copy.state:
                self._show_at_exchange(copy, event)
        else:
            state.enqueue(copy, queue, copy.arrival_sentence, event.at)

    def _limit_exceeded_by(self, copy: Copy, queue: BrokerQueue) -> str:
        """Return the length limit that the queue seems to exceed with this copy, or ""."""
        ready = self._state.ready[queue.name]
        if queue.rejects_when_full:  # The last count may be older than the tracked copies.
            ready = max(ready, len(self._state.copies.ready_in(queue.name)))
        if not queue.exceeded_limit(ready + 1, self._largest_size):  # A cheap upper bound.
            return ""
        sizes = [other.size for other in (*self._state.copies.ready_in(queue.name), copy)]
        return queue.exceeded_limit(ready + 1, sum(sizes) / len(sizes))

    def _enqueue_from_exchange(self, copy: Copy, at: float) -> None:
        """Put a waiting copy in its queue, unless a consumer has already received it from there."""
        self._blocked_copies.pop(copy, None)
        if copy.state == PUBLISHED:
            self._state.enqueue(copy, copy.queue, copy.arrival_sentence, at)

    def _mark_original(self, event: Published) -> Copy | None:
        """For a retry, a dead letter or a replay, return the copy that it was made from.

        A consumer republishes a failed event and then acks the original. A replay does the same
        with a dead letter. That ack does not mean that the work is done, so its real outcome is
        stored on the original. Return None for any other message."""
        state, message, target = self._state, event.message, event.message.routing_key
        failure = failure_in(message)
        if failure:
            outcome = FAILED, sentences.failed(failure, state.topology.ttl_s(target))
        elif is_replay(message):
            outcome = GONE, sentences.replayed_from(self._publisher_name(event), target)
        else:
            return None

        def is_source(queue: str) -> bool:
            return queue == failure.queue if failure else state.topology.is_dead_letter_queue(queue)

        candidates = [
            copy
            for copy in state.copies.of_message(state.subjects.of(message).id)
            if copy.delivery and is_source(copy.queue)
        ]
        # Prefer a copy that has no outcome yet, and then one that this process holds.
        process = state.processes.of(event.connection)
        original = min(
            candidates,
            key=lambda copy: (copy.ack_outcome is not None, copy.holder is not process),
            default=None,
        )
        if original:
            original.ack_outcome = outcome
        return original

    # ------------------------------------------------------------ new copies and their sentences

    def create_at_exchange(self, event: Published) -> Copy | None:
        """Create a copy at the exchange. Return None if no more copies can be tracked."""
        copy = self._create_copy(event)
        if copy:
            self._show_at_exchange(copy, event)
        return copy

    def _create_copy(self, event: Published, first_copy: str = "") -> Copy | None:
        if self._state.copies.is_full:
            return None
        message = event.message
        subject = self._state.subjects.of(message)
        process = self._state.processes.of(event.connection)
        copy = self._state.copies.create(subject, message, event.persistent, process)
        copy.publisher, copy.first_copy = process.id, first_copy
        copy.attempt = attempt_of(message.headers)
        copy.replays = replays_of(message.headers)
        copy.expires_s = message.expires_s
        copy.size = message.size
        self._largest_size = max(self._largest_size, copy.size)
        return copy

    def _show_at_exchange(self, copy: Copy, event: Published) -> None:
        process, exchange = self._state.processes.of(event.connection), event.message.exchange
        if process.is_foreign or exchange not in ("", EXCHANGE):
            why = sentences.published_with_key(process.name, exchange, copy.key)
        else:
            problem = self._format_problem(event)
            why = sentences.published(process.name, exchange, copy.key, _level_of(event), problem)
        self._state.publish(copy, why, event.at)

    def _arrival_sentence(
        self, event: Published, queue: str, via: tuple[Link, ...], is_duplicate: bool
    ) -> str:
        """Return the sentence that says why the message enters this queue."""
        message, topology = event.message, self._state.topology
        if failure := failure_in(message):
            if topology.is_dead_letter_queue(queue) or not topology.ttl_s(queue):
                return sentences.dead(failure)
            return sentences.waiting(failure, topology.ttl_s(queue))
        if is_replay(message):
            return sentences.replayed(self._publisher_name(event), queue)
        if is_duplicate:
            return sentences.queued_twice(self._publisher_name(event), queue)
        if not self._shows_exchange(event):
            problem = self._format_problem(event)
            return sentences.queued_by_name(self._publisher_name(event), queue, problem)
        consumer = self._state.processes.consumer_name(queue, event.at)
        if not via:
            return sentences.queued(message.exchange, queue, consumer)
        exchange = via[-1].source.removeprefix("exchange:")
        match = sentences.matched(topology.exchange_type(exchange), message.routing_key, via[-1])
        return match + sentences.queued(exchange, queue, consumer)

    def _publisher_name(self, event: Published | Returned | Confirmed) -> str:
        return self._state.processes.of(event.connection).name

    def _format_problem(self, event: Published) -> str:
        """Return why the body is not a valid event, or "".

        Only messages for the kit's exchange and queues are checked, because other services have
        their own formats."""
        message = event.message
        is_for_kit = (message.exchange or message.routing_key) in (EXCHANGE, *CONSUMERS.values())
        return self._state.subjects.of(message).problem if is_for_kit else ""

    # ------------------------------------------------------------ unroutable messages

    def _handle_unroutable(self, event: Published, copy: Copy) -> None:
        exchange = event.message.exchange
        if not self._state.topology.has_exchange(exchange):
            self._state.finish(copy, LOST, sentences.no_exchange(exchange), event.at)
            return
        if not event.mandatory:
            self._seemed_unroutable.append(event)
            self._report_unroutable()
        if event.delivery_tag:
            # The broker's reply shows whether the publisher learns about the loss.
            self._await_confirm(event, [copy])
        elif event.mandatory:
            self._awaiting_outcome.append(copy)
        else:
            why = sentences.no_queue(exchange, copy.key)
            self._state.finish(copy, LOST, why, event.at, UNROUTABLE)

    def _report_unroutable(self) -> None:
        """The broker drops a message without a word, so only a current listing can confirm that."""
        state = self._state
        while self._seemed_unroutable and state.is_topology_current and not state.topology.problem:
            event = self._seemed_unroutable.popleft()
            message = event.message
            with suppress(UnknownRoute):
                if not state.topology.route(message.exchange, message.routing_key, message.headers):
                    state.processes.of(event.connection).note_risks([risks.UNROUTABLE])

    def returned(self, event: Returned) -> None:
        """Mark the copies of the returned message as lost."""
        subject = self._state.subjects.of(event.message)
        for copies in self._returnable(event):
            if copies and copies[0].subject.id == subject.id and copies[0].state not in LEAVING:
                why = sentences.returned_to_publisher(self._publisher_name(event))
                for copy in copies:
                    if copy.state not in LEAVING:
                        self._state.finish(copy, LOST, why, event.at, UNROUTABLE)
                return

    def _returnable(self, event: Returned) -> Iterator[list[Copy]]:
        """Yield the copies of each message that the return may refer to, most likely first."""
        yield from self._unconfirmed.get((event.connection, event.channel), {}).values()
        for copy in self._awaiting_outcome:
            yield [copy]
        for publish, copies in reversed(self._recent):
            is_same_connection = publish.connection == event.connection
            if is_same_connection and publish.mandatory and not publish.delivery_tag:
                yield copies

    # ------------------------------------------------------------ alarms

    def blocked(self, event: Blocked) -> None:
        self._state.topology.alarm = event.blocked
        if event.blocked:
            self._blocked_connections.add(event.connection)
            self._block_last_publish(event)
        else:
            self._blocked_connections.discard(event.connection)
            self.tick(event.at)

    def _block_last_publish(self, event: Blocked) -> None:
        """Take the connection's last message back to the exchange.

        If the tracker did not know about the alarm yet, it has enqueued that message too early."""
        own = [recent for recent in self._recent if recent[0].connection == event.connection]
        if not own:
            return
        publish, copies = own[-1]
        if publish.at <= event.at - MAX_BLOCK_DELAY_S:
            return
        for copy in copies:
            is_enqueued = not copy.delivery and copy.state not in (PUBLISHED, *LEAVING)
            if is_enqueued and copy.since == publish.at and not copy.confirmed:
                self._block(copy, publish, event.at)

    def _block(self, copy: Copy, event: Published, at: float) -> None:
        self._blocked_copies[copy] = event
        self._state.publish(copy, sentences.blocked(self._publisher_name(event)), at)

    # ------------------------------------------------------------ publisher confirms

    def _await_confirm(self, event: Published, copies: list[Copy]) -> None:
        if not event.delivery_tag:
            return
        unconfirmed = self._unconfirmed.setdefault((event.connection, event.channel), {})
        unconfirmed[event.delivery_tag] = copies
        if len(unconfirmed) > MAX_UNCONFIRMED:
            oldest = next(iter(unconfirmed))
            del unconfirmed[oldest]

    def confirmed(self, event: Confirmed) -> None:
        unconfirmed = self._unconfirmed.get((event.connection, event.channel), {})
        for delivery_tag in event.delivery_tags:
            for copy in unconfirmed.pop(delivery_tag, ()):
                if copy.state not in LEAVING:
                    self._confirm_copy(copy, event)

    def _confirm_copy(self, copy: Copy, event: Confirmed) -> None:
        state, publisher = self._state, self._publisher_name(event)
        if copy.state == PUBLISHED and copy.exceeded_limit and not event.confirmed:
            self._reject_overflow(copy, publisher, event.at)
            return
        if copy.state == PUBLISHED and copy.queue:
            copy.exceeded_limit = ""
            self._enqueue_from_exchange(copy, event.at)
        if copy.state == PUBLISHED:  # It was unroutable and not mandatory.
            state.finish(copy, LOST, sentences.no_queue_but_confirmed(), event.at, UNROUTABLE)
        elif event.confirmed:
            copy.confirmed = True
            holder = copy.holder_name if copy.delivery else ""
            state.emit_step(copy, sentences.confirmed(publisher, copy.queue, holder), event.at)
        else:
            state.emit_step(copy, sentences.refused(publisher), event.at)

    def _reject_overflow(self, copy: Copy, publisher: str, at: float) -> None:
        """Dead-letter or drop a copy that a full queue has rejected."""
        why = sentences.queue_full(copy.queue, copy.exceeded_limit, publisher)
        if target := self._state.topology.overflow_target(copy.queue, copy.routing_key):
            self._state.enqueue(copy, target, why, at)
        else:
            self._state.finish(copy, LOST, why, at)

    def closed(self, at: float, connection: int, channel: int | None = None) -> None:
        """Stop waiting for the confirms of one channel, or by default of the whole connection."""
        publisher = self._state.processes.of(connection).name
        if channel is None:
            self._blocked_connections.discard(connection)
        for key in list(self._unconfirmed):
            if key[0] == connection and channel in (None, key[1]):
                for copies in self._unconfirmed.pop(key).values():
                    for copy in copies:
                        self._abandon_confirm(copy, publisher, at)

    def _abandon_confirm(self, copy: Copy, publisher: str, at: float) -> None:
        if copy.state == PUBLISHED and copy.queue:
            self._state.finish(copy, GONE, sentences.no_answer(), at)
        elif copy.state == PUBLISHED:
            self._state.finish(
                copy, LOST, sentences.no_queue(copy.exchange, copy.key), at, UNROUTABLE
            )
        elif copy.state not in LEAVING:
            self._state.emit_step(copy, sentences.never_confirmed(publisher), at)


def _level_of(event: Published) -> int:
    """Return the level of events_publisher_levels.py that publishes like this."""
    if event.delivery_tag:
        return 3
    return 2 if event.persistent else 1
