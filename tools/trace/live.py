"""Run a MessageTracker against a live broker."""

import threading
import time
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from common.exchange import topology
from terminal.config import ScriptSettings
from terminal.urls import BrokerUrl
from tools.trace.log.entries import LogEntry
from tools.trace.polls.polling import BrokerPoller, QueueCounts
from tools.trace.tracker import MessageTracker
from tools.trace.vhost.topology import Topology
from tools.wire.events import (
    BrokerBack,
    ChannelClosed,
    ConnectionClosed,
    Settled,
    TopologyChanged,
    WireEvent,
)

TICK_INTERVAL_S = 0.1  # Each tick emits a snapshot if something has changed.


class LiveTracker:
    """Tracks the vhost of the first URL in `settings`, and calls `on_entry` for each log entry.

    The caller supplies the wire events. One background thread polls the broker, and another one
    advances the time. A lock ensures that only one thread uses the tracker at a time.

    A count is left out if `is_misleading` says so of the time at which it was asked for. The
    others also go to `on_counts`, and follow each other closely while `awaits_counts` says so.
    Each listing goes to `on_topology`. For `queue_type`, see BrokerPoller."""

    def __init__(
        self,
        settings: ScriptSettings,
        on_entry: Callable[[LogEntry], None],
        is_misleading: Callable[[float], bool] = lambda _: False,
        on_counts: Callable[[dict[str, int]], None] = lambda _: None,
        awaits_counts: Callable[[], bool] = lambda: False,
        on_topology: Callable[[Topology], None] = lambda _: None,
        queue_type: Callable[[], str] | None = None,
    ) -> None:
        self._on_topology = on_topology
        self._on_counts = on_counts
        self._awaits_counts = awaits_counts
        self._is_misleading = is_misleading
        self._on_entry = on_entry
        self._lock = threading.Lock()
        self._closed = threading.Event()
        self.tracker = MessageTracker(BrokerUrl(settings.urls[0]).vhost, self._emit_log_entry)
        self.state = self.tracker.state
        # Assume that the retry queues of the settings are in use until a client declares others.
        self.state.rows.declared_at = {queue.name: 0.0 for queue in topology(settings)}
        self.state.emit_snapshot(time.time())
        self._poller = BrokerPoller(settings, self._handle_poll_result, queue_type)
        self._poller.start()
        threading.Thread(target=self._tick_until_closed, name="tracker", daemon=True).start()

    def handle(self, event: WireEvent) -> None:
        """Handle a wire event in the calling thread, so that the caller can measure its cost."""
        with self._lock:
            last_removal_at = self.state.removals.last_at
            self.tracker.handle(event, time.time())
            has_removed = self.state.removals.last_at != last_removal_at
            is_requeue = isinstance(event, Settled) and event.requeue
            if has_removed or isinstance(event, (TopologyChanged, BrokerBack)):
                self._poller.refresh_topology()
            if is_requeue or isinstance(event, (ConnectionClosed, ChannelClosed)):
                self._poller.set_fast_polling(self.tracker.inference.expects_count_change(event.at))

    def close(self) -> None:
        """Stop the threads. No entry is emitted after this method returns."""
        with self._lock:
            self._closed.set()
        self._poller.close()

    def _emit_log_entry(self, entry: LogEntry) -> None:
        if not self._closed.is_set():
            self._on_entry(entry)

    @contextmanager
    def _lock_and_print_errors(self) -> Iterator[float]:
        """Hold the lock and yield the time. Print any exception, so that the thread survives it."""
        with self._lock:
            try:
                yield time.time()
            except Exception:
                traceback.print_exc()

    def _handle_poll_result(self, result: Topology | QueueCounts) -> None:
        with self._lock_and_print_errors() as at:
            if isinstance(result, Topology):
                self.tracker.handle_topology(result, at)
                self._on_topology(result)
                if not self.state.is_topology_current_at(at):  # It changed while it was read.
                    self._poller.refresh_topology()
            elif not self._is_misleading(result.asked_at):
                self.tracker.handle_counts(result, at)
                self._on_counts(result.ready)

    def _tick_until_closed(self) -> None:
        while not self._closed.wait(TICK_INTERVAL_S):
            with self._lock_and_print_errors() as at:
                self.tracker.apply_timeouts(at)
                self.state.emit_snapshot(at)
                self._poller.set_fast_polling(
                    self.tracker.inference.expects_count_change(at) or self._awaits_counts()
                )
