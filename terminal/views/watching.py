"""The live view of the dead letters. It acks none of them."""

import math
import random
import time
from collections import Counter
from collections.abc import Callable

from ecomarket.dead_letters import DeadLetter
from terminal.views import looking
from terminal.views.dead_letters import show
from terminal.views.status import depth

POLL_S = 1
# Each look returns every message once, which counts on 3.10 (docs/facts.md, broker 5): look when
# the depth has changed, and else only this often, for a change that kept the depth.
LOOK_AGAIN_S = 30


class Watcher:
    """Shows each dead letter that is wanted(dead letter) once.

    One may be in the queue more than once, and is shown as often: they are counted by digest.
    all_are_back: whether the queue was seen to have them all again after each look.
    """

    def __init__(self, options, wanted: Callable[[DeadLetter], bool]):
        self.settings, self.stop_wanted = options.settings, False
        self._options, self._wanted = options, wanted
        self.all_are_back = self._can_read_policies = True
        self.shown, self._digests = 0, Counter[int]()
        self._depth, self._look_at, self._new_at = -1, 0.0, time.monotonic()

    def done(self) -> bool:
        idle_s = time.monotonic() - self._new_at
        return self._must_stop() or idle_s > (self._options.idle_timeout or math.inf)

    def _must_stop(self) -> bool:
        """Return whether to stop at once. The idle timeout, in contrast, lets a look finish."""
        return self.stop_wanted or self.shown == self._options.limit

    def look(self, connection) -> float:
        ready, _ = depth(connection, self.settings.dead_letter_queue) or (0, 0)
        started_at = time.monotonic()
        if ready == self._depth and (not ready or started_at < self._look_at):
            return POLL_S
        self._depth = self._show_new(connection)
        took_s = time.monotonic() - started_at
        self._look_at = time.monotonic() + max(LOOK_AGAIN_S, 20 * took_s)
        pause_s = max(POLL_S, min(30, 4 * took_s))  # other views have their turn
        return pause_s * random.uniform(0.5, 1)  # two views out of step

    def _show_new(self, connection) -> int:
        """How many dead letters there are."""
        seen: Counter = Counter()
        # The script has read the policies before the first look. One may have been added since.
        if self._depth >= 0 and self._can_read_policies:
            self._can_read_policies = looking.refuse_under_delivery_limit(self.settings)
        were_back, self.all_are_back = self.all_are_back, False  # if the connection is lost
        with looking.counted(connection, self.settings, wait=False) as dead_letters:
            for found in dead_letters:
                if self._must_stop():
                    break
                seen[found.digest] += 1
                if seen[found.digest] > self._digests[found.digest] and self._wanted(found):
                    self._digests[found.digest] += 1
                    self.shown += 1
                    self._new_at = time.monotonic()
                    show(found, self.shown, self._options.full)
        self.all_are_back = were_back and dead_letters.missing == 0
        return seen.total()
