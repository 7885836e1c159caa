"""The board's proxy. It starts relay_process.py, sends it commands, and decodes what it captures.

The board's memory use is bounded however heavy the traffic is. The limits are MAX_PENDING for each
channel (channels.py), those on remembered messages (trace/state/copies.py and
trace/log/messages.py), and MAX_BYTES for the log (board/log.py).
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
from tools.system.processes import new_process_group_options
from tools.system.wait import wait_until
from tools.wire import relay_process
from tools.wire.decoder import CaptureDecoder
from tools.wire.events import WireEvent
from tools.wire.relay_process import RECORD_HEADER

START_TIMEOUT_S = 30  # Enough for a busy machine.
REPLY_TIMEOUT_S = 10
ACCEPT_TIMEOUT_S = 0.2  # On Windows, Ctrl-C does not interrupt accept(), so each wait is short.
# Keep the receive buffers small: the relay process cannot see a backlog that waits in them.
BUFFER_BYTES = 64 * 1024
# The clients and the broker need the CPU, so decoding may use only a tenth of the CPUs. A reader
# that is over this budget by more than MAX_BURST_S pauses. The backlog of records then grows, and
# the relay process switches to capturing only method frames.
CPU_BUDGET = 0.1 * (os.process_cpu_count() or 1)  # In CPUs.
MAX_BURST_S = 0.5


class Relay:
    """Forwards connections from a local port to the broker, and reports their traffic.

    `on_event` is called for each WireEvent, in order and always from the same thread. If the relay
    process dies, every method except close() raises OSError."""

    def __init__(
        self,
        on_event: Callable[[WireEvent], None],
        max_connections: int = relay_process.MAX_CONNECTIONS,
    ) -> None:
        self._on_event = on_event
        self._command_lock = threading.Lock()
        secret = secrets.token_hex()
        with socket.create_server(("127.0.0.1", 0)) as server:
            server.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BUFFER_BYTES)
            server.settimeout(ACCEPT_TIMEOUT_S)
            # This is not a system.child.ChildProcess: it must outlive the board and its terminal,
            # and nobody reads its output.
            self._process = subprocess.Popen(
                [sys.executable, "-I", relay_process.__file__],
                stdin=subprocess.PIPE,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                **new_process_group_options(outlives_terminal=True),
            )
            try:
                assert self._process.stdin is not None
                with self._process.stdin as stdin:
                    stdin.write(f"{server.getsockname()[1]} {secret} {max_connections}\n".encode())
                self._control = self._accept_from_subprocess(server, secret)
                capture = self._accept_from_subprocess(server, secret)
            except BaseException:
                self._process.kill()
                self._process.wait()
                raise
        self.pid = self._process.pid
        self._replies = self._control.makefile("rb")
        self._reader = threading.Thread(
            target=self._decode_captured_traffic, args=[capture], daemon=True
        )
        self._reader.start()

    def _accept_from_subprocess(self, server: socket.socket, secret: str) -> socket.socket:
        """Return the relay process's next connection. Other programs do not know the secret."""
        accepted: socket.socket | None = None

        def has_connected_or_exited() -> bool:
            nonlocal accepted
            if self._process.poll() is not None:
                return True
            accepted = _accept_with_secret(server, secret)
            return accepted is not None

        wait_until(has_connected_or_exited, START_TIMEOUT_S, interval_s=0)
        if accepted is None:
            raise KitError(
                "No arrancó el proceso que reenvía las conexiones al broker: repite el comando."
            )
        return accepted

    def listen(self, port: int, target: tuple[str, int], host: str = "127.0.0.1") -> int:
        """Forward connections from host:port to the broker at `target`, and return the port.

        Port 0 selects a free port. The relay can listen on several of this machine's addresses."""
        return self._send_command("listen", host, port, *_resolve_address(target))

    def stop_listening(self, host: str = "") -> None:
        """Stop listening on one address, or by default on all. Open connections keep working."""
        self._send_command("release", host)

    def cut_connection(self, connection: int) -> None:
        """End a connection with a TCP reset to both sides, to simulate a network failure."""
        self._send_command("cut", connection)

    def count_open_connections(self) -> int:
        """Return the number of open connections."""
        return self._send_command("open_connections")

    def connection_limit_notice(self) -> str:
        """Return a sentence for the user if the connection limit is reached, or else ""."""
        if self._send_command("free_slots"):
            return ""
        return (
            f"Por el tablero ya pasan {self.count_open_connections()} conexiones y no caben más:"
            " cierra programas que no uses, y entrarán los que esperan."
        )

    def close(self) -> None:
        """Kill the relay process, which ends the connections that are still open."""
        self._process.kill()
        self._process.wait()
        if threading.current_thread() is not self._reader:
            self._reader.join(REPLY_TIMEOUT_S)
        self._replies.close()
        self._control.close()

    def _send_command(self, *command: Any) -> Any:
        """Send a command's name and arguments to the relay process, and return its result."""
        with self._command_lock:
            self._control.sendall(json.dumps(command).encode() + b"\n")
            line = self._replies.readline()
        if not line:
            raise ConnectionError("the relay process has ended")
        reply = json.loads(line)
        if "error" in reply:
            raise OSError(reply["errno"], reply["error"])
        return reply["result"]

    def _decode_captured_traffic(self, capture: socket.socket) -> None:
        """Decode capture records until the relay process exits."""
        capture.settimeout(None)
        decoder = CaptureDecoder(self._emit_event)
        within_budget_at = 0.0  # Time at which the reader is back within its CPU budget.
        with capture, capture.makefile("rb", BUFFER_BYTES) as stream, suppress(OSError):
            while len(header := stream.read(RECORD_HEADER.size)) == RECORD_HEADER.size:
                connection, kind, at, length = RECORD_HEADER.unpack(header)
                frames = stream.read(length)
                cpu_before_s = time.thread_time()
                decoder.decode(connection, kind, at, frames)
                cpu_used_s = time.thread_time() - cpu_before_s
                now = time.monotonic()
                within_budget_at = max(within_budget_at, now) + cpu_used_s / CPU_BUDGET
                if within_budget_at > now + MAX_BURST_S:
                    time.sleep(within_budget_at - now - MAX_BURST_S)
        decoder.close()

    def _emit_event(self, event: WireEvent) -> None:
        try:
            self._on_event(event)
        except Exception:  # A bug in the callback must not stop the events that follow.
            traceback.print_exc()


def _accept_with_secret(server: socket.socket, secret: str) -> socket.socket | None:
    """Accept a connection that begins with the secret. Return None on a timeout or a mismatch."""
    try:
        connection, _ = server.accept()
    except TimeoutError:
        return None
    connection.settimeout(REPLY_TIMEOUT_S)
    if hmac.compare_digest(_receive_bytes(connection, len(secret)), secret.encode()):
        return connection
    connection.close()
    return None


def _receive_bytes(connection: socket.socket, size: int) -> bytes:
    """Read `size` bytes, or fewer if the connection ends or times out first."""
    received = b""
    with suppress(OSError):
        while len(received) < size and (more := connection.recv(size - len(received))):
            received += more
    return received


def _resolve_address(target: tuple[str, int]) -> tuple[int, Any]:
    """Return the socket family and address. Prefer IPv4, which a local broker always listens on."""
    family, _, _, _, address = min(socket.getaddrinfo(*target, type=socket.SOCK_STREAM))
    return family, address
