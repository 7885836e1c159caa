"""The board's web server.

It listens on the loopback interface only, and every URL begins with a random token:

    GET  /TOKEN/, /TOKEN/FILE    the files of page/
    GET  /TOKEN/log              the log, as Server-Sent Events
    GET  /TOKEN/class            the state of the class; with ?look, also of each student
    GET  /TOKEN/lesson           the state of the lesson; with ?list, also the list of lessons
    GET  /TOKEN/saved.html       the page and the log as one file
    POST /TOKEN/do               a button's request
"""

import json
import os
import re
import secrets
import sys
from collections.abc import Callable, Mapping
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from socketserver import TCPServer
from time import sleep
from typing import Any
from urllib.parse import parse_qs

from terminal import console
from terminal.config import KitError
from terminal.exit_codes import EXIT_USAGE
from terminal.sentences.problems import sentence
from terminal.windows import as_typed_here
from tools.board.export import PAGE_DIR, render_index_page, render_standalone_page
from tools.board.log import Log
from tools.board.validation import ConfirmationRequired, Request, RequestHandler

HOST = "127.0.0.1"
CONTENT_TYPES = {
    ".html": "text/html; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".svg": "image/svg+xml",
    ".png": "image/png",
}
MAX_BODY_BYTES = 10_000
BATCH_INTERVAL_S = 0.02  # log entries are collected this long, and sent together
KEEPALIVE_S = 10  # an idle stream gets an empty comment, which detects a closed page
SOCKET_TIMEOUT_S = 30  # for a client that stops reading, or does not finish its request
SECURITY_HEADERS = {
    "Cache-Control": "no-store",
    "Content-Security-Policy": "default-src 'self'; img-src 'self' data:; base-uri 'none';"
    " form-action 'none'; frame-ancestors 'none'",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "no-referrer",
    "X-Content-Type-Options": "nosniff",
}
NOT_FOUND_TEXT = (
    "Aquí no hay ningún tablero: abre la dirección que ha impreso kit.py board, que"
    " es otra cada vez."
)


class RequestRefused(Exception):
    """An HTTP error response. `message` is set if a person is likely to read it."""

    def __init__(self, status: HTTPStatus, message: str = ""):
        super().__init__(status, message)
        self.status = status
        self.message = message


