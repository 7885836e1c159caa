"""What pika is told before it connects."""

import os
import sys
from functools import cache
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

import pika

from .. import errors
from .pika_patches import leave_out_deep_headers
from .urls import INVALID_URL, options_of, tls_of

# Heartbeats reveal a dead connection. RabbitMQ's default of 60 s would take minutes to do so.
HEARTBEAT_S = 10
# An attempt to connect fails after this time, so that another node can be tried.
CONNECT_TIMEOUT_S = 10
# No broker accepts a larger body, so pika can receive every message (docs/facts.md, pika 18).
MAX_BODY_BYTES = 512 * 1024 * 1024


@cache
def prepare_pika() -> None:
    """Patch pika before the first connection, so that a mere import changes nothing."""
    leave_out_deep_headers(pika.BasicProperties)


def parameters(url: str, ca_file: Path | None, **more: Any) -> pika.URLParameters:
    """Return pika's parameters for a URL. Raises ConfigError if the URL is not valid.

    The keyword arguments set further parameters. An option in the URL takes precedence over them,
    and over the defaults of this module.
    """
    options = options_of(url)
    tls = tls_of(url, ca_file)
    try:
        url_parameters = pika.URLParameters(url)
    except ValueError, TypeError, IndexError:
        # pika's error is left out because its text may quote the password.
        raise errors.ConfigError(INVALID_URL, "settings") from None
    if (path := urlsplit(url).path).startswith("//"):
        # Celery writes the vhost "/" as "//", which pika would read as an empty name.
        url_parameters.virtual_host = unquote(path[1:])
    if tls:
        url_parameters.ssl_options = pika.SSLOptions(*tls)
    program = {"connection_name": Path(sys.argv[0]).name, "pid": os.getpid()}
    url_parameters.client_properties = program | (url_parameters.client_properties or {})
    defaults = {
        "heartbeat": HEARTBEAT_S,
        "max_inbound_message_body_size": MAX_BODY_BYTES,
        "socket_timeout": CONNECT_TIMEOUT_S,
        "stack_timeout": CONNECT_TIMEOUT_S,
    }
    for name, value in (defaults | more).items():
        if name not in options:
            setattr(url_parameters, name, value)
    return url_parameters
