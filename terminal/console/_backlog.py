"""Hold output back while the terminal is slow or paused, so that no thread has to wait for it."""

import threading
import time
from collections import deque
from collections.abc import Callable
from typing import Any

MAX_WRITES = 10_000  # a few megabytes of lines
PAUSE_S = 0.02  # Lines gather for this long, because waking the writer for each one is slow.


class BackgroundWriter:
    """A queue of writes, which a thread of its own carries out in order.

    When MAX_WRITES are waiting, further lines for people are dropped, and report_gap(lines) is
    called in their place. Data is never dropped. Neither a write nor report_gap() may raise."""

    def __init__(self, report_gap: Callable[[int], None]) -> None:
        self._report_gap = report_gap
        # A number in the queue stands for that many dropped lines.
        self._waiting: deque[Callable[[], Any] | int] = deque()
        self._changed = threading.Condition()
        self._is_closed = False
        self._thread = threading.Thread(target=self._write_until_closed, daemon=True)
        self._thread.start()

    def add(self, write: Callable[[], Any], lines: int, is_data: bool) -> bool:
        """Queue a write. After close(), return False instead: the caller then has to write it."""
        with self._changed:
            if self._is_closed:
                return False
            if is_data or len(self._waiting) < MAX_WRITES:
                self._waiting.append(write)
            elif isinstance(left_out := self._waiting[-1], int):
                self._waiting[-1] = left_out + lines
            else:
                self._waiting.append(lines)
            self._changed.notify()
        return True

    def close(self) -> None:
        """Return when everything is written."""
        with self._changed:
            self._is_closed = True
            self._changed.notify()
        self._thread.join()

    def _write_until_closed(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._waiting or self._is_closed)
                if not self._waiting:
                    return
            time.sleep(PAUSE_S)
            self._flush_pending_writes()

    def _flush_pending_writes(self) -> None:
        while self._waiting:
            with self._changed:
                entry = self._waiting.popleft()
            if isinstance(entry, int):
                self._report_gap(entry)
            else:
                entry()
