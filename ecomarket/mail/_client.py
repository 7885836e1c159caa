"""smtplib's client, with deadlines that a slow server cannot stretch."""

import math
import smtplib
import socket
import threading
import time
from contextlib import suppress

from terminal import console

# A server may pause before its greeting, to put spammers off. RFC 5321 (4.5.3.2) advises five
# minutes, but then a wrong port would stay silent for so long at each attempt.
TIMEOUT_S = 30  # for each answer of the server
DEADLINE_S = 90  # for the rest of the conversation, as a server may answer one byte at a time
# The answer to the message itself may take this long (RFC 5321, 4.5.3.2.6). By then the server may
# have delivered it, so a client that gives up sooner causes a duplicate.
_ACCEPT_TIMEOUT_S = 600
_ANNOUNCE_WAIT_S = 3
_WATCH_S = 0.2
_START_MAIL_INPUT = 354
# Without a name, smtplib would look this machine's up, which may take seconds for each message.
_HELLO = "[127.0.0.1]"  # The session replaces it with the connection's address.


class Smtp(smtplib.SMTP):
    """A client that waits long for the answer to its message, and briefly for any other."""

    def __init__(self) -> None:
        super().__init__(local_hostname=_HELLO, timeout=TIMEOUT_S)
        self.ends_at = time.monotonic() + DEADLINE_S
        self.message_sent_at = math.inf  # while the server's answer to it is due

    def getreply(self) -> tuple[int, bytes]:
        code, text = super().getreply()
        now = time.monotonic()
        if code == _START_MAIL_INPUT:
            self.message_sent_at = now
            self._wait_up_to(_ACCEPT_TIMEOUT_S, now)
        elif self.message_sent_at != math.inf:
            self.message_sent_at = math.inf
            self._wait_up_to(TIMEOUT_S, now)
        return code, text

    def _wait_up_to(self, seconds: float, now: float) -> None:
        self.ends_at = now + seconds
        if self.sock:
            self.sock.settimeout(seconds)


def watch(server: Smtp, finished: threading.Event) -> None:
    """Announce a long wait for the server's answer, and shut the socket down at the deadline."""
    has_announced = False
    while not finished.wait(_WATCH_S):
        if not has_announced and time.monotonic() > server.message_sent_at + _ANNOUNCE_WAIT_S:
            has_announced = True
            console.print_notice(
                f"{console.clock()} El servidor de correo tarda en aceptar el correo. Se espera"
                f" hasta {_ACCEPT_TIMEOUT_S // 60} minutos, para no enviarlo dos veces."
            )
        if time.monotonic() > server.ends_at:
            with suppress(OSError, AttributeError):  # There is no socket until it has connected.
                server.sock.shutdown(socket.SHUT_RDWR)  # type: ignore[union-attr]


def keep_host(server: smtplib.SMTP, host: str) -> None:
    """Set the name that TLS compares with the certificate. smtplib does so only in connect()."""
    server._host = host  # type: ignore[attr-defined]
