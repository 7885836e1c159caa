"""Build the welcome e-mail, and send it over SMTP.

A temporary failure is retried, a refused message becomes a dead letter, and wrong settings stop the
consumer.
Source: https://www.rfc-editor.org/rfc/rfc5321#section-4.2.1 (4yz, 5yz), RFC 4954
"""

import base64
import binascii
import email
import email.policy
import hashlib
import re
import smtplib
import socket
import ssl
import threading
from contextlib import contextmanager, suppress
from email.utils import formatdate
from functools import partial
from urllib.parse import unquote, urlsplit

from terminal import console
from common._waiting import breakable
from common.retry import PermanentError, cut
from ecomarket.database import NO_DATA_LOST
from ecomarket.events import EMAIL, Event
from ecomarket.formats.fields import UUID
from ecomarket.formats.times import clock_seconds
from ecomarket.smtplib_host import keep_host
from terminal.config import SMTP_PORTS, ConfigError, masked
from terminal.problems import describe
from terminal.urls import LOCAL_HOSTS

SENDER = "bienvenida@ecomarket.example"
# Some servers refuse the sender later than at MAIL FROM: Postfix at the recipient, and Exchange at
# the end of the message. This matches their replies.
SENDER_REFUSED = re.compile(
    r"5\.1\.[78] |.*(sender address rejected|SendAsDenied|send as this sender)", re.IGNORECASE
)
# The codes of RFC 3463 that blame the message: no such mailbox or domain, too large, bad content.
OF_THE_MESSAGE = re.compile(r"5\.(1\.([1-46]|10)|2\.3|3\.4|6\.\d+)\b")
QUOTA = "5.4.5 "  # the account's daily limit (https://support.google.com/a/answer/3726730)
TEXT = "Hola, {nombre}:\n\nTu cuenta de Ecomarket está lista. ¡Te damos la bienvenida!\n"
TIMEOUT_S = 10  # for each answer of the server
DEADLINE_S = 30  # for the whole conversation, because a server may answer one byte at a time
HELLO = "[127.0.0.1]"  # Looking up this machine's own name may take seconds for each message.


class MailNotSent(Exception):
    """The e-mail was not sent this time. A retry may help."""


class ClientRefused(MailNotSent):
    """The server replied 5yz before it knew of any message.

    This is not a PermanentError, so a program that calls send() itself retries the event."""


class MailRefused(PermanentError):
    """The server replied 5yz, and the cause may be the account, this machine or a passing limit.

    mailer.py finds out whether other messages are refused too."""


def welcome(event: Event, smtp_url: str = "", smtp_from: str = "") -> bytes:
    """Return a complete RFC 5322 message. The same event always gives the same bytes."""
    name = encoded_words(event.nombre)
    made_at = clock_seconds(event.time)
    zone = "-0000" if event.time[-1] in "zZ" else event.time[-6:].replace(":", "")
    head = (
        f"From: Ecomarket <{smtp_from or sender(smtp_url)}>\n"
        f"To: {name}\n <{event.email}>\n"
        f"Subject: Te damos la bienvenida,\n {name}\nDate: {formatdate(made_at)[:-5]}{zone}\n"
        f"Message-ID: <{id_of(event)}@ecomarket.example>\nMIME-Version: 1.0\n"
        'Content-Type: text/plain; charset="utf-8"\n'
        "Content-Transfer-Encoding: quoted-printable\n\n"
    )
    body = binascii.b2a_qp(TEXT.format(nombre=event.nombre).encode(), istext=True)
    return (head.encode("ascii") + body).replace(b"\n", b"\r\n")


def id_of(event: Event) -> str:
    """Return the first part of the Message-ID: the event's key if it is a UUID, or else its hash.

    Another publisher's id may hold characters that are not valid in a header."""
    if UUID.fullmatch(event.key):
        return event.id
    return hashlib.sha256(event.key.encode("utf-8", "surrogatepass")).hexdigest()


def encoded_words(text: str) -> str:
    """Encode a text as RFC 2047 words, in lines of at most 76 characters.

    No part of an encoded name can be read as an address. EmailMessage is not used, because it takes
    a name apart when it folds a line (github.com/python/cpython/issues/121284)."""
    words = []
    while text:
        word = cut(text, 39)
        words.append(f"=?utf-8?b?{base64.b64encode(word.encode()).decode()}?=")
        text = text[len(word) :]
    return "\n ".join(words)


