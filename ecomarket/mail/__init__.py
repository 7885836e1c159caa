"""Send an e-mail over SMTP. Its subject and its text are in email_consumer_simple.py.

A temporary failure is retried, a refused message becomes a dead letter, and wrong settings stop the
consumer.
Source: https://www.rfc-editor.org/rfc/rfc5321#section-4.2.1 (4yz, 5yz), RFC 4954
"""

from functools import partial
from urllib.parse import unquote, urlsplit

from common.plumbing.waiting import breakable
from ecomarket.events import Event
from ecomarket.formats.fields import EMAIL
from ecomarket.mail._errors import ClientRefused, MailNotSent, MailRefused, WrongPort
from ecomarket.mail._format import Compose, as_text, message_for
from ecomarket.mail._session import SmtpSession

__all__ = [
    "SENDER",
    "ClientRefused",
    "Compose",
    "MailNotSent",
    "MailRefused",
    "WrongPort",
    "as_text",
    "message_for",
    "send",
    "sender",
]

SENDER = "bienvenida@ecomarket.example"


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
    breakable(partial(SmtpSession(smtp_url, smtp_from).send, event.email, message))
