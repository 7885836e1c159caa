"""The conversation with a mail server: connect, greet, encrypt, log in and send one message."""

import smtplib
import socket
import ssl
import threading
from contextlib import suppress
from functools import cache, partial
from urllib.parse import urlsplit

from terminal import console
from common.errors import PermanentError
from common.plumbing.waiting import in_background
from ecomarket.database import NO_DATA_LOST
from ecomarket.mail._account import SmtpCredentials
from ecomarket.mail._client import Smtp, announce_long_wait, keep_host
from ecomarket.mail._errors import MailRefused
from ecomarket.mail._failures import SmtpFailures, SmtpStep, reply_as_single_line
from terminal.config import SMTP_PORTS, ConfigError, dotenv, parse_ca_file, split_sender
from terminal.urls import LOCAL_HOSTS, masked


class SmtpSession:
    """One connection to the mail server, for one message."""

    def __init__(self, smtp_url: str, smtp_from: str) -> None:
        self._url = urlsplit(smtp_url)
        self._host = self._url.hostname or ""
        self._name = f"El servidor de correo ({masked(smtp_url)})"
        _, self._sender = split_sender(smtp_from)  # The envelope has only the address.
        self._account = SmtpCredentials(self._url)
        self._server = Smtp()
        self._failures = SmtpFailures(self._url, self._name, self._sender, self._account)
        keep_host(self._server, self._host)

    def send(self, recipient: str, message: bytes) -> None:
        finished = threading.Event()
        in_background(partial(announce_long_wait, self._server, finished))
        try:
            self._connect()
            self._send_ehlo_or_helo()
            if self._url.scheme == "smtp" and self._server.has_extn("starttls"):
                self._failures.step = SmtpStep.STARTTLS
                self._server.starttls(context=_tls_context())
                self._send_ehlo_or_helo()  # The server forgets the first one.
            if self._url.username:
                self._log_in()
            self._send_message(recipient, message)
        except smtplib.SMTPResponseException as reply:
            raise self._failures.build_error_from_reply(reply) from None
        # smtplib's errors are OSErrors. Bad base64 raises ValueError.
        except (OSError, ValueError) as error:
            raise self._failures.build_connection_error(error) from None
        finally:
            finished.set()
            self._server.close()

    def _connect(self) -> None:
        """Connect and read the greeting. SMTP.connect() would not tell which of them has failed."""
        port = self._url.port or SMTP_PORTS[self._url.scheme]
        self._server.sock = socket.create_connection((self._host, port), self._server.timeout)
        self._server.start_deadline()
        self._server.local_hostname = _address_literal(self._server.sock)
        if self._url.scheme == "smtps":
            self._failures.step = SmtpStep.TLS
            context = _tls_context()
            self._server.sock = context.wrap_socket(self._server.sock, server_hostname=self._host)
        self._failures.step = SmtpStep.GREETING
        code, reply = self._server.getreply()
        if code != 220:
            raise smtplib.SMTPConnectError(code, reply)

    def _send_ehlo_or_helo(self) -> None:
        """Send EHLO, and HELO if that is refused. Unlike ehlo_or_helo_if_needed(), this keeps the
        answer of a server that refuses EHLO and hangs up."""
        self._failures.step = SmtpStep.HELLO
        code, reply = self._server.ehlo()
        if code // 100 != 2:
            with suppress(smtplib.SMTPServerDisconnected):
                helo_answer = self._server.helo()
                if helo_answer[0] < 500 or code >= 500:  # a 4yz to either of them means "later"
                    code, reply = helo_answer
        if code // 100 != 2:
            raise smtplib.SMTPHeloError(code, reply)

    def _log_in(self) -> None:
        self._failures.step = SmtpStep.LOGIN
        if not isinstance(self._server.sock, ssl.SSLSocket) and self._host not in LOCAL_HOSTS:
            raise ConfigError(
                f"{self._name} no ofrece TLS, y sin él no se envía una contraseña: usa smtps:// o"
                " el puerto de envío (587)."
            )
        if not self._server.has_extn("auth"):
            raise ConfigError(
                f"{self._name} no pide cuenta: quita de SMTP_URL el usuario y la contraseña, o usa"
                " el puerto de envío (587)."
            )
        if not self._account.log_in(self._server):
            offered = console.clean(reply_as_single_line(self._server.esmtp_features["auth"]))
            raise ConfigError(
                f"{self._name} solo deja iniciar sesión con {offered}, y el kit usa una contraseña:"
                f" pon otro servidor en SMTP_URL. {NO_DATA_LOST}"
            )

    def _send_message(self, recipient: str, message: bytes) -> None:
        self._failures.step = SmtpStep.MESSAGE
        try:
            self._server.sendmail(self._sender, [recipient], message)
        except smtplib.SMTPRecipientsRefused as refused:
            failure = self._failures.build_send_error(*refused.recipients[recipient])
            if isinstance(failure, MailRefused) and self._is_only_recipient_refused(recipient):
                failure = PermanentError(str(failure))
            raise failure from None
        with suppress(OSError):  # The server has the message, so a failed QUIT does not matter.
            self._server.quit()

    def _is_only_recipient_refused(self, recipient: str) -> bool:
        """Return whether the server refuses this recipient in particular. No message is sent.

        It must accept the domain's postmaster, who always exists (RFC 5321, 4.5.1), and then refuse
        the recipient again."""
        with suppress(OSError):
            self._server.mail(self._sender)
            return (
                self._server.rcpt(f"postmaster@{recipient.rpartition('@')[2]}")[0] < 300
                and self._server.rcpt(recipient)[0] >= 500
            )
        return False


def _address_literal(connected: socket.socket) -> str:
    """Return the address of this end of a connection, as EHLO takes it (RFC 5321, 4.1.3)."""
    address = connected.getsockname()[0].partition("%")[0]
    return f"[IPv6:{address}]" if connected.family == socket.AF_INET6 else f"[{address}]"


def _tls_context() -> ssl.SSLContext:
    """Trust the system's authorities, and those of SSL_CERT_FILE in the environment and in .env."""
    context = ssl.create_default_context()
    if file := _authority_in_dotenv():
        # With a file that cannot be read, a server that needs it fails, with the advice to set it.
        with suppress(OSError, ValueError, RuntimeError, ConfigError):
            context.load_verify_locations(parse_ca_file(file))
    return context


@cache
def _authority_in_dotenv() -> str:
    return dotenv().get("SSL_CERT_FILE", "")
