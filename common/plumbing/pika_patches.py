"""Workarounds for pika 1.5: read why a channel was closed, publish on pika's own thread without a
detour, read the size of a frame, see how far a transfer has come, reach the socket, and drop too
deeply nested headers.

They read private attributes, so the requirements admit only the minor version that is tested.
"""

import socket
import struct
from contextlib import suppress
from typing import Any, NamedTuple

import pika.data
from pika.exceptions import ChannelClosedByBroker, InvalidFrameError

# These bits of the property flags say that a message has a content type or a content encoding.
_CONTENT_TYPE_FLAG = 1 << 15
_CONTENT_ENCODING_FLAG = 1 << 14


def closing_reason(channel: Any) -> ChannelClosedByBroker | None:
    """Return the error with which the broker closed the channel, or None if it did not.

    pika only logs this error, so it is read from a private attribute (docs/facts.md, pika 11).
    """
    reason = getattr(inner_channel(channel), "_closing_reason", None)
    return reason if isinstance(reason, ChannelClosedByBroker) else None


def inner_channel(channel: Any) -> Any:
    """Return the channel that pika's thread-safe channel wraps.

    Only pika's I/O thread may publish on it. That saves a system call for each message
    (docs/facts.md, pika 20). If pika ever renames the private attribute, this returns the
    thread-safe channel itself.
    """
    return getattr(channel, "_channel", channel)


def frame_bytes(channel: Any) -> int:
    """Return the size of the largest frame, as the channel's connection has negotiated it."""
    return int(inner_channel(channel).connection.params.frame_max)


class ByteCounts(NamedTuple):
    sent: int = 0  # pika has given these to the system.
    unsent: int = 0  # These wait in pika.
    received: int = 0
    is_in_frame: bool = False  # Only a part of the last frame has arrived.


def byte_counts(connection: Any) -> ByteCounts:
    """Read pika's counters, which its thread-safe connection hides (docs/facts.md, pika 21).

    They are all 0 for a closed connection, or if pika ever renames them.
    """
    try:
        inner = connection._connection
        written = inner.bytes_sent
        unsent = inner._transport.get_write_buffer_size()
        partial = len(inner._frame_buffer)
        return ByteCounts(written - unsent, unsent, inner.bytes_received + partial, partial > 0)
    except AttributeError:
        return ByteCounts()


def socket_of(connection: Any) -> socket.socket | None:
    """Return the socket of a connection, or None if pika has closed it."""
    try:
        sock: socket.socket | None = connection._connection._transport._sock
    except AttributeError:
        return None
    return sock


def leave_out_deep_headers(properties_class: Any) -> None:
    """Patch pika so that a message arrives without the headers that nest too deeply for it.

    Unpatched, pika rejects such a message before any callback sees it (docs/facts.md, pika 10). If
    the queue has no dead-letter exchange, that deletes the message.
    """
    decode = properties_class.decode

    def tolerant_decode(self: Any, encoded: bytes, offset: int = 0) -> Any:
        try:
            return decode(self, encoded, offset)
        except InvalidFrameError:
            return decode(self, without_deep_headers(encoded[offset:]))

    properties_class.decode = tolerant_decode


def without_deep_headers(encoded: bytes) -> bytes:
    """Return the encoded properties without the headers that pika cannot decode.

    AMQP 0-9-1 (section 4.2.6.1) encodes two bytes of flags, then the content type and the content
    encoding if their flags are set, then the table of headers, and then the other properties.
    """
    [flags] = struct.unpack_from(">H", encoded)
    table_at = 2
    for flag in (_CONTENT_TYPE_FLAG, _CONTENT_ENCODING_FLAG):
        if flags & flag:
            table_at += 1 + encoded[table_at]  # One byte gives the length of the text that follows.
    kept = b""
    header_at = table_at + 4  # The table begins with four bytes that give its size.
    table_end = header_at + struct.unpack_from(">I", encoded, table_at)[0]
    while header_at < table_end:
        _, value_at = pika.data.decode_short_string(encoded, header_at)
        if encoded[value_at] in b"FA":
            # A table (F) or an array (A) has one byte for its type and four for its size.
            next_at = value_at + 5 + struct.unpack_from(">I", encoded, value_at + 1)[0]
        else:
            _, next_at = pika.data.decode_value(encoded, value_at)
        header = encoded[header_at:next_at]
        with suppress(InvalidFrameError):
            pika.data.decode_table(struct.pack(">I", len(header)) + header, 0)
            kept += header
        header_at = next_at
    return encoded[:table_at] + struct.pack(">I", len(kept)) + kept + encoded[table_end:]
