"""Check whether a broker answers.

The checks in probes.py are simpler, and work before pika is installed.
"""

import os
import socket
import time
from enum import Enum

from pika import frame, spec
from pika.amqp_object import Method

from terminal import config
from common import connection
from terminal.broker.greeting import AMQP_HEADER
from terminal.urls import BrokerUrl
from tools.brokers.control.probes import answers_amqp

ANSWER_TIMEOUT_S = 0.7  # a broker that takes longer counts as frozen
# Windows takes two seconds to refuse a connection.
CONNECT_TIMEOUT_S = 0.5 if os.name == "nt" else ANSWER_TIMEOUT_S
FRAME_BYTES = 128 * 1024
BOARD_CONNECTION_NAME = "kit.py board"  # the connection name of the board's own connections


class HealthStatus(Enum):
    UP = "answers"
    FROZEN = "accepts connections and answers none"
    DOWN = "accepts no connection"


def is_broker_answering(url: str) -> bool:
    """Return whether a broker answers at this URL. With amqps, it must also accept the login.

    Raises ConfigError if it rejects the login or its certificate is not trusted."""
    broker = BrokerUrl(url)
    if broker.scheme != "amqps":
        return answers_amqp(*broker.address)
    try:
        with connection.connect(config.load({"RABBITMQ_URL": url})):
            return True
    except connection.BrokerUnavailable:
        return False


def refuses_login(url: str) -> bool:
    """Return whether a broker answers at this URL, and rejects its user or its password."""
    try:
        with connection.connect(config.load({"RABBITMQ_URL": url})):
            return False
    except config.KitError as error:
        return error.code == "login"


class HealthCheck:
    """Checks whether a broker is running, frozen or stopped.

    The board checks several times a second. It reuses one connection, because a new one
    for each check would fill the broker's log.
    """

    def __init__(self, url: str) -> None:
        broker = BrokerUrl(url)
        self._address = broker.address
        self._vhost = broker.vhost
        self._login = f"\0{broker.user}\0{broker.password}"  # SASL PLAIN
        self._socket: socket.socket | None = None
        self._received = b""
        self._unanswered = 0  # requests on this connection

    def check(self) -> HealthStatus:
        try:
            if self._socket is None and not self._connect():
                return HealthStatus.UP  # rejecting the login is an answer too
            self._send_method(1, spec.Basic.Qos(prefetch_count=1))
            self._unanswered += 1
            while self._unanswered:
                self._wait_for_reply(spec.Basic.QosOk)
                self._unanswered -= 1
            return HealthStatus.UP
        except TimeoutError:
            return HealthStatus.FROZEN  # keep the connection: the answer may still arrive
        except OSError:
            self.close()
            return HealthStatus.DOWN

    def close(self) -> None:
        if self._socket:
            self._socket.close()
        self._socket = None
        self._received = b""
        self._unanswered = 0

    def _connect(self) -> bool:
        """Open a connection and a channel. Return False if the broker rejects the login."""
        try:
            self._socket = socket.create_connection(self._address, CONNECT_TIMEOUT_S)
        except TimeoutError:
            if os.name == "nt":
                raise ConnectionRefusedError from None
            raise
        greeted = False
        try:
            self._socket.sendall(AMQP_HEADER)
            self._wait_for_reply(spec.Connection.Start)
            greeted = True
            self._send_and_wait(
                0,
                spec.Connection.StartOk(
                    {"connection_name": BOARD_CONNECTION_NAME}, "PLAIN", self._login, "en_US"
                ),
                spec.Connection.Tune,
            )
            self._send_method(0, spec.Connection.TuneOk(channel_max=1, frame_max=FRAME_BYTES))
            self._send_and_wait(0, spec.Connection.Open(self._vhost), spec.Connection.OpenOk)
            self._send_and_wait(1, spec.Channel.Open(), spec.Channel.OpenOk)
        except OSError:
            self.close()
            if greeted:
                return False
            raise
        return True

    def _send_and_wait(self, channel: int, method: Method, answer: type[Method]) -> None:
        self._send_method(channel, method)
        self._wait_for_reply(answer)

    def _send_method(self, channel: int, method: Method) -> None:
        assert self._socket is not None
        self._socket.sendall(frame.Method(channel, method).marshal())

    def _wait_for_reply(self, answer: type[Method]) -> None:
        """Read until this method arrives.

        Raises TimeoutError, or ConnectionError if anything else arrives, as at shutdown."""
        assert self._socket is not None
        deadline = time.monotonic() + ANSWER_TIMEOUT_S
        while True:
            size, decoded = frame.decode_frame(self._received)
            if decoded:
                self._received = self._received[size:]
                if isinstance(decoded, frame.Method) and isinstance(decoded.method, answer):
                    return
                if isinstance(decoded, frame.Heartbeat):
                    continue
                raise ConnectionError(f"unexpected frame: {decoded}")
            self._socket.settimeout(max(deadline - time.monotonic(), 0.001))
            received = self._socket.recv(4096)
            if not received:
                raise ConnectionError("the broker closed the connection")
            self._received += received
