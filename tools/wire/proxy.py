"""The TCP proxy between the graded program and the judge's node.

It reads the AMQP frames that pass as the board does, so the judge knows what is acked, and it can
stop the traffic at one frame: `catch("ack")` holds the next ack, so that the program dies between
commit and ack however fast it is. Bytes that are no AMQP 0-9-1 pass unread.
"""

import socket
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field, replace

from pika.spec import Basic, Channel, Connection

from tools.wire.channels import Report
from tools.wire.decoder import ConnectionDecoder
from tools.wire.events import ChannelClosed, Closed, Delivered, Settled, WireEvent
from tools.wire.relay_process import BODY, GREETING, METHOD, RESET_AT_CLOSE, copied_size

CHUNK = 65536
LINGER_S = 0.3  # a quorum queue drops acks sent right before the close (docs/facts.md, broker 26)
PUBLISH, DELIVER, ACK = (
    method.INDEX.to_bytes(4, "big") for method in (Basic.Publish, Basic.Deliver, Basic.Ack)
)
CLOSES = {method.INDEX.to_bytes(4, "big") for method in (Channel.Close, Connection.Close)}


@dataclass
class Breakpoint:
    """Where the traffic stops. kind: "ack" or "publish" of the program, "deliver" or "confirm" of
    the broker. bodies: of the messages that the caught ack answers for."""

    kind: str
    skip: int
    then: Callable[[], None] | None
    bodies: list[bytes] = field(default_factory=list)
    caught: threading.Event = field(default_factory=threading.Event)
    released: threading.Event = field(default_factory=threading.Event)


class Pair:
    """The two sockets of a connection, and what is said on it. plain: no AMQP 0-9-1. unacked: the
    bodies of what the program holds, by channel and delivery tag."""

    def __init__(self, program: socket.socket, broker: socket.socket, number: int) -> None:
        self.program, self.broker = program, broker
        self.plain = self.cut = False
        self.unacked: dict[tuple[int, int], bytes] = {}
        self._moves: list[WireEvent] = []
        self._report = Report(self._moves.append)
        self._dialogue = ConnectionDecoder(self._report, number)
        self._reading = threading.Lock()  # each direction has a thread

    def read(
        self, from_program: bool, frame: bytes
    ) -> tuple[list[WireEvent], list[tuple[str, bytes]]]:
        """What has happened with this frame; and in the words of the wire, with which bodies."""
        if self.plain or frame.startswith(b"AMQP"):
            return [], []
        with self._reading:
            self._report.at = time.time()
            self._dialogue.read(from_program, frame[: copied_size(frame[0], len(frame) - 8)])
            moves = self._take_moves()
            return moves, [word for move in moves for word in self._words(move)]

    def end(self) -> list[WireEvent]:
        """It is about to be closed."""
        with self._reading:
            self._report.at = time.time()
            self._dialogue.close()
            return [
                replace(move, how="cut") if self.cut and isinstance(move, Closed) else move
                for move in self._take_moves()
            ]

    def _take_moves(self) -> list[WireEvent]:
        moves = self._moves.copy()
        self._moves.clear()
        return moves

    def _words(self, move: WireEvent) -> Iterator[tuple[str, bytes]]:
        match move:
            case Delivered():
                if move.manual_ack:
                    self.unacked[move.channel, move.delivery_tag] = move.message.body
                yield "again" if move.redelivered else "first", move.message.body
            case Settled():
                for number in move.delivery_tags:
                    yield move.verb, self.unacked.pop((move.channel, number))
            case ChannelClosed():
                for key in [key for key in self.unacked if key[0] == move.channel]:
                    del self.unacked[key]


