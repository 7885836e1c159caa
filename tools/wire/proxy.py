"""The TCP proxy between a graded program and the broker.

It decodes the frames that it forwards, so the judge knows which messages were acknowledged. It can
also stop the traffic at a chosen frame. For example, `catch("ack")` holds the next ack, so the
judge can kill the program between its commit and its ack, however fast the program is.

Traffic that is not AMQP 0-9-1 is forwarded without being decoded.
"""

import socket
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from pika.frame import decode_frame
from pika.spec import Basic, Channel, Connection

from terminal.urls import BrokerUrl
from tools.system.wait import wait_until
from tools.wire.channels import EventEmitter
from tools.wire.decoder import ConnectionDecoder
from tools.wire.events import ChannelClosed, Delivered, Settled, WireEvent
from tools.wire.relay_process import (
    FRAME_END,
    FRAME_HEADER,
    FRAME_OVERHEAD,
    METHOD,
    PROTOCOL_HEADER,
    captured_frame_size,
)
from tools.wire.sockets import CHUNK_BYTES, Listener, close_sockets, connect_upstream, reset_sockets

# How long the broker's side stays open after the client has closed its own. A quorum queue drops
# acks that are sent right before the close (docs/facts.md, broker 26).
LINGER_S = 0.3
JOIN_TIMEOUT_S = 1
PLACEHOLDER_PASSWORD = "la-pone-el-juez"

# Class id and method id, as the first four bytes of a method frame's payload.
PUBLISH = Basic.Publish.INDEX.to_bytes(4, "big")
DELIVER = Basic.Deliver.INDEX.to_bytes(4, "big")
ACK = Basic.Ack.INDEX.to_bytes(4, "big")
CLOSE_METHODS = {method.INDEX.to_bytes(4, "big") for method in (Channel.Close, Connection.Close)}
LOGIN_METHODS = {each.INDEX.to_bytes(4, "big") for each in (Connection.StartOk, Connection.Open)}

# Actions that `on_message` receives, besides the client's "ack", "nack" and "reject".
FIRST_DELIVERY = "first"
REDELIVERY = "again"
ACK_LOST = "cut"  # The connection was cut before the ack was forwarded.


@dataclass
class Breakpoint:
    """A frame at which the proxy stops the traffic. See AmqpProxy.catch()."""

    kind: str
    skip: int
    then: Callable[[], None] | None
    bodies: list[bytes] = field(default_factory=list)  # The messages that the caught ack covers.
    caught: threading.Event = field(default_factory=threading.Event)
    released: threading.Event = field(default_factory=threading.Event)


class ProxiedConnection:
    """The two sockets of one connection, and the decoder of its frames."""

    def __init__(self, client: socket.socket, broker: socket.socket, number: int) -> None:
        self.client = client
        self.broker = broker
        self.number = number  # From 1, in the order in which the proxy accepted them.
        self.is_unreadable = False  # The traffic is not AMQP 0-9-1.
        self.is_cut = False
        self.unacked: dict[tuple[int, int], bytes] = {}  # (channel, delivery tag) -> body
        self._events: list[WireEvent] = []
        self._emitter = EventEmitter(self._events.append)
        self._decoder = ConnectionDecoder(self._emitter, number)
        self._lock = threading.Lock()  # Each direction has its own thread.

    def split_frames(self, buffer: bytearray) -> Iterator[bytes]:
        """Remove the complete frames from the buffer and yield them.

        Once the connection is unreadable, yield whatever the buffer holds."""
        while buffer:
            size = len(buffer)
            if not self.is_unreadable:
                if len(buffer) < len(PROTOCOL_HEADER):
                    return
                if buffer.startswith(b"AMQP"):
                    size = len(PROTOCOL_HEADER)
                    self.is_unreadable = not buffer.startswith(PROTOCOL_HEADER)
                else:
                    _, _, length = FRAME_HEADER.unpack_from(buffer)
                    size = length + FRAME_OVERHEAD
                    if size > len(buffer):
                        return
                    self.is_unreadable = buffer[size - 1] != FRAME_END
            frame = bytes(buffer[:size])
            del buffer[:size]
            yield frame

    def method_id(self, frame: bytes) -> bytes:
        """Return the class id and method id of a method frame, or b"" for any other frame."""
        if self.is_unreadable or frame[0] != METHOD:
            return b""
        return frame[7:11]

    def decode_frame(
        self, from_client: bool, frame: bytes
    ) -> tuple[list[WireEvent], list[tuple[str, bytes]]]:
        """Return the frame's events, and an (action, body) pair for each message they affect."""
        if self.is_unreadable or frame.startswith(b"AMQP"):
            return [], []
        with self._lock:
            self._emitter.at = time.time()
            size = captured_frame_size(frame[0], len(frame) - FRAME_OVERHEAD)
            self._decoder.decode(from_client, frame[:size])
            events = self._drain_events()
            return events, [action for event in events for action in self._track_deliveries(event)]

    def finish_decoding(self) -> list[WireEvent]:
        """Close the decoder, and return its last events.

        Call this just before the sockets are closed.
        """
        with self._lock:
            self._emitter.at = time.time()
            self._decoder.close("cut" if self.is_cut else "killed")
            return self._drain_events()

    def _drain_events(self) -> list[WireEvent]:
        events = self._events.copy()
        self._events.clear()
        return events

    def _track_deliveries(self, event: WireEvent) -> Iterator[tuple[str, bytes]]:
        """Update `unacked`, and yield an (action, body) pair for each message of the event."""
        match event:
            case Delivered():
                if event.manual_ack:
                    self.unacked[event.channel, event.delivery_tag] = event.message.body
                yield REDELIVERY if event.redelivered else FIRST_DELIVERY, event.message.body
            case Settled():
                for delivery_tag in event.delivery_tags:
                    yield event.verb, self.unacked.pop((event.channel, delivery_tag))
            case ChannelClosed():
                for channel, delivery_tag in list(self.unacked):
                    if channel == event.channel:
                        del self.unacked[channel, delivery_tag]


