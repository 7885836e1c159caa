"""The board's web server: for this machine, and for who knows the address with its token."""

import json
import os
import re
import secrets
import sys
from collections.abc import Callable
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from socketserver import TCPServer
from time import sleep
from typing import Any
from urllib.parse import parse_qs

from terminal import cli, console
from terminal.config import KitError
from terminal.problems import sentence
from terminal.windows import as_typed_here
from tools.board.actions import Unsure
from tools.board.export import PAGE, saved_page
from tools.board.log import Log

HOST = "127.0.0.1"
TYPES = {
    ".html": "text/html; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".svg": "image/svg+xml",
    ".png": "image/png",
}
MAX_BODY = 10_000  # bytes of a request
BATCH_S = 0.02  # entries wait for others at most this long
SILENCE_S = 10  # then a page gets an empty line: it tells whether somebody still listens
PATIENCE_S = 30  # for a page that takes nothing, or a request that does not end
HEADERS = {
    "Cache-Control": "no-store",
    "Content-Security-Policy": "default-src 'self'; img-src 'self' data:; base-uri 'none';"
    " form-action 'none'; frame-ancestors 'none'",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "no-referrer",
    "X-Content-Type-Options": "nosniff",
}
ELSEWHERE = (
    "Aquí no hay ningún tablero: abre la dirección que ha impreso kit.py board, que"
    " es otra cada vez."
)


class Refused(Exception):
    """With which HTTP status, and what the person reads, if it is one."""

    def __init__(self, status: HTTPStatus, words: str = ""):
        super().__init__(status, words)
        self.status, self.words = status, words


