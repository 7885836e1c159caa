"""The parts of a broker's URL, decoded and with AMQP's defaults, and how to show a URL.

Source: https://www.rabbitmq.com/docs/uri-spec
"""

import re
from collections.abc import Iterable
from urllib.parse import quote, unquote, urlsplit

AMQP_PORTS = {"amqp": 5672, "amqps": 5671}
LOCAL_HOSTS = ("127.0.0.1", "localhost", "::1")


class BrokerUrl:
    """A URL that config.load() has accepted. Without a login, user and password are guest."""

    def __init__(self, url: str) -> None:
        parts = urlsplit(url)
        self._parts = parts
        self.scheme = parts.scheme
        self.user = unquote(parts.username or "guest")
        self.password = unquote(parts.password or "guest")
        self.host = parts.hostname or "localhost"
        self.vhost = unquote(parts.path[1:]) or "/"

    @property
    def port(self) -> int:
        return self._parts.port or AMQP_PORTS[self.scheme]

    @property
    def address(self) -> tuple[str, int]:
        return self.host, self.port

    @property
    def is_local(self) -> bool:
        return self.host in LOCAL_HOSTS

    def with_vhost(self, vhost: str) -> str:
        """Return the URL of another virtual host on the same broker."""
        return self._parts._replace(path="/" + quote(vhost, safe="")).geturl()

    def with_login(self, user: str, password: str) -> str:
        """Return the same URL for another user."""
        server = self._parts.netloc.rpartition("@")[2]
        login = f"{quote(user, safe='')}:{quote(password, safe='')}"
        return self._parts._replace(netloc=f"{login}@{server}").geturl()

    def with_address(self, host: str, port: int) -> str:
        """Return the URL with the same login and virtual host at another address."""
        login, at, _ = self._parts.netloc.rpartition("@")
        return self._parts._replace(netloc=f"{login}{at}{url_host(host)}:{port}").geturl()


def url_host(host: str) -> str:
    """Return a host as it is written in a URL: an IPv6 address goes in brackets."""
    return f"[{host}]" if ":" in host else host


def masked(text: str) -> str:
    """Return the text without passwords.

    In a URL, everything between the colon after the user and the last @ is removed."""
    return re.sub(r"(://[^:\n]*):(?!\d{1,5}(?:[/\s,']|$))[^\n]*@|:(?!//)\S*@", r"\1@", text)


def addresses_of(urls: Iterable[str]) -> set[str]:
    """Return the host and port of each URL. This computer has one name, however it is written."""
    return {
        f"{LOCAL_HOSTS[0] if broker.is_local else url_host(broker.host)}:{broker.port}"
        for broker in map(BrokerUrl, urls)
    }


def endpoints(urls: Iterable[str]) -> str:
    """Return the host and port of each URL, for the screen."""
    return ", ".join(f"{broker.host}:{broker.port}" for broker in map(BrokerUrl, urls))
