"""Poll the broker for its topology and its message counts, without consuming any message.

The topology comes from the management API. The counts come from passive declarations on a separate
AMQP connection, because those are exact. The management API's counts lag by up to one second on the
kit's broker, and by up to five seconds on others.
"""

import threading
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from urllib.error import HTTPError

import pika
from pika.exceptions import ChannelClosedByBroker
from pika.spec import Queue

from common.plumbing.channels import Channel
from common.plumbing.parameters import parameters
from common.plumbing.refusals import LOST
from terminal.config import ScriptSettings
from tools.brokers.control.health import BOARD_CONNECTION_NAME
from tools.brokers.control.sync_channel import DECLARE_TIMEOUT_S
from tools.trace.log import sentences
from tools.trace.polls.listing import fetch_topology, probe_topology
from tools.trace.vhost.topology import BrokerQueue, Topology

COUNT_INTERVAL_S = 1.0
FAST_COUNT_INTERVAL_S = 0.1  # While the tracker expects a count to change.
TOPOLOGY_INTERVAL_S = 2.0  # A declaration on the wire triggers an earlier read.
RECONNECT_INTERVAL_S = 1.0
LISTING_DELAY_S = 0.05  # The management API needs this long to list a new queue.
RECOVERY_S = 8.0  # For this long after it starts, a broker may list only some queues, or none.
# Grace periods: how long a queue may count too few messages before they are considered missing.
GRACE_S = 1.0  # A message is counted only when it is on disk, which takes a moment.
LISTING_GRACE_S = 8.0  # The management API's counts lag.
# If its leader has not answered by then, a quorum queue counts zeros (docs/facts.md, broker 31).
LEADER_TIMEOUT_S = 0.25


@dataclass(frozen=True)
class QueueCounts:
    """The broker's counts, by queue. A queue that is missing was not counted."""

    asked_at: float  # time.time() just before the first request.
    ready: dict[str, int]
    consumers: dict[str, int]


