"""Send an e-mail over SMTP. Its subject and its text are in email_consumer_simple.py.

A temporary failure is retried, a refused message becomes a dead letter, and wrong settings stop the
consumer.
Source: https://www.rfc-editor.org/rfc/rfc5321#section-4.2.1 (4yz, 5yz), RFC 4954
"""

import math
import re
import smtplib
import socket
import ssl
import threading
import time
from contextlib import suppress
from enum import Enum
from functools import cache, partial
from urllib.parse import unquote, urlsplit

from terminal import console
from common.errors import PermanentError
from common.plumbing.waiting import breakable
from ecomarket.database import NO_DATA_LOST
from ecomarket.events import EMAIL, Event
from ecomarket.mail._account import SmtpCredentials
from ecomarket.mail._format import Compose, message_for
from ecomarket.mail._format import as_text as as_text
from terminal.config import SMTP_PORTS, ConfigError, dotenv, parse_ca_file, split_sender
from terminal.sentences.causes import describe
from terminal.sentences.certificates import describe_certificate_error
from terminal.urls import LOCAL_HOSTS, masked

SENDER = "bienvenida@ecomarket.example"
# Some servers refuse the sender later than at MAIL FROM: Postfix at the recipient, and Exchange at
# the end of the message. This matches their replies.
SENDER_REFUSED = re.compile(
    r"5\.1\.[78] |.*(sender address rejected|SendAsDenied|send as this sender)", re.IGNORECASE
)
# The codes of RFC 3463 that blame the message: no such mailbox or domain, too large, bad content.
# Exchange also refuses a reserved domain, such as that of the invented users, with 5.1.5.
OF_THE_MESSAGE = re.compile(r"5\.(1\.([1-6]|10)|2\.3|3\.4|6\.\d+)\b")
QUOTA = "5.4.5 "  # the account's daily limit (https://support.google.com/a/answer/3726730)
TIMEOUT_S = 10  # for each answer of the server
DEADLINE_S = 30  # for the rest of the conversation, as a server may answer one byte at a time
# The answer to the message itself may take this long (RFC 5321, 4.5.3.2.6). By then the server may
# have delivered it, so a client that gives up sooner causes a duplicate.
_ACCEPT_TIMEOUT_S = 600
_ANNOUNCE_WAIT_S = 3
_WATCH_S = 0.2
_START_MAIL_INPUT = 354
# Without a name, smtplib would look this machine's up, which may take seconds for each message.
_HELLO = "[127.0.0.1]"  # _connect() replaces it with the connection's address.
# The reasons of OpenSSL for an answer that is not TLS. An old Python has no name for the newest.
_NOT_TLS = "WRONG_VERSION_NUMBER", "UNKNOWN_PROTOCOL", "RECORD_LAYER_FAILURE", None
# Those for a server whose versions or ciphers of TLS this Python does not accept, or the reverse
_OTHER_TLS = (
    "TLSV1_ALERT_PROTOCOL_VERSION",
    "TLSV1_ALERT_INSUFFICIENT_SECURITY",
    "SSLV3_ALERT_HANDSHAKE_FAILURE",
    "UNSUPPORTED_PROTOCOL",
    "UNSAFE_LEGACY_RENEGOTIATION_DISABLED",
    "DH_KEY_TOO_SMALL",
)
_REPLY_PREFIX = "el servidor de correo contesta"
_PORT_ADVICE = "smtps:// suele ir con el puerto 465, y smtp:// con el 587"
_HOW_TO_TRUST = (
    "pon en SSL_CERT_FILE, en .env, la ruta de un archivo PEM con el certificado de quien lo hizo."
    " Si ya está puesta, comprueba que ese archivo existe y se puede leer"
)


class MailNotSent(Exception):
    """The e-mail was not sent this time. A retry may help."""


class ClientRefused(MailNotSent):
    """The server replied 5yz before it knew of any message.

    This is not a PermanentError, so a program that calls send() itself retries the event."""


class MailRefused(PermanentError):
    """The server replied 5yz, and the cause may be the account, this machine or a passing limit.

    mailer.py finds out whether other messages are refused too."""


class WrongPort(MailNotSent):
    """Something listens at the port of the URL, but not a mail server with the URL's scheme.

    As with ClientRefused, a program that calls send() itself retries the event."""


def sender(smtp_url: str) -> str:
    """Return the sender to use without SMTP_FROM.

    That is the account's user if it is an address, because most servers accept no other sender."""
    user = unquote(urlsplit(smtp_url).username or "")
    return user if EMAIL.fullmatch(user) else SENDER


def send(smtp_url: str, event: Event, smtp_from: str, compose: Compose) -> None:
    """Send the e-mail of message_for(), and return when the server has accepted it.

    Raises MailNotSent for a 4yz reply or a broken connection; after a broken connection, the server
    may have the message all the same. Raises PermanentError for a 5yz reply to the message, and
    ConfigError if the account, the sender or the certificate is refused."""
    message = message_for(event, compose, smtp_from)
    breakable(partial(_SmtpSession(smtp_url, smtp_from).send, event.email, message))


