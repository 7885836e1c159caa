import pytest

from terminal.management import ALL_PERMISSIONS
from terminal.urls import BrokerUrl
from tests.support.smoke import beside_a_team, vhost_of


@pytest.fixture
def team(kit):
    """Return a Kit whose vhost has a team's queues. The test fails if they are touched."""
    with beside_a_team(kit) as shared:
        yield shared


@pytest.fixture
def user(team):
    """Return a function that gives a Kit with an ordinary user, who has these permissions."""
    name, request = f"user-{vhost_of(team)}", team.node.management.request

    def create(tags: str = "management", **permissions: str):
        request("PUT", f"users/{name}", {"password": "s3cr3t0", "tags": tags})
        request("PUT", f"permissions/{vhost_of(team)}/{name}", ALL_PERMISSIONS | permissions)
        return team.using(url=BrokerUrl(team.url).with_login(name, "s3cr3t0"))

    yield create
    request("DELETE", f"users/{name}")


@pytest.fixture
def policy(team):
    def put(pattern: str, definition: dict, kind: str = "policies") -> None:
        body = {"pattern": pattern, "definition": definition, "apply-to": "queues"}
        team.node.management.request("PUT", f"{kind}/{vhost_of(team)}/house", body)

    return put