class Server(ThreadingHTTPServer):
    """Serves one board. Raises OSError if the port is in use.

    do(request) executes a button's request.
    students(with_students) returns the JSON for /class, or None if there is no class.
    lessons(with_list) returns the JSON for /lesson."""

    daemon_threads = True
    allow_reuse_address = os.name != "nt"  # on Windows, it would let two programs share the port

    def __init__(
        self,
        port: int,
        log: Log,
        do: RequestHandler,
        students: Callable[[bool], object] = lambda with_students: None,
        lessons: Callable[[bool], Mapping[str, Any] | None] = lambda with_list: None,
    ) -> None:
        self.log = log
        self.do = do
        self.students = students
        self.lessons = lessons
        self.event_format = ""  # the one that the page offers first
        self.token = secrets.token_urlsafe()
        super().__init__((HOST, port), BoardRequestHandler)
        self.hosts = {f"{name}:{self.server_port}" for name in (HOST, "localhost")}
        self.url = f"http://{HOST}:{self.server_port}/{self.token}/"

    def server_bind(self) -> None:
        """Bind without looking up the host name, which takes seconds on some machines."""
        TCPServer.server_bind(self)
        self.server_name, self.server_port = self.server_address[:2]  # type: ignore[assignment]

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Print one line instead of a traceback. Ignore the OSError that a closed page causes."""
        error = sys.exc_info()[1]
        if not isinstance(error, OSError):
            console.print_error(f"Falló el servidor del tablero ({type(error).__name__}: {error}).")


class BoardRequestHandler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    timeout = SOCKET_TIMEOUT_S
    server: Server

    def do_GET(self) -> None:
        try:
            self._route_get_request(self._authorize())
        except RequestRefused as refused:
            self._send_refusal(refused)

    def do_POST(self) -> None:
        try:
            if self._authorize() != "do":
                raise RequestRefused(HTTPStatus.NOT_FOUND, NOT_FOUND_TEXT)
            request = self._read_request()
        except RequestRefused as refused:
            return self._send_refusal(refused)
        status = HTTPStatus.OK
        reply = {}
        try:
            reply["line"] = self.server.do(request)
        except ConfirmationRequired as question:
            reply = {"question": str(question), "title": question.title, "yes": question.yes}
            reply["asked"] = question.id
        except KitError as error:
            is_invalid = error.exit_code == EXIT_USAGE
            status = HTTPStatus.BAD_REQUEST if is_invalid else HTTPStatus.CONFLICT
            reply["error"] = as_typed_here(sentence(error))
        except Exception as error:
            status = HTTPStatus.INTERNAL_SERVER_ERROR
            reply["error"] = f"Falló el tablero ({type(error).__name__}: {error})."
            console.print_error(reply["error"])
        self._send_json(status, reply)

    # ------------------------------------------------------------ access checks

    def _authorize(self) -> str:
        """Check the Host header and the token, and return the rest of the path.

        The Host check prevents DNS rebinding, in which another site points its own host name
        at this machine. Raises RequestRefused.
        """
        if self.headers.get("Host") not in self.server.hosts:
            raise RequestRefused(HTTPStatus.FORBIDDEN)
        _, token, name, *_ = [*self.path.partition("?")[0].split("/", 2), "", "/"]
        if not secrets.compare_digest(token.encode(), self.server.token.encode()):
            raise RequestRefused(HTTPStatus.NOT_FOUND, NOT_FOUND_TEXT)
        return name

    def _read_request(self) -> Request:
        """Check the origin, type and size of a POST, and return its JSON object.

        Raises RequestRefused.
        """
        if self.headers.get("Origin") != f"http://{self.headers['Host']}":
            raise RequestRefused(HTTPStatus.FORBIDDEN)
        if self.headers.get_content_type() != "application/json":
            raise RequestRefused(
                HTTPStatus.UNSUPPORTED_MEDIA_TYPE, "El tablero solo entiende JSON."
            )
        length = _parse_number(self.headers.get("Content-Length", ""))
        if length is None:
            raise RequestRefused(HTTPStatus.LENGTH_REQUIRED, "Falta cuánto ocupa la petición.")
        if length > MAX_BODY_BYTES:
            raise RequestRefused(
                HTTPStatus.REQUEST_ENTITY_TOO_LARGE, "La petición es demasiado grande."
            )
        try:
            request = json.loads(self.rfile.read(length))
        except ValueError, RecursionError:
            request = None
        if not isinstance(request, dict):
            raise RequestRefused(HTTPStatus.BAD_REQUEST, "La petición no es un objeto JSON.")
        return request

    # ------------------------------------------------------------ GET routes

    def _route_get_request(self, name: str) -> None:
        if name == "/":  # the URL lacks the slash after the token
            self._send_full_response(
                HTTPStatus.PERMANENT_REDIRECT, b"", Location=f"/{self.server.token}/"
            )
        elif name in ("", "index.html"):
            page = render_index_page(self.server.event_format)
            self._send_full_response(HTTPStatus.OK, page.encode(), CONTENT_TYPES[".html"])
        elif name == "log":
            self._stream_log()
        elif name == "class":
            self._send_json(HTTPStatus.OK, self.server.students(self.path.endswith("?look")))
        elif name == "lesson":
            self._send_json(HTTPStatus.OK, self.server.lessons(self.path.endswith("?list")))
        elif name == "saved.html":
            status = self.server.lessons(False)  # first, so that the log has all that it refers to
            entries = [json.loads(record.text) for record in self.server.log.read_all()]
            self._send_full_response(
                HTTPStatus.OK,
                render_standalone_page(entries, status=status).encode("utf-8", "replace"),
                CONTENT_TYPES[".html"],
                **{"Content-Disposition": "attachment"},
            )
        else:
            files = {file.relative_to(PAGE_DIR).as_posix(): file for file in PAGE_DIR.rglob("*.*")}
            file = files.get(name)
            if not file or file.suffix not in CONTENT_TYPES:
                raise RequestRefused(HTTPStatus.NOT_FOUND, NOT_FOUND_TEXT)
            self._send_full_response(HTTPStatus.OK, file.read_bytes(), CONTENT_TYPES[file.suffix])

    def _stream_log(self) -> None:
        """Stream the log until the page disconnects.

        A slow page delays no other, because the entries that it has not read stay in the log."""
        after = parse_qs(self.path.partition("?")[2]).get("after", [""])[0]
        last = _parse_number(self.headers.get("Last-Event-ID", after)) or 0
        self._send_headers(HTTPStatus.OK, "text/event-stream", Connection="close")
        while True:
            records = self.server.log.read(last, KEEPALIVE_S)
            if records:
                last = records[-1].n
                data = b",".join(record.text for record in records)
                self.wfile.write(b"id: %d\ndata: [%b]\n\n" % (last, data))
            else:
                self.wfile.write(b":\n\n")
            sleep(BATCH_INTERVAL_S)

    # ------------------------------------------------------------ responses

    def _send_headers(self, status: HTTPStatus, content_type: str = "", **headers: str) -> None:
        self.send_response_only(status)
        for name, value in (SECURITY_HEADERS | {"Content-Type": content_type} | headers).items():
            if value:
                self.send_header(name, value)
        self.end_headers()

    def _send_full_response(
        self, status: HTTPStatus, body: bytes, content_type: str = "", **headers: str
    ) -> None:
        self._send_headers(status, content_type, **{"Content-Length": str(len(body))}, **headers)
        self.wfile.write(body)

    def _send_json(self, status: HTTPStatus, value: object) -> None:
        self._send_full_response(status, json.dumps(value).encode(), "application/json")

    def _send_refusal(self, refused: RequestRefused) -> None:
        """Send an error and close the connection, because the rest of the request is unread."""
        self._send_full_response(
            refused.status,
            json.dumps({"error": refused.message}).encode() if refused.message else b"",
            "application/json",
            Connection="close",
        )

    def send_error(self, code: int, message: str | None = None, explain: str | None = None) -> None:
        """Replace the error page of http.server, which would reveal the Python version."""
        status = HTTPStatus.METHOD_NOT_ALLOWED if code == HTTPStatus.NOT_IMPLEMENTED else code
        self._send_refusal(RequestRefused(HTTPStatus(status)))

    def log_message(self, format: str, *args: Any) -> None:
        """Disable the access log, which would clutter the user's terminal."""


def _parse_number(text: str) -> int | None:
    return int(text) if re.fullmatch("[0-9]{1,15}", text) else None
