"""Users who are not administrators, and policies, in the vhost of a Kit."""

from contextlib import contextmanager

from terminal.management import ALL_PERMISSIONS
from terminal.urls import BrokerUrl
from tests.support.smoke import vhost_of

NO_API = "http://127.0.0.1:9"


@contextmanager
def ordinary_user(kit, **permissions: str):
    """Yield a Kit whose user is named as the vhost, as hosting plans name theirs."""
    name, request = vhost_of(kit), kit.node.management.request
    request("PUT", f"users/{name}", {"password": "s3cr3t0", "tags": "management"})
    try:
        request("PUT", f"permissions/{name}/{name}", ALL_PERMISSIONS | permissions)
        yield kit.using(url=BrokerUrl(kit.url).with_login(name, "s3cr3t0"))
    finally:
        request("DELETE", f"users/{name}")


def put_policy(kit, queue: str, definition: dict, kind: str = "policies") -> None:
    body = {"pattern": f"^{queue}$", "definition": definition, "apply-to": "queues"}
    kit.node.management.request("PUT", f"{kind}/{vhost_of(kit)}/house", body)
