"""An event as the handlers of earlier versions got it: a shorter tuple, which they may store as a
row or as JSON. The fields of today can still be read by name."""

from collections import namedtuple
from collections.abc import Callable
from typing import Any

from ecomarket.events import Event


def _shortened(length: int) -> Callable[[Event], Any]:
    fields: Any = namedtuple("fields", Event._fields[:length])  # type: ignore[misc]

    class ShortEvent(fields):
        data: dict
        body, source, key, day = b"", Event("", "", "").source, Event.key, Event.day
        is_flat = Event.is_flat

    def shorten(event: Event) -> Any:
        short = ShortEvent(*event[:length])
        short.source = event.source
        short.data = event.data
        return short

    return shorten


of_first_version, of_second_version = _shortened(6), _shortened(7)
