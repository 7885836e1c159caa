"""Query a broker over a plain socket, without logging in. Standard library only."""

import os
import re
import socket
from datetime import UTC, datetime, timedelta

from terminal.broker.greeting import AMQP_HEADER, METHOD_FRAME, Greeting
from terminal.urls import LOCAL_HOSTS

EXPIRY_WARNING_PERIOD = timedelta(days=30)
RENEW_CERTIFICATE = "Renuévalo, o avisa a quien administra el broker: después nadie podrá conectar."


def answers_amqp(host: str, port: int, timeout: float = 2.0) -> bool:
    """Return whether a broker at host:port answers the first step of an AMQP handshake."""
    try:
        # Windows takes two seconds to refuse a connection to this machine.
        wait_s = min(timeout, 0.5) if os.name == "nt" and host in LOCAL_HOSTS else timeout
        with socket.create_connection((host, port), timeout=wait_s) as connection:
            connection.settimeout(timeout)
            connection.sendall(AMQP_HEADER)
            return connection.recv(1) == bytes([METHOD_FRAME])
    except OSError:
        return False


def known_faults(version: str) -> str:
    """Return a warning if this version of RabbitMQ is unsafe for a class, or else ""."""
    numbers = tuple(map(int, re.findall(r"\d+", version)[:3]))
    if not numbers or numbers >= (4, 4, 1) or (4, 3, 8) <= numbers < (4, 4):
        return ""
    return (
        f"RabbitMQ {'.'.join(map(str, numbers))} es anterior a los arreglos de 4.3.8 y 4.4.1,"
        " de fallos que cualquier usuario del broker puede aprovechar: para una clase,"
        " actualízalo (docker compose pull, brew upgrade rabbitmq) o úsalo solo en el aula."
    )


def certificate_expiry_warning(greeting: Greeting) -> str:
    """Return a clause that says when the broker's certificate expires, or "" if that is far off."""
    expires_at = greeting.certificate_expires_at
    if not expires_at or expires_at - datetime.now(UTC) > EXPIRY_WARNING_PERIOD:
        return ""
    return f"el certificado del broker caduca el {expires_at:%d/%m/%Y a las %H:%M} UTC"
