"""Users and limits of a broker, through its HTTP API: a call of rabbitmqctl costs a second."""

from collections.abc import Iterator
from contextlib import contextmanager
from urllib.parse import quote

from terminal.management import ALL_PERMISSIONS
from tests.support.kit import Kit


@contextmanager
def own_user(kit: Kit, password: str) -> Iterator[Kit]:
    """Yield a Kit that logs in as a new user, who has the name of the vhost and no tags."""
    set_password(kit, password)
    set_permissions(kit, ALL_PERMISSIONS)
    yield kit.using(url=kit.url.replace("guest:guest", f"{kit.vhost}:{quote(password, safe='')}"))
    kit.close()
    kit.node.management.request("DELETE", f"users/{kit.vhost}")


def set_password(kit: Kit, password: str) -> None:
    kit.node.management.request("PUT", f"users/{kit.vhost}", {"password": password, "tags": ""})


def set_permissions(kit: Kit, permissions: dict[str, str]) -> None:
    kit.node.management.request("PUT", f"permissions/{kit.vhost}/{kit.vhost}", permissions)


def set_limit(kit: Kit, kind: str, name: str, value: int) -> None:
    """kind: "vhost" or "user"."""
    kit.node.management.request("PUT", f"{kind}-limits/{kit.vhost}/{name}", {"value": value})


def clear_limit(kit: Kit, kind: str, name: str) -> None:
    kit.node.management.request("DELETE", f"{kind}-limits/{kit.vhost}/{name}")
