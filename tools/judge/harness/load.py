"""Measure how busy this machine is, so that its delays are not blamed on the program."""

import threading
import time

SAMPLE_S = 0.1  # several ticks of the CPU clock of Windows
TICK_S = 0.05
MAX_SLOWDOWN = 20
MAX_PAUSE_S = 1.5


class LoadMeter:
    """Watches for pauses of this process until close() is called."""

    def __init__(self) -> None:
        self.slowdown = 1.0  # how many times longer than on an idle machine a computation takes
        self._longest_pause_s = 0.0
        self._ticked_at = time.monotonic()
        self._closed = threading.Event()
        threading.Thread(target=self._watch_for_pauses, daemon=True).start()

    @property
    def is_overloaded(self) -> bool:
        """Whether the machine is so busy that a timeout cannot be blamed on the program."""
        return self.has_seen_long_pause or self.slowdown >= MAX_SLOWDOWN

    @property
    def has_seen_long_pause(self) -> bool:
        return max(self._longest_pause_s, time.monotonic() - self._ticked_at) > MAX_PAUSE_S

    def measure_slowdown(self) -> None:
        """Update `slowdown` from the share of a core that this process gets."""
        started_at = time.perf_counter()
        used_before = time.process_time()
        while (elapsed := time.perf_counter() - started_at) < SAMPLE_S:
            pass
        used = max(time.process_time() - used_before, elapsed / MAX_SLOWDOWN)
        self.slowdown = max(1.0, round(elapsed / used, 1))

    def record_pause(self, seconds: float) -> None:
        """Record a delay that was not the program's, such as a slow reply of the broker."""
        self._longest_pause_s = max(self._longest_pause_s, seconds)

    def reset_longest_pause(self) -> None:
        self._longest_pause_s = 0.0

    def close(self) -> None:
        self._closed.set()

    def _watch_for_pauses(self) -> None:
        while not self._closed.wait(TICK_S):
            self.record_pause(time.monotonic() - self._ticked_at)
            self._ticked_at = time.monotonic()