class AmqpProxy:
    """Listens on 127.0.0.1 and forwards every connection to `target`.

    The callbacks run in the threads that forward the frames:

    - on_message(action, body, time.monotonic()) is called when a message is delivered or settled.
      The action is FIRST_DELIVERY, REDELIVERY, "ack", "nack", "reject" or ACK_LOST.
    - on_event(event) is called just before the frame that completes the event is forwarded.

    A subclass may change the names in the frames. It then closes unreadable connections, because
    it cannot rename there.
    """

    def __init__(
        self,
        target: tuple[str, int],
        on_message: Callable[[str, bytes, float], None],
        on_event: Callable[[WireEvent], None],
    ) -> None:
        self._target = target
        self._on_message = on_message
        self._on_event = on_event
        self.saw_unreadable = False  # Some connection was not AMQP 0-9-1.
        self.published = 0  # Number of messages that were forwarded to the broker.
        self.accepted = 0  # Number of connections so far.
        self.refusal = ""  # The broker's reply text when it last closed a channel or a connection.
        self._login: BrokerUrl | None = None
        self._connections: set[ProxiedConnection] = set()
        self._breakpoint: Breakpoint | None = None
        self._listener = Listener(self._serve_client)
        self.port = self._listener.port

    @property
    def unacked_count(self) -> int:
        """The number of deliveries that the client has not settled."""
        return sum(len(connection.unacked) for connection in list(self._connections))

    def log_in_for_clients(self, url: str) -> str:
        """Replace each client's login and vhost with those of this URL.

        Return the URL for the clients. Its password opens nothing, so they may print it."""
        self._login = BrokerUrl(url)
        return self._login.with_login(self._login.user, PLACEHOLDER_PASSWORD)

    def catch(self, kind: str, skip: int = 0, then: Callable[[], None] | None = None) -> Breakpoint:
        """Hold a frame, and the traffic behind it, until release() or cut_connections() is called.

        `kind` is "ack" or "publish" for a frame of the client, and "deliver" or "confirm" for a
        frame of the broker. The first `skip` frames of that kind pass. If `then` is given, it is
        called at the frame, and the frame is forwarded as soon as it returns.

        The new breakpoint replaces and releases the previous one."""
        previous, self._breakpoint = self._breakpoint, Breakpoint(kind, skip, then)
        if previous:
            previous.released.set()
        return self._breakpoint

    def release(self) -> None:
        """Remove the breakpoint, and forward the frame that it holds, if any."""
        current, self._breakpoint = self._breakpoint, None
        if current:
            current.released.set()

    def cut_connections(self) -> None:
        """End every connection with a TCP reset. A frame that a breakpoint holds is lost."""
        for connection in list(self._connections):
            self._cut_connection(connection)
        self.release()

    def wait_then_cut_connections(self, last_number: int, timeout_s: float) -> None:
        """Wait for the connections up to this number to close, and cut those that do not."""

        def remaining_connections() -> list[ProxiedConnection]:
            return [
                connection
                for connection in list(self._connections)
                if connection.number <= last_number
            ]

        wait_until(lambda: not remaining_connections(), timeout_s)
        for connection in remaining_connections():
            self._cut_connection(connection)

    def close(self) -> None:
        """Stop listening and cut every connection."""
        self._listener.close()
        self.cut_connections()
        self._listener.join(JOIN_TIMEOUT_S)

    # ------------------------------------------------------------ renaming

    @property
    def rewrites_names(self) -> bool:
        """Whether the proxy changes the names in the frames that it forwards."""
        return False

    def rewrite_for_broker(self, frame: bytes) -> bytes:
        """Return a frame of the client as the broker gets it. Subclasses may override this."""
        return frame

    def rewrite_for_client(self, frame: bytes) -> bytes:
        """Return a frame of the broker as the client gets it. Subclasses may override this."""
        return frame

    # ------------------------------------------------------------ forwarding

    def _serve_client(self, client: socket.socket) -> None:
        self.accepted += 1
        broker = connect_upstream(client, self._target)
        if not broker:
            return
        connection = ProxiedConnection(client, broker, self.accepted)
        self._connections.add(connection)
        for source, sink in (client, broker), (broker, client):
            threading.Thread(
                target=self._forward_frames, args=(connection, source, sink), daemon=True
            ).start()

    def _forward_frames(
        self, connection: ProxiedConnection, source: socket.socket, sink: socket.socket
    ) -> None:
        """Forward frames from `source` to `sink` until the stream ends, and then close both."""
        from_client = source is connection.client
        buffer = bytearray()
        with suppress(OSError):
            while chunk := source.recv(CHUNK_BYTES):
                buffer += chunk
                for frame in connection.split_frames(buffer):
                    if connection.is_unreadable:
                        self.saw_unreadable = True
                        if self.rewrites_names:
                            self._close_connection(connection)
                            return
                    if from_client:
                        events = self._inspect_client_frame(connection, frame)
                    else:
                        frame = self.rewrite_for_client(frame)
                        events = self._inspect_broker_frame(connection, frame)
                    if connection.is_cut:
                        return
                    for event in events:
                        self._on_event(event)
                    if from_client:
                        frame = self.rewrite_for_broker(self._with_login(connection, frame))
                    sink.sendall(frame)
        if from_client:
            time.sleep(LINGER_S)
        self._close_connection(connection)

    def _with_login(self, connection: ProxiedConnection, frame: bytes) -> bytes:
        if not self._login or connection.method_id(frame) not in LOGIN_METHODS:
            return frame
        parsed: Any = decode_frame(frame)[1]
        if isinstance(parsed.method, Connection.Open):
            parsed.method.virtual_host = self._login.vhost
        else:
            parsed.method.mechanism = "PLAIN"
            parsed.method.response = f"\0{self._login.user}\0{self._login.password}"
        return parsed.marshal()

    def _cut_connection(self, connection: ProxiedConnection) -> None:
        connection.is_cut = True
        self._close_connection(connection, reset=True)

    def _close_connection(self, connection: ProxiedConnection, reset: bool = False) -> None:
        self._connections.discard(connection)
        for event in connection.finish_decoding():
            self._on_event(event)
        if reset:
            reset_sockets(connection.client, connection.broker)
        else:
            close_sockets(connection.client, connection.broker)

    def _inspect_client_frame(self, connection: ProxiedConnection, frame: bytes) -> list[WireEvent]:
        """Decode the frame, wait if it is at a breakpoint, and return its events."""
        method = connection.method_id(frame)
        if method == PUBLISH:
            self._wait_at_breakpoint(self._match_breakpoint("publish"))
            if not connection.is_cut:
                self.published += 1
        received_at = time.monotonic()
        matched = self._match_breakpoint("ack") if method == ACK else None
        events, actions = connection.decode_frame(True, frame)
        for action, body in actions:
            self._on_message(action, body, received_at)
        bodies = [body for _, body in actions]
        self._wait_at_breakpoint(matched, bodies)
        if connection.is_cut:
            for body in bodies:
                self._on_message(ACK_LOST, body, time.monotonic())
        return events

    def _inspect_broker_frame(self, connection: ProxiedConnection, frame: bytes) -> list[WireEvent]:
        """Wait if the frame is at a breakpoint, decode it, and return its events."""
        method = connection.method_id(frame)
        if method in CLOSE_METHODS:
            self.refusal = _parse_reply_text(frame)
        elif method == ACK:
            self._wait_at_breakpoint(self._match_breakpoint("confirm"))
        elif method == DELIVER:
            self._wait_at_breakpoint(self._match_breakpoint("deliver"))
        events, actions = connection.decode_frame(False, frame)
        for action, body in actions:
            self._on_message(action, body, time.monotonic())
        return events

    def _match_breakpoint(self, kind: str) -> Breakpoint | None:
        """Return the breakpoint if it waits for this frame, after calling its `then`."""
        current = self._breakpoint
        if not current or current.kind != kind or current.caught.is_set():
            return None
        if current.skip:
            current.skip -= 1
            return None
        if current.then:
            # Call it before the frame is decoded, because the program keeps running meanwhile.
            current.then()
            self._breakpoint = None
        return current

    def _wait_at_breakpoint(
        self, matched: Breakpoint | None, bodies: list[bytes] | None = None
    ) -> None:
        """Mark a breakpoint as caught. Unless it has a `then`, wait until it is released."""
        if matched:
            matched.bodies = bodies or []
            matched.caught.set()
            if not matched.then:
                matched.released.wait()


def _parse_reply_text(close_frame: bytes) -> str:
    """Return the reply text of a close method: a short string after the two-byte reply code."""
    length = close_frame[13]
    return close_frame[14 : 14 + length].decode(errors="replace")
