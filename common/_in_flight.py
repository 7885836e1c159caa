"""The messages that were published on one channel and have no confirm yet.

A confirm names its message by a delivery tag, but a return has no tag. It repeats the message, and
not faithfully: the broker removes the header BCC, and may add others (docs/facts.md, broker 12).
So a return is matched by what the broker leaves alone, its _Likeness. Two messages that have the
same likeness and different properties never travel together, because headers may route them
differently. Two that are equal in everything do: either one stands for the other.
"""

from collections.abc import Iterator
from itertools import count, takewhile
from typing import Any

from ._message import Message, as_text

_Likeness = tuple[str, str, str, bytes]  # the exchange, the routing key, the id and the body


def _likeness(exchange: object, routing_key: object, message_id: object, body: Any) -> _Likeness:
    if isinstance(body, str):
        body = body.encode(errors="replace")
    elif not isinstance(body, bytes):  # pika sends a bytearray or a memoryview, and nothing else
        body = bytes(body) if isinstance(body, bytearray | memoryview) else b""
    return as_text(exchange), as_text(routing_key), as_text(message_id), body


class InFlight:
    """Finds the message of each confirm and of each return. It iterates from the oldest."""

    def __init__(self) -> None:
        self._tags = count(1)  # as the broker numbers them
        self._messages: dict[int, Message] = {}  # by tag
        self._likenesses: dict[int, _Likeness] = {}  # by tag, of those that may still be returned
        self._tags_by_likeness: dict[_Likeness, list[int]] = {}

    def __len__(self) -> int:
        return len(self._messages)

    def __iter__(self) -> Iterator[Message]:
        return iter(self._messages.values())

    def oldest(self) -> Message | None:
        return next(iter(self), None)

    def add(self, message: Message) -> bool:
        """Note a message that is about to be published. Return False if it has to wait, because
        its return could be taken for that of another message."""
        if not message.mandatory:  # the broker never returns it
            self._messages[next(self._tags)] = message
            return True
        likeness = _likeness(message.exchange, message.routing_key, message.id, message.body)
        alike = self._tags_by_likeness.setdefault(likeness, [])
        if alike and self._messages[alike[0]].encoded.encode() != message.encoded.encode():
            return False
        tag = next(self._tags)
        self._messages[tag] = message
        self._likenesses[tag] = likeness
        alike.append(tag)
        return True

    def take_return(self, frame: Any, properties: Any, body: bytes) -> Message | None:
        """Return the message of a basic.return. It stays here, because its confirm follows."""
        likeness = _likeness(frame.exchange, frame.routing_key, properties.message_id, body)
        if likeness not in self._tags_by_likeness:  # the channel was given up
            return None
        tag = self._tags_by_likeness[likeness][0]
        self._expect_no_return(tag)
        return self._messages[tag]

    def take_confirm(self, last_tag: int, multiple: bool) -> list[Message]:
        """Remove and return the message of an ack or a nack, or all messages up to it."""
        if multiple:
            tags = list(takewhile(lambda tag: tag <= last_tag, self._messages))
        else:
            tags = [last_tag] if last_tag in self._messages else []
        for tag in tags:
            self._expect_no_return(tag)
        return [self._messages.pop(tag) for tag in tags]

    def clear(self) -> None:
        """Forget all messages, so that a late answer finds none."""
        self._messages.clear()
        self._likenesses.clear()
        self._tags_by_likeness.clear()

    def _expect_no_return(self, tag: int) -> None:
        if likeness := self._likenesses.pop(tag, None):
            alike = self._tags_by_likeness[likeness]
            alike.remove(tag)
            if not alike:
                del self._tags_by_likeness[likeness]
