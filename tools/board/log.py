"""The log of trace entries. Each open page reads it from its own position, at its own pace.

The size of the log is limited, and the oldest entries are evicted first. What is needed to draw the
current state is retained: the last evicted snapshot, and the last step of each live copy (one that
is still in a queue or a consumer). So are the totals of the consumers: see forgotten.py.
"""

import json
import threading
import time
from dataclasses import dataclass, replace

from terminal.config import EXCHANGE
from tools.board.forgotten import Forgotten
from tools.trace.log.entries import LEAVING, LogEntry, Snapshot, Step

MAX_BYTES = 16_000_000  # of JSON: about 20 s at 100 events per second
MAX_RETAINED_STEPS = 5_000  # live copies whose last step is retained after its eviction
MAX_BATCH = 1_000  # entries that a page receives in one message

# There can be thousands of entries per second, and vars() is several times as fast as as_json().
_to_json = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"), default=vars).encode


@dataclass(frozen=True, slots=True)
class LogRecord:
    """A serialized entry."""

    n: int  # its sequence number in the log
    at: float
    copy: str  # the copy id of a step; "" for a snapshot
    text: bytes
    entry: LogEntry  # to be counted when it is evicted


class Log:
    """A thread-safe, bounded sequence of records. It always begins with a snapshot."""

    def __init__(self) -> None:
        self.snapshot: Snapshot | None = None  # the latest
        self._board_notice = ""
        self._snapshot_notice = ""  # the latest snapshot's own, without the board's
        self._changed = threading.Condition()
        self._records: list[LogRecord] = []
        self._sequence = 0  # the number of the latest record
        self._bytes = 0  # the size of _records
        self._last_steps: dict[str, int] = {}  # live copy -> the number of its last step
        self._evicted_snapshot: LogRecord | None = None  # the latest
        self._evicted_steps: dict[str, LogRecord] = {}  # live copy -> its last step, oldest first
        self._forgotten = Forgotten()

    @property
    def last_sequence_number(self) -> int:
        return self._sequence

    def set_notice(self, notice: str) -> None:
        """Append this text to the notice of every snapshot from now on. Pass "" to remove it."""
        with self._changed:
            self._board_notice = notice
            if self.snapshot:
                self.add(replace(self.snapshot, at=time.time(), notice=self._snapshot_notice))

    def add(self, entry: LogEntry) -> None:
        """Append an entry. Steps that arrive before the first snapshot are dropped."""
        with self._changed:
            if isinstance(entry, Snapshot):
                self._snapshot_notice = entry.notice
                entry = replace(entry, notice=f"{entry.notice} {self._board_notice}".strip())
            copy = entry.copy if isinstance(entry, Step) else ""
            if copy and not self._sequence:
                return
            self._sequence += 1
            fields = {"step" if copy else "scene": vars(entry) | {"n": self._sequence}}
            # Text from an event may contain a lone surrogate, which UTF-8 cannot encode.
            text = _to_json(fields).encode("utf-8", "replace")
            self._records.append(LogRecord(self._sequence, entry.at, copy, text, entry))
            self._bytes += len(text)
            if isinstance(entry, Snapshot):
                self.snapshot = entry
            else:
                self._evicted_steps.pop(copy, None)
                self._last_steps[copy] = self._sequence
                if entry.state in LEAVING:
                    del self._last_steps[copy]
            if self._bytes > MAX_BYTES:
                self._evict_oldest_records()
            self._changed.notify_all()

    def reset(self) -> None:
        """Discard all records, because the next entries describe another virtual host."""
        with self._changed:
            self._records.clear()
            self._evicted_steps.clear()
            self._last_steps.clear()
            self._forgotten = Forgotten()
            self._bytes = 0
            self._sequence += 1  # the gap in the numbers makes every page start over
            self.add(Snapshot(0, time.time(), "up", EXCHANGE, (), ()))
            self._evicted_snapshot = self._records[0]

    def read(self, after: int = 0, timeout_s: float = 0) -> list[LogRecord]:
        """Return up to MAX_BATCH records that follow number `after`, or [] after the timeout.

        If `after` is 0, or the next record has been evicted, start over with a snapshot."""
        with self._changed:
            if not self._records or after == self._records[-1].n:
                self._changed.wait(timeout_s)
            if not self._records or after == self._records[-1].n:
                return []
            if self._records[0].n <= after + 1 <= self._records[-1].n:
                first = after + 1 - self._records[0].n
                return self._records[first : first + MAX_BATCH]
            return self._retained_records(is_restart=after > 0) + self._records[:MAX_BATCH]

    def read_all(self) -> list[LogRecord]:
        with self._changed:
            return self._retained_records() + self._records

    def _evict_oldest_records(self) -> None:
        """Remove the oldest records until a tenth of the capacity is free."""
        count = 0
        while self._bytes > MAX_BYTES * 0.9:
            record = self._records[count]
            count += 1
            self._bytes -= len(record.text)
            self._forgotten.add(record.n, record.entry)
            if not record.copy:
                self._evicted_snapshot = record
            elif self._last_steps.get(record.copy) == record.n:
                self._evicted_steps[record.copy] = record
        del self._records[:count]
        while len(self._evicted_steps) > MAX_RETAINED_STEPS:
            copy = next(iter(self._evicted_steps))
            del self._evicted_steps[copy], self._last_steps[copy]

    def _retained_records(self, is_restart: bool = False) -> list[LogRecord]:
        """Return the records that were retained after eviction, with the snapshot first as n = 0.

        With `is_restart` the snapshot gets the current time. A page starts over when it receives a
        later time with a lower number."""
        if not self._evicted_snapshot:
            return []
        steps = list(self._evicted_steps.values())
        if is_restart:
            at = time.time()
        else:
            at = min(record.at for record in (self._evicted_snapshot, *steps[:1]))
        fields = json.loads(self._evicted_snapshot.text)
        fields["scene"] |= {"n": 0, "at": at}
        if self._forgotten.until:
            fields["scene"]["forgotten"] = self._forgotten.as_json()
        text = json.dumps(fields).encode()
        return [replace(self._evicted_snapshot, n=0, at=at, text=text), *steps]
