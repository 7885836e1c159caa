"""The default of each setting, and the values that it takes.

A parser raises ValueError for any other value, and ADVICE says what to write instead.
"""

import re
from collections.abc import Collection
from urllib.parse import SplitResult, unquote

from common.plumbing.urls import split_url
from common.settings import MAX_DELAYS
from terminal.config import url_parts
from terminal.config.url_parts import MANAGEMENT_PORT, NAME_BYTES
from terminal.urls import AMQP_PORTS, BrokerUrl

DEFAULTS = {
    # With localhost instead of 127.0.0.1, connecting takes 2 s longer on Windows.
    "RABBITMQ_URL": "amqp://guest:guest@127.0.0.1:5672/%2F",
    "RETRY_DELAYS": "5,30,120",
    "STATE_DIR": ".state",
    "QUEUE_TYPE": "quorum",
    "RABBITMQ_CA_FILE": "",
    "RABBITMQ_MANAGEMENT_URL": "",
    "SMTP_URL": "",
    "SMTP_FROM": "",
    "EVENT_FORMAT": "cloudevents",
}
NAMES = (*DEFAULTS, *url_parts.NAMES, "SSL_CERT_FILE")  # every setting that the kit reads
# The settings that many scripts do without. A wrong value of one stops only those that use it.
CHECKED_ON_USE = (
    "STATE_DIR",
    "RABBITMQ_CA_FILE",
    "RABBITMQ_MANAGEMENT_URL",
    "SMTP_URL",
    "SMTP_FROM",
    "EVENT_FORMAT",
)
EVENT_FORMATS = "cloudevents", "flat", "course"
SMTP_PORTS = {"smtp": 587, "smtps": 465}
MAX_SENDER_LETTERS = 500
MAX_DELAY_S = 24 * 3600
_SECONDS_PER_UNIT = {"ms": 0.001, "s": 1, "min": 60, "m": 60, "h": 3600}
_PERCENT_ENCODING_ADVICE = (
    "con los caracteres especiales codificados (/ es %2F, @ es %40, la coma %2C)"
)
ADVICE = {  # what to write instead of a value that is not valid
    "RABBITMQ_URL": "escribe amqp:// o amqps://usuario:contraseña@servidor:5672/vhost,"
    f" {_PERCENT_ENCODING_ADVICE} y sin opciones detrás de ? (el puerto 15672 es el de la página"
    f" de gestión); ejemplo: {DEFAULTS['RABBITMQ_URL']}",
    "RETRY_DELAYS": f"escribe de 1 a {MAX_DELAYS} retardos, en segundos, de 0.001 a {MAX_DELAY_S};"
    " ejemplo: 5,30,120",
    "STATE_DIR": "escribe el nombre de una carpeta; ejemplo: .state",
    "QUEUE_TYPE": "escribe quorum o classic",
    "RABBITMQ_CA_FILE": "escribe un archivo, que se pueda leer, con certificados en formato PEM;"
    " ejemplo: ca.pem",
    "RABBITMQ_MANAGEMENT_URL": "escribe http:// o https://servidor:puerto, sin usuario; ejemplo:"
    " http://127.0.0.1:15672",
    "SMTP_URL": "escribe smtp:// o smtps://usuario:contraseña@servidor:puerto; el usuario y la"
    " contraseña son opcionales, no pueden llevar ñ ni tildes, ni un espacio al principio o al"
    " final, y en ellos / se escribe %2F, # es %23, ? es %3F, [ es %5B y ] es %5D; ejemplo:"
    " smtp://127.0.0.1:1025",
    "SMTP_FROM": "escribe una sola dirección de correo, sin ñ ni tildes, y si quieres un nombre"
    " delante; ejemplo: Tienda Verde <hola@eco.example>",
    "EVENT_FORMAT": "escribe cloudevents, flat o course",
}


def parse_urls(text: str) -> tuple[str, ...]:
    """Split and validate RABBITMQ_URL. The vhost / may be written as Celery does: amqp://host//.

    This is not left to pika, whose errors quote a part of the password (docs/facts.md, pika 6)."""
    urls = tuple(
        re.sub(r"(?<!:)//$", "/%2F", part.strip()) for part in text.split(",") if part.strip()
    ) or ("",)
    for url in urls:
        server = _split_server_url(url, AMQP_PORTS)
        if (
            server.port == MANAGEMENT_PORT
            or set(server.path[1:]) & set("/@")
            or len(BrokerUrl(url).vhost.encode()) > NAME_BYTES
        ):
            raise ValueError(url)
    return urls


