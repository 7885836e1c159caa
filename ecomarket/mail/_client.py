"""smtplib's client, with deadlines that a slow server cannot stretch."""

import io
import math
import smtplib
import threading
import time
from collections.abc import Callable
from typing import Any

from terminal import console

# A server may pause before its greeting, to put spammers off. RFC 5321 (4.5.3.2) advises five
# minutes, but then a wrong port would stay silent for so long at each attempt.
TIMEOUT_S = 30  # for each answer of the server
DEADLINE_S = 90  # from the connection to the message, as a server may answer one byte at a time
# The answer to the message itself may take this long (RFC 5321, 4.5.3.2.6). By then the server may
# have delivered it, so a client that gives up sooner causes a duplicate.
_ACCEPT_TIMEOUT_S = 600
_ANNOUNCE_WAIT_S = 3
_WATCH_S = 0.2
_SHORTEST_TIMEOUT_S = 0.001  # With 0, a socket does not wait and raises another error.
_START_MAIL_INPUT = 354
# Without a name, smtplib would look this machine's up, which may take seconds for each message.
_HELLO = "[127.0.0.1]"  # The session replaces it with the connection's address.


class _Reader(io.RawIOBase):
    """A stream that gets its bytes from a function."""

    def __init__(self, receive_into: Callable[[Any], int]) -> None:
        self._receive_into = receive_into

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        return self._receive_into(buffer)


class Smtp(smtplib.SMTP):
    """A client that waits long for the answer to its message, and briefly for any other.

    Each deadline is a timeout of the socket. Closing the socket instead would pass for the server's
    doing, and smtplib would take half a line for a reply."""

    def __init__(self) -> None:
        super().__init__(local_hostname=_HELLO, timeout=TIMEOUT_S)
        self.message_sent_at = math.inf  # while the server's answer to it is due
        self._ends_at = math.inf
        self._longest_silence_s: float = TIMEOUT_S

    def start_deadline(self) -> None:
        """Call this once connected, because each silent address of the server takes TIMEOUT_S."""
        self._ends_at = time.monotonic() + DEADLINE_S
        self._set_timeout()

    def getreply(self) -> tuple[int, bytes]:
        if self.file is None:  # smtplib also drops it after STARTTLS.
            self.file = io.BufferedReader(_Reader(self._receive_into))
        code, text = super().getreply()
        now = time.monotonic()
        if code == _START_MAIL_INPUT:
            self.message_sent_at = now
            self._wait_up_to(_ACCEPT_TIMEOUT_S, now)
        elif self.message_sent_at != math.inf:
            self.message_sent_at = math.inf
            self._wait_up_to(TIMEOUT_S, now)
        self._set_timeout()  # It also limits the next write, and a TLS handshake.
        return code, text

    def _wait_up_to(self, seconds: float, now: float) -> None:
        self._ends_at = now + seconds
        self._longest_silence_s = seconds

    def _receive_into(self, buffer: Any) -> int:
        if time.monotonic() >= self._ends_at:  # A server that never pauses causes no timeout.
            raise TimeoutError
        self._set_timeout()
        return self.sock.recv_into(buffer) if self.sock else 0

    def _set_timeout(self) -> None:
        left_s = max(self._ends_at - time.monotonic(), _SHORTEST_TIMEOUT_S)
        if self.sock:
            self.sock.settimeout(min(left_s, self._longest_silence_s))


def announce_long_wait(server: Smtp, finished: threading.Event) -> None:
    """Say so, once, if the server is slow to accept the message."""
    while not finished.wait(_WATCH_S):
        if time.monotonic() > server.message_sent_at + _ANNOUNCE_WAIT_S:
            console.print_notice(
                f"{console.clock()} El servidor de correo tarda en aceptar el correo. Se espera"
                f" hasta {_ACCEPT_TIMEOUT_S // 60} minutos, para no enviarlo dos veces."
            )
            return


def keep_host(server: smtplib.SMTP, host: str) -> None:
    """Set the name that TLS compares with the certificate. smtplib does so only in connect()."""
    server._host = host  # type: ignore[attr-defined]
