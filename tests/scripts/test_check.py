"""`setup_queues.py --check` gets its ✔ only for what it has checked."""

import itertools
import json
import re
from contextlib import closing, suppress
from urllib.error import HTTPError

import pytest

from admin.queues.policies import policy_settings
from common.exchange import declare_queue, topology
from tests.faults.cluster import Cluster
from tests.support.dead_letters import DLQ, SCRIPT, dead_letter
from tests.support.kit import Kit
from tests.support.nodes import skip_before_rabbitmq_4_3
from tests.support.refusals import SETUP
from tests.support.smoke import beside_a_team, smoke, vhost_of
from tests.support.waiting import wait_until
from tools.brokers.control.sync_channel import Refused


@pytest.fixture
def team(kit):
    with beside_a_team(kit) as shared:
        yield shared


def bound(kit) -> dict:
    shown = json.loads(kit.call_ok(SETUP, "--show", "json").stdout)
    return {queue["name"]: queue["bound"] for queue in shown["queues"]}


def test_a_missing_binding_is_named_and_the_advice_mends_it(team):
    with team.channel() as channel:
        channel.queue_unbind("loyalty_queue", "user_events", "")
    checked = team.call(SETUP, "--check")
    assert checked.returncode == 1 and "loyalty_queue no está enlazada" in checked.stdout
    assert "python setup_queues.py," in checked.stderr and "--reset" not in checked.stderr
    assert (bound(team)["loyalty_queue"], bound(team)["email_queue"]) == (False, True)
    assert "loyalty_queue (sin enlace)" in team.call_ok(SETUP, "--show", "text").stdout
    team.call_ok(SETUP)
    assert "✔" in team.call_ok(SETUP, "--check").stdout


@pytest.mark.heavy(reason="it stops a queue inside a node of its own")
def test_a_queue_that_exists_but_does_not_run_is_named(own_kit):
    own_kit.declare()
    api, path = own_kit.node.management, f"queues/{vhost_of(own_kit)}/email_queue"
    wait_until(lambda: "messages" in api.request("GET", path), "statistics that will be outdated")
    server = f"quorum_queues, {{'{vhost_of(own_kit)}_email_queue', node()}}"
    own_kit.node.ctl("eval", f"ok = ra:stop_server({server}).")
    try:
        checked = own_kit.with_api().call(SETUP, "--check")
    finally:
        own_kit.node.ctl("eval", f"ok = ra:restart_server({server}).")
    assert checked.returncode == 1 and "✔" not in checked.stdout
    assert "la cola email_queue existe, pero está parada" in checked.stdout
    assert "loyalty_queue" not in checked.stdout and "--reset" not in checked.stderr


@pytest.mark.heavy(reason="it starts a cluster")
def test_a_queue_that_runs_on_one_of_its_three_nodes_is_named(server, tmp_path):
    with closing(Cluster(tmp_path)) as cluster:
        cluster.start()
        first, *others = cluster.nodes
        kit = Kit(first.url, tmp_path / "state", node=first).with_api()
        wait_until(lambda: kit.call(SETUP).returncode == 0, "the queues")
        for node in others:
            node.kill()
        wait_until(lambda: first.ctl("eval", "nodes().").strip() == "[]", "the loss of both nodes")
        checked = kit.call(SETUP, "--check")
    assert checked.returncode == 1 and "✔" not in checked.stdout
    for queue in topology(kit.settings):
        assert f"la cola {queue.name} existe, pero está parada" in checked.stdout


def test_a_full_queue_is_named_and_no_reset_is_advised(team):
    body = {"pattern": "^email_queue$", "definition": {"max-length": 1}}
    team.node.management.request("PUT", f"policies/{vhost_of(team)}/short", body)
    checked = team.call(SETUP, "--check", "--json")
    [found] = map(json.loads, checked.stdout.splitlines())
    assert checked.returncode == 1 and "email_queue está llena" in found["difference"]
    assert "--reset" not in checked.stderr


def test_without_the_management_api_it_says_what_it_did_not_check(kit):
    kit.declare()
    checked = kit.call(SETUP, "--check")
    assert checked.returncode == 3 and "✔" not in checked.stdout
    assert "no se han comprobado los enlaces, las políticas ni las colas llenas" in checked.stdout
    assert bound(kit)["email_queue"] is None


@pytest.mark.also_on_rabbitmq("3.10", reason="the limit is harmful only there")
def test_a_negative_delivery_limit_is_harmful_only_before_rabbitmq_4(team):
    request = team.node.management.request
    body = {"pattern": "^dead_letter_queue$", "definition": {"delivery-limit": -1}}
    with suppress(HTTPError):  # some versions refuse it
        request("PUT", f"policies/{vhost_of(team)}/unlimited", body)
    is_harmful = request("GET", f"policies/{vhost_of(team)}") and request("GET", "overview")[
        "rabbitmq_version"
    ].startswith("3.")
    assert team.call(SETUP, "--check").returncode == (1 if is_harmful else 0)


def test_only_the_policy_with_the_highest_priority_counts(team):
    for name, priority, definition in (
        ("low", 1, {"expires": 900_000}),
        ("high", 2, {"overflow": "reject-publish"}),
    ):
        body = {"pattern": "^dead_letter_queue$", "priority": priority, "definition": definition}
        team.node.management.request("PUT", f"policies/{vhost_of(team)}/{name}", body)
    team.call_ok(SETUP, "--check")


