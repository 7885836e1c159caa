"""The story of a broker that runs: it hears the wire, and asks the broker for its queues."""

import threading
import time
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from urllib.parse import unquote, urlsplit

from common.exchange import topology
from terminal.config import Settings
from tools.trace.entries import Entry
from tools.trace.polling import Counts, Readings
from tools.trace.topology import Topology
from tools.trace.tracker import Tracker
from tools.wire.events import BrokerBack, ChannelClosed, Closed, Settled, TopologyChanged, WireEvent

SCENE_S = 0.1  # between two scenes, at least


class LiveTracker:
    """Of the vhost of settings.url, as it happens.

    heard() tells the steps before it returns, so its caller can measure them."""

    def __init__(self, settings: Settings, tell: Callable[[Entry], None]) -> None:
        self._lock = threading.Lock()
        self._closed = threading.Event()
        self.tracker = Tracker(
            unquote(urlsplit(settings.urls[0]).path[1:]) or "/",
            lambda entry: None if self._closed.is_set() else tell(entry),
        )
        self.picture = self.tracker.picture
        # Until a program declares others, these are the delays in use.
        self.picture.declared_at = {queue.name: 0.0 for queue in topology(settings)}
        self.picture.tell_scene(time.time())
        self._readings = Readings(settings, self._read)
        self._readings.start()
        threading.Thread(target=self._tick, name="story", daemon=True).start()

    def heard(self, move: WireEvent) -> None:
        with self._lock:
            self.tracker.handle(move, time.time())
            if isinstance(move, (TopologyChanged, BrokerBack)):
                self._readings.topology_changed()
            elif isinstance(move, (Closed, ChannelClosed)) or (
                isinstance(move, Settled) and move.requeue
            ):
                self._readings.count_soon(self.tracker.counting.waits(move.at))

    def close(self) -> None:
        """From then on, nothing is told."""
        with self._lock:
            self._closed.set()
        self._readings.close()

    @contextmanager
    def _alone(self) -> Iterator[float]:
        """While no move is heard. Yield the time. The threads of the story outlive a bug."""
        with self._lock:
            try:
                yield time.time()
            except Exception:
                traceback.print_exc()

    def _read(self, reading: Topology | Counts) -> None:
        with self._alone() as at:
            if isinstance(reading, Topology):
                self.tracker.topology_read(reading, at)
            else:
                self.tracker.counted(reading, at)

    def _tick(self) -> None:
        """Time passes, and what stands still is told when it has changed."""
        while not self._closed.wait(SCENE_S):
            with self._alone() as at:
                self.tracker.tick(at)
                self._readings.count_soon(self.tracker.counting.waits(at))
                self.picture.tell_scene(at)
