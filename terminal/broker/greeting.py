"""What a broker tells about itself before the login: its product, version and certificate.

Standard library only, because `kit.py doctor` asks before pika is installed.
"""

import re
import socket
import ssl
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path

from terminal import console
from common.plumbing.urls import tls_of
from terminal.config import ConfigError
from terminal.urls import BrokerUrl

AMQP_HEADER = b"AMQP\x00\x00\x09\x01"
METHOD_FRAME = 1
MAX_FRAME_BYTES = 8192
TIMEOUT_S = 2
OLDEST_FOR_QUORUM = (3, 10)  # docs/facts.md, broker 41
NEWER_BROKER = "usa un RabbitMQ más nuevo (docs/estudiantes/instalar.md dice cómo)"


@dataclass(frozen=True)
class Greeting:
    """The server properties of connection.start. Those that the broker did not send are empty."""

    product: str = ""
    version: str = ""
    cluster_name: str = ""
    certificate_expires_at: datetime | None = None

    @property
    def name(self) -> str:
        """Such as "RabbitMQ 4.3.6"."""
        return f"{self.product} {self.version}".strip()

    @property
    def rabbitmq_version(self) -> str:
        """The version, or "" for another product: LavinMQ 2 is not an old RabbitMQ."""
        return self.version if self.product == "RabbitMQ" else ""

    @property
    def is_too_old_for_quorum(self) -> bool:
        """Whether the broker refuses the arguments of the kit's quorum queues."""
        numbers = tuple(map(int, re.findall(r"\d+", self.rabbitmq_version)))
        return bool(numbers) and numbers < OLDEST_FOR_QUORUM

    def explain_too_old(self, way_out: str = "") -> str:
        """Return the sentence for a broker that is too old. By default, advise classic queues."""
        broker = f"Este broker ({self.name})" if self.name else "Este broker"
        way_out = way_out or f"pon QUEUE_TYPE=classic en .env, o {NEWER_BROKER}"
        return (
            f"{broker} no admite las colas quorum del kit, que necesitan RabbitMQ 3.10 o posterior:"
            f" {way_out}."
        )


def read_greeting(url: str, ca_file: Path | None = None) -> Greeting:
    """Ask the broker at this URL. The result is empty if no broker, or no trusted one, answers."""
    tls = tls_of(url, ca_file)
    expires_at = None
    try:
        with (
            socket.create_connection(BrokerUrl(url).address, TIMEOUT_S) as plain,
            tls[0].wrap_socket(plain, server_hostname=tls[1]) if tls else plain as connection,
        ):
            if isinstance(connection, ssl.SSLSocket):
                expires_at = _certificate_expiry(connection)
            connection.sendall(AMQP_HEADER)
            frame = _read_method_frame(connection)
    except OSError, UnicodeError:
        return Greeting()
    return Greeting(
        product=_extract_string_field(frame, b"product"),
        version=_extract_string_field(frame, b"version"),
        cluster_name=_extract_string_field(frame, b"cluster_name"),
        certificate_expires_at=expires_at,
    )


def speaks_tls(address: tuple[str, int]) -> bool:
    """Return whether a server answers a TLS handshake there. Nothing else is sent to it."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    try:
        with socket.create_connection(address, TIMEOUT_S) as plain:
            context.wrap_socket(plain, server_hostname=address[0]).close()
    except (OSError, UnicodeError) as error:
        # A server that wants a client certificate answers with an alert.
        return "ALERT" in str(getattr(error, "reason", ""))
    return True


def require_quorum_queues(url: str, needed_for: str = "", ca_file: Path | None = None) -> None:
    """Raise ConfigError if the broker is too old for the kit's quorum queues.

    `needed_for` names in Spanish a task that classic queues cannot do, such as "calificar"."""
    greeting = read_greeting(url, ca_file)
    if greeting.is_too_old_for_quorum:
        way_out = needed_for and f"para {needed_for}, {NEWER_BROKER}"
        raise ConfigError(greeting.explain_too_old(way_out))


def _certificate_expiry(connection: ssl.SSLSocket) -> datetime:
    certificate = connection.getpeercert()
    assert certificate  # tls_of() always verifies it
    seconds = ssl.cert_time_to_seconds(str(certificate["notAfter"]))
    # On Windows, fromtimestamp() cannot convert the year 9999 of a certificate without an end.
    return datetime(1970, 1, 1, tzinfo=UTC) + timedelta(seconds=seconds)


def _read_method_frame(connection: socket.socket) -> bytes:
    """Return the payload of the next frame, or b"" if it is not a method frame.

    A frame begins with its type, its channel in two bytes, and its size in four."""
    with connection.makefile("rb") as stream:
        if stream.read(1) != bytes([METHOD_FRAME]):
            return b""
        size = int.from_bytes(stream.read(6)[2:], "big")
        return stream.read(min(size, MAX_FRAME_BYTES))


def _extract_string_field(frame: bytes, name: bytes) -> str:
    """Return the text of the frame's field with this name, or "".

    A field is the length of its name, the name, the type S, a four-byte length and the text."""
    match = re.search(re.escape(bytes([len(name)]) + name) + rb"S\0\0\0(.)", frame, re.DOTALL)
    text = frame[match.end() :][: match[1][0]] if match else b""
    return console.clean(text.decode(errors="replace"))
