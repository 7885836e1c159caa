"""Listen, and stop. Each connection has a thread, so a slow client holds up no other."""

import errno
import os
import queue
import socket
import socketserver
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Any

from terminal import console
from common._process import stop_on_signals
from ecomarket.web._handler import Handler, print_failure
from ecomarket.web._messages import Routes
from terminal.config import ConfigError

POLL_S = 0.05
STOP_TIMEOUT_S = 0.3  # for the answers that are under way
_REACHED_AS_LOCALHOST = "127.0.0.1", "localhost", "0.0.0.0"


@contextmanager
def serving(host: str, port: int, routes: Routes) -> Iterator[str]:
    """Answer requests in the background while the block lasts, and yield the server's URL.
    Meanwhile, no thread waits for the terminal.

    Ctrl-C and SIGTERM leave the block and exit with 0, unless the block handles them itself. Raises
    ConfigError if the server cannot listen there."""
    with console.in_background(), stop_on_signals(sys.exit), ExitStack() as servers:
        port = servers.enter_context(_running(_listening(host, port, routes))).server_address[1]
        if host in _REACHED_AS_LOCALHOST and (second := _listening_on_ipv6(port, routes)):
            servers.enter_context(_running(second))
        yield f"http://[{host}]:{port}" if ":" in host else f"http://{host}:{port}"


class _Server(socketserver.ThreadingTCPServer):
    """Unlike http.server's own, it does not look up its host name, which can take seconds."""

    allow_reuse_address = os.name != "nt"  # on Windows, it would let two programs share the port
    request_queue_size = 128

    def __init__(self, host: str, port: int, routes: Routes) -> None:
        self.address_family = socket.AF_INET6 if ":" in host else socket.AF_INET
        self.routes = routes
        self.answering: set[Handler] = set()
        self._accepted: queue.SimpleQueue[tuple[Any, Any]] = queue.SimpleQueue()
        self._idle_threads = threading.Semaphore(0)
        super().__init__((host, port), Handler)

    def process_request(self, request: Any, client_address: Any) -> None:
        """Use an idle thread if there is one, because a new one costs a third of a request's time.

        A ThreadPoolExecutor would not do: Python waits for its threads at exit, and a client that
        sends nothing would delay the stop."""
        if not self._idle_threads.acquire(blocking=False):
            threading.Thread(target=self._serve_accepted, daemon=True).start()
        self._accepted.put((request, client_address))

    def _serve_accepted(self) -> None:
        while True:
            self.process_request_thread(*self._accepted.get())
            self._idle_threads.release()

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Print one line instead of a traceback, and none for a client that has hung up."""
        error = sys.exc_info()[1]
        if not isinstance(error, OSError):
            print_failure(error)


@contextmanager
def _running(server: _Server) -> Iterator[_Server]:
    with server:
        threading.Thread(target=server.serve_forever, args=[POLL_S], daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()
            ends_at = time.monotonic() + STOP_TIMEOUT_S
            while server.answering and time.monotonic() < ends_at:
                time.sleep(POLL_S)


def _listening(host: str, port: int, routes: Routes) -> _Server:
    try:
        if not _is_in_use(host, port):
            return _Server(host, port, routes)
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


def _is_in_use(host: str, port: int) -> bool:
    """macOS and Windows would let this server take the requests of one that listens on 0.0.0.0."""
    if sys.platform != "linux" and host in _REACHED_AS_LOCALHOST:
        with suppress(OSError), socket.create_connection(("127.0.0.1", port), timeout=0.2):
            return True
    return False


def _listening_on_ipv6(port: int, routes: Routes) -> _Server | None:
    """For Node and on Windows, localhost means ::1 first. A computer may have no such address."""
    try:
        return _Server("::1", port, routes)
    except OSError as error:
        if error.errno == errno.EADDRINUSE:
            console.print_line(
                f"{console.clock()} Otro programa usa el puerto {port} de ::1, y puede recibir lo"
                " que envíes a localhost: escribe 127.0.0.1, o elige otro puerto con --port.",
                "warn",
            )
        return None
