"""The process that forwards bytes between the clients and the broker.

After forwarding a chunk, it sends a capture of its frames to the board, where decoder.py reads
them. relay.py runs this file with `python -I`, so it must not import anything from the kit.

The relay guarantees the following:

- It never changes the traffic, and never makes it wait for the board.
- While one side does not read, the relay does not read from the other side (backpressure).
- When one side closes, the other side first receives all of its bytes.
- When the board exits, the relay stops listening. It exits when its last connection closes.
- Its memory is bounded. Each direction holds at most CHUNK_BYTES to forward and MAX_FRAME_BYTES to
  split into frames. Records that wait for the board are limited by MAX_BACKLOG_BYTES.
"""

import errno
import json
import os
import socket
import struct
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from selectors import EVENT_READ, EVENT_WRITE, DefaultSelector

CHUNK_BYTES = 256 * 1024
# Forty students with three consumers each need 240 connections. On Windows, select() is limited to
# 512 sockets, and each connection has two.
MAX_CONNECTIONS = 250 if os.name == "nt" else 500
RESERVED_FILES = 20  # File descriptors that the process needs besides those of the connections.
# A side that keeps sending after its peer has gone gets a reset. The delay lets it read what the
# peer sent last.
RESET_AFTER_S = 1
# Results of connect_ex() that are no error.
CONNECT_OK_CODES = {0, errno.EINPROGRESS, errno.EWOULDBLOCK}
# The value of SO_LINGER with which close() sends a TCP reset.
RESET_AT_CLOSE = struct.pack("hh" if os.name == "nt" else "ii", 1, 0)

# AMQP 0-9-1 framing
PROTOCOL_HEADER = b"AMQP\x00\x00\x09\x01"  # The first bytes that a client sends.
FRAME_HEADER = struct.Struct(">BHI")  # Frame type, channel and payload length.
FRAME_END = 0xCE  # The byte after the payload.
FRAME_OVERHEAD = FRAME_HEADER.size + 1
# Frame types.
METHOD = 1
HEADER = 2
BODY = 3
MAX_FRAME_BYTES = 1024 * 1024  # The broker's default frame_max is 128 KiB.
MAX_BODY_BYTES = 16 * 1024  # The capture truncates longer body frames.

# A capture record has this header: connection, kind, time.time(), and the length of its frames.
RECORD_HEADER = struct.Struct(">IBdI")
# Kinds of records
FROM_CLIENT = 0
FROM_BROKER = 1
ENDED_BY_CLIENT = 2
CUT = 3  # The broker or the relay ended the connection.
UNREADABLE = 4  # The connection is no longer captured.
METHODS_ONLY = 5  # From now on, only method frames are captured.
ALL_FRAMES = 6  # From now on, all frames are captured again.

# The backlog consists of the records that the board has not read yet.
HIGH_BACKLOG_BYTES = 1024 * 1024  # Above it, only method frames are captured.
MAX_BACKLOG_BYTES = 16 * HIGH_BACKLOG_BYTES  # Above it, an active connection becomes UNREADABLE.
SEND_BUFFER_BYTES = 128 * 1024  # Records in the socket's buffer do not count as backlog.
SEND_INTERVAL_S = 0.005  # Records are sent in batches, so that the board wakes up less often.
LOAD_CHECK_INTERVAL_S = (
    0.1  # While only method frames are captured, the load is checked this often.
)
# All frames are captured again after a window with less traffic than QUIET_BYTES. A shorter window
# would not do: busy publishers pause for a tenth of a second and then continue.
QUIET_WINDOW_S = 0.5
QUIET_BYTES = 500 * 1024

_receive_buffer = memoryview(bytearray(CHUNK_BYTES))


class CaptureError(Exception):
    """A connection cannot be captured: it is not AMQP 0-9-1, or the backlog is too large."""


class FrameSplitter:
    """Splits one direction of a connection into frames. The stream must begin with `prefix`."""

    def __init__(self, prefix: bytes) -> None:
        self._prefix = prefix
        self._incomplete = b""  # The beginning of the next frame.

    def feed(self, chunk: bytes, methods_only: bool) -> bytes:
        """Return the capture of the frames that this chunk completes. Raises CaptureError."""
        data = self._incomplete + chunk
        offset = len(self._prefix)
        if data[:offset] != self._prefix[: len(data)]:
            raise CaptureError
        if len(data) < offset:
            self._incomplete = data
            return b""
        self._prefix = b""
        pieces = []
        start = offset  # The frames in data[start:offset] are captured unchanged, as one piece.
        # The loop runs once for every frame, and local names are faster than global ones.
        size = len(data)
        overhead = FRAME_OVERHEAD
        unpack = FRAME_HEADER.unpack_from
        while offset + overhead <= size:
            frame_type, _, length = unpack(data, offset)
            if length > MAX_FRAME_BYTES:
                raise CaptureError
            end = offset + length + overhead
            if end > size:
                break
            if data[end - 1] != FRAME_END:
                raise CaptureError
            if frame_type != METHOD and (methods_only or length > MAX_BODY_BYTES):
                kept = 0 if methods_only else captured_frame_size(frame_type, length)
                if start < offset + kept:
                    pieces.append(data[start : offset + kept])
                start = end
            offset = end
        pieces.append(data[start:offset])
        self._incomplete = data[offset:]
        return b"".join(pieces)


