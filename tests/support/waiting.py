"""Wait for a condition, and fail the test if it does not come true."""

import time

import pytest

WAIT_S = 60
STOP_S = 12  # a stop takes about three seconds; one that waits for the broker takes 15


def wait_until(condition, what: str, more=lambda: "", timeout: float = WAIT_S) -> None:
    """Wait until the condition is true. Fail after the timeout."""
    started_at = time.monotonic()
    while not condition():
        waited_s = time.monotonic() - started_at
        if waited_s > timeout:
            pytest.fail(f"timeout of {timeout:g} s while waiting for {what}\n{more()[-3000:]}")
        time.sleep(min(0.02 + waited_s / 10, 0.2))  # a condition may cost a connection
