"""The process that stands between the programs and the broker.

It forwards their bytes, and then sends copies of them to the board, which reads them (frames.py).
relay.py starts it as a file of its own, so it imports nothing of the kit.

What passes is never changed and never waits for the board. While one side does not take its bytes,
nothing more is read from the other; the end of a side arrives after its last byte. When the board
is gone, no more connections are accepted, and the process ends with the last that is open.

Its memory is bounded: by CHUNK for each direction that is not taken, by LONGEST_FRAME for each that
is read, and by TOO_MANY_COPIES.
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

CHUNK = 256 * 1024
# Forty students with three consumers each have 240. select() of Windows watches 512 sockets.
MAX_CONNECTIONS = 250 if os.name == "nt" else 500
OWN_FILES = 20  # that are open besides; a connection has two
RESET_AFTER_S = 1  # if a side goes on sending to one that is gone; until then it may read the rest
CONNECTING = {0, errno.EINPROGRESS, errno.EWOULDBLOCK}
RESET_AT_CLOSE = struct.pack("hh" if os.name == "nt" else "ii", 1, 0)

GREETING = b"AMQP\x00\x00\x09\x01"  # what a program sends first
FRAME = struct.Struct(">BHI")  # kind, channel, length; the payload and FRAME_END follow
METHOD, HEADER, BODY = 1, 2, 3
FRAME_END = 0xCE
LONGEST_FRAME = 1024 * 1024  # the broker's own limit is 128 KiB unless it is told otherwise
BODY_BYTES = 16 * 1024  # of a body frame that are copied

COPY = struct.Struct(">IBdI")  # connection, what, time.time(), length of the frames that follow
# ENDED: the program did it; CUT: it had no part in it.
FROM_PROGRAM, FROM_BROKER, ENDED, CUT, UNREADABLE, BRIEF, WHOLE = range(7)
MANY_COPIES = 1024 * 1024  # bytes that the board has not taken: from then on, only methods
TOO_MANY_COPIES = 16 * MANY_COPIES  # from then on, a connection is read no further
SEND_S = 0.005  # the board wakes up no more often
SEND_BUFFER = 128 * 1024  # bytes that count as taken
TICK_S = 0.1
CALM_S = 0.5  # publishers pause for a tenth of a second, and go on as before
CALM = 500 * 1024  # bytes that pass in CALM_S: with fewer, whole messages are copied again

_received = memoryview(bytearray(CHUNK))


class Unreadable(Exception):
    """What passes is not AMQP 0-9-1, or too much of it is not yet read."""


class Frames:
    """Finds the frames in one direction. greeting: what comes before them."""

    def __init__(self, greeting: bytes) -> None:
        self._greeting = greeting
        self._rest = b""  # a frame that has not arrived whole

    def take(self, chunk: bytes, brief: bool) -> bytes:
        """Copies of the frames that are complete now; brief: of methods alone."""
        data = self._rest + chunk
        at = len(self._greeting)
        if data[:at] != self._greeting[: len(data)]:
            raise Unreadable
        if len(data) < at:
            self._rest = data
            return b""
        self._greeting = b""
        copied, start = [], at  # data[start:at] is copied as it is
        size, around, unpack = len(data), FRAME.size + 1, FRAME.unpack_from  # this loop is long
        while at + around <= size:
            kind, _, length = unpack(data, at)
            if length > LONGEST_FRAME:
                raise Unreadable
            end = at + length + around
            if end > size:
                break
            if data[end - 1] != FRAME_END:
                raise Unreadable
            if kind != METHOD and (brief or length > BODY_BYTES):
                cut = 0 if brief else copied_size(kind, length)
                if start < at + cut:
                    copied.append(data[start : at + cut])
                start = end
            at = end
        copied.append(data[start:at])
        self._rest = data[at:]
        return b"".join(copied)


def copied_size(kind: int, length: int) -> int:
    """The size of a frame's copy, which has one byte after the payload."""
    return FRAME.size + (min(length, BODY_BYTES) if kind == BODY else length) + 1