class BrokerPoller(threading.Thread):
    """A thread that polls the broker, and calls `on_result` with each Topology and QueueCounts.

    queue_type() takes precedence over the type in `settings`, because a lesson may change it."""

    def __init__(
        self,
        settings: ScriptSettings,
        on_result: Callable[[Topology | QueueCounts], None],
        queue_type: Callable[[], str] | None = None,
    ) -> None:
        super().__init__(name="poller", daemon=True)
        self._settings = settings
        self._on_result = on_result
        self._queue_type = queue_type or (lambda: settings.queue_type)
        self._wake_up = threading.Event()  # Ends the wait for the next poll.
        self._is_topology_stale = True
        self._is_fast = False
        self._is_closed = False
        self._topology = Topology()
        self._connection: pika.Connection | None = None
        self._channel: Channel | None = None
        self._uncounted = set[str]()  # The queues that the broker last refused to count.
        self._broker_up_since = 0.0  # 0 while the broker does not respond.
        self._last_listed_at = 0.0  # When the management API last responded.

    def refresh_topology(self) -> None:
        """Read the topology again as soon as possible."""
        self._is_topology_stale = True
        self._wake_up.set()

    def set_fast_polling(self, is_fast: bool) -> None:
        """Choose between FAST_COUNT_INTERVAL_S and COUNT_INTERVAL_S."""
        if is_fast and not self._is_fast:
            self._wake_up.set()
        self._is_fast = is_fast

    def close(self) -> None:
        """Ask the thread to exit, without waiting for it."""
        self._is_closed = True
        self._wake_up.set()

    def run(self) -> None:
        while not self._is_closed:
            self._wake_up.clear()
            try:
                self._connect()
                is_due = time.time() > self._topology.asked_at + TOPOLOGY_INTERVAL_S
                if self._is_topology_stale or is_due:
                    self._read_topology()
                self._read_counts()
                self._wake_up.wait(FAST_COUNT_INTERVAL_S if self._is_fast else COUNT_INTERVAL_S)
            except LOST:
                self._broker_up_since = 0.0
                self._disconnect()
                self._wake_up.wait(RECONNECT_INTERVAL_S)
        self._disconnect()

    def _connect(self) -> None:
        """Open the connection unless it is open. Raises one of LOST."""
        if self._connection is not None:
            return
        self._connection = pika.Connection(
            parameters(
                self._settings.urls[0],
                self._settings.ca_file,
                client_properties={"connection_name": BOARD_CONNECTION_NAME},
            )
        )
        if not self._broker_up_since:
            self._broker_up_since = time.time()
            if not self._last_listed_at:
                # No queues were listed before, so there are none whose recovery to wait for.
                self._broker_up_since -= RECOVERY_S

    def _disconnect(self) -> None:
        connection, self._connection = self._connection, None
        self._channel = None
        if connection:
            with suppress(*LOST):
                connection.close()

    def _open_channel(self) -> Channel:
        """Return the channel, or a new one after a refusal has closed it. Raises one of LOST."""
        assert self._connection is not None
        if self._channel is None:
            self._channel = self._connection.channel()
        return self._channel

    def _declare_passively(self, queue: str) -> Queue.DeclareOk | None:
        """Return the queue's counts, or None if it is missing or access is refused.

        Raises one of LOST.
        """
        try:
            reply = self._open_channel().queue_declare(
                queue, passive=True, timeout=DECLARE_TIMEOUT_S
            )
        except ChannelClosedByBroker:
            self._channel = None
            return None
        return reply.method

    def _read_topology(self) -> None:
        """Report the topology, unless the broker may still be recovering. Raises one of LOST."""
        if self._is_topology_stale:
            time.sleep(LISTING_DELAY_S)  # More declarations are likely to follow.
        self._is_topology_stale = False
        asked_at = time.time()
        settings = replace(self._settings, queue_type=self._queue_type())
        try:
            topology = fetch_topology(settings, asked_at)
            self._last_listed_at = asked_at
        except Exception as error:  # Any kind of server may be listening on that port.
            # This raises one of LOST if the whole broker is down, and not only its management API.
            self._open_channel().exchange_declare("amq.fanout", passive=True)
            # The management API stops before the rest of the broker and starts after it.
            recovered_at = max(self._broker_up_since, self._last_listed_at) + RECOVERY_S
            if asked_at < recovered_at:
                self._is_topology_stale = True
                return
            status = error.code if isinstance(error, HTTPError) else None
            problem = sentences.describe_management_api_error(status)
            topology = probe_topology(settings, asked_at, problem, self._queue_exists)
        has_all_known_queues = self._topology.queues.keys() <= topology.queues.keys()
        if has_all_known_queues or asked_at > self._broker_up_since + RECOVERY_S:
            self._topology = topology
            self._on_result(topology)
        else:
            self._is_topology_stale = True

    def _queue_exists(self, queue: str) -> bool:
        return self._declare_passively(queue) is not None

    def _read_counts(self) -> None:
        """Report the counts. Raises one of LOST."""
        counts = QueueCounts(asked_at=time.time(), ready={}, consumers={})
        # A listing from before a restart still counts the messages that the restart has lost.
        is_listing_current = self._topology.asked_at > self._broker_up_since
        uncounted = set[str]()
        for queue in self._topology.queues.values():
            began_at = time.monotonic()
            if (queue.is_counted_from_listing and is_listing_current) or queue.kind == "stream":
                counts.ready[queue.name] = queue.ready
            elif not (reply := self._declare_passively(queue.name)):
                uncounted.add(queue.name)
            elif _is_own_answer(queue, reply, time.monotonic() - began_at):
                counts.ready[queue.name] = reply.message_count or 0
                counts.consumers[queue.name] = reply.consumer_count or 0
        if uncounted - self._uncounted:  # Probably a queue has just been deleted.
            self.refresh_topology()
        else:
            self._on_result(counts)
        self._uncounted = uncounted


def _is_own_answer(queue: BrokerQueue, reply: Queue.DeclareOk, waited_s: float) -> bool:
    """Return whether the counts are the queue's, and not the zeros that stand in for them."""
    is_late = queue.kind == "quorum" and waited_s >= LEADER_TIMEOUT_S
    return bool(reply.message_count or reply.consumer_count) or not is_late