def captured_frame_size(frame_type: int, length: int) -> int:
    """Return the size of a frame in the capture, given the length of its payload.

    A truncated body frame also has one byte after its payload, though that is not FRAME_END."""
    if frame_type == BODY:
        length = min(length, MAX_BODY_BYTES)
    return length + FRAME_OVERHEAD


class CaptureBuffer:
    """Buffers capture records and sends them to the board without blocking."""

    def __init__(self, board: socket.socket) -> None:
        self._board: socket.socket | None = board
        self._backlog = bytearray()
        self._sent_at = 0.0
        self._methods_only = False
        # Traffic in the current window of QUIET_WINDOW_S. It matters only in methods-only mode.
        self._window_bytes = 0
        self._window_start = 0.0

    def add_record(self, connection: int, kind: int, frames: bytes = b"") -> None:
        if self._board:
            self._backlog += RECORD_HEADER.pack(connection, kind, time.time(), len(frames))
            self._backlog += frames

    def add_chunk(self, direction: OneWayStream, chunk: bytes) -> None:
        """Capture a chunk that has just been forwarded."""
        connection = direction.connection
        if not self._board or not connection.is_captured:
            return
        self._window_bytes += len(chunk)
        try:
            frames = direction.splitter.feed(chunk, self._methods_only)
            if len(self._backlog) > MAX_BACKLOG_BYTES:
                raise CaptureError
        except CaptureError:
            connection.is_captured = False
            self.add_record(connection.number, UNREADABLE)
            return
        if frames:
            self.add_record(connection.number, direction.kind, frames)

    def send_backlog(self) -> float | None:
        """Send as much of the backlog as the socket accepts, at most once in SEND_INTERVAL_S.

        Return the seconds until the next call is due, or None if no call is needed."""
        wait_s = self._sent_at + SEND_INTERVAL_S - time.monotonic()
        if self._board and self._backlog and wait_s <= 0:
            self._sent_at = time.monotonic()
            wait_s = SEND_INTERVAL_S
            try:
                sent = self._board.send(self._backlog)
                del self._backlog[:sent]
            except BlockingIOError:
                pass
            except OSError:
                self.close()
        self._adapt_mode_to_load()
        if self._backlog:
            return max(0, wait_s)
        return LOAD_CHECK_INTERVAL_S if self._methods_only else None

    def close(self) -> None:
        """Stop capturing, because the board has exited."""
        self._board = None
        self._methods_only = False
        self._backlog.clear()

    def _adapt_mode_to_load(self) -> None:
        """Capture only method frames when the board falls behind, and all once it can keep up."""
        if self._methods_only and time.monotonic() - self._window_start > QUIET_WINDOW_S:
            if self._window_bytes < QUIET_BYTES and not self._backlog:
                self._methods_only = False
                self.add_record(0, ALL_FRAMES)
            self._reset_traffic_window()
        elif not self._methods_only and len(self._backlog) > HIGH_BACKLOG_BYTES:
            self._methods_only = True
            self.add_record(0, METHODS_ONLY)
            self._reset_traffic_window()

    def _reset_traffic_window(self) -> None:
        self._window_bytes = 0
        self._window_start = time.monotonic()


class OneWayStream:
    """One direction of a connection, from `source` to `sink`."""

    def __init__(
        self, connection: Connection, kind: int, source: socket.socket, sink: socket.socket
    ) -> None:
        self.connection = connection
        self.kind = kind  # FROM_CLIENT or FROM_BROKER
        self.source = source
        self.sink = sink
        self.splitter = FrameSplitter(PROTOCOL_HEADER if kind == FROM_CLIENT else b"")
        self.unsent = b""  # The source is not read until the sink has accepted these bytes.
        self.eof_received = False  # The source will send nothing more.
        self.eof_sent = False  # The sink has been shut down for writing.
        self.sink_failed_at = 0.0  # Once this is set, the bytes for the sink are discarded.
        self.event_mask = 0  # The selector events that are registered for the source.

    @property
    def can_read(self) -> bool:
        return not self.eof_received and not self.unsent

    def send(self, data: bytes | memoryview) -> None:
        """Write to the sink without blocking, and keep the bytes that it does not accept."""
        sent = len(data)
        if not self.sink_failed_at:
            try:
                sent = self.sink.send(data)
            except BlockingIOError:
                sent = 0
            except OSError:
                self.sink_failed_at = time.monotonic()
        self.unsent = bytes(data[sent:])


