"""The messages that were published on one channel and have no confirm yet.

A confirm names its message by a delivery tag, but a return has no tag: it repeats the message. As
long as no two messages in flight have the same id, the id tells which one was returned.

Once two have, a return is matched by all that the broker leaves unchanged: the exchange, the
routing key, the id and the body. That excludes the headers, because the broker removes BCC and may
add others (docs/facts.md, broker 12). Headers can decide the route, so two messages that differ
only in their properties never travel together. Two that are equal in everything do, because either
one stands for the other.
"""

import time
from collections.abc import Hashable, Iterator
from itertools import count, takewhile
from typing import Any

import pika
from pika.spec import Basic

from .message import Message, decode_name


class InFlightMessages:
    """The unconfirmed messages of one channel, which it matches to confirms and returns.

    Iteration begins with the oldest message.
    """

    def __init__(self) -> None:
        self.has_had_confirm = False
        self.oldest_since = 0.0  # When the oldest message became the oldest, by time.monotonic().
        self._tags = count(1)  # The broker numbers the messages of a channel in the same way.
        self._messages: dict[int, Message] = {}  # by tag
        # The messages that may still be returned, by the key that their return would have
        self._tags_by_key: dict[Hashable, list[int]] = {}
        self._key_by_tag: dict[int, Hashable] = {}
        self._ids_are_unique = True

    def __len__(self) -> int:
        return len(self._messages)

    def __iter__(self) -> Iterator[Message]:
        return iter(self._messages.values())

    def oldest(self) -> Message | None:
        return next(iter(self._messages.values()), None)

    def add(self, message: Message) -> bool:
        """Add a message that is about to be published, and return True.

        Return False instead if it has to wait, because its basic.return could be mistaken for
        that of another message.
        """
        key: Hashable = None
        if message.mandatory:  # The broker returns no other message.
            if self._ids_are_unique and message.id in self._tags_by_key:
                self._switch_to_content_matching()
            key = self._build_match_key(message, message.id, message.body)
            if key in self._tags_by_key:
                look_alike = self._messages[self._tags_by_key[key][0]]
                if look_alike.encoded.encode() != message.encoded.encode():
                    return False
        if not self._messages:
            self.oldest_since = time.monotonic()
        tag = next(self._tags)
        self._messages[tag] = message
        if message.mandatory:
            self._add_return_candidate(tag, key)
        return True

    def match_returned_message(
        self, frame: Basic.Return, properties: pika.BasicProperties, body: bytes
    ) -> Message | None:
        """Return the message of a basic.return. It stays here, because its confirm follows."""
        key = self._build_match_key(frame, decode_name(properties.message_id), body)
        if key not in self._tags_by_key:  # The channel was given up.
            return None
        tag = self._tags_by_key[key][0]
        self._remove_return_candidate(tag)
        return self._messages[tag]

    def pop_confirmed(self, last_tag: int, multiple: bool) -> list[Message]:
        """Remove and return the message of an ack or a nack, or all messages up to it."""
        if multiple:
            tags = list(takewhile(lambda tag: tag <= last_tag, self._messages))
        else:
            tags = [last_tag] if last_tag in self._messages else []
        if not tags:
            return []
        self.has_had_confirm = True
        if tags[0] == next(iter(self._messages)):
            self.oldest_since = time.monotonic()
        for tag in tags:
            self._remove_return_candidate(tag)
        return [self._messages.pop(tag) for tag in tags]

    def clear(self) -> None:
        """Forget all messages, so that a late answer finds none."""
        self._messages.clear()
        self._tags_by_key.clear()
        self._key_by_tag.clear()

    def _build_match_key(
        self, address: Message | Basic.Return, message_id: str, body: object
    ) -> Hashable:
        """Return the fields that a message shares with its return."""
        if self._ids_are_unique:
            return message_id
        return (
            decode_name(address.exchange),
            decode_name(address.routing_key),
            message_id,
            _body_to_bytes(body),
        )

    def _switch_to_content_matching(self) -> None:
        """Stop relying on ids, also for the messages that are already in flight."""
        self._ids_are_unique = False
        self._tags_by_key.clear()
        for tag in list(self._key_by_tag):
            message = self._messages[tag]
            self._add_return_candidate(
                tag, self._build_match_key(message, message.id, message.body)
            )

    def _add_return_candidate(self, tag: int, key: Hashable) -> None:
        self._key_by_tag[tag] = key
        self._tags_by_key.setdefault(key, []).append(tag)

    def _remove_return_candidate(self, tag: int) -> None:
        if tag in self._key_by_tag:
            key = self._key_by_tag.pop(tag)
            tags = self._tags_by_key[key]
            tags.remove(tag)
            if not tags:
                del self._tags_by_key[key]


def _body_to_bytes(body: Any) -> bytes:
    """Return a body as the broker would return it."""
    if isinstance(body, bytes):
        return body
    if isinstance(body, str):
        return body.encode(errors="replace")
    return bytes(body) if isinstance(body, bytearray | memoryview) else b""  # pika sends no other.
