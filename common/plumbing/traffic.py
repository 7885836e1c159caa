"""Tell a slow link from a silent broker.

A timeout of these helpers measures the broker's silence, and the time in which bytes move is no
silence. Heartbeats do not count, because a broker sends them even while it answers nothing.
"""

import socket
import sys
import time
from collections.abc import Callable
from contextlib import suppress

import pika

from .pika_patches import byte_counts, socket_of

INACTIVITY_TIMEOUT_S = 10  # A request fails after this long a silence.
# A larger backlog stays with pika, where its progress shows. The system could take megabytes.
_UNSENT_BYTES = 64 * 1024
_SEND_BUFFER_BYTES = 128 * 1024
_TCP_NOTSENT_LOWAT = 25  # This is from linux/tcp.h. Some builds of Python lack the name.
_HEARTBEATS_BYTES = 16  # At most two heartbeats arrive between two looks.
_MIN_BACKLOG_BYTES = 1024  # Less than this may wait for a moment on any link.


def keep_backlog_visible(connection: pika.Connection) -> None:
    """Limit what the system accepts before it can send it.

    Only Linux limits the unsent bytes alone. Elsewhere the whole send buffer is limited, which also
    holds the bytes that are under way (docs/dev/reliability.md, "Timeouts").
    """
    if sock := socket_of(connection):
        with suppress(OSError):
            if sys.platform.startswith("linux"):
                sock.setsockopt(socket.IPPROTO_TCP, _TCP_NOTSENT_LOWAT, _UNSENT_BYTES)
            else:
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, _SEND_BUFFER_BYTES)


class TrafficMonitor:
    """Records when bytes last moved on one connection.

    A caller that waits calls sample_byte_counts() several times a second.

    Attributes, both of time.monotonic():
        transferred_at: When a slow transfer last advanced, in either direction.
        received_at: When more than heartbeats last arrived.
    """

    def __init__(self, connection: pika.Connection | None = None) -> None:
        self.transferred_at = 0.0
        self.received_at = 0.0
        self._connection = connection
        self._counts = byte_counts(connection)

    def sample_byte_counts(self) -> None:
        before = self._counts
        now = byte_counts(self._connection)
        self._counts = now
        # The system accepts bytes even for a black hole, but then no backlog ever shrinks.
        is_sending = before.unsent > _MIN_BACKLOG_BYTES and now.sent > before.sent
        is_receiving = now.received - before.received > _HEARTBEATS_BYTES
        if is_receiving:
            self.received_at = time.monotonic()
        if is_sending or (is_receiving and before.is_in_frame and now.is_in_frame):
            self.transferred_at = time.monotonic()


def make_inactivity_check(connection: pika.Connection) -> Callable[[], bool]:
    """Return a function that says whether a request that is made now has timed out.

    That is so after INACTIVITY_TIMEOUT_S without traffic. There is no fixed deadline,
    because the answer may wait behind deliveries.
    """
    asked_at = time.monotonic()
    traffic = TrafficMonitor(connection)

    def is_connection_inactive() -> bool:
        traffic.sample_byte_counts()
        silent_since = max(asked_at, traffic.transferred_at, traffic.received_at)
        return time.monotonic() - silent_since > INACTIVITY_TIMEOUT_S

    return is_connection_inactive
