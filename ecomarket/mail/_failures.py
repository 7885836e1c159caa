"""Turn what a mail server replies, or a broken connection, into the error that fits."""

import re
import smtplib
import ssl
from enum import Enum
from urllib.parse import SplitResult

from terminal import console
from common.errors import PermanentError
from ecomarket.database import NO_DATA_LOST
from ecomarket.mail._account import SmtpCredentials
from ecomarket.mail._errors import ClientRefused, MailNotSent, MailRefused, WrongPort
from terminal.config import SMTP_PORTS, ConfigError
from terminal.sentences.causes import describe
from terminal.sentences.certificates import describe_certificate_error

# Some servers refuse the sender later than at MAIL FROM: Postfix at the recipient, and Exchange at
# the end of the message. This matches their replies.
SENDER_REFUSED = re.compile(
    r"5\.1\.[78] |.*(sender address rejected|SendAsDenied|send as this sender)", re.IGNORECASE
)
# The codes of RFC 3463 that blame the message: no such mailbox or domain, too large, bad content.
# Exchange also refuses a reserved domain, such as that of the invented users, with 5.1.5.
OF_THE_MESSAGE = re.compile(r"5\.(1\.([1-6]|10)|2\.3|3\.4|6\.\d+)\b")
QUOTA = "5.4.5 "  # the account's daily limit (https://support.google.com/a/answer/3726730)
# The reasons of OpenSSL for an answer that is not TLS.
_NOT_TLS = "WRONG_VERSION_NUMBER", "UNKNOWN_PROTOCOL", "RECORD_LAYER_FAILURE"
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


class SmtpStep(Enum):
    """A step of an SMTP session. Its value names the step in an error message."""

    CONNECTION = "al conectar"
    TLS = "al cifrar la conexión"
    GREETING = "antes de su saludo"
    HELLO = "tras su saludo (EHLO)"
    STARTTLS = "al cifrar la conexión (STARTTLS)"
    LOGIN = "al iniciar sesión"
    MESSAGE = "al enviar el correo"


class SmtpFailures:
    """Builds the errors of one session, whose class says whether to retry, give up or stop.

    `name` is what a sentence calls the server. The session keeps `step` up to date."""

    def __init__(self, url: SplitResult, name: str, sender: str, account: SmtpCredentials) -> None:
        self._url = url
        self._name = name
        self._sender = sender
        self._account = account
        self.step = SmtpStep.CONNECTION

    def build_connection_error(self, error: Exception) -> Exception:
        """Return the error to raise for a session that has ended without a reply."""
        if isinstance(error, ssl.SSLCertVerificationError):
            why = describe_certificate_error(error, "SMTP_URL", _HOW_TO_TRUST)
            return ConfigError(f"{self._name} tiene un certificado que no vale: {why}.")
        # smtplib raises an error of its own for a timeout.
        cause = error.__context__ if isinstance(error.__context__, TimeoutError) else error
        if self.step is SmtpStep.CONNECTION:
            return MailNotSent(f"no hay servidor de correo ({describe(cause)})")
        problem = f"la conversación con el servidor de correo se cortó {self.step.value}"
        if isinstance(cause, TimeoutError):
            problem += ", porque no responde a tiempo"
        if type(error) is ssl.SSLError:  # A server that only hangs up raises a subclass.
            if self.step is SmtpStep.TLS and error.reason in (*_NOT_TLS, *_OTHER_TLS):
                return WrongPort(
                    f"la conexión con el servidor de correo no se pudo cifrar; {_PORT_ADVICE}"
                )
            problem += f" ({describe(error)})"
        if self.step is SmtpStep.GREETING and self._url.scheme == "smtp":
            # A server that expects TLS from the start does not greet.
            error_class = WrongPort if self._url.port == SMTP_PORTS["smtps"] else MailNotSent
            return error_class(f"{problem}; {_PORT_ADVICE}")
        return MailNotSent(problem)

    def build_error_from_reply(self, reply: smtplib.SMTPResponseException) -> Exception:
        """Return the error to raise for a reply that has ended the session."""
        code, text = reply.smtp_code, reply.smtp_error
        if isinstance(reply, smtplib.SMTPDataError | smtplib.SMTPSenderRefused):
            # 552 is about the size of the message.
            is_of_sender = isinstance(reply, smtplib.SMTPSenderRefused) and code != 552
            return self.build_send_error(code, text, is_of_sender)
        if self.step is SmtpStep.LOGIN and code >= 500:
            return self._build_authentication_error(code, text)
        if self.step is SmtpStep.GREETING and code == -1:  # The reply has no code, as in IMAP.
            return WrongPort(
                f"en ese puerto contesta un servidor que no habla SMTP; {_PORT_ADVICE}"
            )
        step = SmtpStep.CONNECTION if self.step is SmtpStep.GREETING else self.step
        # smtplib makes up a 500 of its own, with a str, when a reply is too long.
        error_class = ClientRefused if code >= 500 and isinstance(text, bytes) else MailNotSent
        return error_class(f"{step.value}, {_REPLY_PREFIX} {self._format_reply(code, text)}")

    def build_send_error(self, code: int, text: bytes | str, of_sender: bool = False) -> Exception:
        """Return the error to raise for a refused sender, recipient or message."""
        quoted = self._format_reply(code, text)
        if code in (530, 534, 535, 538):  # RFC 4954
            return self._build_authentication_error(code, text)
        if code < 500:
            return MailNotSent(f"{_REPLY_PREFIX} {quoted}")
        if reply_as_single_line(text).startswith(QUOTA):
            return ConfigError(
                f"La cuenta de SMTP_URL no puede enviar más correos por ahora ({quoted}): arranca"
                f" de nuevo más tarde, o usa otra. {NO_DATA_LOST}"
            )
        if of_sender or SENDER_REFUSED.match(reply_as_single_line(text)):
            return ConfigError(
                f"El servidor de correo no acepta el remitente {self._sender} ({quoted}): pon en"
                f" SMTP_FROM una dirección que admita. {NO_DATA_LOST}"
            )
        too_large = code == 552 and not reply_as_single_line(text).startswith("5.")
        is_of_message = too_large or OF_THE_MESSAGE.match(reply_as_single_line(text))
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
        refused = "el inicio de sesión" if self.step is SmtpStep.LOGIN else "el envío"
        refusal = f"rechaza {refused}: «{self._format_reply(code, text)}»"
        return ConfigError(f"{self._name} {refusal}. {advice}. {NO_DATA_LOST}")

    def _format_reply(self, code: int, text: bytes | str) -> str:
        """Return a reply for the screen, or for a dead letter."""
        return f"{code} {console.clean(self._account.mask_password(reply_as_single_line(text)))}"


def reply_as_single_line(text: bytes | str) -> str:
    """Return a reply as one line.

    smtplib gives a str instead of bytes if the reply was too long."""
    decoded = text if isinstance(text, str) else text.decode("utf-8", "replace")
    return " ".join(decoded.split())