class Copies:
    """What the board is to read, and has not taken yet."""

    def __init__(self, board: socket.socket) -> None:
        self._board: socket.socket | None = board
        self._unsent = bytearray()
        self._sent_at = 0.0
        self._brief = False
        self._passed, self._since = 0, 0.0  # while brief: bytes since then

    def add(self, connection: int, what: int, frames: bytes = b"") -> None:
        if self._board:
            self._unsent += COPY.pack(connection, what, time.time(), len(frames))
            self._unsent += frames

    def read(self, way: "Way", chunk: bytes) -> None:
        """Copy what has just passed."""
        if not self._board or way.pair.unread:
            return
        self._passed += len(chunk)
        try:
            frames = way.frames.take(chunk, self._brief)
            if len(self._unsent) > TOO_MANY_COPIES:
                raise Unreadable
        except Unreadable:
            way.pair.unread = True
            self.add(way.pair.number, UNREADABLE)
            return
        if frames:
            self.add(way.pair.number, way.what, frames)

    def send(self) -> float | None:
        """Send what the board takes now, in SEND_S only once. Return when to call it again."""
        wait_s = self._sent_at + SEND_S - time.monotonic()
        if self._board and self._unsent and wait_s <= 0:
            self._sent_at, wait_s = time.monotonic(), SEND_S
            try:
                del self._unsent[: self._board.send(self._unsent)]
            except BlockingIOError:
                pass
            except OSError:
                self.close()
        self._choose()
        if self._unsent:
            return max(0, wait_s)
        return TICK_S if self._brief else None

    def _choose(self) -> None:
        """Copy briefly when the board falls behind, and whole messages once it would keep up."""
        if self._brief and time.monotonic() - self._since > CALM_S:
            if self._passed < CALM and not self._unsent:
                self._brief = False
                self.add(0, WHOLE)
            self._passed, self._since = 0, time.monotonic()
        elif not self._brief and len(self._unsent) > MANY_COPIES:
            self._brief = True
            self.add(0, BRIEF)
            self._passed, self._since = 0, time.monotonic()

    def close(self) -> None:
        """The board is gone."""
        self._board, self._brief = None, False
        self._unsent.clear()


class Way:
    """One direction of a connection."""

    def __init__(
        self,
        pair: "Pair",
        what: int,
        source: socket.socket,
        sink: socket.socket,
        greeting: bytes = b"",
    ) -> None:
        self.pair, self.what, self.source, self.sink = pair, what, source, sink
        self.frames = Frames(greeting)
        self.waiting = b""  # what the sink has not taken; until then, nothing more is read
        self.ended = False  # the source sends nothing more
        self.done = False  # and the sink has been told
        self.lost_at = 0.0  # since then the sink is gone, and what comes for it is lost
        self.watched = 0  # what the selector waits for at the source

    def send(self, data: bytes | memoryview) -> None:
        """Pass it on, and keep what the sink does not take now."""
        sent = len(data)
        if not self.lost_at:
            try:
                sent = self.sink.send(data)
            except BlockingIOError:
                sent = 0
            except OSError:
                self.lost_at = time.monotonic()
        self.waiting = bytes(data[sent:])


class Pair:
    """A connection: the program's socket, and the one to the broker."""

    def __init__(
        self, relay: "Relay", number: int, program: socket.socket, broker: socket.socket
    ) -> None:
        self.number = number
        self.unread = False  # nothing more is copied
        self._relay = relay
        self._up = Way(self, FROM_PROGRAM, program, broker, GREETING)
        self._down = Way(self, FROM_BROKER, broker, program)
        self._is_open, self._end_told = True, False
        relay.selector.register(broker, EVENT_WRITE, self._connected)
        self._down.watched = EVENT_WRITE  # until the broker has accepted, or refused

    def _connected(self, _: int) -> None:
        if self._is_open and self._down.source.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            self.reset()
        elif self._is_open:
            self._watch()

    def reset(self) -> None:
        """End it with a RST to both sides."""
        for way in (self._up, self._down):
            with suppress(OSError):
                way.source.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET_AT_CLOSE)
        self._close()

    def _ready(self, way: Way, back: Way, events: int) -> None:
        """way.source takes bytes again, or has some."""
        if events & EVENT_WRITE and self._is_open:
            self._flush(back, way)
        if events & EVENT_READ and self._is_open and not way.ended and not way.waiting:
            self._read(way, back)

    def _read(self, way: Way, back: Way) -> None:
        try:
            size = way.source.recv_into(_received)
        except BlockingIOError:
            return
        except OSError:  # a RST
            size = 0
        if not size:
            way.ended = True
            self._tell_end(ENDED if way is self._up else CUT)
            self._flush(way, back)
        elif not way.lost_at:
            way.send(_received[:size])
            self._relay.copies.read(way, _received[:size].tobytes())
            if way.waiting:
                self._watch()
        elif back.done and time.monotonic() - way.lost_at > RESET_AFTER_S:
            self.reset()

    def _flush(self, way: Way, back: Way) -> None:
        """Send what waits, and behind it the end of the source."""
        if way.waiting:
            way.send(way.waiting)
        if way.ended and not way.waiting and not way.done:
            way.done = True
            with suppress(OSError):
                way.sink.shutdown(socket.SHUT_WR)
        if way.done and back.done:
            self._close()
        else:
            self._watch()

    def _watch(self) -> None:
        """Let the selector wait for what can be done next."""
        for way, back in ((self._up, self._down), (self._down, self._up)):
            events = (EVENT_READ if not way.ended and not way.waiting else 0) | (
                EVENT_WRITE if back.waiting else 0
            )
            if events != way.watched:
                self._unwatch(way)
                if events:
                    self._relay.selector.register(
                        way.source, events, partial(self._ready, way, back)
                    )
                way.watched = events

    def _unwatch(self, way: Way) -> None:
        if way.watched:
            self._relay.selector.unregister(way.source)
            way.watched = 0

    def _tell_end(self, what: int) -> None:
        """For the broker, a connection has ended when either side has."""
        if not self._end_told:
            self._end_told = self.unread = True
            self._relay.copies.add(self.number, what)

    def _close(self) -> None:
        self._is_open = False
        self._tell_end(CUT)
        for way in (self._up, self._down):
            self._unwatch(way)
            way.source.close()
        self._relay.forget(self.number)


