"""Write an e-mail as an RFC 5322 message, and read one for the screen."""

import binascii
import email
import email.policy
import hashlib
import re
from collections.abc import Callable
from datetime import datetime, timedelta
from email.charset import BASE64, Charset
from email.header import Header
from email.utils import format_datetime, formataddr
from functools import lru_cache

from terminal import console
from common.errors import PermanentError
from ecomarket.consumer import RUNNING
from ecomarket.events import Event
from ecomarket.formats.fields import USER_CREATED, UUID, shown
from ecomarket.formats.times import clock_seconds
from terminal.config import split_sender

Compose = Callable[[Event], tuple[str, str]]  # It returns the subject and the text.
_SHOP = "Ecomarket"  # the name of a sender that has none
# The name and the scope of the one consumer that has no part in its Message-IDs. E-mails with such
# ids are stored and have been sent, and one that is sent again must keep its id.
_WELCOME_CONSUMER = "email", ""
_UTF8_IN_BASE64 = Charset("utf-8")
_UTF8_IN_BASE64.header_encoding = BASE64  # Otherwise each text is encoded twice, to compare.
_EPOCH = datetime(1970, 1, 1)
_ADDRESS = re.compile(r"[\w.!#$%&'*+/=?^`{|}~-]{1,64}@[\w.-]{1,252}", re.ASCII)
# A text that fits on its line, and that no reader takes for encoded words
_PLAIN_TEXT = re.compile(r"(?!.*=\?)[ -~]{0,69}")


def message_for(event: Event, compose: Compose, sender: str) -> bytes:
    """Return the message for event.email, with the subject and the text that compose() returns.

    The event keeps its message, so the one that is stored is the one that was sent, even if
    compose() draws a coupon or reads the clock. Raises PermanentError if the event has no address.
    """
    messages = vars(event).setdefault("_messages", {})
    if (compose, sender) not in messages:
        # A UsuarioCreado was checked when it was read.
        if event.type != USER_CREATED and not _ADDRESS.fullmatch(event.email):
            raise PermanentError(
                f"el campo email del evento es {shown(event.email)}, y debe ser una dirección"
            )
        match compose(event):
            case str(subject), str(text):
                subject = _replace_line_breaks(subject)
            case _:
                raise TypeError("la función del correo debe devolver dos textos: asunto, texto")
        if not _PLAIN_TEXT.fullmatch(subject):
            subject = _encoded_words(subject, "Subject")
        # Each function writes another e-mail. A lambda that is made again has the same code.
        writers = [getattr(each, "__code__", None) for each, _ in [*messages, (compose, sender)]]
        number = writers.index(writers[-1])
        messages[compose, sender] = _mime_message(event, sender, subject, text, number)
    return messages[compose, sender]


def _mime_message(event: Event, sender: str, encoded_subject: str, text: str, number: int) -> bytes:
    """Return a complete message. In one consumer, the same arguments always give the same bytes.

    `number` tells apart the e-mails that this consumer writes for the event."""
    date = format_datetime(_EPOCH + timedelta(seconds=clock_seconds(event.time)))
    zone = "-0000" if event.time[-1] in "zZ" else event.time[-6:].replace(":", "")
    head = (
        f"From: {_from_header(sender)}\n"
        f"To: {_mailbox(event.nombre, event.email)}\n"
        f"Subject: {encoded_subject}\nDate: {date[:-5]}{zone}\n"
        f"Message-ID: <{_message_id(event, number)}@ecomarket.example>\nMIME-Version: 1.0\n"
        'Content-Type: text/plain; charset="utf-8"\n'
        "Content-Transfer-Encoding: quoted-printable\n\n"
    )
    lines = b"\n".join(text.encode(errors="replace").splitlines()) + b"\n"
    return (head.encode("ascii") + binascii.b2a_qp(lines, istext=True)).replace(b"\n", b"\r\n")


@lru_cache  # Every message of a consumer has the same sender.
def _from_header(sender: str) -> str:
    name, address = split_sender(sender)
    return _mailbox(name or _SHOP, address)


def _mailbox(name: str, address: str) -> str:
    """Return `Name <address>` for the header From or To."""
    if _PLAIN_TEXT.fullmatch(name):
        return formataddr((name, address))
    return f"{_encoded_words(_replace_line_breaks(name), 'From')}\n <{address}>"


def _replace_line_breaks(text: str) -> str:
    """Replace each line break with a space. Some readers refuse one in a header, even encoded."""
    return " ".join(text.splitlines())


def _message_id(event: Event, number: int) -> str:
    """Return an id that is the same at each retry. The text is no part of it, as it may change."""
    parts = [_id_of(event)]
    consumer = RUNNING.get()  # Two consumers may each write an e-mail for the same event.
    if consumer and consumer != _WELCOME_CONSUMER:
        parts.append(hashlib.sha256("/".join(consumer).encode(errors="replace")).hexdigest()[:8])
    if number:
        parts.append(str(number))
    return ".".join(parts)


def _id_of(event: Event) -> str:
    """Return the first part of the Message-ID: the event's key if it is a UUID, or else its hash.

    Another publisher's id may hold characters that are not valid in a header."""
    if UUID.fullmatch(event.key):
        return event.id
    return hashlib.sha256(event.key.encode("utf-8", "surrogatepass")).hexdigest()


def _encoded_words(text: str, header: str) -> str:
    """Encode the whole text of a header as RFC 2047 words, in lines of at most 76 characters.

    No part of an encoded name can be read as an address. EmailMessage is not used, because it takes
    a name apart when it folds a line (github.com/python/cpython/issues/121284)."""
    return Header(text.encode(errors="replace"), _UTF8_IN_BASE64, 76, header).encode()


def as_text(message: bytes) -> list[str]:
    """Return the main headers and the text of a message, decoded, as lines for the screen."""
    parsed = email.message_from_bytes(message, policy=email.policy.default)
    headers = [f"{name}: {parsed[name]}" for name in ("From", "To", "Subject", "Date")]
    return [console.clean(line) for line in [*headers, "", *parsed.get_content().splitlines()]]
