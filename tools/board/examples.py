"""Run the programs that only lessons use: subscribers, a publisher with a key, and the web service.

None of them leaves anything behind. The subscribers' queues and exchanges end with them, and the
service has a temporary database instead of the user's own.
"""

import json
import threading
from collections.abc import Callable, Mapping
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from tempfile import TemporaryDirectory
from typing import Any, TypedDict

from terminal.config import KitError
from tools.board.actions import START_TIMEOUT_S, make_email_address
from tools.board.scripts import ScriptRun, Scripts
from tools.board.validation import (
    InvalidRequest,
    Request,
    RequestHandler,
    parse_choice,
    parse_user_names,
)
from tools.lessons.actions import EXCHANGE_TYPES, ROUTING_KEY, SUBSCRIBER_NAME
from tools.system import ports
from tools.system.wait import wait_until

HTTP_TIMEOUT_S = 5


class OutboxStatus(TypedDict):
    """The state of the service's database, as the page receives it."""

    users: int
    waiting: list[str]  # the name in each event that the broker has not confirmed yet


class ExampleRunner:
    """Runs the lessons' example programs: those for routing, and the users service.

    is_consuming(pid) returns whether the broker has accepted a consumer of that process."""

    def __init__(self, scripts: Scripts, is_consuming: Callable[[int], bool]) -> None:
        self.handlers: dict[str, RequestHandler] = {
            "subscribe": self._start_subscriber,
            "send": self._publish_with_routing_key,
            "register": self._register_user,
        }
        self._scripts = scripts
        self._is_consuming = is_consuming
        self._service: ScriptRun | None = None
        self._service_lock = threading.Lock()
        self._folder: TemporaryDirectory[str] | None = None  # deleted when it is replaced
        self._port = 0
        self._registered: list[str] = []  # the names, oldest first
        self._outbox: OutboxStatus = {"users": 0, "waiting": []}

    # ------------------------------------------------------------ subscribers and keys

    def _start_subscriber(self, request: Request) -> str:
        run = self._scripts.start(*build_subscriber_command(request))
        name = request["subscriber"]
        pid = run.script.script_pid
        has_settled = wait_until(lambda: run.has_exited or self._is_consuming(pid), START_TIMEOUT_S)
        if run.has_exited:
            raise KitError(run.last_line or f"{name} terminó sin decir nada: pulsa «Repetir».")
        if not has_settled:
            run.kill()
            raise KitError(f"{name} no llegó a suscribirse: pulsa «Repetir».")
        return f"{name} está en marcha."

    def _publish_with_routing_key(self, request: Request) -> str:
        run = self._scripts.start("lecciones/key_publisher", *_build_routing_flags(request))
        if run.wait():
            raise KitError(run.last_line)
        return run.last_line

    # ------------------------------------------------------------ users_service.py

    def read_outbox(self) -> OutboxStatus:
        """Return the state of the service's outbox, or the last known one if it does not answer."""
        if not self._service or self._service.is_exit_expected:  # a new step has stopped it
            self._outbox = {"users": 0, "waiting": []}
        elif self._is_users_service_running:
            with suppress(KitError):
                counts = self._call_users_service("GET", "/health")
                waiting = self._registered[counts["users"] - counts["waiting"] : counts["users"]]
                self._outbox = {"users": counts["users"], "waiting": waiting}
        return self._outbox

    def _register_user(self, request: Request) -> str:
        [nombre] = parse_user_names(request)
        with self._service_lock:
            if not self._is_users_service_running:
                self._start_users_service()
            email = self._make_unused_address(nombre)
            self._registered.append(nombre)
            self._call_users_service("POST", "/users", {"nombre": nombre, "email": email})
        return f"El servicio ha guardado a {nombre}."

    def _make_unused_address(self, nombre: str) -> str:
        """Number the address if it is taken, because a step may be repeated with the same name."""
        email = make_email_address(nombre)
        uses = sum(make_email_address(earlier) == email for earlier in self._registered)
        return email.replace("@", f".{uses + 1}@") if uses else email

    @property
    def _is_users_service_running(self) -> bool:
        return bool(self._port and self._service and not self._service.has_exited)

    def _start_users_service(self) -> None:
        self._port = 0
        self._registered = []
        if self._folder:
            self._folder.cleanup()
        self._folder = TemporaryDirectory(prefix="kit-lesson-", ignore_cleanup_errors=True)
        port = ports.free_port()
        run = self._scripts.start("users_service", f"--port={port}", STATE_DIR=self._folder.name)
        self._service = run
        wait_until(lambda: run.has_exited or ports.can_connect("127.0.0.1", port), START_TIMEOUT_S)
        if not ports.can_connect("127.0.0.1", port):
            run.stop()
            raise KitError(f"users_service.py no arrancó: {run.last_line}")
        self._port = port

    def _call_users_service(self, method: str, path: str, body: object = None) -> dict[str, int]:
        """Send an HTTP request, and return the JSON response. Raises KitError."""
        try:
            with closing(HTTPConnection("127.0.0.1", self._port, timeout=HTTP_TIMEOUT_S)) as http:
                content = None if body is None else json.dumps(body)
                http.request(method, path, content, {"Content-Type": "application/json"})
                response = http.getresponse()
                answer = json.load(response)
        except OSError, HTTPException, ValueError:
            raise KitError("users_service.py no contesta: pulsa «Repetir».") from None
        if response.status >= 400:
            raise KitError(f"users_service.py contesta {response.status}: pulsa «Repetir».")
        return dict(answer)


def build_subscriber_command(request: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the script and its arguments. Raises InvalidRequest."""
    name = request.get("subscriber")
    if not isinstance(name, str) or not SUBSCRIBER_NAME.fullmatch(name):
        raise InvalidRequest("El nombre de un suscriptor tiene de 1 a 30 letras o cifras.")
    return (
        "lecciones/subscriber",
        name,
        *(_build_routing_flags(request) if "key" in request else ()),
    )


def _build_routing_flags(request: Mapping[str, Any]) -> tuple[str, str]:
    exchange_type = parse_choice(dict(request), "type", EXCHANGE_TYPES)
    key = request.get("key")
    if not isinstance(key, str) or not ROUTING_KEY.fullmatch(key):
        raise InvalidRequest("Una clave tiene hasta 100 letras, cifras, puntos, * y #.")
    return f"--type={exchange_type}", f"--key={key}"
