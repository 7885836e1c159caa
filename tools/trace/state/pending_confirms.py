"""Keep a value for each published message until its confirm arrives or its channel closes."""

from collections.abc import Iterable

from tools.wire.events import Confirmed, Published

MAX_UNCONFIRMED = 2000  # Per channel. Above it, the oldest message is forgotten.

ChannelKey = tuple[int, int]  # connection, channel


class PendingConfirms[T]:
    """The values of the unconfirmed messages, by channel and delivery tag."""

    def __init__(self) -> None:
        self._by_channel: dict[ChannelKey, dict[int, T]] = {}

    def add(self, event: Published, value: T) -> None:
        """Keep the value, unless the message was published without confirms."""
        if not event.delivery_tag:
            return
        by_tag = self._by_channel.setdefault((event.connection, event.channel), {})
        by_tag[event.delivery_tag] = value
        if len(by_tag) > MAX_UNCONFIRMED:
            oldest = next(iter(by_tag))
            del by_tag[oldest]

    def values_on_channel(self, connection: int, channel: int) -> Iterable[T]:
        """Return the values of one channel, oldest first."""
        return self._by_channel.get((connection, channel), {}).values()

    def pop_confirmed(self, event: Confirmed) -> list[T]:
        """Remove and return the values of the messages that an ack or a nack covers."""
        by_tag = self._by_channel.get((event.connection, event.channel), {})
        return [by_tag.pop(tag) for tag in event.delivery_tags if tag in by_tag]

    def pop_for_closed_channels(self, connection: int, channel: int | None) -> list[T]:
        """Remove and return the values of one channel, or with None of the whole connection."""
        values: list[T] = []
        for key in list(self._by_channel):
            if key[0] == connection and channel in (None, key[1]):
                values += self._by_channel.pop(key).values()
        return values
