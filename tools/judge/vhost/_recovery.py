"""Tell a program that recovers from a 404 from one that is stuck on it.

The broker closes the channel when a request names a queue or an exchange that does not exist. That
is also its answer to a passive declaration, so a right program may expect it and go on.
"""

import time
from collections.abc import Hashable
from typing import Any, NamedTuple

from pika.spec import NOT_FOUND, Basic, Channel

from tools.wire.events import ConsumerStarted, Delivered, Settled, TopologyChanged, WireEvent


def is_recoverable(method: Any) -> bool:
    """Return whether this method of the broker is a 404 that has lost no message."""
    return (
        isinstance(method, Channel.Close)
        and method.reply_code == NOT_FOUND
        and (method.class_id, method.method_id) != divmod(Basic.Publish.INDEX, 1 << 16)
    )


class NotFound(NamedTuple):
    text: str  # the broker's, of the latest 404
    since: float  # the time.monotonic() of the first 404 without progress after it


class RecoveryTracker:
    """Holds a 404 until the process makes progress. The proxy calls it from its threads.

    A new channel is no progress, and neither is a step that the process has taken before: one that
    loops on the 404 does both.
    """

    def __init__(self) -> None:
        self.pending: NotFound | None = None
        self._steps: set[Hashable] = set()

    def on_not_found(self, text: str) -> None:
        earlier = self.pending
        self.pending = NotFound(text, earlier.since if earlier else time.monotonic())

    def on_wire_event(self, event: WireEvent) -> None:
        match event:
            case TopologyChanged():
                self._take_step((event.declared, event.bound))
            case ConsumerStarted():
                self._take_step(event.queue)
            case Delivered():
                self._take_step(hash(event.message.body))
            case Settled():
                self.pending = None

    def _take_step(self, step: Hashable) -> None:
        if step not in self._steps:
            self._steps.add(step)
            self.pending = None
