"""The room that all the ZIP files of one command share, and the order in which they get it."""

import heapq
from collections.abc import Iterable, Iterator
from typing import NamedTuple

# Each run later gets only what fits one hand-in.
MAX_UNPACKED_FILES = 80_000
MAX_UNPACKED_GB = 2

# Work that pauses before it takes room. It yields the share that it is about to ask for.
type Steps = Iterator[float]


class Size(NamedTuple):
    files: int  # A folder counts as one.
    bytes: int

    @property
    def share(self) -> float:
        """Its part of the whole room, in files or in bytes, whichever is larger."""
        return max(self.files / MAX_UNPACKED_FILES, self.bytes / (MAX_UNPACKED_GB * 10**9))


class Room:
    def __init__(self) -> None:
        self._taken = Size(0, 0)

    def take(self, size: Size) -> bool:
        """Return whether it fits. If it does not, nothing is taken."""
        total = Size(self._taken.files + size.files, self._taken.bytes + size.bytes)
        if total.share <= 1:
            self._taken = total
        return total.share <= 1


def take_turns(works: Iterable[Steps]) -> Steps:
    """Always continue the work whose total is smallest, so that the largest is the one refused.

    The steps of one work add up. Many small ZIP files in one hand-in thus count as a large one.
    """
    waiting: list[tuple[float, int, float, Steps]] = []

    def advance(position: int, work: Steps, asked: float) -> None:
        if (share := next(work, None)) is not None:
            heapq.heappush(waiting, (asked + share, position, share, work))

    for position, work in enumerate(works):
        advance(position, work, 0)
    while waiting:
        asked, position, share, work = heapq.heappop(waiting)
        yield share
        advance(position, work, asked)