class Connection:
    """A client's socket and the matching socket to the broker."""

    def __init__(
        self, server: RelayServer, number: int, client: socket.socket, broker: socket.socket
    ) -> None:
        self.number = number
        self.is_captured = True
        self._server = server
        self._upstream = OneWayStream(self, FROM_CLIENT, client, broker)
        self._downstream = OneWayStream(self, FROM_BROKER, broker, client)
        self._is_open = True
        self._is_end_recorded = False
        # The socket becomes writable when the broker has accepted or refused the connection.
        server.selector.register(broker, EVENT_WRITE, self._on_connect)
        self._downstream.event_mask = EVENT_WRITE

    def reset(self) -> None:
        """Close the connection with a TCP reset to both sides."""
        for direction in (self._upstream, self._downstream):
            with suppress(OSError):
                direction.source.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET_AT_CLOSE)
        self._close()

    def _on_connect(self, _events: int) -> None:
        if not self._is_open:
            return
        if self._downstream.source.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            self.reset()
        else:
            self._update_selector()

    def _on_socket_ready(
        self, direction: OneWayStream, opposite: OneWayStream, events: int
    ) -> None:
        """Handle the events of a socket: the source of `direction`, and the sink of `opposite`."""
        if events & EVENT_WRITE and self._is_open:
            self._flush(opposite, direction)
        if events & EVENT_READ and self._is_open and direction.can_read:
            self._read_and_forward(direction, opposite)

    def _read_and_forward(self, direction: OneWayStream, opposite: OneWayStream) -> None:
        try:
            size = direction.source.recv_into(_receive_buffer)
        except BlockingIOError:
            return
        except OSError:  # A reset counts as the end of the stream.
            size = 0
        if not size:
            direction.eof_received = True
            self._record_disconnect(ENDED_BY_CLIENT if direction is self._upstream else CUT)
            self._flush(direction, opposite)
        elif not direction.sink_failed_at:
            direction.send(_receive_buffer[:size])
            self._server.capture.add_chunk(direction, _receive_buffer[:size].tobytes())
            if direction.unsent:
                self._update_selector()
        elif opposite.eof_sent and time.monotonic() - direction.sink_failed_at > RESET_AFTER_S:
            self.reset()

    def _flush(self, direction: OneWayStream, opposite: OneWayStream) -> None:
        """Send the unsent bytes. If the source has ended, pass that on after the last byte."""
        if direction.unsent:
            direction.send(direction.unsent)
        if direction.eof_received and not direction.unsent and not direction.eof_sent:
            direction.eof_sent = True
            with suppress(OSError):
                direction.sink.shutdown(socket.SHUT_WR)
        if direction.eof_sent and opposite.eof_sent:
            self._close()
        else:
            self._update_selector()

    def _update_selector(self) -> None:
        """Register each socket for the events that can be handled next."""
        for direction, opposite in (
            (self._upstream, self._downstream),
            (self._downstream, self._upstream),
        ):
            events = 0
            if direction.can_read:
                events |= EVENT_READ
            if opposite.unsent:
                events |= EVENT_WRITE
            if events != direction.event_mask:
                self._unregister_socket(direction)
                if events:
                    callback = partial(self._on_socket_ready, direction, opposite)
                    self._server.selector.register(direction.source, events, callback)
                direction.event_mask = events

    def _unregister_socket(self, direction: OneWayStream) -> None:
        if direction.event_mask:
            self._server.selector.unregister(direction.source)
            direction.event_mask = 0

    def _record_disconnect(self, kind: int) -> None:
        """Add a capture record for the end of the connection, unless there is one already.

        For the broker, a connection is over when either side has ended.
        """
        if not self._is_end_recorded:
            self._is_end_recorded = True
            self.is_captured = False
            self._server.capture.add_record(self.number, kind)

    def _close(self) -> None:
        self._is_open = False
        self._record_disconnect(CUT)
        for direction in (self._upstream, self._downstream):
            self._unregister_socket(direction)
            direction.source.close()
        self._server.remove_connection(self.number)