class _Smtp(smtplib.SMTP):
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


class _SmtpStep(Enum):
    """A step of an SMTP session. Its value names the step in an error message."""

    CONNECTION = "al conectar"
    TLS = "al cifrar la conexión"
    GREETING = "antes de su saludo"
    HELLO = "tras su saludo (EHLO)"
    STARTTLS = "al cifrar la conexión (STARTTLS)"
    LOGIN = "al iniciar sesión"
    MESSAGE = "al enviar el correo"


class _SmtpSession:
    """One connection to the mail server, for one message."""

    def __init__(self, smtp_url: str, smtp_from: str) -> None:
        self._url = urlsplit(smtp_url)
        self._host = self._url.hostname or ""
        self._name = f"El servidor de correo ({masked(smtp_url)})"
        _, self._sender = split_sender(smtp_from)  # The envelope has only the address.
        self._account = SmtpCredentials(self._url)
        self._server = _Smtp()
        self._step = _SmtpStep.CONNECTION
        keep_host(self._server, self._host)

    def send(self, recipient: str, message: bytes) -> None:
        finished = threading.Event()
        threading.Thread(target=_watch, args=(self._server, finished), daemon=True).start()
        try:
            self._connect()
            self._send_ehlo_or_helo()
            if self._url.scheme == "smtp" and self._server.has_extn("starttls"):
                self._step = _SmtpStep.STARTTLS
                self._server.starttls(context=_tls_context())
                self._send_ehlo_or_helo()  # The server forgets the first one.
            if self._url.username:
                self._log_in()
            self._send_message(recipient, message)
        except smtplib.SMTPResponseException as reply:
            raise self._build_error_from_reply(reply) from None
        # smtplib's errors are OSErrors. Bad base64 raises ValueError.
        except (OSError, ValueError) as error:
            raise self._build_connection_error(error) from None
        finally:
            finished.set()
            self._server.close()

    # ------------------------------------------------------------ the steps

    def _connect(self) -> None:
        """Connect and read the greeting. SMTP.connect() would not tell which of them has failed."""
        port = self._url.port or SMTP_PORTS[self._url.scheme]
        self._server.sock = socket.create_connection((self._host, port), TIMEOUT_S)
        self._server.local_hostname = _address_literal(self._server.sock)
        if self._url.scheme == "smtps":
            self._step = _SmtpStep.TLS
            context = _tls_context()
            self._server.sock = context.wrap_socket(self._server.sock, server_hostname=self._host)
        self._step = _SmtpStep.GREETING
        code, reply = self._server.getreply()
        if code != 220:
            raise smtplib.SMTPConnectError(code, reply)

    def _send_ehlo_or_helo(self) -> None:
        """Send EHLO, and HELO if that is refused. Unlike ehlo_or_helo_if_needed(), this keeps the
        answer of a server that refuses EHLO and hangs up."""
        self._step = _SmtpStep.HELLO
        code, reply = self._server.ehlo()
        if code // 100 != 2:
            with suppress(smtplib.SMTPServerDisconnected):
                helo_answer = self._server.helo()
                if helo_answer[0] < 500 or code >= 500:  # a 4yz to either of them means "later"
                    code, reply = helo_answer
        if code // 100 != 2:
            raise smtplib.SMTPHeloError(code, reply)

    def _log_in(self) -> None:
        self._step = _SmtpStep.LOGIN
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
            offered = console.clean(_reply_as_single_line(self._server.esmtp_features["auth"]))
            raise ConfigError(
                f"{self._name} solo deja iniciar sesión con {offered}, y el kit usa una contraseña:"
                f" pon otro servidor en SMTP_URL. {NO_DATA_LOST}"
            )

    def _send_message(self, recipient: str, message: bytes) -> None:
        self._step = _SmtpStep.MESSAGE
        try:
            self._server.sendmail(self._sender, [recipient], message)
        except smtplib.SMTPRecipientsRefused as refused:
            failure = self._build_send_error(*refused.recipients[recipient])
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

    # ------------------------------------------------------------ the errors
    # The class of each error says whether to retry the event, give it up, or stop.

    def _build_connection_error(self, error: Exception) -> Exception:
        """Return the error to raise for a session that has ended without a reply."""
        if isinstance(error, ssl.SSLCertVerificationError):
            why = describe_certificate_error(error, "SMTP_URL", _HOW_TO_TRUST)
            return ConfigError(f"{self._name} tiene un certificado que no vale: {why}.")
        # smtplib raises an error of its own for a timeout.
        cause = error.__context__ if isinstance(error.__context__, TimeoutError) else error
        if self._step is _SmtpStep.CONNECTION:
            return MailNotSent(f"no hay servidor de correo ({describe(cause)})")
        problem = f"la conversación con el servidor de correo se cortó {self._step.value}"
        if isinstance(cause, TimeoutError):
            problem += ", porque no responde a tiempo"
        if type(error) is ssl.SSLError:  # A server that only hangs up raises a subclass.
            if self._step is _SmtpStep.TLS and error.reason in (*_NOT_TLS, *_OTHER_TLS):
                return WrongPort(
                    f"la conexión con el servidor de correo no se pudo cifrar; {_PORT_ADVICE}"
                )
            problem += f" ({describe(error)})"
        if self._step is _SmtpStep.GREETING and self._url.scheme == "smtp":
            # A server that expects TLS from the start does not greet.
            error_class = WrongPort if self._url.port == SMTP_PORTS["smtps"] else MailNotSent
            return error_class(f"{problem}; {_PORT_ADVICE}")
        return MailNotSent(problem)

    def _build_error_from_reply(self, reply: smtplib.SMTPResponseException) -> Exception:
        """Return the error to raise for a reply that has ended the session."""
        code, text = reply.smtp_code, reply.smtp_error
        if isinstance(reply, smtplib.SMTPDataError | smtplib.SMTPSenderRefused):
            # 552 is about the size of the message.
            is_of_sender = isinstance(reply, smtplib.SMTPSenderRefused) and code != 552
            return self._build_send_error(code, text, is_of_sender)
        if self._step is _SmtpStep.LOGIN and code >= 500:
            return self._build_authentication_error(code, text)
        if self._step is _SmtpStep.GREETING and code == -1:  # The reply has no code, as in IMAP.
            return WrongPort(
                f"en ese puerto contesta un servidor que no habla SMTP; {_PORT_ADVICE}"
            )
        step = _SmtpStep.CONNECTION if self._step is _SmtpStep.GREETING else self._step
        # smtplib makes up a 500 of its own, with a str, when a reply is too long.
        error_class = ClientRefused if code >= 500 and isinstance(text, bytes) else MailNotSent
        return error_class(f"{step.value}, {_REPLY_PREFIX} {self._format_reply(code, text)}")

    def _build_send_error(self, code: int, text: bytes | str, of_sender: bool = False) -> Exception:
        """Return the error to raise for a refused sender, recipient or message."""
        quoted = self._format_reply(code, text)
        if code in (530, 534, 535, 538):  # RFC 4954
            return self._build_authentication_error(code, text)
        if code < 500:
            return MailNotSent(f"{_REPLY_PREFIX} {quoted}")
        if _reply_as_single_line(text).startswith(QUOTA):
            return ConfigError(
                f"La cuenta de SMTP_URL no puede enviar más correos por ahora ({quoted}): arranca"
                f" de nuevo más tarde, o usa otra. {NO_DATA_LOST}"
            )
        if of_sender or SENDER_REFUSED.match(_reply_as_single_line(text)):
            return ConfigError(
                f"El servidor de correo no acepta el remitente {self._sender} ({quoted}): pon en"
                f" SMTP_FROM una dirección que admita. {NO_DATA_LOST}"
            )
        too_large = code == 552 and not _reply_as_single_line(text).startswith("5.")
        is_of_message = too_large or OF_THE_MESSAGE.match(_reply_as_single_line(text))
        return (PermanentError if is_of_message else MailRefused)(f"{_REPLY_PREFIX} {quoted}")

    def _build_authentication_error(self, code: int, text: bytes | str) -> ConfigError:
        if not self._url.username:
            advice = "Pon una cuenta en SMTP_URL, como usuario:contraseña@servidor"
        else:
            advice = (
                "Si su respuesta no da otra causa, revisa el usuario o la contraseña de SMTP_URL"
            )
            if " " in self._account.password:
                advice += ", y prueba a quitarle los espacios"
        refused = "el inicio de sesión" if self._step is _SmtpStep.LOGIN else "el envío"
        refusal = f"rechaza {refused}: «{self._format_reply(code, text)}»"
        return ConfigError(f"{self._name} {refusal}. {advice}. {NO_DATA_LOST}")

    def _format_reply(self, code: int, text: bytes | str) -> str:
        """Return a reply for the screen, or for a dead letter."""
        return f"{code} {console.clean(self._account.mask_password(_reply_as_single_line(text)))}"


def _watch(server: _Smtp, finished: threading.Event) -> None:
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


def _reply_as_single_line(text: bytes | str) -> str:
    """Return a reply as one line.

    smtplib gives a str instead of bytes if the reply was too long."""
    decoded = text if isinstance(text, str) else text.decode("utf-8", "replace")
    return " ".join(decoded.split())


def keep_host(server: smtplib.SMTP, host: str) -> None:
    """Keep the name that TLS compares with the certificate, because SMTP.connect() does not.

    That bug was fixed after Python 3.13 (github.com/python/cpython/issues/80275)."""
    server._host = host  # type: ignore[attr-defined]
