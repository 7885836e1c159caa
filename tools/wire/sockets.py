"""Socket handling for a TCP proxy that uses one thread for each direction of a connection."""

import socket
import threading
from collections.abc import Callable
from contextlib import suppress

from tools.wire.relay_process import RESET_AT_CLOSE

CHUNK_BYTES = 65536
CONNECT_TIMEOUT_S = 5


class Listener:
    """Listens on a free port of 127.0.0.1. Its one thread calls `on_accept` for each client."""

    def __init__(self, on_accept: Callable[[socket.socket], None]) -> None:
        self._on_accept = on_accept
        self._server = socket.create_server(("127.0.0.1", 0))
        self.port: int = self._server.getsockname()[1]
        self._thread = threading.Thread(target=self._accept_clients, daemon=True)
        self._thread.start()

    def close(self) -> None:
        """Stop accepting clients. Open connections are not affected."""
        with suppress(OSError):
            self._server.shutdown(socket.SHUT_RDWR)  # Wakes the thread that waits in accept().
        self._server.close()

    def join(self, timeout_s: float | None = None) -> None:
        """After close(), wait until the last call of `on_accept` has returned."""
        self._thread.join(timeout_s)

    def _accept_clients(self) -> None:
        while True:
            try:
                client, _ = self._server.accept()
            except OSError:  # The listener was closed.
                return
            self._on_accept(client)


def connect_upstream(client: socket.socket, target: tuple[str, int]) -> socket.socket | None:
    """Open the connection to the broker for a client, and prepare both sockets for forwarding.

    If the broker cannot be reached, close the client's socket and return None."""
    try:
        broker = socket.create_connection(target, CONNECT_TIMEOUT_S)
    except OSError:
        client.close()
        return None
    for sock in (client, broker):
        sock.settimeout(None)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return broker


def close_sockets(*sockets: socket.socket) -> None:
    """Close the sockets cleanly, and wake the threads that read from them."""
    for sock in sockets:
        with suppress(OSError):
            sock.shutdown(socket.SHUT_RDWR)
        sock.close()


def reset_sockets(*sockets: socket.socket) -> None:
    """Close the sockets with a TCP reset, and wake the threads that read from them."""
    for sock in sockets:
        with suppress(OSError):
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET_AT_CLOSE)
            sock.shutdown(socket.SHUT_RD)  # SHUT_RDWR would send a FIN before the reset.
        sock.close()