def as_text(message: bytes) -> list[str]:
    """Return the main headers and the text of a message, decoded, as lines for the screen."""
    parsed = email.message_from_bytes(message, policy=email.policy.default)
    headers = [f"{name}: {parsed[name]}" for name in ("From", "To", "Subject", "Date")]
    return [console.clean(line) for line in [*headers, "", *parsed.get_content().splitlines()]]


def sender(smtp_url: str) -> str:
    """Return the sender to use without SMTP_FROM.

    That is the account's user if it is an address, because most servers accept no other sender."""
    user = unquote(urlsplit(smtp_url).username or "")
    return user if EMAIL.fullmatch(user) else SENDER


def send(smtp_url: str, event: Event, smtp_from: str = "") -> None:
    """Send the welcome e-mail, and return when the server has accepted it.

    Raises MailNotSent for a 4yz reply or a broken connection; after a broken connection, the server
    may have the message all the same. Raises PermanentError for a 5yz reply to the message, and
    ConfigError if the account, the sender or the certificate is refused."""
    breakable(partial(_send, smtp_url, event, smtp_from or sender(smtp_url)))


def _send(smtp_url: str, event: Event, smtp_from: str) -> None:
    parts = urlsplit(smtp_url)
    message = welcome(event, smtp_url, smtp_from)  # An error in it is not about the server.
    try:
        with _connected(parts) as server:
            _log_in(server, smtp_url, parts)
            try:
                server.sendmail(smtp_from, [event.email], message)
            except smtplib.SMTPRecipientsRefused as refused:
                failure = _refusal(smtp_url, smtp_from, *refused.recipients[event.email])
                if isinstance(failure, MailRefused) and _refuses_only(
                    server, smtp_from, event.email
                ):
                    failure = PermanentError(str(failure))
                raise failure from None
            with suppress(OSError):  # The server has the message, so a failed QUIT does not matter.
                server.quit()
    except smtplib.SMTPDataError as refused:
        raise _refusal(smtp_url, smtp_from, refused.smtp_code, refused.smtp_error) from None
    except smtplib.SMTPSenderRefused as refused:
        raise _refusal(
            smtp_url,
            smtp_from,
            refused.smtp_code,
            refused.smtp_error,
            of_sender=refused.smtp_code != 552,  # 552 is about the size of the message.
        ) from None
    except smtplib.SMTPResponseException as refused:  # at the greeting, EHLO, HELO or STARTTLS
        # smtplib makes up a 500 of its own, with a str, when a reply is too long.
        is_of_server = isinstance(refused.smtp_error, bytes)
        error_class = ClientRefused if refused.smtp_code >= 500 and is_of_server else MailNotSent
        raise error_class(_words(refused.smtp_code, refused.smtp_error)) from None
    except ssl.SSLCertVerificationError as error:
        raise ConfigError(
            f"El certificado del servidor de correo ({masked(smtp_url)}) no vale"
            f" ({error.verify_message}): usa en SMTP_URL el nombre para el que se"
            " hizo, o pon en SSL_CERT_FILE quién lo firmó."
        ) from None
    except ssl.SSLError:
        raise MailNotSent(
            "la conexión con el servidor de correo no se pudo cifrar; smtps:// suele"
            " ir con el puerto 465, y smtp:// con el 587"
        ) from None
    # smtplib's errors are OSErrors. Bad base64 raises ValueError.
    except (OSError, ValueError) as error:
        # smtplib raises an error of its own for a timeout.
        earlier = error.__context__
        cause = describe(earlier if isinstance(earlier, TimeoutError) else error)
        raise MailNotSent(f"no hay servidor de correo ({cause})") from None


def _refuses_only(server: smtplib.SMTP, smtp_from: str, recipient: str) -> bool:
    """Return whether the server refuses this recipient in particular. No message is sent.

    It must accept the domain's postmaster, who always exists (RFC 5321, 4.5.1), and then refuse the
    recipient again."""
    with suppress(OSError):
        server.mail(smtp_from)
        return (
            server.rcpt(f"postmaster@{recipient.rpartition('@')[2]}")[0] < 300
            and server.rcpt(recipient)[0] >= 500
        )
    return False


@contextmanager
def _connected(parts):
    """Yield a connection that is shut down after DEADLINE_S. A name lookup cannot be cut short."""
    if parts.scheme == "smtps":
        server: smtplib.SMTP = smtplib.SMTP_SSL(
            local_hostname=HELLO, timeout=TIMEOUT_S, context=ssl.create_default_context()
        )
    else:
        server = smtplib.SMTP(local_hostname=HELLO, timeout=TIMEOUT_S)
    keep_host(server, parts.hostname)
    finished = threading.Event()
    threading.Thread(target=_shut_down_late, args=(server, finished), daemon=True).start()
    try:
        code, reply = server.connect(parts.hostname, parts.port or SMTP_PORTS[parts.scheme])
        if code != 220:
            raise smtplib.SMTPConnectError(code, reply)
        yield server
    finally:
        finished.set()
        server.close()


