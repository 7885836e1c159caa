"""The log of what the page is told: each page reads it from where it is, at its own pace.

It is bounded. The oldest entries go first, but for what is needed to draw the present: the last
scene before them, and the last step of each copy that is still somewhere.
"""

import json
import threading
import time
from dataclasses import dataclass, replace

from common.exchange import EXCHANGE
from tools.trace.entries import LEAVING, Entry, Snapshot, Step, as_json

MAX_BYTES = 16_000_000  # of entries, as JSON; at 100 events a second, half a minute
MAX_COPIES = 5_000  # whose last step is kept beyond that
MAX_AT_ONCE = 1_000  # entries that a page gets in one message

_to_json = json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode


@dataclass(frozen=True, slots=True)
class Noted:
    """An entry, with its number in this log. copy: "" of a scene."""

    n: int
    at: float
    copy: str
    text: bytes


class Log:
    """scene: the last that was told."""

    def __init__(self) -> None:
        self.scene: Snapshot | None = None
        self._notice = ""  # the board's
        self._scenes_notice = ""  # the one that the last scene came with
        self._changed = threading.Condition()
        self._entries: list[Noted] = []
        self._count = self._bytes = 0  # of all entries; of those that are here
        self._last: dict[str, int] = {}  # a copy that is still somewhere -> n of its last step
        # Of what has left _entries:
        self._old_scene: Noted | None = None  # the last one
        self._kept: dict[str, Noted] = {}  # copy -> its last step, the oldest first

    def add_notice(self, notice: str) -> None:
        """From now on, scenes have this notice after their own; "" for none."""
        with self._changed:
            self._notice = notice
            if self.scene:
                self.add(replace(self.scene, at=time.time(), notice=self._scenes_notice))

    def add(self, entry: Entry) -> None:
        with self._changed:
            if isinstance(entry, Snapshot):
                self._scenes_notice = entry.notice
                entry = replace(entry, notice=f"{entry.notice} {self._notice}".strip())
            copy = entry.copy if isinstance(entry, Step) else ""
            if copy and not self._count:
                return  # a log begins with a scene
            self._count += 1
            # A step is flat: as_json() would take three times as long, thousands of times a second.
            fields = {"step": dict(vars(entry))} if copy else as_json(entry)
            fields["step" if copy else "scene"]["n"] = self._count
            # What an event carries may hold half a character, which no UTF-8 has.
            text = _to_json(fields).encode("utf-8", "replace")
            noted = Noted(self._count, entry.at, copy, text)
            self._entries.append(noted)
            self._bytes += len(noted.text)
            if isinstance(entry, Snapshot):
                self.scene = entry
            else:
                self._kept.pop(copy, None)
                self._last[copy] = noted.n
                if entry.state in LEAVING:
                    del self._last[copy]
            if self._bytes > MAX_BYTES:
                self._drop_a_tenth()
            self._changed.notify_all()

    def begin_anew(self) -> None:
        """Forget all of it, for what comes next is about another vhost."""
        with self._changed:
            self._entries.clear()
            self._kept.clear()
            self._last.clear()
            self._bytes = 0
            self._count += 1  # so no page finds the entry that it waits for: it gets all, anew
            self.add(Snapshot(0, time.time(), "up", EXCHANGE, (), ()))
            self._old_scene = self._entries[0]

    def _drop_a_tenth(self) -> None:
        count = 0
        while self._bytes > MAX_BYTES * 0.9:
            old = self._entries[count]
            count += 1
            self._bytes -= len(old.text)
            if not old.copy:
                self._old_scene = old
            elif self._last.get(old.copy) == old.n:
                self._kept[old.copy] = old
        del self._entries[:count]
        while len(self._kept) > MAX_COPIES:
            copy = next(iter(self._kept))
            del self._kept[copy], self._last[copy]

    def read(self, after: int = 0, wait_s: float = 0) -> list[Noted]:
        """What follows entry `after`, at most MAX_AT_ONCE; [] if nothing comes in time. If that is
        no longer here, and at 0, all that there is, anew: it begins with a scene."""
        with self._changed:
            if not self._entries or after == self._entries[-1].n:
                self._changed.wait(wait_s)
            if not self._entries or after == self._entries[-1].n:
                return []
            if self._entries[0].n <= after + 1 <= self._entries[-1].n:
                first = after + 1 - self._entries[0].n
                return self._entries[first : first + MAX_AT_ONCE]
            return self._beginning(anew=after > 0) + self._entries[:MAX_AT_ONCE]

    def whole(self) -> list[Noted]:
        """All that there is."""
        with self._changed:
            return self._beginning() + self._entries

    def _beginning(self, anew: bool = False) -> list[Noted]:
        """What is kept of the entries that have gone. Its scene is number 0, as it comes first. By
        a later time with a lower number a page knows that it begins anew."""
        if not self._old_scene:
            return []
        kept = list(self._kept.values())
        at = time.time() if anew else min(noted.at for noted in (self._old_scene, *kept[:1]))
        scene = json.loads(self._old_scene.text)
        scene["scene"] |= {"n": 0, "at": at}
        return [Noted(0, at, "", json.dumps(scene).encode()), *kept]