def parse_smtp_url(text: str) -> str:
    """Validate SMTP_URL. An application password is pasted with its spaces, of either kind."""
    if text:
        if found := re.fullmatch(r"(\w+://[^:]*:)(\S.*\S)(@[^@]*)", text):
            start, password, server = found.groups()
            text = start + re.sub("[ \xa0]", "%20", password) + server
        path = _split_server_url(text, SMTP_PORTS).path
        decoded = unquote(text)
        if path.strip("/") or not decoded.isascii() or not decoded.isprintable():
            raise ValueError(text)
    return text


def split_sender(sender: str) -> tuple[str, str]:
    """Return the name and the address of `Name <address>`. A bare address has the name "".

    parseaddr() would cut a name at a comma or a colon, unless it is in quotes."""
    name, bracket, address = sender.rpartition("<")
    if not (bracket and address.endswith(">")):
        return "", sender
    import email.utils  # noqa: PLC0415  It would slow down every start.

    return email.utils.unquote(name.strip()), address.removesuffix(">")


def parse_sender(text: str) -> str:
    """Validate SMTP_FROM. A domain without a dot, as in root@localhost, is left to the server."""
    if not text:
        return text
    if len(text) > MAX_SENDER_LETTERS or not text.isprintable():
        raise ValueError(text)
    name, address = split_sender(text)
    part = r'[^\s@<>,;:"()\\]+'
    has_second_address = not text.startswith('"') and re.search("[@<>]", name)
    if has_second_address or not (address.isascii() and re.fullmatch(f"{part}@{part}", address)):
        raise ValueError(text)
    return text


def parse_management_url(text: str) -> str:
    """Return the address of the management pages, to which a client appends /api/ and a path."""
    text = text.partition("#/")[0]  # A browser shows the address with the name of the page.
    if not text:
        return text
    if "@" in text:
        raise ValueError(text)
    parts = _split_server_url(text, ("http", "https"))
    prefix = re.sub(r"(/+api(/overview|/index\.html)?)?/*$", "", parts.path, flags=re.IGNORECASE)
    return parts._replace(path=prefix).geturl()


def _split_server_url(url: str, schemes: Collection[str]) -> SplitResult:
    """Split a URL. Raise ValueError unless it names a server, without options or stray spaces."""
    parts = split_url(url, schemes)
    has_stray_space = " " in url or not url.isprintable()
    if (
        not parts.hostname
        or parts.query
        or "" in (parts.username, parts.password)
        or has_stray_space
    ):
        raise ValueError(url)
    return parts


def parse_delays(text: str) -> tuple[float, ...]:
    """Read "5,30,120", and other spellings of it, such as "[5, 30, 120]" or "5s; 30s; 2min"."""
    text = text.strip().lower().removeprefix("[").removesuffix("]").rstrip(",;")
    # Only one separator counts, so a decimal comma between semicolons is refused, and not misread.
    separator = next((mark for mark in ";," if mark in text), r"\s+(?=[\d.])")
    delays = tuple(map(_parse_seconds, re.split(separator, text.strip())))
    if len(delays) > MAX_DELAYS or not all(0.001 <= delay <= MAX_DELAY_S for delay in delays):
        raise ValueError(text)
    return tuple(round(delay, 3) for delay in delays)  # the broker counts in milliseconds


def _parse_seconds(text: str) -> float:
    for unit, seconds in _SECONDS_PER_UNIT.items():
        if text.strip().endswith(unit):
            return float(text.strip().removesuffix(unit)) * seconds
    return float(text)


def parse_queue_type(text: str) -> str:
    text = text.strip().lower().replace("quórum", "quorum")
    if text not in ("quorum", "classic"):
        raise ValueError(text)
    return text


def parse_event_format(text: str) -> str:
    text = text.strip().lower()
    if text not in EVENT_FORMATS:
        raise ValueError(text)
    return text
