"""Run a test in a time zone, whatever that of the computer is."""

import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from unittest.mock import patch

import pytest

MEXICO = "CST6"  # six hours behind UTC, written so that it needs no database of zones
JAPAN = "JST-9"


@contextmanager
def in_zone(zone: str) -> Iterator[None]:
    """Set the zone of this process, and of those that it starts."""
    if not hasattr(time, "tzset"):
        pytest.skip("on Windows, a process cannot change its time zone")
    try:
        with patch.dict(os.environ, TZ=zone):
            time.tzset()
            yield
    finally:
        time.tzset()