def put_policies(kit, queue: str, *definitions: dict, kind: str = "policies") -> None:
    """Each has a higher priority than the one before it."""
    for priority, definition in enumerate(definitions):
        body = {"pattern": f"^{queue}$", "priority": priority, "definition": definition}
        path = f"{kind}/{vhost_of(kit)}/policy{priority}"
        kit.node.management.request("PUT", path, body | {"apply-to": "queues"})


@pytest.mark.slow
@pytest.mark.parametrize("queue", ["email_queue", "dead_letter_queue"])
@pytest.mark.parametrize("overflow", ["drop-head", "reject-publish-dlx", "reject-publish"])
def test_a_length_limit_passes_only_if_the_queue_keeps_what_it_confirms(kit, queue, overflow):
    put_policies(kit, queue, {"max-length": 3, "overflow": overflow})
    kit.declare()
    checked = kit.with_api().call(SETUP, "--check")
    confirmed = 0
    for _ in range(10):
        with suppress(Refused):
            kit.publish(b"confirmed", queue=queue)
            confirmed += 1
    keeps_all = len(kit.messages(queue)) == confirmed
    assert keeps_all == (overflow == "reject-publish")
    assert checked.returncode == (0 if keeps_all else 1), checked.stdout


def test_an_overflow_that_ends_at_least_once_dead_lettering_is_named(kit):
    put_policies(kit, "email_queue", {"overflow": "drop-head"})
    kit.declare()
    checked = kit.with_api().call(SETUP, "--check")
    assert checked.returncode == 1 and "overflow = drop-head en email_queue" in checked.stdout
    lengths = itertools.count(1000)

    def has_warned() -> bool:
        # The broker drops lines of its log in a burst, and warns again at each change of policy.
        put_policies(kit, "email_queue", {"overflow": "drop-head", "max-length": next(lengths)})
        return bool(re.search(f"Falling back.*{vhost_of(kit)}", kit.node.log()))

    wait_until(has_warned, "the broker's warning")


@pytest.mark.parametrize("harm_is_skipped", [False, True])
def test_a_policy_that_the_broker_skips_for_quorum_queues_does_not_count(team, harm_is_skipped):
    skipped, harmful = {"queue-mode": "lazy"}, {"expires": 900_000}
    definitions = [skipped | harmful] if harm_is_skipped else [harmful, skipped]
    put_policies(team, "dead_letter_queue", *definitions)
    checked = team.call(SETUP, "--check")
    assert checked.returncode == (0 if harm_is_skipped else 1), checked.stdout


@pytest.mark.parametrize("queue_type", ["quorum", "classic"])
@pytest.mark.parametrize(
    "more",
    [{"queue-version": 2}, {"queue-mode": "lazy"}, {"max-age": "1D"}, {"delivery-limit": 10**6}],
    ids=str,
)
def test_the_policy_that_is_foreseen_for_a_queue_is_the_one_that_it_then_gets(
    kit, queue_type, more
):
    kit = kit.using(queue_type=queue_type)
    put_policies(kit, DLQ, {"message-ttl": 60_000} | more)
    queues = topology(kit.settings, "email_queue")[:1]
    foreseen = policy_settings(kit.node.management, kit.vhost, queues)
    with kit.channel() as channel:
        declare_queue(channel, *queues)
    assert policy_settings(kit.node.management, kit.vhost, queues) == foreseen


def test_an_operator_policy_is_named_as_one_right_after_it_is_set(team):
    put_policies(team, "dead_letter_queue", {"expires": 900_000}, kind="operator-policies")
    checked = team.call(SETUP, "--check")
    assert checked.returncode == 1 and "política de operador «policy0»" in checked.stdout
    assert "list_operator_policies" in checked.stderr and "list_policies" not in checked.stderr
    assert "consulta al proveedor" in checked.stderr and "Quita" not in checked.stderr


def delay_retries(kit, queue: str, kind: str) -> None:
    skip_before_rabbitmq_4_3(kit.node)
    put_policies(kit, queue, {"delayed-retry-type": kind, "delayed-retry-min": 600_000})


@pytest.mark.slow
@pytest.mark.only_on_rabbitmq("4.3", reason="older quorum queues have no delayed retries")
@pytest.mark.parametrize(
    "queue_type, queue, kind, hides",
    [
        ("quorum", DLQ, "all", True),
        ("quorum", DLQ, "returned", True),
        ("quorum", DLQ, "failed", False),
        ("quorum", "email_queue", "all", False),
        ("classic", DLQ, "all", False),
    ],
)
def test_delayed_retries_are_named_only_if_a_look_hides_the_dead_letters(
    kit, queue_type, queue, kind, hides
):
    kit = kit.using(queue_type=queue_type).with_api()
    delay_retries(kit, queue, kind)
    kit.declare()
    dead_letter(kit)
    checked = kit.call(SETUP, "--check")
    assert checked.returncode == (1 if hides else 0), checked.stdout
    assert (f"delayed-retry-type = {kind} en {DLQ}" in checked.stdout) == hides
    kit.call(SCRIPT, "--summary")
    assert len(kit.messages(DLQ)) == (0 if hides else 1)


@pytest.mark.slow
@pytest.mark.only_on_rabbitmq("4.3", reason="older quorum queues have no delayed retries")
def test_doctor_and_smoke_also_name_a_policy_that_hides_the_dead_letters(team):
    delay_retries(team, DLQ, "all")
    doctor = team.run("kit.py", "doctor")
    assert doctor.returncode == 1 and "delayed-retry-type = all" in doctor.stdout
    assert "delayed-retry-type = all" in smoke(team).failure("queues", "policy")