class RelayServer:
    """Accepts the clients' connections and runs the board's commands."""

    def __init__(
        self, control: socket.socket, capture: socket.socket, max_connections: int
    ) -> None:
        self.selector = DefaultSelector()
        self.capture = CaptureBuffer(capture)
        self._max_connections = max_connections  # Further clients wait in the listen backlog.
        self._connections: dict[int, Connection] = {}
        self._last_number = 0
        # listening socket -> (socket family, address) of the broker
        self._targets: dict[socket.socket, tuple[int, tuple]] = {}
        self._registered: set[socket.socket] = set()  # The control socket and the listeners.
        self._control = control
        self._partial_command = b""
        self._commands: dict[str, Callable] = {
            "listen": self._listen,
            "release": self._stop_listening,
            "cut": self._cut_connection,
            "open_connections": lambda: len(self._connections),
            "free_slots": lambda: self._max_connections - len(self._connections),
        }
        self._register_socket(control, self._read_and_run_commands)

    def run(self) -> None:
        """Serve until the board has exited and the last connection has closed."""
        wait_s = None
        while self._control in self._registered or self._connections:
            for key, events in self.selector.select(wait_s):
                key.data(events)
            wait_s = self.capture.send_backlog()

    def remove_connection(self, number: int) -> None:
        del self._connections[number]
        self._pause_or_resume_accepting()

    def _register_socket(self, sock: socket.socket, on_readable: Callable[[int], None]) -> None:
        if sock not in self._registered:
            self.selector.register(sock, EVENT_READ, on_readable)
            self._registered.add(sock)

    def _unregister_socket(self, sock: socket.socket) -> None:
        if sock in self._registered:
            self.selector.unregister(sock)
            self._registered.discard(sock)

    def _pause_or_resume_accepting(self) -> None:
        """Accept clients only while the number of connections is below the limit."""
        for listener in self._targets:
            if len(self._connections) < self._max_connections:
                self._register_socket(listener, partial(self._accept_client, listener))
            else:
                self._unregister_socket(listener)

    def _accept_client(self, listener: socket.socket, _events: int) -> None:
        if listener not in self._targets:  # It was released after select() had returned.
            return
        with suppress(OSError):  # The client has already gone, or no file descriptor is left.
            client, _address = listener.accept()
            family, target = self._targets[listener]
            broker = socket.socket(family)
            for sock in (client, broker):
                sock.setblocking(False)
                sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            is_refused = broker.connect_ex(target) not in CONNECT_OK_CODES
            self._last_number += 1
            connection = Connection(self, self._last_number, client, broker)
            self._connections[connection.number] = connection
            if is_refused:
                connection.reset()
            self._pause_or_resume_accepting()

    # ------------------------------------------------------------ commands; see relay.Relay

    def _read_and_run_commands(self, _events: int) -> None:
        """Run the commands that have arrived. Each command and each reply is one line of JSON."""
        try:
            received = self._control.recv(CHUNK_BYTES)
        except OSError:
            received = b""
        if not received:
            self._on_board_exit()
        *lines, self._partial_command = (self._partial_command + received).split(b"\n")
        for line in lines:
            name, *arguments = json.loads(line)
            try:
                reply = {"result": self._commands[name](*arguments)}
            except OSError as error:
                reply = {"errno": error.errno, "error": error.strerror}
            self._control.sendall(json.dumps(reply).encode() + b"\n")

    def _on_board_exit(self) -> None:
        self._stop_listening()
        self.capture.close()
        self._unregister_socket(self._control)

    def _listen(self, host: str, port: int, family: int, target: list) -> int:
        self._stop_listening(host)
        listener = socket.create_server((host, port), backlog=self._max_connections)
        listener.setblocking(False)
        self._targets[listener] = family, tuple(target)
        self._pause_or_resume_accepting()
        return listener.getsockname()[1]

    def _stop_listening(self, host: str = "") -> None:
        """Close the listener on this address, or by default all listeners."""
        for listener in list(self._targets):
            if host in ("", listener.getsockname()[0]):
                self._unregister_socket(listener)
                listener.close()
                del self._targets[listener]

    def _cut_connection(self, number: int) -> None:
        if number in self._connections:
            self._connections[number].reset()


def reserve_connection_capacity(wanted: int) -> int:
    """Raise the limit on open files for `wanted` connections, and return how many of them fit.

    On macOS the soft limit is only 256 files."""
    if sys.platform == "win32":
        return wanted
    import resource

    needed = 2 * wanted + RESERVED_FILES
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft == resource.RLIM_INFINITY or soft >= needed:
        return wanted
    soft = needed if hard == resource.RLIM_INFINITY else min(needed, hard)
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
    return (soft - RESERVED_FILES) // 2


def main() -> None:
    port, secret, max_connections = sys.stdin.readline().split()
    control = socket.create_connection(("127.0.0.1", int(port)))
    capture = socket.create_connection(("127.0.0.1", int(port)))
    for sock in (control, capture):
        sock.sendall(secret.encode())
    capture.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SEND_BUFFER_BYTES)
    capture.setblocking(False)
    RelayServer(control, capture, reserve_connection_capacity(int(max_connections))).run()


if __name__ == "__main__":
    main()
