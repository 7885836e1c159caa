"""The URL of a broker: each part of it is honoured or refused, never ignored.

pika connects to guest at localhost if it cannot read a URL, and its errors may quote the password.
Source: https://www.rabbitmq.com/docs/uri-spec
"""

import ast
import ssl
from collections.abc import Callable, Collection
from pathlib import Path
from typing import Any
from urllib.parse import SplitResult, parse_qsl, urlsplit

from ..errors import ConfigError

INVALID_URL = (
    "a URL is not valid: write amqp://user:password@host:5672/vhost, without quotes and"
    " with special characters percent-encoded"
)
# These are the options of pika.URLParameters, each with the function that reads its value.
OPTIONS: dict[str, Callable[[str], Any]] = {
    "heartbeat": int,
    "channel_max": int,
    "frame_max": int,
    "connection_attempts": int,
    "socket_timeout": float,
    "stack_timeout": float,
    "blocked_connection_timeout": float,
    "client_properties": ast.literal_eval,
    "ssl_options": ast.literal_eval,
    "tcp_options": ast.literal_eval,
    "locale": str,
    "max_inbound_message_body_size": int,
    "retry_delay": float,
}
# A URL may have these ssl_options. None of them turns off the check of the broker's certificate.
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


def split_url(url: str, schemes: Collection[str] = ("amqp", "amqps")) -> SplitResult:
    """Return the parts of a server's URL. Raises ValueError, whose text may quote the password."""
    parts = urlsplit(url)
    (parts.hostname or "").encode("idna")  # This raises a ValueError for an invalid host name.
    if (
        not url.lower().startswith(tuple(f"{scheme}://" for scheme in schemes))
        or (parts.netloc and not parts.hostname)
        or (parts.username is not None and parts.password is None)
        or parts.port == 0
        or parts.fragment
    ):
        raise ValueError(url)
    return parts


def options_of(url: str) -> dict[str, Any]:
    """Check a URL and return the options of its query. Raises ConfigError."""
    try:
        parts = split_url(url if isinstance(url, str) else "")
        if "/" in parts.path.strip("/"):
            raise ValueError("a slash in a vhost is written %2F")
    except ValueError:
        raise ConfigError(INVALID_URL, "settings") from None
    options = {}
    for name, text in parse_qsl(parts.query):
        if name not in OPTIONS or name in options:
            problem = f"a URL has an unknown or repeated option: use one of {', '.join(OPTIONS)}"
            raise ConfigError(problem, "settings")
        try:
            options[name] = OPTIONS[name](text)
            if text.startswith("-"):
                raise ValueError("no option is negative")
        except ValueError, TypeError, SyntaxError:
            raise ConfigError(f"the value of {name} in a URL is not valid", "settings") from None
    return options


def tls_of(url: str, ca_file: Path | None) -> tuple[ssl.SSLContext, str] | None:
    """Return the TLS context and the name that the broker's certificate must have, or None for a
    URL without TLS. Raises ConfigError."""
    options = options_of(url).get("ssl_options")
    parts = urlsplit(url)
    if parts.scheme == "amqp" and options is None:
        return None
    options = options or {}
    if not isinstance(options, dict) or set(options) - SSL_OPTIONS:
        problem = f"ssl_options in a URL may have only {', '.join(sorted(SSL_OPTIONS))}"
        raise ConfigError(f"{problem}; the broker's certificate is always verified", "settings")
    try:
        context = ssl.create_default_context(
            cafile=options.get("ca_certs") or options.get("cafile") or ca_file,
            capath=options.get("ca_path") or options.get("capath"),
            cadata=options.get("ca_data") or options.get("cadata"),
        )
        if ca_file:  # It is trusted even if the URL names another authority.
            context.load_verify_locations(ca_file)
        if "certfile" in options or "keyfile" in options:
            # With None as the password, OpenSSL would ask for one on the terminal.
            password = options.get("password") or ""
            context.load_cert_chain(options.get("certfile", ""), options.get("keyfile"), password)
        if "ciphers" in options:
            context.set_ciphers(options["ciphers"])
    except (OSError, TypeError, ValueError) as error:
        problem = f"ca_file or ssl_options cannot be used ({error})"
        raise ConfigError(f"{problem}: each must be a file in PEM format", "settings") from error
    return context, options.get("server_hostname") or parts.hostname or "localhost"


def without_login(url: str) -> str:
    """Return the scheme, host and port of a URL, which are safe to show in a log."""
    parts = urlsplit(url)
    return f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}"
