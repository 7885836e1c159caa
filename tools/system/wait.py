"""Poll for a condition."""

import time
from collections.abc import Callable

INTERVAL_S = 0.05


def wait_until(
    condition: Callable[[], object], timeout_s: float, interval_s: float = INTERVAL_S
) -> bool:
    """Call `condition` until it is true or the time is up, and return whether it became true.

    It is called at least once. Unlike a wait for a lock or a process, this wait can be interrupted
    with Ctrl-C on Windows."""
    deadline = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() >= deadline:
            return False
        time.sleep(interval_s)
    return True
