"""The HTTP server of users_service.py: a JSON object goes in, and a JSON object comes out.

Each connection has a thread and carries one request, so a slow client holds up no other. An error
is answered as {"error": one Spanish sentence}.
"""

import errno
import json
import os
import queue
import re
import socket
import socketserver
import sys
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler
from typing import Any

from terminal import console
from ecomarket.events import InvalidUser
from terminal.config import ConfigError, KitError
from terminal.stopping import stop_on_signals

Response = tuple[int, Mapping[str, object]]  # the status code and the body
Routes = Mapping[str, Callable[[dict], Response]]  # by method and path, such as "POST /users"

MAX_BODY_BYTES = 64_000
SILENCE_S = 10  # a client that sends nothing for so long is disconnected
POLL_S = 0.05
STOP_TIMEOUT_S = 0.3  # for the answers that are under way
_JSON_TYPE = re.compile(r"application/([\w.-]+\+)?json")
_NO_JSON = (
    'El cuerpo no es un objeto JSON: envía uno como {"nombre": "Juan", "email": "juan@eco.com"},'
    " y comprueba que tu terminal no le quita las comillas."
)
_WRONG_TYPE = "Este servicio solo lee JSON: añade la cabecera Content-Type: application/json."
_TOO_LARGE = f"El cuerpo tiene más de {MAX_BODY_BYTES // 1000} kB: envía solo nombre y email."
_INCOMPLETE = "El cuerpo no llegó entero: revisa su Content-Length y envíalo otra vez."
_NO_HTTP = "La petición no se entiende: envíala con HTTP/1.1, a una dirección con http://."
_FAILED = "El servicio no pudo atender la petición: mira la causa en su terminal."


class _Refusal(Exception):
    def __init__(self, status: int, sentence: str) -> None:
        self.response: Response = status, {"error": sentence}


@contextmanager
def serving(host: str, port: int, routes: Routes) -> Iterator[str]:
    """Answer requests in the background while the block lasts, and yield the server's URL.

    Ctrl-C and SIGTERM end the process with 0, unless the block handles them itself. Raises
    ConfigError if the server cannot listen there."""
    with _listening(host, port, routes) as server, stop_on_signals(server, STOP_TIMEOUT_S):
        threading.Thread(target=server.serve_forever, args=[POLL_S], daemon=True).start()
        try:
            yield f"http://{f'[{host}]' if ':' in host else host}:{server.server_address[1]}"
        finally:
            server.shutdown()
            ends_at = time.monotonic() + STOP_TIMEOUT_S
            while server.answering and time.monotonic() < ends_at:
                time.sleep(POLL_S)


def _listening(host: str, port: int, routes: Routes) -> "_Server":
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
    if sys.platform != "linux" and host in ("127.0.0.1", "localhost", "0.0.0.0"):
        with suppress(OSError), socket.create_connection(("127.0.0.1", port), timeout=0.2):
            return True
    return False