def _shut_down_late(server: smtplib.SMTP, finished: threading.Event) -> None:
    """Shut the socket down after DEADLINE_S. Keep trying: there is none until it has connected."""
    ended = finished.wait(DEADLINE_S)
    while not ended:
        with suppress(OSError, AttributeError):
            server.sock.shutdown(socket.SHUT_RDWR)  # type: ignore[union-attr]
        ended = finished.wait(0.5)


def _say_hello(server: smtplib.SMTP) -> None:
    """Send EHLO, and HELO if that is refused. Unlike ehlo_or_helo_if_needed(), this keeps the
    answer of a server that refuses EHLO and hangs up."""
    code, reply = server.ehlo()
    if code // 100 != 2:
        with suppress(smtplib.SMTPServerDisconnected):
            helo_answer = server.helo()
            if helo_answer[0] < 500 or code >= 500:  # a 4yz to either of them means "later"
                code, reply = helo_answer
    if code // 100 != 2:
        raise smtplib.SMTPHeloError(code, reply)


def _log_in(server: smtplib.SMTP, smtp_url: str, parts) -> None:
    """Use STARTTLS if it is offered, then log in.

    Never print the reply: it may quote the password."""
    _say_hello(server)
    starttls = parts.scheme == "smtp" and server.has_extn("starttls")
    if starttls:
        server.starttls(context=ssl.create_default_context())
        _say_hello(server)  # Otherwise login() would, and a refusal would be blamed on the account.
    if not parts.username:
        return
    if parts.scheme == "smtp" and not starttls and parts.hostname not in LOCAL_HOSTS:
        raise ConfigError(
            f"El servidor de correo ({masked(smtp_url)}) no ofrece TLS, y sin él no"
            " se envía una contraseña: usa smtps:// o el puerto de envío (587)."
        )
    if not server.has_extn("auth"):
        raise ConfigError(
            f"El servidor de correo ({masked(smtp_url)}) no pide cuenta: quita de"
            " SMTP_URL el usuario y la contraseña, o usa el puerto de envío (587)."
        )
    try:
        server.login(unquote(parts.username), unquote(parts.password or ""))
    except smtplib.SMTPServerDisconnected:
        raise
    # The error has no code if the server offers no login method that Python knows.
    except smtplib.SMTPException as refused:
        code = getattr(refused, "smtp_code", 500)
        raise (
            _account_refused(smtp_url)
            if code >= 500
            else MailNotSent(f"el servidor de correo no admite la cuenta por ahora ({code})")
        ) from None


def _refusal(
    smtp_url: str, smtp_from: str, code: int, text: bytes | str, of_sender: bool = False
) -> Exception:
    """Return the error to raise for a reply. Its class says whether to retry, give up or stop."""
    if code in (530, 534, 535, 538):  # RFC 4954
        return _account_refused(smtp_url)
    if code < 500:
        return MailNotSent(_words(code, text))
    if _text(text).startswith(QUOTA):
        return ConfigError(
            "La cuenta de SMTP_URL no puede enviar más correos por ahora"
            f" ({code} {_text(text)}): arranca de nuevo más tarde, o usa otra."
            f" {NO_DATA_LOST}"
        )
    if of_sender or SENDER_REFUSED.match(_text(text)):
        return ConfigError(
            f"El servidor de correo no acepta el remitente {smtp_from}"
            f" ({code} {_text(text)}): pon en SMTP_FROM una dirección que admita."
            f" {NO_DATA_LOST}"
        )
    too_large = code == 552 and not _text(text).startswith("5.")
    error_class = PermanentError if too_large or OF_THE_MESSAGE.match(_text(text)) else MailRefused
    return error_class(_words(code, text))


def _account_refused(smtp_url: str) -> ConfigError:
    return ConfigError(
        "El servidor de correo no acepta el usuario o la contraseña de SMTP_URL"
        f" ({masked(smtp_url)}): corrígelos. {NO_DATA_LOST}"
    )


def _words(code: int, text: bytes | str) -> str:
    return f"el servidor de correo contesta {code} {_text(text)}"


def _text(text: bytes | str) -> str:
    """Return a reply as one line.

    smtplib gives a str instead of bytes if the reply was too long."""
    decoded = text if isinstance(text, str) else text.decode("utf-8", "replace")
    return " ".join(decoded.split())
