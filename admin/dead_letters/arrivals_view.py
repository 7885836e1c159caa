"""The live view of the dead letters. It acks none of them."""

import math
import random
import time
from argparse import Namespace
from collections import Counter

from admin.dead_letters import safe_reading
from admin.dead_letters.display import show
from admin.dead_letters.filters import filter_of
from admin.queues.status import depth
from common.plumbing.channels import Connection

POLL_S = 1
# Each look returns every message to the queue, and RabbitMQ 3.10 counts that as a delivery
# (docs/facts.md, broker 5). So the view looks when the depth has changed, and otherwise only this
# often, to catch a change that left the depth the same.
LOOK_AGAIN_S = 30


class Watcher:
    """Shows, once, each dead letter that the flags choose.

    Identical dead letters are counted by their digest, so each copy in the queue is shown.
    `all_are_back` says whether the queue was seen to hold all its messages again after each
    look."""

    def __init__(self, options: Namespace) -> None:
        self.settings = options.settings
        self.stop_wanted = False
        self._options = options
        self._filter = filter_of(options)
        self.all_are_back = True
        self._can_read_policies = True
        self.shown = 0
        self._digests = Counter[int]()
        self._depth = -1
        self._look_at = 0.0
        self._new_at = time.monotonic()

    def done(self) -> bool:
        idle_s = time.monotonic() - self._new_at
        return self._must_stop() or idle_s > (self._options.idle_timeout or math.inf)

    def _must_stop(self) -> bool:
        """Return whether to stop at once, even in the middle of reading the queue.

        The idle timeout, in contrast, lets the reading finish.
        """
        return self.stop_wanted or self.shown == self._filter.limit

    def look(self, connection: Connection) -> float:
        ready, _ = depth(connection, self.settings.dead_letter_queue) or (0, 0)
        started_at = time.monotonic()
        if ready == self._depth and (not ready or started_at < self._look_at):
            return POLL_S
        self._depth = self._show_new_dead_letters(connection)
        took_s = time.monotonic() - started_at
        self._look_at = time.monotonic() + max(LOOK_AGAIN_S, 20 * took_s)
        pause_s = max(POLL_S, min(30, 4 * took_s))  # Give other views their turn.
        return pause_s * random.uniform(0.5, 1)  # The jitter keeps two views out of step.

    def _show_new_dead_letters(self, connection: Connection) -> int:
        """Show the dead letters that are new, and return how many the queue holds."""
        seen: Counter = Counter()
        # The script has read the policies before the first look. One may have been added since.
        if self._depth >= 0 and self._can_read_policies:
            self._can_read_policies = safe_reading.refuse_under_delivery_limit(self.settings)
        were_back = self.all_are_back
        self.all_are_back = False  # It stays so if the connection is lost.
        with safe_reading.counted(connection, self.settings, wait=False) as dead_letters:
            for dead_letter in dead_letters:
                if self._must_stop():
                    break
                seen[dead_letter.digest] += 1
                is_new = seen[dead_letter.digest] > self._digests[dead_letter.digest]
                if is_new and self._filter.accepts(dead_letter):
                    self._digests[dead_letter.digest] += 1
                    self.shown += 1
                    self._new_at = time.monotonic()
                    show(dead_letter, self.shown, self._options.full)
        self.all_are_back = were_back and dead_letters.missing == 0
        return seen.total()
