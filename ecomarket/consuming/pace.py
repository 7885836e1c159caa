"""A pause before each event, as if the consumer waited for a slow service. The board sets it.

The event and the others that the consumer has prefetched have no ack meanwhile. Heartbeats
continue, because the connection has its own thread.
"""

import time
from collections.abc import Callable

_POLL_S = 0.02
pause_s = 0.0


def set_pause_duration(seconds: float) -> None:
    """Set the length of the pause, also of one that has begun. Any thread may call this."""
    global pause_s
    pause_s = seconds


def pause_before_event(stop_wanted: Callable[[], bool]) -> None:
    began_at = time.monotonic()
    while not stop_wanted() and time.monotonic() < began_at + pause_s:
        time.sleep(_POLL_S)
