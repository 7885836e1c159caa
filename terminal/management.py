"""A client for RabbitMQ's management API. Standard library only.

Source: https://www.rabbitmq.com/docs/management#http-api
"""

import base64
import json
import re
import ssl
import urllib.request
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import cache
from http.client import HTTPException
from pathlib import Path
from typing import Any
from urllib.parse import quote

from terminal.broker import safe_deletion
from terminal.config import ScriptSettings
from terminal.config.url_parts import MANAGEMENT_PORT
from terminal.urls import BrokerUrl, url_host

TIMEOUT_S = 3
PORT_OFFSET = 10_000  # 15672 for 5672
MAX_PORT = 65_535
ALL_PERMISSIONS = {"configure": ".*", "write": ".*", "read": ".*"}
# What urllib raises, and what reading the answer of some other web server raises
API_ERRORS = (
    OSError, HTTPException, ValueError, LookupError, TypeError, AttributeError, RecursionError,
    re.error,
)  # fmt: skip


@dataclass(frozen=True)
class ManagementClient:
    """Sends requests as one user to the API at `address`, such as http://127.0.0.1:15672."""

    address: str
    user: str
    password: str = field(repr=False)
    ca_file: Path | None = None
    timeout_s: float = TIMEOUT_S

    @classmethod
    def for_url(
        cls, url: str, address: str = "", ca_file: Path | None = None, timeout_s: float = TIMEOUT_S
    ) -> ManagementClient:
        """Return a client with the login of an AMQP URL."""
        broker = BrokerUrl(url)
        return cls(
            address or default_address(url), broker.user, broker.password, ca_file, timeout_s
        )

    @classmethod
    def for_settings(cls, settings: ScriptSettings, url: str = "") -> ManagementClient:
        """Return a client for one URL of the settings, by default the first."""
        return cls.for_url(url or settings.urls[0], settings.management_url, settings.ca_file)

    def request(
        self,
        method: str,
        path: str,
        body: dict | None = None,
        headers: dict[str, str] | None = None,
    ) -> Any:
        """Return the JSON of the response, or None if it is empty.

        Raises OSError (HTTPError for a refusal), HTTPException and ValueError."""
        credentials = base64.b64encode(f"{self.user}:{self.password}".encode()).decode()
        request = urllib.request.Request(
            f"{self.address}/api/{path}",
            method=method,
            headers={"Authorization": f"Basic {credentials}", **(headers or {})},
        )
        if method in ("PUT", "POST"):  # a proxy may refuse a GET with a body (RFC 9110, 9.3.1)
            request.data = json.dumps(body or {}).encode()
            request.add_header("Content-Type", "application/json")
        with direct_opener(self.address, self.ca_file).open(
            request, timeout=self.timeout_s
        ) as response:
            text = response.read()
        return json.loads(text) if text else None

    def live_queues(self, vhost: str) -> list[dict[str, Any]]:
        """Return the queues of a vhost, given as a segment(), as they are now.

        The ordinary list is seconds old, and repeats what a queue reported before it stopped. This
        one leaves out a queue whose leader's node is down (docs/facts.md, broker 39)."""
        return self.request("GET", f"queues/{vhost}?disable_stats=true&enable_queue_totals=true")

    def create_vhost(self, name: str) -> None:
        """Create a virtual host, and give this client's user all permissions in it."""
        self.request("PUT", f"vhosts/{segment(name)}")
        self.request("PUT", f"permissions/{segment(name)}/{segment(self.user)}", ALL_PERMISSIONS)

    def delete_vhost(self, name: str) -> None:
        """Delete a virtual host and everything in it."""
        safe_deletion.delete_vhost(self.request, self.user, name)


class NoApiAnswers(Exception):
    """No broker's API has answered. `client` is the last one that was tried, and `error` is why."""

    def __init__(self, client: ManagementClient, error: Exception) -> None:
        super().__init__(client.address)
        self.client = client
        self.error = error


def ask_any_api[Answer](
    settings: ScriptSettings, question: Callable[[ManagementClient, str], Answer]
) -> Answer:
    """Return question(client, vhost) for the first URL at which it raises none of API_ERRORS.

    The vhost is given as a segment(). Raises NoApiAnswers if there is no such URL."""
    for url in settings.urls:
        client = ManagementClient.for_settings(settings, url)
        try:
            return question(client, segment(BrokerUrl(url).vhost))
        except API_ERRORS as error:
            failure = NoApiAnswers(client, error)
    raise failure


def default_address(url: str) -> str:
    """Return where the API of an AMQP URL usually is: `amqp://host` -> `http://host:15672`."""
    broker = BrokerUrl(url)
    scheme = "https" if broker.scheme == "amqps" else "http"
    port = broker.port + PORT_OFFSET
    if port > MAX_PORT:  # the socket would wrap around, and send the login to some other port
        port = MANAGEMENT_PORT
    return f"{scheme}://{url_host(broker.host)}:{port}"


def segment(name: str) -> str:
    """Encode the name of a virtual host, a queue or a user for a path of the API."""
    return quote(name, safe="")


def direct_opener(address: str, ca_file: Path | None = None) -> urllib.request.OpenerDirector:
    """Return an opener that ignores the environment's proxy, which would see the password."""
    if not address.startswith("https:"):
        return _plain_opener()
    context = ssl.create_default_context(cafile=ca_file)
    return urllib.request.build_opener(
        urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context)
    )


@cache
def _plain_opener() -> urllib.request.OpenerDirector:
    """Recent Pythons load the certificate authorities for each new opener, which takes 10 ms."""
    return urllib.request.build_opener(urllib.request.ProxyHandler({}))
