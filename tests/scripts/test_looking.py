"""A look at the dead letters under a policy with delivery-limit, which may count it."""

import re

import pytest

from tests.support.dead_letters import DLQ, SCRIPT, dead_letter
from tests.support.smoke import beside_a_team, vhost_of
from tests.support.users import NO_API, put_policy
from tests.support.waiting import wait_until

pytestmark = [
    pytest.mark.slow,
    pytest.mark.also_on_rabbitmq("3.10", "4.2", reason="before 4.3, a look counts as a delivery"),
]
LIVE = ("--idle-timeout", "1")
LOOKS = [
    LIVE,
    ("--summary",),
    ("--summary", "--consumer", "unknown"),
    ("--export", "copy.jsonl"),
    ("--replay",),
    ("--replay", "--force", "--dry-run"),
    ("--replay", "--force", "--limit", "1"),
    ("--discard",),
    ("--discard", "--yes", "--error", "other"),
]


@pytest.fixture
def team(kit):
    """Return a Kit with three dead letters. The test fails if the team's queues are touched."""
    with beside_a_team(kit) as shared:
        for _ in range(3):
            dead_letter(shared)
        yield shared


def limit_deliveries(kit, limit: int, kind: str = "policies") -> None:
    put_policy(kit, DLQ, {"delivery-limit": limit}, kind)
    path = f"queues/{vhost_of(kit)}/{DLQ}"
    wait_until(
        lambda: kit.node.management.request("GET", path).get("effective_policy_definition"),
        "the policy on the queue",
    )


def counts_a_nack(kit) -> bool:
    version = kit.node.management.request("GET", "overview")["rabbitmq_version"]
    return [int(part) for part in re.findall(r"\d+", version)] < [4, 3]


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.parametrize("kind", ["policies", "operator-policies"])
def test_a_look_is_refused_where_it_would_count_and_what_is_offered_works(team, kind):
    limit_deliveries(team, 1, kind)
    for flags in LOOKS if counts_a_nack(team) else []:
        refused = team.call(SCRIPT, *flags)
        assert refused.returncode == 78 and "«house» pone delivery-limit = 1" in refused.stderr
    for _ in range(0 if counts_a_nack(team) else 3):
        assert "total: 3" in team.call_ok(SCRIPT, "--summary").stdout
    team.wait_for_depth(DLQ, 3)
    team.call_ok(SCRIPT, "--discard", "--yes")
    team.wait_for_depth(DLQ, 0)


def test_all_can_be_replayed_under_the_policy(kit):
    kit = kit.using(management=kit.node.management_url)
    kit.declare()
    event_id = dead_letter(kit)
    limit_deliveries(kit, 1)
    kit.call_ok(SCRIPT, "--replay", "--force")
    assert [properties.message_id for properties, _ in kit.messages("email_queue")] == [event_id]


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.parametrize("flags", [LIVE, ("--export", "copy.jsonl")], ids=["live", "export"])
def test_without_the_api_a_loss_is_counted_and_not_denied(team, flags):
    limit_deliveries(team, 1)
    blind = team.using(management=NO_API)
    assert "Mirar no ha quitado ninguno" in blind.call_ok(SCRIPT, *LIVE).stdout
    second = blind.call(SCRIPT, *flags)
    claims = bool(re.search("no ha quitado ninguno|siguen en", second.stdout))
    if counts_a_nack(team):
        assert (second.returncode, claims, team.depth(DLQ)) == (1, False, 0)
        assert "al devolverlos: 3." in second.stderr
    else:
        assert (second.returncode, claims, team.depth(DLQ)) == (0, True, 3)


def test_an_open_view_ends_when_such_a_policy_appears(team):
    view = team.start(SCRIPT)
    view.wait_for("sin red", 3)
    team.wait_for_depth(DLQ, 3)
    limit_deliveries(team, 5)
    dead_letter(team)
    if counts_a_nack(team):
        assert view.end() == 78 and "delivery-limit = 5" in view.text()
    else:
        view.wait_for("sin red", 4)
        assert view.interrupt() == 0
    team.wait_for_depth(DLQ, 4)
