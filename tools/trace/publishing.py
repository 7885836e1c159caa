"""Publishing: from a program to the queues, and what the broker answers.

A copy stays at the exchange while only the broker knows where it ends: in an alarm, before a queue
that seems full, when it may be returned, and as a direct reply.
"""

from collections import deque

from common.exchange import EXCHANGE
from common.retry import attempt_of, replays_of
from ecomarket import CONSUMERS
from tools.trace import sentences
from tools.trace.copies import Copy, Recent
from tools.trace.entries import FAILED, GONE, LEAVING, LOST, PUBLISHED
from tools.trace.messages import failure_in, is_replay
from tools.trace.state import Picture
from tools.trace.topology import REPLY_TO, UnknownRoute
from tools.wire.events import Blocked, Confirmed, Published, Returned

MAX_UNANSWERED = 2000  # messages of one channel that wait for a confirm
ANSWER_S = 5  # for a return or a direct reply
BLOCKS_S = 1  # from a publish until the broker says that it has not read it
RECENT = 200  # publishes


class Publishing:
    def __init__(self, picture: Picture) -> None:
        self._picture = picture
        self._events = Recent()
        self._largest = 0  # of all bodies
        # (connection, channel) -> number of the message there -> its copies
        self._unanswered: dict[tuple[int, int], dict[int, list[Copy]]] = {}
        self._undecided = deque[Copy]()  # without a confirm to wait for; the oldest first
        self._recent = deque[tuple[Published, list[Copy]]](maxlen=RECENT)
        self._blocked = set[int]()  # connections
        self._unread: dict[Copy, Published] = {}  # in an alarm

    def appears(self, move: Published) -> Copy | None:
        """It is on its way to the exchange. None if no more copies can be shown."""
        if move.message.exchange:
            self._picture.processes.publishes(move.connection)
        copy = self._new_copy(move)
        if copy:
            self._appears(copy, move)
        return copy

    def _appears(self, copy: Copy, move: Published) -> None:
        level = 3 if move.delivery_tag else 2 if move.persistent else 1
        self._picture.publish(
            copy,
            sentences.published(
                self._publisher(move),
                move.message.exchange,
                copy.routing_key,
                level,
                self._problem(move),
            ),
            move.at,
        )

    def published(
        self, move: Published, first: Copy | None = None, proven: tuple[str, ...] = ()
    ) -> None:
        """Each queue that takes it gets a copy. first: one that has appeared already. proven: where
        it was delivered since, from queues that may be gone again."""
        exchange, routing_key = move.message.exchange, move.message.routing_key
        if not exchange and routing_key.startswith(REPLY_TO):
            if copy := first or self.appears(move):
                copy.queue = REPLY_TO
                self._undecided.append(copy)
            return
        try:
            queues = (
                self._picture.topology.route(exchange, routing_key, move.message.headers) or proven
            )
        except UnknownRoute as kind:
            if copy := first or self.appears(move):
                self._picture.leave(
                    copy, GONE, sentences.unknown_route(exchange, str(kind)), move.at
                )
            return
        if not queues:
            self._reaches_no_queue(move, first)
            return
        original, subject = self._original(move), self._picture.subjects.of(move.message)
        # What is no event may have no id: then two messages with the same text are two.
        is_second = not original and not subject.problem and self._events.has(subject.id)
        copies = []
        for queue in queues:
            copy, first = first, None
            if not copy and self._picture.copies.has_room(queue):
                copy = self.appears(move) if exchange else self._new_copy(move)
            if copy:
                copy.origin = original.id if original else ""
                self._goes_to(queue, copy, move, self._why(move, queue, is_second))
                copies.append(copy)
            else:
                self._picture.ready[queue] += 1
        if exchange or any(copy.state == PUBLISHED for copy in copies):
            self._expect_answer(move, copies)
        self._recent.append((move, copies))

    def _goes_to(self, queue: str, copy: Copy, move: Published, why: str) -> None:
        picture = self._picture
        found = picture.topology.queues.get(queue)
        ready = picture.ready[queue]
        if found and found.refuses:  # the last count may be older than what is in it
            ready = max(ready, len(picture.copies.waiting_in(queue)))
        if found and found.exceeded(ready + 1, self._largest):
            sizes = [other.size for other in (*picture.copies.waiting_in(queue), copy)]
            copy.met_limit = found.exceeded(ready + 1, sum(sizes) / len(sizes))
        if picture.topology.alarm or move.connection in self._blocked:
            copy.queue, copy.why_there = queue, why
            self._stays_unread(copy, move, move.at)
        elif queue in picture.topology.unshown:
            copy.place = "exchange"
            picture.leave(copy, GONE, sentences.unshown(queue), move.at)
        elif found and found.refuses and copy.met_limit and move.delivery_tag:
            copy.queue, copy.why_there = queue, why
            if not copy.state:
                self._appears(copy, move)
        else:
            copy.why_there = why
            picture.enter(copy, queue, why, move.at)

    def _new_copy(self, move: Published) -> Copy | None:
        if self._picture.copies.is_full:
            return None
        message = move.message
        copy = self._picture.copies.new(
            self._picture.subjects.of(message), message.routing_key, move.persistent
        )
        copy.attempt, copy.replays = attempt_of(message.headers), replays_of(message.headers)
        copy.expires_s, copy.size = message.expires_s, message.size
        self._largest = max(self._largest, copy.size)
        return copy

    def _publisher(self, move: Published | Returned | Confirmed) -> str:
        return self._picture.processes.of(move.connection).name

    def _problem(self, move: Published) -> str:
        """Why it is no event, if it is sent to the kit. Other services have their own formats."""
        message = move.message
        is_for_kit = (message.exchange or message.routing_key) in (EXCHANGE, *CONSUMERS.values())
        return self._picture.subjects.of(message).problem if is_for_kit else ""

    def _why(self, move: Published, queue: str, is_second: bool) -> str:
        """Why it is in that queue."""
        message, topology = move.message, self._picture.topology
        if failure := failure_in(message):
            if topology.holds_dead_letters(queue) or not topology.delay_s(queue):
                return sentences.dead(failure)
            return sentences.waiting(failure, topology.delay_s(queue))
        if is_replay(message):
            return sentences.replayed(self._publisher(move), queue)
        if is_second:
            return sentences.queued_twice(self._publisher(move), queue)
        if not message.exchange:
            return sentences.queued_by_name(self._publisher(move), queue, self._problem(move))
        return sentences.queued(message.exchange, queue, self._picture.processes.consumer_of(queue))

    def _original(self, move: Published) -> Copy | None:
        """A consumer publishes a copy of what failed and then acks the original: so that ack will
        not mean that the work is done. A replay is the same, from the dead letters. None if this is
        no such copy."""
        message, target = move.message, move.message.routing_key
        failure = failure_in(message)
        if failure:
            end = FAILED, sentences.failed(failure, self._picture.topology.delay_s(target))
        elif is_replay(message):
            end = GONE, sentences.replayed_from(self._publisher(move), target)
        else:
            return None
        process = self._picture.processes.of(move.connection)
        held = [
            copy
            for copy in self._picture.copies.of_message(self._picture.subjects.of(message).id)
            if copy.delivery
            and (
                copy.queue == failure.queue
                if failure
                else self._picture.topology.holds_dead_letters(copy.queue)
            )
        ]
        original = min(
            held, default=None, key=lambda copy: (copy.end is not None, copy.holder is not process)
        )
        if original:
            original.end = end
        return original

    # ------------------------------------------------------------ what no queue takes

    def _reaches_no_queue(self, move: Published, first: Copy | None) -> None:
        exchange = move.message.exchange
        copy = first or self.appears(move)
        if not copy:
            return
        if not self._picture.topology.has_exchange(exchange):
            self._picture.leave(copy, LOST, sentences.no_exchange(exchange), move.at)
        elif move.delivery_tag:  # the answer says whether its publisher is told
            self._expect_answer(move, [copy])
        elif move.mandatory:
            self._undecided.append(copy)
        else:
            self._picture.leave(copy, LOST, sentences.no_queue(exchange), move.at)

    def returned(self, move: Returned) -> None:
        subject = self._picture.subjects.of(move.message)
        unconfirmed = self._unanswered.get((move.connection, move.channel), {}).values()
        others = [
            copies
            for sent, copies in self._recent
            if sent.connection == move.connection and sent.mandatory and not sent.delivery_tag
        ]
        for copies in (*unconfirmed, *([copy] for copy in self._undecided), *reversed(others)):
            if copies and copies[0].subject.id == subject.id and copies[0].state not in LEAVING:
                for copy in copies:
                    if copy.state not in LEAVING:
                        self._picture.leave(
                            copy,
                            LOST,
                            sentences.returned_to_publisher(self._publisher(move)),
                            move.at,
                        )
                return

    def tick(self, at: float) -> None:
        while self._undecided and self._undecided[0].since < at - ANSWER_S:
            copy = self._undecided.popleft()
            if copy.state == PUBLISHED:
                self._picture.leave(copy, GONE, sentences.no_answer(), at)
        if not self._picture.topology.alarm:
            for copy, move in list(self._unread.items()):
                if move.connection not in self._blocked:
                    self._arrives(copy, at)

    # ------------------------------------------------------------ an alarm

    def blocked(self, move: Blocked) -> None:
        """If the board did not know of the alarm yet, it takes back what it has just shown."""
        self._picture.topology.alarm = move.blocked
        if not move.blocked:
            self._blocked.discard(move.connection)
            return self.tick(move.at)
        self._blocked.add(move.connection)
        own = [pair for pair in self._recent if pair[0].connection == move.connection]
        for sent, copies in own[-1:]:
            for copy in copies:
                if copy.since == sent.at > move.at - BLOCKS_S and not (
                    copy.confirmed or copy.delivery or copy.state in (PUBLISHED, *LEAVING)
                ):
                    self._stays_unread(copy, sent, move.at)

    def _stays_unread(self, copy: Copy, move: Published, at: float) -> None:
        self._unread[copy] = move
        self._picture.publish(copy, sentences.blocked(self._publisher(move)), at)

    def _arrives(self, copy: Copy, at: float) -> None:
        """Its queue has it, unless a consumer has taken it from there already."""
        self._unread.pop(copy, None)
        if copy.state == PUBLISHED:
            self._picture.enter(copy, copy.queue, copy.why_there, at)

    # ------------------------------------------------------------ confirms

    def _expect_answer(self, move: Published, copies: list[Copy]) -> None:
        if not move.delivery_tag:
            return
        unanswered = self._unanswered.setdefault((move.connection, move.channel), {})
        unanswered[move.delivery_tag] = copies
        if len(unanswered) > MAX_UNANSWERED:
            del unanswered[next(iter(unanswered))]

    def answered(self, move: Confirmed) -> None:
        unanswered = self._unanswered.get((move.connection, move.channel), {})
        for number in move.delivery_tags:
            for copy in unanswered.pop(number, ()):
                self._answer(copy, move)

    def _answer(self, copy: Copy, move: Confirmed) -> None:
        publisher = self._publisher(move)
        if copy.state in LEAVING:
            return None
        if copy.state == PUBLISHED and copy.met_limit and not move.confirmed:
            why = sentences.queue_full(copy.queue, copy.met_limit, publisher)
            if target := self._picture.topology.after_refusal(copy.queue, copy.routing_key):
                return self._picture.enter(copy, target, why, move.at)
            return self._picture.leave(copy, LOST, why, move.at)
        if copy.state == PUBLISHED and copy.queue:
            copy.met_limit = ""
            self._arrives(copy, move.at)
        if copy.state == PUBLISHED:  # no queue took it, and it was not mandatory
            self._picture.leave(copy, LOST, sentences.no_queue_but_confirmed(), move.at)
        elif move.confirmed:
            copy.confirmed = True
            holder = copy.holder.name if copy.delivery and copy.holder else ""
            self._picture.tell(copy, sentences.confirmed(publisher, copy.queue, holder), move.at)
        else:
            self._picture.tell(copy, sentences.refused(publisher), move.at)

    def closed(self, at: float, connection: int, channel: int | None = None) -> None:
        """Of one channel or all: no answer will come."""
        publisher = self._picture.processes.of(connection).name
        if channel is None:
            self._blocked.discard(connection)
        for key in [
            key for key in self._unanswered if key[0] == connection and channel in (None, key[1])
        ]:
            for copies in self._unanswered.pop(key).values():
                for copy in copies:
                    if copy.state == PUBLISHED and copy.queue:
                        self._picture.leave(copy, GONE, sentences.no_answer(), at)
                    elif copy.state == PUBLISHED:
                        self._picture.leave(copy, LOST, sentences.no_queue(""), at)
                    elif copy.state not in LEAVING:
                        self._picture.tell(copy, sentences.never_confirmed(publisher), at)
