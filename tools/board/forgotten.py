"""Count what the log evicts, so that a page that opens later still shows the whole totals.

page/forgotten.js goes on from these counts when the page's own log is full.
"""

from collections import Counter
from typing import Any

from tools.trace.log.entries import GONE, HELD, LOST, ClientProgram, LogEntry, Snapshot, Step

MAX_COUNTS = 2_000  # Each temporary queue adds some, so they need a limit.


class Forgotten:
    """How the deliveries in the evicted entries ended, and what was lost or deleted."""

    def __init__(self) -> None:
        self.until = 0  # the number of the last evicted entry
        self._first_step = 0  # the number of the first evicted step, or snapshot with a loss
        self._is_partial = False
        self._programs: dict[str, ClientProgram] = {}  # by place, those of the last snapshot
        self._holders: dict[str, str] = {}  # copy -> the place of the program that has it
        self._settled = Counter[tuple[str, str, bool, str, str, str]]()
        self._removed = Counter[tuple[str, str, str]]()  # by place, state and reason

    def add(self, n: int, entry: LogEntry) -> None:
        self.until = n
        if isinstance(entry, Snapshot):
            self._programs = {f"program:{program.id}": program for program in entry.programs}
            self._is_partial |= entry.busy or entry.has_missed_messages
            if entry.restart_losses:
                self._first_step = self._first_step or n
            return
        self._first_step = self._first_step or n
        if entry.state in (LOST, GONE) and len(self._removed) < MAX_COUNTS:
            place = f"exchange:{entry.exchange}" if entry.place == "exchange" else entry.place
            self._removed[place, entry.state, entry.reason] += 1
        holder = self._holders.pop(entry.copy, "")
        if entry.state == HELD:
            self._holders[entry.copy] = entry.place
        elif consumer := entry.place if entry.place.startswith("program:") else holder:
            self._count(entry, self._programs.get(consumer))

    def _count(self, step: Step, consumer: ClientProgram | None) -> None:
        if not consumer or len(self._settled) >= MAX_COUNTS:
            self._is_partial = True
            return
        key = consumer.queue, consumer.name, consumer.ours, step.state, step.reason, step.comeback
        self._settled[key] += 1

    def as_json(self) -> dict[str, Any]:
        return {
            "until": self.until,
            "first_step": self._first_step,
            "is_partial": self._is_partial,
            "holders": self._holders,
            "settled": list(self._settled.items()),
            "removed": list(self._removed.items()),
        }
