"""The URL of a broker: each part of it is honoured or refused, never ignored.

pika connects to guest at localhost if it cannot read a URL, and its errors may quote the password.
Source: https://www.rabbitmq.com/docs/uri-spec
"""

import ast
import ssl
from collections.abc import Callable
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, urlsplit

from .errors import ConfigError

INVALID_URL = (
    "a URL is not valid: write amqp://user:password@host:5672/vhost, without quotes and"
    " with special characters percent-encoded"
)
# The options of pika.URLParameters, each with the function that reads its value
OPTIONS: dict[str, Callable[[str], Any]] = {
    "blocked_connection_timeout": float,
    "channel_max": int,
    "client_properties": ast.literal_eval,
    "connection_attempts": int,
    "frame_max": int,
    "heartbeat": int,
    "locale": str,
    "max_inbound_message_body_size": int,
    "retry_delay": float,
    "socket_timeout": float,
    "ssl_options": ast.literal_eval,
    "stack_timeout": float,
    "tcp_options": ast.literal_eval,
}
# None of these turns the verification of the broker's certificate off.
SSL_OPTIONS = {
    "ca_certs",
    "cafile",
    "ca_path",
    "capath",
    "ca_data",
    "cadata",
    "certfile",
    "keyfile",
    "password",
    "ciphers",
    "server_hostname",
}


def options_of(url: str) -> dict[str, Any]:
    """Check a URL and return the options of its query. Raises ConfigError."""
    if not _is_valid(url):
        raise ConfigError(INVALID_URL, "settings")
    options = {}
    for name, text in parse_qsl(urlsplit(url).query):
        if name not in OPTIONS or name in options:
            raise ConfigError(
                f"a URL has an unknown or repeated option: use one of {', '.join(OPTIONS)}",
                "settings",
            )
        try:
            options[name] = OPTIONS[name](text)
            if text.startswith("-"):
                raise ValueError("no option is negative")
        except (ValueError, TypeError, SyntaxError):
            raise ConfigError(f"the value of {name} in a URL is not valid", "settings") from None
    return options


def _is_valid(url: object) -> bool:
    if not isinstance(url, str) or not url.lower().startswith(("amqp://", "amqps://")):
        return False
    try:
        parts = urlsplit(url)
        port = parts.port
    except ValueError:
        return False
    lacks_host = parts.netloc and not parts.hostname
    return not (lacks_host or port == 0 or parts.fragment or "/" in parts.path.strip("/"))


def tls_of(url: str, ca_file: Path | None) -> tuple[ssl.SSLContext, str] | None:
    """Return the TLS context and the name that the broker's certificate must have, or None for a
    URL without TLS. Raises ConfigError."""
    options = options_of(url).get("ssl_options")
    parts = urlsplit(url)
    if parts.scheme == "amqp" and options is None:
        return None
    options = options or {}
    if not isinstance(options, dict) or set(options) - SSL_OPTIONS:
        raise ConfigError(
            f"ssl_options in a URL may have only {', '.join(sorted(SSL_OPTIONS))};"
            " the broker's certificate is always verified",
            "settings",
        )
    try:
        context = _context(options, ca_file)
    except (OSError, TypeError, ValueError) as error:
        raise ConfigError(
            f"ca_file or ssl_options cannot be used ({error}): check that each file"
            " exists and is in PEM format",
            "settings",
        ) from error
    return context, options.get("server_hostname") or parts.hostname or "localhost"


def _context(options: dict[str, Any], ca_file: Path | None) -> ssl.SSLContext:
    context = ssl.create_default_context(
        cafile=options.get("ca_certs") or options.get("cafile") or ca_file,
        capath=options.get("ca_path") or options.get("capath"),
        cadata=options.get("ca_data") or options.get("cadata"),
    )
    if ca_file:  # also beside an authority that the URL names
        context.load_verify_locations(ca_file)
    if "certfile" in options or "keyfile" in options:
        # With no password at all, OpenSSL would ask for one on the terminal.
        context.load_cert_chain(
            options.get("certfile", ""), options.get("keyfile"), options.get("password") or ""
        )
    if "ciphers" in options:
        context.set_ciphers(options["ciphers"])
    return context


def without_login(url: str) -> str:
    parts = urlsplit(url)
    return f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}"
