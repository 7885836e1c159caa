"""Answer the one request of a connection. An error is {"error": one Spanish sentence}."""

import json
import socket
import time
from collections.abc import Callable
from contextlib import suppress
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from typing import Any

from terminal import console
from ecomarket.formats.fields import shown
from ecomarket.formats.user_input import InvalidUser
from ecomarket.web import _origins, _reading
from ecomarket.web._messages import Refusal, Request, Response
from terminal.config import KitError
from terminal.sentences import mistakes

SILENCE_S = 10  # a client that sends nothing for so long is disconnected
_SERVER_ERROR = "El servicio no pudo atender la petición: mira la causa en su terminal."
_NO_HTTP = "La petición no se entiende: envíala con HTTP/1.1, a una dirección con http://."
_SPACE_IN_PATH = "La ruta de la petición lleva un espacio: quítalo, o escríbelo como %20."
_TOO_LONG = {
    414: "La ruta de la petición es demasiado larga: envía los datos en el cuerpo.",
    431: "Las cabeceras son demasiadas, o demasiado largas: envía solo las necesarias.",
}
# A route, and its path's variables.
_RouteMatch = tuple[Callable[[Request], Response], dict[str, str]]
_tracebacks = mistakes.TracebackPrinter()


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"  # it answers the "Expect: 100-continue" of PowerShell
    default_request_version = "HTTP/1.0"  # with 0.9, an error would have no status line
    timeout = SILENCE_S
    wbufsize = -1  # the head and the body of an answer leave together
    server: Any  # it has `host`, `routes`, and the set `answering`
    _allowed_origin = ""
    _is_body_read = False

    def dispatch_request(self) -> None:
        origin = self.headers.get("Origin", "")
        self._allowed_origin = origin if _origins.is_allowed(origin) else ""
        try:
            _origins.check_caller(self.command, self.headers, self.server.host)
            if self.command == "OPTIONS" and self._allowed_origin:
                self._send_json_response(204, None, _origins.preflight_headers(self.headers))
            else:
                self._serve_route(*self._find_route())
        except Refusal as refusal:
            self._reject_request(refusal)

    do_GET = do_HEAD = do_POST = do_PUT = do_PATCH = do_DELETE = do_OPTIONS = dispatch_request

    def _find_route(self) -> _RouteMatch:
        routes = self._find_routes_for_path()
        if route := routes.get("GET" if self.command == "HEAD" else self.command):
            return route
        path = shown(_reading.format_path_for_display(self.requestline))
        cause = (
            f"La ruta {path} no admite {self.command}" if routes else f"No existe la ruta {path}"
        )
        raise Refusal(405 if routes else 404, f"{cause}: usa {' o '.join(self.server.routes)}.")

    def _find_routes_for_path(self) -> dict[str, _RouteMatch]:
        """Return the routes that match the request's path, by HTTP method.

        A route without variables takes precedence.
        """
        path = _reading.parse_request_path(self.path)
        matches: dict[str, _RouteMatch] = {}
        for name, route in self.server.routes.items():
            method, pattern, *_ = name.split()
            variables = _reading.match_route_pattern(path, pattern)
            if variables is not None and (method not in matches or not variables):
                matches[method] = route, variables
        return matches

    def _serve_route(self, route: Callable[[Request], Response], variables: dict[str, str]) -> None:
        request = _reading.read_request(self)
        request.update(variables)
        self._is_body_read = self.command == "POST"
        self.server.answering.add(self)
        try:
            status, content = _call_route_handler(route, request)
            if request.warnings:
                warning = " ".join(request.warnings)
                _print_warning(f"aviso: {warning}")
                content = {**content, "warning": warning}
            self._send_json_response(status, content, {})
        finally:
            self.server.answering.remove(self)

    def _reject_request(self, refusal: Refusal) -> None:
        _print_warning(f"petición rechazada ({refusal.status}): {refusal.sentence}")
        headers = (
            {"Allow": ", ".join(self._find_routes_for_path())} if refusal.status == 405 else {}
        )
        self._send_json_response(refusal.status, {"error": refusal.sentence}, headers)

    def _send_json_response(self, status: int, content: object, headers: dict[str, str]) -> None:
        headers = headers | {"Connection": "close", "Vary": "Origin"}
        if self._allowed_origin:
            headers["Access-Control-Allow-Origin"] = self._allowed_origin
        body = b""
        if content is not None:
            body = (json.dumps(content, ensure_ascii=False) + "\n").encode()
            headers["Content-Type"] = "application/json; charset=utf-8"
            headers["Content-Length"] = str(len(body))
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)
        self.wfile.flush()

    def handle_expect_100(self) -> bool:
        super().handle_expect_100()
        self.wfile.flush()
        return True

    def send_error(self, code: int, message: str | None = None, explain: str | None = None) -> None:
        """Refuse a request that http.server cannot parse."""
        words = self.requestline.split()
        if code in _TOO_LONG:
            self._reject_request(Refusal(code, _TOO_LONG[code]))
        elif code == HTTPStatus.NOT_IMPLEMENTED:
            routes = " o ".join(self.server.routes)
            sentence = f"El método {shown(self.command)} no se entiende: usa {routes}."
            self._reject_request(Refusal(400, sentence))
        elif len(words) > 3 and words[-1].startswith("HTTP/"):
            self._reject_request(Refusal(400, _SPACE_IN_PATH))
        else:
            self._reject_request(Refusal(400, _NO_HTTP))

    def finish(self) -> None:
        """Read what the client still sends. Otherwise closing resets the connection, and the client
        may never see its answer (RFC 9112, 9.6)."""
        super().finish()
        if self._is_body_read:
            return
        ends_at = time.monotonic() + SILENCE_S
        with suppress(OSError):
            self.connection.shutdown(socket.SHUT_WR)
            while self.connection.recv(_reading.MAX_BODY_BYTES) and time.monotonic() < ends_at:
                pass

    def log_message(self, format: str, *args: Any) -> None:
        """Disable the access log, because the service prints lines of its own."""


def _call_route_handler(route: Callable[[Request], Response], request: Request) -> Response:
    """Call the route and return its response, or a 5xx if it fails. Raises Refusal."""
    try:
        return route(request)
    except Refusal:
        raise
    except InvalidUser as error:
        raise Refusal(422, str(error)) from None
    except Exception as error:
        print_request_error(error)
        return 503 if isinstance(error, KitError) else 500, {"error": _SERVER_ERROR}


def print_request_error(error: BaseException | None) -> None:
    why = str(error) if isinstance(error, KitError) else f"{type(error).__name__}: {error}"
    console.print_error(f"{console.clock()} Falló una petición. {why}")
    if error and not isinstance(error, KitError):
        _tracebacks.print_error(error)


def _print_warning(line: str) -> None:
    with suppress(console.OutputError):
        console.print_line(f"{console.clock()} {console.clean(line)}", "warn")
