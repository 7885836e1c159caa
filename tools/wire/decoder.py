"""Decode captured AMQP 0-9-1 frames into WireEvents.

A capture record holds complete frames. Under heavy load the relay process captures only method
frames, and messages are then counted instead of decoded (see relay_process.py).
"""

from collections.abc import Callable
from typing import Any

from pika.data import decode_table
from pika.spec import Channel, Connection, methods

from tools.wire.channels import ChannelDecoder, EventEmitter, field_as_text
from tools.wire.events import (
    Blocked,
    ChannelClosed,
    CloseCause,
    ConnectionClosed,
    Opened,
    QueueDeclaration,
    RequestRefused,
    Unreadable,
    WireEvent,
)
from tools.wire.relay_process import (
    ALL_FRAMES,
    CUT,
    ENDED_BY_CLIENT,
    FRAME_HEADER,
    FROM_CLIENT,
    LOAD_CHECK_INTERVAL_S,
    METHOD,
    METHODS_ONLY,
    UNREADABLE,
    captured_frame_size,
)

FIRST_ERROR_CODE = 400  # Lower reply codes are not the client's fault, such as 320 at a shutdown.


class CaptureDecoder:
    """Decodes the relay process's records of all connections, and calls `on_event` in order."""

    def __init__(self, on_event: Callable[[WireEvent], None]) -> None:
        self._emitter = EventEmitter(on_event)
        self._connections: dict[int, ConnectionDecoder] = {}
        self._counted_at = 0.0

    def decode(self, connection: int, kind: int, at: float, frames: bytes) -> None:
        """Decode one capture record."""
        self._emitter.at = at
        if kind in (METHODS_ONLY, ALL_FRAMES):
            self._emitter.methods_only = kind == METHODS_ONLY
            for decoder in self._connections.values():
                decoder.drop_partial_messages()
        else:
            self._decode_for_connection(connection, kind, frames)
        if not self._emitter.methods_only or at - self._counted_at > LOAD_CHECK_INTERVAL_S:
            self._emitter.emit_counts()
            self._counted_at = at

    def close(self) -> None:
        """Report every open connection as cut, because the relay process has exited."""
        for decoder in self._connections.values():
            decoder.close("cut")
        self._connections.clear()

    def _decode_for_connection(self, connection: int, kind: int, frames: bytes) -> None:
        if connection not in self._connections:
            self._connections[connection] = ConnectionDecoder(self._emitter, connection)
        decoder = self._connections[connection]
        if kind in (ENDED_BY_CLIENT, CUT):
            decoder.close("cut" if kind == CUT else "killed")
            del self._connections[connection]
        elif kind == UNREADABLE:
            decoder.mark_unreadable()
        else:
            decoder.decode(kind == FROM_CLIENT, frames)


class ConnectionDecoder:
    """Decodes both directions of one connection."""

    def __init__(self, emitter: EventEmitter, connection: int) -> None:
        self._emitter = emitter
        self._connection = connection
        self._name = ""
        self._library = ""
        self._user = ""
        self._vhost = ""
        self._pid = 0
        self._needs_closed_event = (
            False  # Opened or Unreadable was emitted, and ConnectionClosed was not.
        )
        self._is_finished = False  # Further frames are ignored.
        self._channels: dict[int, ChannelDecoder] = {}

    def decode(self, from_client: bool, frames: bytes) -> None:
        """Decode a sequence of captured frames from one direction."""
        start = 0
        try:
            while start < len(frames) and not self._is_finished:
                frame_type, channel, length = FRAME_HEADER.unpack_from(frames, start)
                end = start + captured_frame_size(frame_type, length)
                payload = frames[start + FRAME_HEADER.size : end - 1]
                self._decode_frame(from_client, frame_type, channel, length, payload)
                start = end
        except Exception:  # A malformed frame can raise almost any exception.
            self.mark_unreadable()

    def drop_partial_messages(self) -> None:
        """Count and discard the partly received messages of every channel."""
        for channel in self._channels.values():
            channel.drop_partial_messages()

    def close(self, cause: CloseCause = "killed") -> None:
        """Emit ConnectionClosed, unless that was done already, and ignore further frames."""
        if self._needs_closed_event:
            self._emitter.emit(ConnectionClosed, self._connection, cause)
        self._needs_closed_event = False
        self._is_finished = True
        self._channels.clear()

    def mark_unreadable(self) -> None:
        """Emit Unreadable and ignore further frames."""
        if not self._is_finished:
            self._emitter.emit(Unreadable, self._connection)
            self._needs_closed_event = True
            self._is_finished = True
            self._channels.clear()

    def _decode_frame(
        self, from_client: bool, frame_type: int, number: int, length: int, payload: bytes
    ) -> None:
        channel = self._channels.get(number)
        if frame_type != METHOD:
            if channel:  # Otherwise this is a heartbeat, or one side has closed the channel.
                channel.handle_content_frame(from_client, frame_type, payload, length)
            return
        method: Any = methods[int.from_bytes(payload[:4], "big")]()
        method.decode(payload, 4)
        if number == 0:
            self._handle_connection_method(method, from_client)
        elif isinstance(method, Channel.Open):
            self._channels[number] = ChannelDecoder(
                self._emitter, self._connection, number, self._vhost
            )
        elif channel and isinstance(method, Channel.Close):
            # Do not wait for close-ok, for the same reason as with connection.close.
            del self._channels[number]
            if not from_client and not channel.has_pending_passive_declare:
                self._emit_if_refused(method, channel.pending_declaration)
            self._emitter.emit(ChannelClosed, self._connection, number)
        elif channel and from_client:
            channel.handle_client_method(method)
        elif channel:
            channel.handle_broker_method(method)

    def _handle_connection_method(self, method: Any, from_client: bool) -> None:
        match method:
            case Connection.StartOk():
                self._identify_client(method)
            case Connection.Open():
                self._vhost = field_as_text(method.virtual_host)
            case Connection.OpenOk():
                self._needs_closed_event = True
                identity = self._name, self._vhost, self._user, self._pid, self._library
                self._emitter.emit(Opened, self._connection, *identity)
            case Connection.Blocked() | Connection.Unblocked():
                is_blocked = isinstance(method, Connection.Blocked)
                self._emitter.emit(Blocked, self._connection, is_blocked)
            case Connection.Close():
                if not from_client:
                    self._emit_if_refused(method)
                # Do not wait for close-ok: the broker requeues the deliveries before it replies.
                self.close("closed" if from_client else "cut")

    def _emit_if_refused(self, close: Any, declaration: QueueDeclaration | None = None) -> None:
        if close.reply_code >= FIRST_ERROR_CODE:
            method = close.class_id << 16 | close.method_id
            reply = close.reply_code, field_as_text(close.reply_text), declaration, method
            self._emitter.emit(RequestRefused, self._connection, self._name, self._library, *reply)

    def _identify_client(self, start_ok: Any) -> None:
        """Store the client's name, process id and user name."""
        properties = start_ok.client_properties or {}
        self._library = field_as_text(properties.get("product"))
        self._name = field_as_text(properties.get("connection_name")) or self._library
        self._pid = properties["pid"] if isinstance(properties.get("pid"), int) else 0
        response = start_ok.response
        login = response if isinstance(response, bytes) else response.encode()
        if start_ok.mechanism == "PLAIN":
            self._user = field_as_text(login.split(b"\0")[1])
        elif start_ok.mechanism == "AMQPLAIN":
            fields, _ = decode_table(len(login).to_bytes(4, "big") + login, 0)
            self._user = field_as_text(fields["LOGIN"])
