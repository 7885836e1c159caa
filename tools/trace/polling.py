"""Asks the broker for its queues, all the time and without taking a message.

Which queues and bindings there are comes from the management API. How many messages wait comes from
passive declarations, on a connection of the board's own: they are right at that moment, while the
management API counts up to a second late on the kit's broker, and five on others.
"""

import threading
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from urllib.error import HTTPError

from pika.exceptions import ChannelClosedByBroker

from common.connection import LOST, parameters
from terminal.config import Settings
from tools.brokers.health import NAME
from tools.brokers.sync_channel import SyncChannel
from tools.trace.listing import topology_of
from tools.trace.topology import Topology, supposed

COUNT_S = 1.0  # how often the messages are counted
SOON_S = 0.1  # while the story waits for a message to move
LISTED_S = 0.05  # until the management API lists a new queue
TOPOLOGY_S = 2.0  # how often the queues are read when no program on the wire declared something
AGAIN_S = 1.0  # after no answer
RECOVERS_S = 8.0  # a broker that has just started may not list all of its queues, or none


@dataclass(frozen=True)
class Counts:
    """asked_at: time.time() before the first question. ready, consumers: by queue; those that are
    missing were not asked."""

    asked_at: float
    ready: dict[str, int]
    consumers: dict[str, int]


class Readings(threading.Thread):
    """read(a Topology or Counts) is called in this thread."""

    def __init__(self, settings: Settings, read: Callable[[Topology | Counts], None]) -> None:
        super().__init__(name="readings", daemon=True)
        self._settings, self._read = settings, read
        self._wanted = threading.Event()  # something is to be read before its time
        self._changed, self._closed = True, False
        self._soon = False
        self._topology = Topology()
        self._channel: SyncChannel | None = None
        self._back_at = 0.0  # since when the broker answers
        self._listed_at = 0.0  # when the management API answered last

    def topology_changed(self) -> None:
        self._changed = True
        self._wanted.set()

    def count_soon(self, soon: bool) -> None:
        """Whether to count every SOON_S."""
        if soon and not self._soon:
            self._wanted.set()
        self._soon = soon

    def close(self) -> None:
        self._closed = True
        self._wanted.set()

    def run(self) -> None:
        while not self._closed:
            self._wanted.clear()
            try:
                self._connect()
                if self._changed or time.time() > self._topology.asked_at + TOPOLOGY_S:
                    self._read_topology()
                self._count()
                self._wanted.wait(SOON_S if self._soon else COUNT_S)
            except ChannelClosedByBroker:  # a queue was deleted
                self._changed = True
                self._hang_up()
            except LOST:
                self._back_at = 0.0
                self._hang_up()
                self._wanted.wait(AGAIN_S)
        self._hang_up()

    def _connect(self) -> None:
        """Raises one of LOST."""
        if self._channel is None:
            self._channel = SyncChannel(
                parameters(
                    self._settings.urls[0],
                    self._settings.ca_file,
                    client_properties={"connection_name": NAME},
                )
            )
            if not self._back_at:
                self._back_at = time.time()
                if not self._listed_at:  # no queue was seen before, so none is waited for
                    self._back_at -= RECOVERS_S

    def _hang_up(self) -> None:
        channel, self._channel = self._channel, None
        if channel:
            with suppress(*LOST):
                channel.close()

    # ------------------------------------------------------------ which queues there are

    def _read_topology(self) -> None:
        """Raises one of LOST."""
        if self._changed:  # most likely, more declarations follow
            time.sleep(LISTED_S)
        self._changed, asked_at = False, time.time()
        try:
            found = topology_of(self._settings, asked_at)
            self._listed_at = asked_at
        except Exception as error:  # whatever it is that answers there
            assert self._channel is not None
            self._channel.exchange_declare("amq.fanout", passive=True)  # LOST if the broker is gone
            if self._topology.queues and asked_at < (
                max(self._back_at, self._listed_at) + RECOVERS_S
            ):
                self._changed = True  # a broker that stops or starts has it for a shorter time
                return
            why = f"da {error.code}" if isinstance(error, HTTPError) else "no responde"
            found = supposed(self._settings, asked_at, why)
        is_complete = self._topology.queues.keys() <= found.queues.keys()
        if is_complete or asked_at > self._back_at + RECOVERS_S:
            self._topology = found
            self._read(found)
        else:
            self._changed = True

    # ------------------------------------------------------------ how many messages they have

    def _count(self) -> None:
        """Raises one of LOST, and ChannelClosedByBroker if a queue is no longer there."""
        assert self._channel is not None
        asked_at, ready, consumers = time.time(), {}, {}
        for queue in self._topology.queues.values():
            if queue.private or queue.kind == "stream":
                ready[queue.name] = queue.ready
                continue
            answer = self._channel.queue_declare(queue.name, passive=True).method
            ready[queue.name], consumers[queue.name] = answer.message_count, answer.consumer_count
        self._read(Counts(asked_at, ready, consumers))
