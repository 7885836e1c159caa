"""The board's side of the relay: it starts the process that forwards (relaying.py), tells it what
to do, and reads the copies of what passes (frames.py).

However much passes, the memory of the board is bounded, as that of the other process is: by
MAX_UNANSWERED for each channel (channels.py), by what is remembered of messages (copies.py,
messages.py) and by MAX_BYTES of the log (log.py).
"""

import hmac
import json
import os
import secrets
import socket
import subprocess
import sys
import threading
import time
import traceback
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from terminal.config import KitError
from tools.system.processes import own_group
from tools.wire import relay_process
from tools.wire.decoder import Reader
from tools.wire.events import WireEvent

START_S = 30  # on a busy machine
ANSWER_S = 10
POLL_S = 0.2
BUFFER = 64 * 1024  # bytes of copies that the relay takes for read, and that are not
# The programs and the broker need the machine. A reader that needs more than a tenth of it, for
# longer than a moment, pauses: copies pile up, and the relay makes them brief.
SHARE = 0.1 * (os.cpu_count() or 1)  # of one CPU
MOMENT_S = 0.5


class Relay:
    """Forwards the connections to a port of this machine to the broker. heard is called with each
    Move, in one thread and in order. If the process dies, every method but close raises OSError.
    most: connections at once."""

    def __init__(
        self, heard: Callable[[WireEvent], None], most: int = relay_process.MAX_CONNECTIONS
    ) -> None:
        self._heard = heard
        self._asking = threading.Lock()
        secret = secrets.token_hex()
        with socket.create_server(("127.0.0.1", 0)) as server:
            server.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BUFFER)
            self._process = subprocess.Popen(
                [sys.executable, "-I", relay_process.__file__],
                stdin=subprocess.PIPE,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                **own_group(outlives_terminal=True),
            )
            try:
                assert self._process.stdin is not None
                with self._process.stdin as stdin:
                    stdin.write(f"{server.getsockname()[1]} {secret} {most}\n".encode())
                self._orders = self._accept(server, secret)
                copies = self._accept(server, secret)
            except BaseException:
                self._process.kill()
                self._process.wait()
                raise
        self.pid = self._process.pid
        self._answers = self._orders.makefile("rb")
        self._reading = threading.Thread(target=self._read, args=[copies], daemon=True)
        self._reading.start()

    def _accept(self, server: socket.socket, secret: str) -> socket.socket:
        """The next connection of the process. Another program does not know the secret."""
        deadline = time.monotonic() + START_S
        server.settimeout(POLL_S)  # Ctrl-C ends no longer wait on Windows
        while time.monotonic() < deadline and self._process.poll() is None:
            with suppress(TimeoutError):
                connection, _ = server.accept()
                connection.settimeout(ANSWER_S)
                if hmac.compare_digest(_receive(connection, len(secret)), secret.encode()):
                    return connection
                connection.close()
        raise KitError(
            "No arrancó el proceso que reenvía las conexiones al broker: repite la orden."
        )

    def listen(self, port: int, target: tuple[str, int], host: str = "127.0.0.1") -> int:
        """Accept connections to host:port, 0 for any free one; return the port. The relay may
        listen at several hosts of this machine. target: host and port of the broker."""
        return self._ask("listen", host, port, *_address(target))

    def release(self, host: str = "") -> None:
        """Accept no more connections, there or at all. The open ones go on."""
        self._ask("release", host)

    def aim(self, target: tuple[str, int]) -> None:
        """Send new connections there."""
        self._ask("aim", *_address(target))

    def cut(self, connection: int) -> None:
        """End it with a RST to both sides, as when a cable is pulled."""
        self._ask("cut", connection)

    def open_connections(self) -> int:
        return self._ask("count")

    def notice(self) -> str:
        """One sentence if no more connections fit, else ""."""
        if self._ask("room"):
            return ""
        return (
            f"Por el tablero ya pasan {self.open_connections()} conexiones y no caben más:"
            " cierra programas que no uses, y entrarán los que esperan."
        )

    def close(self) -> None:
        """End the process, and with it what is still open."""
        self._process.kill()
        self._process.wait()
        if threading.current_thread() is not self._reading:
            self._reading.join(ANSWER_S)
        self._answers.close()
        self._orders.close()

    def _ask(self, *request: Any) -> Any:
        with self._asking:
            self._orders.sendall(json.dumps(request).encode() + b"\n")
            line = self._answers.readline()
        if not line:
            raise ConnectionError("the relay process has ended")
        answer = json.loads(line)
        if "error" in answer:
            raise OSError(answer["errno"], answer["error"])
        return answer["is"]

    def _read(self, copies: socket.socket) -> None:
        """Read copies until the process ends."""
        copies.settimeout(None)
        reader = Reader(self._tell)
        paid_at = 0.0  # when its share makes up for what it has used
        with copies, copies.makefile("rb", BUFFER) as stream, suppress(OSError):
            while len(header := stream.read(relay_process.COPY.size)) == relay_process.COPY.size:
                connection, what, at, length = relay_process.COPY.unpack(header)
                frames = stream.read(length)
                started = time.thread_time()
                reader.read(connection, what, at, frames)
                now = time.monotonic()
                paid_at = max(paid_at, now) + (time.thread_time() - started) / SHARE
                if paid_at > now + MOMENT_S:
                    time.sleep(paid_at - now - MOMENT_S)
        reader.close()

    def _tell(self, move: WireEvent) -> None:
        try:
            self._heard(move)
        except Exception:  # the next move may be told
            traceback.print_exc()


def _receive(connection: socket.socket, size: int) -> bytes:
    """So many bytes, or fewer if no more come."""
    received = b""
    with suppress(OSError):
        while len(received) < size and (more := connection.recv(size - len(received))):
            received += more
    return received


def _address(target: tuple[str, int]) -> tuple[int, Any]:
    """The family and address of a socket. IPv4 comes first: a broker on localhost has it."""
    family, _, _, _, address = min(socket.getaddrinfo(*target, type=socket.SOCK_STREAM))
    return family, address
