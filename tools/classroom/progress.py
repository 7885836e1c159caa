"""Say how far a long step has got, in plain lines that also suit a log."""

import time
from collections.abc import Iterator, Sequence

from terminal import console

INTERVAL_S = 2


def with_progress[Item](items: Sequence[Item], label: str) -> Iterator[Item]:
    """Yield the items. Print how many are done every INTERVAL_S, and after the last one."""
    printed_at = time.monotonic()
    for done, item in enumerate(items, 1):
        yield item
        if done == len(items) or time.monotonic() - printed_at >= INTERVAL_S:
            console.print_notice(f"{label}: {done} de {len(items)}.")
            printed_at = time.monotonic()