class _Server(socketserver.ThreadingTCPServer):
    """Unlike http.server's own, it does not look up its host name, which can take seconds."""

    allow_reuse_address = os.name != "nt"  # on Windows, it would let two programs share the port
    request_queue_size = 128
    stop_wanted = False

    def __init__(self, host: str, port: int, routes: Routes) -> None:
        self.address_family = socket.AF_INET6 if ":" in host else socket.AF_INET
        self.routes = routes
        self.answering = set[BaseHTTPRequestHandler]()
        self._accepted = queue.SimpleQueue[tuple[Any, Any]]()
        self._idle_threads = threading.Semaphore(0)
        super().__init__((host, port), _Handler)

    def process_request(self, request: Any, client_address: Any) -> None:
        """Start a thread only if none is idle, which saves about a tenth of a request's time."""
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
            _print_failure(error)


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"  # it answers the "Expect: 100-continue" of PowerShell
    default_request_version = "HTTP/1.0"  # with 0.9, an error would have no status line
    timeout = SILENCE_S
    wbufsize = -1  # the head and the body of an answer leave together
    server: _Server

    def answer(self) -> None:
        try:
            route = self._route()
            request = self._json_body() if self.command == "POST" else {}
        except _Refusal as refusal:
            return self._refuse(refusal.response)
        self.server.answering.add(self)
        try:
            self._send(_response_of(route, request))
        finally:
            self.server.answering.remove(self)

    do_GET = do_HEAD = do_POST = do_PUT = do_PATCH = do_DELETE = do_OPTIONS = answer

    def _route(self) -> Callable[[dict], Response]:
        routes = self._routes_of_path()
        if route := routes.get("GET" if self.command == "HEAD" else self.command):
            return route
        sentence = f"El servicio no atiende esa petición: usa {' o '.join(self.server.routes)}."
        raise _Refusal(405 if routes else 404, sentence)

    def _routes_of_path(self) -> Routes:
        """Return the routes of the request's path, by their method."""
        path = self.path.partition("?")[0].removesuffix("/")
        return {
            name.split()[0]: route
            for name, route in self.server.routes.items()
            if name.split()[1] == path
        }

    def _json_body(self) -> dict:
        if not _JSON_TYPE.fullmatch(self.headers.get_content_type()):
            raise _Refusal(415, _WRONG_TYPE)
        try:
            is_chunked = self.headers.get("Transfer-Encoding", "").lower() == "chunked"
            length = self.headers.get("Content-Length", "0")
            body = self._read_chunks() if is_chunked else self._read(int(length))
        except (ValueError, TimeoutError):
            raise _Refusal(400, _INCOMPLETE) from None
        with suppress(ValueError, RecursionError):
            if isinstance(content := _from_json(body), dict):
                return content
        raise _Refusal(400, _NO_JSON)

    def _read(self, length: int, already_read: int = 0) -> bytes:
        if already_read + length > MAX_BODY_BYTES:
            raise _Refusal(413, _TOO_LARGE)
        if length < 0 or len(data := self.rfile.read(length)) < length:
            raise _Refusal(400, _INCOMPLETE)
        return data

    def _read_chunks(self) -> bytes:
        """The clients of Node and .NET send a body in chunks (RFC 9112, 7.1)."""
        body = b""
        while length := int(self.rfile.readline(MAX_BODY_BYTES).partition(b";")[0], 16):
            body += self._read(length, len(body))
            self._read(len(b"\r\n"))
        self.rfile.readline(MAX_BODY_BYTES)  # the empty line at the end
        return body

    def _send(self, response: Response) -> None:
        status, content = response
        body = (json.dumps(content, ensure_ascii=False) + "\n").encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json; charset=utf-8")
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Connection", "close")
        if status == 405:
            self.send_header("Allow", ", ".join(self._routes_of_path()))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)
        self.wfile.flush()

    def handle_expect_100(self) -> bool:
        super().handle_expect_100()
        self.wfile.flush()
        return True

    def send_error(self, code: int, message: str | None = None, explain: str | None = None) -> None:
        """http.server calls this for a request that it cannot parse."""
        self._refuse((code if code < 500 else 400, {"error": _NO_HTTP}))

    def _refuse(self, response: Response) -> None:
        """Answer, and read what the client still sends. Otherwise closing resets the connection,
        and the client may never see why it was refused (RFC 9112, 9.6)."""
        self._send(response)
        ends_at = time.monotonic() + SILENCE_S
        with suppress(OSError):
            self.connection.shutdown(socket.SHUT_WR)
            while self.connection.recv(MAX_BODY_BYTES) and time.monotonic() < ends_at:
                pass

    def log_message(self, format: str, *args: Any) -> None:
        """The service prints lines of its own."""


def _from_json(body: bytes) -> object:
    try:
        return json.loads(body)
    except UnicodeDecodeError:  # Windows PowerShell 5 sends Latin-1, and curl.exe its superset
        return json.loads(body.decode("cp1252"))


def _response_of(route: Callable[[dict], Response], request: dict) -> Response:
    try:
        return route(request)
    except InvalidUser as error:
        return 422, {"error": str(error)}
    except Exception as error:
        _print_failure(error)
        return 503 if isinstance(error, KitError) else 500, {"error": _FAILED}


def _print_failure(error: BaseException | None) -> None:
    why = str(error) if isinstance(error, KitError) else f"{type(error).__name__}: {error}"
    console.print_error(f"{console.clock()} Falló una petición. {why}")
