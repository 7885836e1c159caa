"""Listen, and stop. Each connection has a thread, so a slow client holds up no other."""

import errno
import os
import socket
import socketserver
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from typing import Any

from terminal import console
from common.plumbing.process import call_on_signal
from ecomarket.web._handler import Handler, print_request_error
from ecomarket.web._messages import Routes
from terminal.config import ConfigError

POLL_S = 0.05
STOP_TIMEOUT_S = 0.3  # for the answers that are under way
_MAX_THREADS = 1000  # With more connections at once, the others wait for their turn.
_REACHED_AS_LOCALHOST = "127.0.0.1", "localhost", "0.0.0.0"


@contextmanager
def serving(host: str, port: int, routes: Routes) -> Iterator[str]:
    """Answer requests in the background while the block lasts, and yield the server's URL.
    Meanwhile, no thread waits for the terminal.

    Ctrl-C and SIGTERM leave the block and exit with 0, unless the block handles them itself. Raises
    ConfigError if the server cannot listen there."""
    with console.in_background(), call_on_signal(sys.exit), ExitStack() as servers:
        port = servers.enter_context(
            _serve_in_thread(_bind_server(host, port, routes))
        ).server_address[1]
        if host in _REACHED_AS_LOCALHOST and (second := _bind_ipv6_server(port, routes)):
            servers.enter_context(_serve_in_thread(second))
        yield f"http://[{host}]:{port}" if ":" in host else f"http://{host}:{port}"


class _ThreadPoolHttpServer(socketserver.ThreadingTCPServer):
    """An HTTP server that skips http.server's lookup of its host name, which can take seconds."""

    allow_reuse_address = os.name != "nt"  # on Windows, it would let two programs share the port
    request_queue_size = 128

    def __init__(self, host: str, port: int, routes: Routes) -> None:
        self.address_family = socket.AF_INET6 if ":" in host else socket.AF_INET
        self.host = host
        self.routes = routes
        self.answering: set[Handler] = set()
        self._pool = ThreadPoolExecutor(_MAX_THREADS)
        self._connections: set[socket.socket] = set()
        super().__init__((host, port), Handler)

    def process_request(self, request: Any, client_address: Any) -> None:
        """Use an idle thread if there is one, because starting a thread delays the answer."""
        self._connections.add(request)
        self._pool.submit(self.process_request_thread, request, client_address)

    def close_request(self, request: Any) -> None:
        self._connections.discard(request)
        super().close_request(request)

    def server_close(self) -> None:
        """Hang up on the clients that are left, because Python waits for their threads at exit."""
        super().server_close()
        self._pool.shutdown(wait=False, cancel_futures=True)
        for connection in list(self._connections):
            with suppress(OSError):
                if os.name == "nt":  # There, only closing a socket wakes the thread that reads it.
                    socket.close(connection.detach())
                else:
                    connection.shutdown(socket.SHUT_RDWR)

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Print one line instead of a traceback, and none for a client that has hung up."""
        error = sys.exc_info()[1]
        if not isinstance(error, OSError):
            print_request_error(error)


@contextmanager
def _serve_in_thread(server: _ThreadPoolHttpServer) -> Iterator[_ThreadPoolHttpServer]:
    with server:
        threading.Thread(target=server.serve_forever, args=[POLL_S], daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()
            ends_at = time.monotonic() + STOP_TIMEOUT_S
            while server.answering and time.monotonic() < ends_at:
                time.sleep(POLL_S)


def _bind_server(host: str, port: int, routes: Routes) -> _ThreadPoolHttpServer:
    try:
        if not _is_port_in_use(host, port):
            return _ThreadPoolHttpServer(host, port, routes)
        code = errno.EADDRINUSE
    except (OSError, ValueError, TypeError) as error:  # the last two: a host that is no name
        code = getattr(error, "errno", 0)
    if code == errno.EADDRINUSE:
        problem = f"Otro programa usa el puerto {port}: ciérralo, o elige otro con --port."
    elif code in (errno.EACCES, getattr(errno, "WSAEACCES", errno.EACCES)):
        problem = f"El sistema no permite usar el puerto {port}: elige otro con --port."
    else:
        problem = "No se puede escuchar en la dirección de --host: escribe una de este equipo."
    raise ConfigError(problem)


def _is_port_in_use(host: str, port: int) -> bool:
    """Return whether another program answers on this local port. On Linux, return False.

    macOS and Windows would let this server take the requests of one that listens on 0.0.0.0."""
    if sys.platform != "linux" and host in _REACHED_AS_LOCALHOST:
        with suppress(OSError), socket.create_connection(("127.0.0.1", port), timeout=0.2):
            return True
    return False


def _bind_ipv6_server(port: int, routes: Routes) -> _ThreadPoolHttpServer | None:
    """Return a server on ::1, or None if it cannot listen there.

    For Node and on Windows, localhost means ::1 first. A computer may have no such address."""
    try:
        return _ThreadPoolHttpServer("::1", port, routes)
    except OSError as error:
        if error.errno == errno.EADDRINUSE:
            console.print_line(
                f"{console.clock()} Otro programa usa el puerto {port} de ::1, y puede recibir lo"
                " que envíes a localhost: escribe 127.0.0.1, o elige otro puerto con --port.",
                "warn",
            )
        return None
