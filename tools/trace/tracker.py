"""Hears the moves in order, and gives each to whom it concerns."""

from collections import deque
from collections.abc import Callable
from typing import Any

from common.exchange import retry_delay_s
from tools.trace import sentences
from tools.trace.copies import Copy
from tools.trace.deliveries import Deliveries
from tools.trace.entries import LOST, Entry
from tools.trace.inference import Counting
from tools.trace.polling import LISTED_S, Counts
from tools.trace.publishing import Publishing
from tools.trace.state import Picture
from tools.trace.topology import Topology
from tools.wire import events
from tools.wire.events import Counted, Published, WireEvent

BUSY_S = 1.0  # after the last Counted
LATE_S, QUIET_S = 0.3, 1.0  # on a slow machine moves are heard late, until none comes
PATIENCE_S = 0.5  # for the queues that a program has just declared


class Tracker:
    """tell is given the steps and scenes. Connections to other vhosts are left out.

    A program may declare the first queues and publish at once. Until they are read, nobody can say
    which of them take the message; nor while a frozen broker reads nothing. So it appears at the
    exchange, and what comes after it waits, in order."""

    def __init__(self, vhost: str, tell: Callable[[Entry], None]) -> None:
        self.picture = Picture(tell)
        self.counting = Counting(self.picture)
        self._publishing = Publishing(self.picture)
        self._deliveries = Deliveries(self.picture, self.counting)
        self._vhost, self._elsewhere = vhost, set[int]()  # connections to other vhosts
        self._changed_at = 0.0  # the last declaration
        self._heard_at = self._late_s = 0.0  # when the last move was heard, and how late that was
        self._waiting = deque[tuple[WireEvent, Copy | None]]()  # with the copy that has appeared
        self._counted = deque[Counted]()  # of the last BUSY_S
        processes = self.picture.processes
        self._at_once: dict[type, Callable[[Any], object]] = {
            events.Opened: self._opened,
            events.Closed: processes.closed,
            events.Unreadable: processes.unreadable,
            events.ChannelClosed: processes.channel_closed,
            events.Consuming: processes.consuming,
            events.Cancelled: processes.cancelled,
            events.TopologyChanged: self._topology_changed,
            events.Counted: self._too_many,
            events.BrokerGone: self._broker_gone,
            events.BrokerBack: self._broker_back,
        }
        self._in_order: dict[type, Callable[[Any], object]] = {
            events.Published: self._publishing.published,
            events.Confirmed: self._publishing.answered,
            events.Returned: self._publishing.returned,
            events.Delivered: self._deliveries.delivered,
            events.Settled: self._deliveries.settled,
            events.ChannelClosed: self._let_go,
            events.Closed: self._let_go,
            events.Blocked: self._publishing.blocked,
        }

    def handle(self, move: WireEvent, at: float | None = None) -> None:
        """at: now, if that is later than the move."""
        self._heard_at, self._late_s = at or move.at, (at or move.at) - move.at
        if move.connection in self._elsewhere:
            if isinstance(move, events.Closed):
                self._elsewhere.discard(move.connection)
            return
        kind = type(move)
        if kind in self._at_once:
            self._at_once[kind](move)
        if kind not in self._in_order:
            return
        if self._waiting or (isinstance(move, Published) and not self._knows_way(move)):
            appeared = self._publishing.appears(move) if isinstance(move, Published) else None
            self._waiting.append((move, appeared))
        else:
            self._in_order[kind](move)

    def _knows_way(self, move: Published) -> bool:
        """A queue that is newer than its reading shows the message by its count."""
        return self.picture.broker != "frozen" and (
            self._knows_queues()
            or self.picture.topology.has_way(move.message.exchange, move.message.routing_key)
        )

    def _knows_queues(self) -> bool:
        return self.picture.topology.asked_at > self._changed_at + LISTED_S

    def _go_on(self) -> None:
        """With what has waited."""
        while self._waiting:
            move, appeared = self._waiting.popleft()
            if isinstance(move, Published):
                delivered = [
                    later.queue
                    for later, _ in self._waiting
                    if isinstance(later, events.Delivered) and later.message.id == move.message.id
                ]
                self._publishing.published(move, appeared, tuple(dict.fromkeys(delivered)))
            else:
                self._in_order[type(move)](move)

    # ------------------------------------------------------------ programs

    def _opened(self, move: events.Opened) -> None:
        if move.vhost == self._vhost:
            self.picture.processes.opened(move)
        else:
            self._elsewhere.add(move.connection)

    def _let_go(self, move: events.Closed | events.ChannelClosed) -> None:
        """What had no ack goes back to its queue, and no confirm will come."""
        channel = move.channel if isinstance(move, events.ChannelClosed) else None
        how = "channel" if isinstance(move, events.ChannelClosed) else move.how or "killed"
        self.counting.let_go(self.picture.copies.held_on(move.connection, channel), how, move.at)
        self._publishing.closed(move.at, move.connection, channel)

    # ------------------------------------------------------------ the broker

    def _topology_changed(self, move: events.TopologyChanged) -> None:
        self._changed_at = max(self._changed_at, move.at)
        if move.purged:
            self.counting.purged_at[move.purged] = move.at
        if retry_delay_s(move.declared):
            self.picture.declared_at[move.declared] = move.at

    def topology_read(self, topology: Topology, at: float) -> None:
        self.counting.topology_read(topology, at)
        if self._knows_queues() and self.picture.broker == "up":
            self._go_on()

    def counted(self, counts: Counts, at: float) -> None:
        """The broker may be ahead of what has been heard: then a message that seems to be missing
        was delivered."""
        is_behind = self._late_s > LATE_S and at < self._heard_at + QUIET_S
        self.counting.counted(counts, at, compare=not self.busy and not is_behind)

    def _broker_gone(self, move: events.BrokerGone) -> None:
        if move.frozen:
            self.picture.broker = "frozen"
            return
        if self.picture.broker == "frozen":
            self._lose_what_was_not_read(move.at)
        self.picture.broker = "down"
        self.picture.processes.broker_stopped(move.at)
        self.counting.stopped(move.at)

    def _lose_what_was_not_read(self, at: float) -> None:
        while self._waiting:
            move, appeared = self._waiting.popleft()
            if appeared:
                publisher = self.picture.processes.of(move.connection).name
                self.picture.leave(appeared, LOST, sentences.never_read(publisher), at)
            elif isinstance(move, events.Closed):
                self._let_go(move)

    def _broker_back(self, move: events.BrokerBack) -> None:
        if self.picture.broker == "down":
            self.picture.processes.broker_started(move.at)
            self.counting.started(move.at)
        self.picture.broker, self._changed_at = "up", move.at

    # ------------------------------------------------------------ time

    @property
    def busy(self) -> bool:
        """More passes than is read one by one."""
        return bool(self._counted)

    def _too_many(self, move: Counted) -> None:
        self._counted.append(move)
        self.picture.rates = self.rates()

    def rates(self) -> dict[str, float]:
        """How many a second, while it is busy."""
        if not self._counted:
            return {}
        return {
            name: sum(getattr(counted, name) for counted in self._counted) / BUSY_S
            for name in ("published", "delivered", "settled")
        }

    def tick(self, at: float) -> None:
        """Some time has passed."""
        self._publishing.tick(at)
        is_up = self.picture.broker == "up"
        if self._waiting and is_up and at > self._waiting[0][0].at + PATIENCE_S:
            self._go_on()  # with the queues that are known
        if self._counted:
            while self._counted and self._counted[0].at < at - BUSY_S:
                self._counted.popleft()
            self.picture.rates = self.rates()
            if not self._counted:
                self.counting.calm_again(at)
