"""What the consumer and the publisher share."""

import logging
import os
import re
import sys
from urllib.parse import quote

from pedidos import ConfigError, Settings

QUEUE = "pedidos_queue"


def broker_urls() -> tuple[str, ...]:
    """Return those of RABBITMQ_URL, or one URL made of RABBITMQ_HOST and the other parts."""
    urls = os.environ.get("RABBITMQ_URL")
    # An empty URL with no host in its place is a mistake, which Settings reports.
    if urls or (urls == "" and not part("HOST")):
        return tuple(urls.split(","))
    host = part("HOST", "127.0.0.1").strip("[]")
    port = part("PORT", "5672")
    if port.startswith("tcp://"):  # Kubernetes sets it for a service named rabbitmq
        port = "5672"
    if host.count(":") > 1:  # IPv6
        host = f"[{host}]"
    elif not re.fullmatch(r"[\w.-]+", host):
        raise ConfigError("RABBITMQ_HOST is a name or an address, without amqp:// or a port")
    if not port.isdigit() or port == "15672":  # that of the management page
        raise ConfigError("RABBITMQ_PORT is the number of the AMQP port, such as 5672")
    scheme = "amqps" if port == "5671" else "amqp"
    user = quote(part("USER", "guest"), safe="")
    password = quote(part("PASSWORD") or part("PASS", "guest"), safe="")
    vhost = part("VHOST", "/")
    path = "%2F" if vhost.upper() == "%2F" else quote(vhost, safe="")  # %2F: copied from a URL
    return (f"{scheme}://{user}:{password}@{host}:{port}/{path}",)


def part(name: str, default: str = "") -> str:
    return os.environ.get(f"RABBITMQ_{name}") or default


try:
    SETTINGS = Settings(
        urls=broker_urls(),
        retry_delays=(5, 30, 120),
        exchange="pedidos_events",
        queues=(QUEUE,),  # the queue of each consumer
    )
except ConfigError as error:
    print(f"Revisa RABBITMQ_URL, o sus partes, y config.py ({error}).", file=sys.stderr)
    sys.exit(error.exit_code)


def log_to_terminal() -> None:
    logging.basicConfig(level="INFO", format="%(asctime)s %(message)s")
    logging.getLogger("pika").setLevel("CRITICAL")  # the helpers log the same, in one line
