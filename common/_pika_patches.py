"""Two things that pika 1.5 lacks."""

import struct
from contextlib import suppress
from typing import Any

import pika.data
from pika.exceptions import ChannelClosedByBroker, InvalidFrameError


def closing_reason(channel: Any) -> ChannelClosedByBroker | None:
    """Why the broker closed the channel. pika only logs it (docs/facts.md, pika 11)."""
    reason = getattr(getattr(channel, "_channel", None), "_closing_reason", None)
    return reason if isinstance(reason, ChannelClosedByBroker) else None


def leave_out_deep_headers(properties_class: Any) -> None:
    """Make a message arrive without those of its headers that nest deeper than pika reads.
    pika would reject it before any callback sees it (docs/facts.md, pika 10). If the queue has no
    dead-letter exchange, that deletes the message."""
    decode = properties_class.decode

    def tolerant_decode(self: Any, encoded: bytes, offset: int = 0) -> Any:
        try:
            return decode(self, encoded, offset)
        except InvalidFrameError:
            return decode(self, without_deep_headers(encoded[offset:]))

    properties_class.decode = tolerant_decode


def without_deep_headers(encoded: bytes) -> bytes:
    """The properties as AMQP 0-9-1 writes them (4.2.6.1): two bytes of flags, then content type and
    content encoding if their flag is set, the table of headers, and what follows it."""
    [flags] = struct.unpack_from(">H", encoded)
    table_at = 2
    for flag in (1 << 15, 1 << 14):  # content type, content encoding: a length, then the text
        if flags & flag:
            table_at += 1 + encoded[table_at]
    header_at, kept = table_at + 4, b""
    table_end = header_at + struct.unpack_from(">I", encoded, table_at)[0]
    while header_at < table_end:
        _, value_at = pika.data.decode_short_string(encoded, header_at)
        if encoded[value_at] in b"FA":  # a table or an array: its type, its size, its content
            next_at = value_at + 5 + struct.unpack_from(">I", encoded, value_at + 1)[0]
        else:
            _, next_at = pika.data.decode_value(encoded, value_at)
        header = encoded[header_at:next_at]
        with suppress(InvalidFrameError):
            pika.data.decode_table(struct.pack(">I", len(header)) + header, 0)
            kept += header
        header_at = next_at
    return encoded[:table_at] + struct.pack(">I", len(kept)) + kept + encoded[table_end:]
