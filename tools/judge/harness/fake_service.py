"""The service that challenges 3 and 7 call before the effect: GET SERVICE_URL/?id=<event id>."""

import threading
import time
from collections.abc import Callable
from contextlib import suppress
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer

HOLD_TIMEOUT_S = 10


class FakeService:
    """An HTTP server that answers 200, or 503 while an event is set to fail.

    After `max_calls` calls for one event it answers 200. By then the hot loop is proven, and it
    must stop before the broker's delivery limit is reached.
    """

    def __init__(self, on_call: Callable[[str, int], None], max_calls: int):
        self.failing: dict[str, float] = {}  # event id -> seconds of failure from its first call
        self.calls: dict[str, list[tuple[float, int]]] = {}  # event id -> (monotonic time, status)
        self.is_holding = threading.Event()
        self._held_event = ""
        self._released = threading.Event()
        self._on_call = on_call
        self._max_calls = max_calls
        self._lock = threading.Lock()
        service = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                with suppress(OSError):  # the program was killed while it waited
                    self.send_response(service.handle_call(self.path.rpartition("=")[2].lower()))
                    self.send_header("Content-Length", "0")
                    self.end_headers()

            do_POST = do_PUT = do_GET

            def log_message(self, *_: object) -> None:
                """Do not log requests."""

        class Server(ThreadingTCPServer):
            """A server that skips HTTPServer's lookup of its host name, which is slow on a Mac."""

            daemon_threads = True
            request_queue_size = 128

            def handle_error(self, *_: object) -> None:
                """Ignore the error: the program was killed while it sent a request."""

        self._server = Server(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self._server.server_address[1]}"
        threading.Thread(target=self._server.serve_forever, args=(0.05,), daemon=True).start()

    def handle_call(self, event_id: str) -> int:
        with self._lock:
            calls = self.calls.setdefault(event_id, [])
            moment = time.monotonic()
            until = (calls[0][0] if calls else moment) + self.failing.get(event_id, -1)
            status = 503 if moment < until and len(calls) < self._max_calls else 200
            holds = event_id == self._held_event
            calls.append((moment, 0 if holds else status))
        self._on_call(event_id, 0 if holds else status)
        if holds:
            self._held_event = ""
            self.is_holding.set()
            self._released.wait(HOLD_TIMEOUT_S)
        return status

    def hold_next_call(self, event_id: str) -> None:
        """Leave the event's next call unanswered until release_held_call().

        `is_holding` is set when that call arrives.
        """
        self.is_holding.clear()
        self._released.clear()
        self._held_event = event_id

    def release_held_call(self) -> None:
        self._held_event = ""
        self._released.set()

    def close(self) -> None:
        self.release_held_call()
        self._server.shutdown()
        self._server.server_close()
