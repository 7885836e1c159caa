"""Whether the broker answers, as it is and not as a button believes.

The board asks on one connection of its own, several times a second: a new one for each question
would fill the broker's log.
"""

import os
import socket
import time
from enum import Enum
from urllib.parse import unquote, urlsplit

from pika import frame, spec
from pika.amqp_object import Method

from terminal.urls import BrokerUrl
from tools.brokers.probes import AMQP_HEADER

ANSWER_S = 0.7  # a broker that takes longer is frozen
CONNECT_S = 0.5 if os.name == "nt" else ANSWER_S  # Windows takes two seconds to refuse a connection
FRAME_BYTES = 128 * 1024
NAME = "kit.py board"


class Health(Enum):
    WELL = "answers"
    FROZEN = "accepts connections and answers none"
    GONE = "accepts no connection"


class HealthCheck:
    """Asks the broker at this URL."""

    def __init__(self, url: str) -> None:
        parts = urlsplit(url)
        self._address = BrokerUrl(url).address
        user, password = unquote(parts.username or "guest"), unquote(parts.password or "guest")
        self._login = f"\0{user}\0{password}"
        self._vhost = unquote(parts.path[1:]) or "/"
        self._socket: socket.socket | None = None
        self._received = b""
        self._unanswered = 0  # questions on this connection

    def ask(self) -> Health:
        try:
            if self._socket is None and not self._connect():
                return Health.WELL  # it answers, if only to refuse this user
            self._send(1, spec.Basic.Qos(prefetch_count=1))
            self._unanswered += 1
            while self._unanswered:
                self._wait_for(spec.Basic.QosOk)
                self._unanswered -= 1
            return Health.WELL
        except TimeoutError:
            return Health.FROZEN  # the answer may come later, on this connection
        except OSError:
            self.close()
            return Health.GONE

    def close(self) -> None:
        if self._socket:
            self._socket.close()
        self._socket, self._received, self._unanswered = None, b"", 0

    def _connect(self) -> bool:
        """Open a connection with a channel; False if the broker refuses the user."""
        try:
            connection = socket.create_connection(self._address, CONNECT_S)
        except TimeoutError:
            if os.name == "nt":
                raise ConnectionRefusedError from None
            raise
        self._socket = connection
        greeted = False
        try:
            connection.sendall(AMQP_HEADER)
            self._wait_for(spec.Connection.Start)
            greeted = True
            self._call(
                0,
                spec.Connection.StartOk({"connection_name": NAME}, "PLAIN", self._login, "en_US"),
                spec.Connection.Tune,
            )
            self._send(0, spec.Connection.TuneOk(channel_max=1, frame_max=FRAME_BYTES))
            self._call(0, spec.Connection.Open(self._vhost), spec.Connection.OpenOk)
            self._call(1, spec.Channel.Open(), spec.Channel.OpenOk)
        except OSError:
            self.close()
            if greeted:
                return False
            raise
        return True

    def _call(self, channel: int, method: Method, answer: type[Method]) -> None:
        self._send(channel, method)
        self._wait_for(answer)

    def _send(self, channel: int, method: Method) -> None:
        assert self._socket is not None
        self._socket.sendall(frame.Method(channel, method).marshal())

    def _wait_for(self, answer: type[Method]) -> None:
        """Raises TimeoutError, and ConnectionError if the broker says something else: it stops."""
        assert self._socket is not None
        ends_at = time.monotonic() + ANSWER_S
        while True:
            size, found = frame.decode_frame(self._received)
            if found:
                self._received = self._received[size:]
                if isinstance(found, frame.Method) and isinstance(found.method, answer):
                    return
                if isinstance(found, frame.Heartbeat):
                    continue
                raise ConnectionError(f"the broker said {found}")
            self._socket.settimeout(max(ends_at - time.monotonic(), 0.001))
            received = self._socket.recv(4096)
            if not received:
                raise ConnectionError("the broker closed the connection")
            self._received += received