class Relay:
    """Accepts the programs' connections, and does what the board asks for."""

    def __init__(self, board: socket.socket, copies: socket.socket, most: int) -> None:
        self.selector = DefaultSelector()
        self._most = most  # connections; who comes later waits for a place
        self.copies = Copies(copies)
        self._pairs: dict[int, Pair] = {}
        self._last = 0  # number of a connection
        self._targets: dict[socket.socket, tuple[int, tuple]] = {}  # by the socket that listens
        self._watched: set[socket.socket] = set()
        self._board = board
        self._request = b""  # as much as has arrived of it
        self._answers: dict[str, Callable] = {
            "listen": self._listen,
            "release": self._release,
            "aim": self._aim,
            "cut": self._cut,
            "count": lambda: len(self._pairs),
            "room": lambda: self._most - len(self._pairs),
        }
        self._watch(board, EVENT_READ, self._answer)

    def run(self) -> None:
        """Until the board is gone and no connection is left."""
        wait_s = None
        while self._board in self._watched or self._pairs:
            for key, events in self.selector.select(wait_s):
                key.data(events)
            wait_s = self.copies.send()

    def forget(self, number: int) -> None:
        """This connection is closed."""
        del self._pairs[number]
        self._watch_listeners()

    def _watch(self, watched: socket.socket, events: int, then: Callable[[int], None]) -> None:
        if events and watched not in self._watched:
            self.selector.register(watched, events, then)
            self._watched.add(watched)
        elif not events and watched in self._watched:
            self.selector.unregister(watched)
            self._watched.discard(watched)

    def _watch_listeners(self) -> None:
        has_room = len(self._pairs) < self._most
        for listener in self._targets:
            self._watch(listener, EVENT_READ if has_room else 0, partial(self._accept, listener))

    def _accept(self, listener: socket.socket, _: int) -> None:
        if listener not in self._targets:  # it was released just now
            return
        with suppress(OSError):  # the program has gone again, or this machine has no file left
            program, _address = listener.accept()
            family, target = self._targets[listener]
            broker = socket.socket(family)
            for end in (program, broker):
                end.setblocking(False)
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            is_refused = broker.connect_ex(target) not in CONNECTING
            self._last += 1
            pair = self._pairs[self._last] = Pair(self, self._last, program, broker)
            if is_refused:
                pair.reset()
            self._watch_listeners()

    # ------------------------------------------------------------ what the board asks for

    def _answer(self, _: int) -> None:
        """Answer each line of JSON with another."""
        try:
            received = self._board.recv(CHUNK)
        except OSError:
            received = b""
        if not received:
            self._leave_board()
        *requests, self._request = (self._request + received).split(b"\n")
        for request in requests:
            name, *arguments = json.loads(request)
            try:
                answer = {"is": self._answers[name](*arguments)}
            except OSError as error:
                answer = {"errno": error.errno, "error": error.strerror}
            self._board.sendall(json.dumps(answer).encode() + b"\n")

    def _leave_board(self) -> None:
        """It is gone."""
        self._release()
        self.copies.close()
        self._watch(self._board, 0, self._answer)

    def _listen(self, host: str, port: int, family: int, target: list) -> int:
        self._release(host)
        listener = socket.create_server((host, port), backlog=self._most)
        listener.setblocking(False)
        self._targets[listener] = family, tuple(target)
        self._watch_listeners()
        return listener.getsockname()[1]

    def _release(self, host: str = "") -> None:
        """Without a host, all of them."""
        for listener in list(self._targets):
            if host in ("", listener.getsockname()[0]):
                self._watch(listener, 0, partial(self._accept, listener))
                listener.close()
                del self._targets[listener]

    def _aim(self, family: int, target: list) -> None:
        self._targets = dict.fromkeys(self._targets, (family, tuple(target)))

    def _cut(self, number: int) -> None:
        if number in self._pairs:
            self._pairs[number].reset()


def fitting(most: int) -> int:
    """How many connections this process may have, at most so many. macOS gives a process 256 files,
    and more if it asks."""
    if sys.platform == "win32":
        return most
    import resource

    wanted = 2 * most + OWN_FILES
    files, allowed = resource.getrlimit(resource.RLIMIT_NOFILE)
    if files != resource.RLIM_INFINITY and files < wanted:
        files = wanted if allowed == resource.RLIM_INFINITY else min(wanted, allowed)
        resource.setrlimit(resource.RLIMIT_NOFILE, (files, allowed))
        most = (files - OWN_FILES) // 2
    return most


def main() -> None:
    port, secret, most = sys.stdin.readline().split()
    board, copies = (socket.create_connection(("127.0.0.1", int(port))) for _ in range(2))
    for end in (board, copies):
        end.sendall(secret.encode())
    copies.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SEND_BUFFER)
    copies.setblocking(False)
    Relay(board, copies, fitting(int(most))).run()


if __name__ == "__main__":
    main()
