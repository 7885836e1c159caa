"""Build a broker's URL from separate settings, which have the names that other programs use."""

import re
from collections.abc import Mapping
from contextlib import suppress
from ipaddress import IPv6Address
from urllib.parse import unquote

from common.errors import ConfigError
from terminal.text_files import is_readable
from terminal.urls import AMQP_PORTS, LOCAL_HOSTS, BrokerUrl

HOST = "RABBITMQ_HOST"
PORT = "RABBITMQ_PORT"
VHOST = "RABBITMQ_VHOST"
USER = "RABBITMQ_USER"
PASSWORD = "RABBITMQ_PASSWORD"
PASS = "RABBITMQ_PASS"
DEFAULTS = {HOST: "127.0.0.1", PORT: "5672", USER: "guest", PASSWORD: "guest", VHOST: "/"}
NAMES = (*DEFAULTS, PASS)
LOGIN = (USER, PASSWORD, PASS)
MANAGEMENT_PORT = 15672
NAME_BYTES = 255  # the longest name of a queue or a vhost in AMQP
_ADVICE = {
    HOST: "escribe solo el nombre o la dirección IP del servidor, sin amqp:// ni puerto;"
    " ejemplo: 127.0.0.1",
    PORT: "escribe el número del puerto de AMQP (el 15672 es el de la página de gestión);"
    " ejemplo: 5672",
    USER: "escribe un texto en UTF-8",
    PASSWORD: "escribe un texto en UTF-8",
    VHOST: f"escribe un nombre de {NAME_BYTES} bytes como mucho; ejemplo: /",
}


def parts_in(values: Mapping[str, str]) -> dict[str, str]:
    """Return the parts that have a value, with RABBITMQ_PASS as RABBITMQ_PASSWORD."""
    parts = {name: values[name] for name in DEFAULTS if values.get(name)}
    if values.get(PASS):
        parts.setdefault(PASSWORD, values[PASS])
    if parts.get(PORT, "").startswith("tcp://"):  # Kubernetes sets it for a service `rabbitmq`.
        del parts[PORT]
    if parts.get(VHOST, "").upper() == "%2F":  # copied from a URL
        parts[VHOST] = "/"
    return parts


def url_of(parts: Mapping[str, str]) -> str:
    """Return the URL, with the default of each missing part. Raises ConfigError."""
    for name, value in parts.items():
        if not _is_valid_part(name, value):
            raise ConfigError(f"{name} no vale: {_ADVICE[name]}.")
    parts = DEFAULTS | dict(parts)
    port = int(parts[PORT])
    scheme = "amqps" if port == AMQP_PORTS["amqps"] else "amqp"
    url = BrokerUrl(f"{scheme}://localhost").with_address(parts[HOST].strip("[]"), port)
    url = BrokerUrl(url).with_login(parts[USER], parts[PASSWORD])
    return BrokerUrl(url).with_vhost(parts[VHOST])


def parse_vhost(text: str) -> str:
    """Return the name that --vhost gives. Raises ConfigError."""
    if not text or "://" in text or not _is_valid_part(VHOST, text):
        raise ConfigError(
            f"--vhost no vale: escribe solo el nombre del vhost, de 1 a {NAME_BYTES} bytes;"
            " ejemplo: --vhost clase."
        )
    return parts_in({VHOST: text})[VHOST]


def contradicting(parts: Mapping[str, str], url: str) -> list[str]:
    """Return the names of the parts that are neither the default nor what the URL has."""
    broker = BrokerUrl(url)
    in_url = {
        HOST: broker.host,
        PORT: str(broker.port),
        USER: broker.user,
        PASSWORD: broker.password,
        VHOST: broker.vhost,
    }
    host = parts.get(HOST, "").strip("[]").lower()
    if host == broker.host or (host in LOCAL_HOSTS and broker.is_local):
        in_url[HOST] = parts[HOST]
    return [
        name
        for name, value in parts.items()
        # A URL may include a part as ${NAME}, and then the part is percent-encoded.
        if value != DEFAULTS[name] and in_url[name] not in (value, unquote(value))
    ]


def _is_valid_part(name: str, value: str) -> bool:
    if not is_readable(value):
        return False
    if name == HOST:
        return _is_valid_host(value)
    if name == PORT:
        is_number = re.fullmatch("[0-9]{1,5}", value)
        return bool(is_number) and 0 < int(value) < 2**16 and int(value) != MANAGEMENT_PORT
    return name != VHOST or len(value.encode()) <= NAME_BYTES


def _is_valid_host(text: str) -> bool:
    with suppress(ValueError):
        if ":" in text:
            return bool(IPv6Address(text.strip("[]")))
        return bool(re.fullmatch(r"[\w.-]+", text) and text.encode("idna"))
    return False