class Server(ThreadingHTTPServer):
    """do(request): does what a button asks for and returns one sentence; raises KitError.
    students(look): what the page is told of a class, None if there is none. lessons(list): the
    same of the lesson."""

    daemon_threads = True
    allow_reuse_address = os.name != "nt"  # on Windows it would share the port with another program

    def __init__(
        self,
        port: int,
        log: Log,
        do: Callable[[dict[str, Any]], str],
        students: Callable[[bool], Any] = lambda look: None,
        lessons: Callable[[bool], Any] = lambda with_list: None,
    ):
        """Raises OSError: the port is taken."""
        self.log, self.do, self.students, self.lessons = log, do, students, lessons
        self.token = secrets.token_urlsafe()
        super().__init__((HOST, port), Handler)
        self.hosts = {f"{name}:{self.server_port}" for name in (HOST, "localhost")}
        self.url = f"http://{HOST}:{self.server_port}/{self.token}/"

    def server_bind(self) -> None:
        """Without asking for the name of this machine, which takes seconds on some."""
        TCPServer.server_bind(self)
        self.server_name, self.server_port = self.server_address[:2]  # type: ignore[assignment]

    def handle_error(self, request: Any, client_address: Any) -> None:
        """A page that was closed is no error."""
        error = sys.exc_info()[1]
        if not isinstance(error, OSError):
            console.print_error(f"Falló el servidor del tablero ({type(error).__name__}: {error}).")


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    timeout = PATIENCE_S
    server: Server

    def do_GET(self) -> None:
        try:
            self._get(self._name())
        except Refused as refused:
            self._refuse(refused)

    def do_POST(self) -> None:
        try:
            if self._name() != "do":
                raise Refused(HTTPStatus.NOT_FOUND, ELSEWHERE)
            request = self._body()
        except Refused as refused:
            return self._refuse(refused)
        status, answer = HTTPStatus.OK, {}
        try:
            answer["line"] = self.server.do(request)
        except Unsure as question:
            answer["question"] = str(question)
        except KitError as error:
            wrong = error.exit_code == cli.EXIT_USAGE
            status = HTTPStatus.BAD_REQUEST if wrong else HTTPStatus.CONFLICT
            answer["error"] = as_typed_here(sentence(error))
        except Exception as error:
            status = HTTPStatus.INTERNAL_SERVER_ERROR
            answer["error"] = f"Falló el tablero ({type(error).__name__}: {error})."
            console.print_error(answer["error"])
        self._send(status, json.dumps(answer).encode(), "application/json")

    # ------------------------------------------------------------ who may ask

    def _name(self) -> str:
        """What is asked for, below the token. Raises Refused.

        A foreign page may lead a host name of its own to this machine: then it is in Host."""
        if self.headers.get("Host") not in self.server.hosts:
            raise Refused(HTTPStatus.FORBIDDEN)
        _, token, name, *_ = [*self.path.partition("?")[0].split("/", 2), "", "/"]
        if not secrets.compare_digest(token.encode(), self.server.token.encode()):
            raise Refused(HTTPStatus.NOT_FOUND, ELSEWHERE)
        return name

    def _body(self) -> dict[str, Any]:
        """The JSON object of a POST. Raises Refused."""
        if self.headers.get("Origin") != f"http://{self.headers['Host']}":
            raise Refused(HTTPStatus.FORBIDDEN)
        if self.headers.get_content_type() != "application/json":
            raise Refused(HTTPStatus.UNSUPPORTED_MEDIA_TYPE, "El tablero solo entiende JSON.")
        length = _number(self.headers.get("Content-Length", ""))
        if length is None:
            raise Refused(HTTPStatus.LENGTH_REQUIRED, "Falta cuánto ocupa la petición.")
        if length > MAX_BODY:
            raise Refused(HTTPStatus.REQUEST_ENTITY_TOO_LARGE, "La petición es demasiado grande.")
        try:
            request = json.loads(self.rfile.read(length))
        except (ValueError, RecursionError):
            request = None
        if not isinstance(request, dict):
            raise Refused(HTTPStatus.BAD_REQUEST, "La petición no es un objeto JSON.")
        return request

    # ------------------------------------------------------------ what it gets

    def _get(self, name: str) -> None:
        if name == "/":  # the address without its last slash
            self._send(HTTPStatus.PERMANENT_REDIRECT, b"", Location=f"/{self.server.token}/")
        elif name == "log":
            self._send_log()
        elif name == "class":
            told = self.server.students(self.path.endswith("?look"))
            self._send(HTTPStatus.OK, json.dumps(told).encode(), "application/json")
        elif name == "lesson":
            told = self.server.lessons(self.path.endswith("?list"))
            self._send(HTTPStatus.OK, json.dumps(told).encode(), "application/json")
        elif name == "saved.html":
            entries = [json.loads(entry.text) for entry in self.server.log.whole()]
            self._send(
                HTTPStatus.OK,
                saved_page(entries).encode("utf-8", "replace"),
                TYPES[".html"],
                **{"Content-Disposition": "attachment"},
            )
        else:
            files = {file.relative_to(PAGE).as_posix(): file for file in PAGE.rglob("*.*")}
            file = files.get(name or "index.html")
            if not file or file.suffix not in TYPES:
                raise Refused(HTTPStatus.NOT_FOUND, ELSEWHERE)
            self._send(HTTPStatus.OK, file.read_bytes(), TYPES[file.suffix])

    def _send_log(self) -> None:
        """Server-Sent Events, until the page is gone. It holds nobody up: what it has not taken
        waits in the log, not here."""
        asked = parse_qs(self.path.partition("?")[2]).get("after", [""])[0]
        last = _number(self.headers.get("Last-Event-ID", asked)) or 0
        self._begin(HTTPStatus.OK, "text/event-stream", Connection="close")
        while True:
            entries = self.server.log.read(last, SILENCE_S)
            if entries:
                last = entries[-1].n
                data = b",".join(entry.text for entry in entries)
                self.wfile.write(b"id: %d\ndata: [%b]\n\n" % (last, data))
            else:
                self.wfile.write(b":\n\n")
            sleep(BATCH_S)

    # ------------------------------------------------------------ answers

    def _begin(self, status: HTTPStatus, content_type: str = "", **more: str) -> None:
        self.send_response_only(status)
        for name, value in (HEADERS | {"Content-Type": content_type} | more).items():
            if value:
                self.send_header(name, value)
        self.end_headers()

    def _send(self, status: HTTPStatus, body: bytes, content_type: str = "", **more: str) -> None:
        self._begin(status, content_type, **{"Content-Length": str(len(body))}, **more)
        self.wfile.write(body)

    def _refuse(self, refused: Refused) -> None:
        """What is left of the request is not read, so the connection ends."""
        self._send(
            refused.status,
            json.dumps({"error": refused.words}).encode() if refused.words else b"",
            "application/json",
            Connection="close",
        )

    def send_error(self, code: int, message: str | None = None, explain: str | None = None) -> None:
        """What http.server itself refuses: it would tell which Python this is."""
        status = HTTPStatus.METHOD_NOT_ALLOWED if code == HTTPStatus.NOT_IMPLEMENTED else code
        self._refuse(Refused(HTTPStatus(status)))

    def log_message(self, format: str, *args: Any) -> None:
        """The terminal is for the person."""


def _number(text: str) -> int | None:
    return int(text) if re.fullmatch("[0-9]{1,15}", text) else None