class Wire:
    """Listens on 127.0.0.1 and forwards to `target`. heard(word, body, moment) is told of
    each message: delivered for the "first" time, or "again"; its "ack", "nack" or "reject"; "cut":
    that ack gets lost. passes(move) is told what happens with each frame that goes on, just before
    it does. plain: it has seen a connection that it cannot read. published: how many messages of
    the program it has forwarded. accepted: how many connections there were.

    names: what the program calls something -> what the broker does, as long; with them, a
    connection that cannot be read is cut. asks(frame): is given each frame of the program before
    it goes on."""

    def __init__(
        self,
        target: tuple[str, int],
        heard: Callable[[str, bytes, float], None],
        passes: Callable[[WireEvent], None],
        names: dict[bytes, bytes] | None = None,
        asks: Callable[[bytes], None] = lambda _: None,
    ):
        self._target, self._heard, self._passes = target, heard, passes
        self._names, self._asks = names or {}, asks
        assert all(len(name) == len(other) for name, other in self._names.items())
        self.plain, self.published, self.accepted = False, 0, 0
        self.refusal = ""  # why the broker last closed a channel or a connection
        self._pairs: set[Pair] = set()
        self._trap: Breakpoint | None = None
        self._server = socket.create_server(("127.0.0.1", 0))
        self.port = self._server.getsockname()[1]
        self._acceptor = threading.Thread(target=self._accept, daemon=True)
        self._acceptor.start()

    @property
    def unacked(self) -> int:
        """How many messages the program holds."""
        return sum(len(pair.unacked) for pair in list(self._pairs))

    def catch(self, kind: str, skip: int = 0, then: Callable[[], None] | None = None) -> Breakpoint:
        """Stop the traffic at the frame of this kind after `skip` of them, until release() or
        cut(). then: called at once; the frame is forwarded afterwards. What an earlier trap holds
        passes, up to this one."""
        earlier, self._trap = self._trap, Breakpoint(kind, skip, then)
        if earlier:
            earlier.released.set()
        return self._trap

    def release(self) -> None:
        """Let what was held pass; a trap that caught nothing is removed."""
        trap, self._trap = self._trap, None
        if trap:
            trap.released.set()

    def cut(self) -> None:
        """End every connection with a RST; what was held gets lost."""
        for pair in list(self._pairs):
            pair.cut = True
            self._close(pair, reset=True)
        self.release()

    def close(self) -> None:
        with suppress(OSError):
            self._server.shutdown(socket.SHUT_RDWR)  # wakes the thread that accepts
        self._server.close()
        self.cut()
        self._acceptor.join(1)

    @property
    def renames(self) -> bool:
        return bool(self._names)

    def for_broker(self, frame: bytes) -> bytes:
        return _renamed(frame, self._names.items())

    def for_program(self, frame: bytes) -> bytes:
        return _renamed(frame, ((new, old) for old, new in self._names.items()))

    def _accept(self) -> None:
        while True:
            try:
                program, _ = self._server.accept()
            except OSError:
                return  # closed
            self.accepted += 1
            try:
                broker = socket.create_connection(self._target, 5)
            except OSError:
                program.close()
                continue
            pair = Pair(program, broker, self.accepted)
            for end in (program, broker):
                end.settimeout(None)
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._pairs.add(pair)
            for look, source, sink in (
                (self._from_program, program, broker),
                (self._from_broker, broker, program),
            ):
                threading.Thread(
                    target=self._pump, args=(pair, look, source, sink), daemon=True
                ).start()

    def _pump(self, pair: Pair, look: Callable, source: socket.socket, sink: socket.socket) -> None:
        """Forward the frames from source to sink, then close both."""
        buffer = bytearray()
        with suppress(OSError):
            while chunk := source.recv(CHUNK):
                buffer += chunk
                for frame in _frames(pair, buffer):
                    self.plain = self.plain or pair.plain
                    if pair.plain and self.renames:
                        return self._close(pair)
                    if source is pair.broker:
                        frame = self.for_program(frame)
                    moves = look(pair, frame)
                    if pair.cut:
                        return None
                    for move in moves:
                        self._passes(move)
                    if source is pair.program:
                        self._asks(frame)
                        frame = self.for_broker(frame)
                    sink.sendall(frame)
        if source is pair.program:
            time.sleep(LINGER_S)
        self._close(pair)

    def _close(self, pair: Pair, reset: bool = False) -> None:
        self._pairs.discard(pair)
        for move in pair.end():
            self._passes(move)
        for end in (pair.program, pair.broker):
            with suppress(OSError):
                if reset:
                    end.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET_AT_CLOSE)
                    end.shutdown(socket.SHUT_RD)  # wakes the thread that reads from the socket
                else:
                    end.shutdown(socket.SHUT_RDWR)
            end.close()

    def _from_program(self, pair: Pair, frame: bytes) -> list[WireEvent]:
        method = _method(pair, frame)
        if method == PUBLISH:
            self._hold(self._sprung("publish"))
            self.published += not pair.cut
        moment = time.monotonic()
        trap = self._sprung("ack") if method == ACK else None
        moves, words = pair.read(True, frame)
        for word, body in words:
            self._heard(word, body, moment)
        self._hold(trap, [body for _, body in words])
        for _, body in words if pair.cut else ():
            self._heard("cut", body, time.monotonic())
        return moves

    def _from_broker(self, pair: Pair, frame: bytes) -> list[WireEvent]:
        method = _method(pair, frame)
        if method in CLOSES:  # a code of two bytes, then a short string
            self.refusal = frame[14 : 14 + frame[13]].decode(errors="replace")
        if method in (ACK, DELIVER):
            self._hold(self._sprung("confirm" if method == ACK else "deliver"))
        moves, words = pair.read(False, frame)
        for word, body in words:
            self._heard(word, body, time.monotonic())
        return moves

    def _sprung(self, kind: str) -> Breakpoint | None:
        """The trap, if this frame is the one that it waits for."""
        trap = self._trap
        if not trap or trap.kind != kind or trap.caught.is_set():
            return None
        if trap.skip:
            trap.skip -= 1
            return None
        if trap.then:  # first of all: each millisecond is one in which the program goes on
            trap.then()
            self._trap = None
        return trap

    def _hold(self, trap: Breakpoint | None, bodies: list[bytes] | None = None) -> None:
        if trap:
            trap.bodies = bodies or []
            trap.caught.set()
            if not trap.then:
                trap.released.wait()


def _renamed(frame: bytes, names: Iterable[tuple[bytes, bytes]]) -> bytes:
    """A frame of a channel with other names in its method or its headers; a body stays."""
    if frame[:1] != b"A" and frame[0] != BODY and frame[1:3] != b"\0\0":
        for old, new in names:
            frame = frame.replace(old, new)
    return frame


def _frames(pair: Pair, buffer: bytearray) -> Iterator[bytes]:
    """Take the complete frames out of the buffer."""
    while buffer:
        size = len(buffer)
        if not pair.plain:
            if len(buffer) < len(GREETING):
                return
            size = (
                len(GREETING) if buffer[:4] == b"AMQP" else 8 + int.from_bytes(buffer[3:7], "big")
            )
            if size > len(buffer):
                return
            pair.plain = (
                bytes(buffer[:size]) != GREETING
                if buffer[:4] == b"AMQP"
                else buffer[size - 1] != 0xCE
            )
        frame = bytes(buffer[:size])
        del buffer[:size]
        yield frame


def _method(pair: Pair, frame: bytes) -> bytes:
    """Class and method; b"" for what is none."""
    return frame[7:11] if not pair.plain and frame[0] == METHOD else b""
