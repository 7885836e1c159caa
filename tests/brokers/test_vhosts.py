"""The demo on a broker that others use: what it deletes, and what it leaves alone."""

import sys
from contextlib import contextmanager, suppress
from urllib.error import HTTPError

import pytest

from terminal import config
from ecomarket import simulation
from terminal.management import ManagementClient
from terminal.urls import BrokerUrl
from tests.support.paths import ROOT
from tests.support.running import Running
from tests.support.smoke import beside_a_team, definitions
from tests.support.users import NO_API, ordinary_user
from tests.support.waiting import wait_until
from tools.brokers import demo_queues
from tools.brokers.demo_queues import IsolationError
from tools.brokers.vhosts import isolated_url

pytestmark = pytest.mark.slow
DELAYS = "1,2"
SIMULATED = {simulation.HEADER: {"consumer": "email", "mode": "permanent"}}
# A demo that has its vhost, and waits there
WAITING_DEMO = f"""
import sys, threading
from tools.brokers.vhosts import isolated_url
with isolated_url(*sys.argv[1:], "{DELAYS}") as url:
    print("plays in", url)
    threading.Event().wait()
"""
# Ctrl-C arrives while the demo waits for the first line of its first script.
INTERRUPTED_AT_A_START = """
from tools.system import child
def interrupt(*arguments, **options):
    raise KeyboardInterrupt
child.open = interrupt
"""
# kit.py demo, without making .venv
DEMO = """
from terminal import cli
from tools.commands import demo, demo_runner
demo_runner.CHECK_TIMEOUT_S = demo_runner.RUN_TIMEOUT_S = 600
cli.run(lambda: demo.main(yes=True, full=False))
"""


def start(kit, program: str, *arguments: str) -> Running:
    running = Running([sys.executable, "-c", program, *arguments], kit.environment(), ROOT)
    kit.started.append(running)
    return running


@contextmanager
def demo_that_is_killed(kit):
    """Yield a Kit in the vhost of a running demo, with its queues and a simulated event."""
    running = start(kit, WAITING_DEMO, kit.url, kit.management)
    inside = kit.using(url=running.wait_for("plays in")[0].split()[-1], delays=DELAYS)
    inside.declare()
    inside.publish_event(headers=SIMULATED)
    yield inside
    running.kill()
    wait_until(lambda: not is_locked(inside), "the end of the demo's connection")


def is_locked(kit) -> bool:
    try:
        with demo_queues.lock_vhost(config.load({"RABBITMQ_URL": kit.url})):
            return False
    except IsolationError:
        return True


def play(kit) -> None:
    with isolated_url(kit.url, kit.management, DELAYS) as url:
        inside = kit.using(url=url, delays=DELAYS)
        inside.declare()
        inside.publish_event(headers=SIMULATED)


@pytest.fixture
def tenant(kit):
    """Return a Kit with an empty vhost that is named as its user, who cannot create another."""
    with ordinary_user(kit.using(management=kit.node.management_url)) as user:
        yield user


def bind_billing_queue(kit) -> None:
    with kit.channel() as channel:
        channel.exchange_declare("user_events", "fanout", durable=True)
        channel.queue_declare("billing_queue", durable=True)
        channel.queue_bind("billing_queue", "user_events", "")


def test_a_vhost_named_as_its_user_is_not_taken_for_a_students(tenant):
    bind_billing_queue(tenant)
    before = definitions(tenant)
    with pytest.raises(IsolationError, match="ya existe user_events"):
        play(tenant)
    assert (definitions(tenant), tenant.depth("billing_queue")) == (before, 0)


def test_empty_queues_with_the_kits_names_are_not_the_demos_to_delete(tenant):
    tenant.declare()
    before = definitions(tenant)
    with pytest.raises(IsolationError, match="ya existe dead_letter_queue"):
        play(tenant)
    assert definitions(tenant) == before


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.parametrize("has_api", [True, False])
def test_the_queues_of_a_demo_stay_while_it_runs_and_go_once_it_is_killed(tenant, has_api):
    tenant = tenant if has_api else tenant.using(management=NO_API)
    before = definitions(tenant)
    with demo_that_is_killed(tenant):
        with pytest.raises(IsolationError, match="Ya hay una demo en marcha"):
            play(tenant)
        assert tenant.depth("email_queue") == 1
    play(tenant)
    assert definitions(tenant) == before


@pytest.mark.heavy(reason="it takes many seconds")
def test_ctrl_c_while_the_demo_starts_a_script_does_not_block_the_next_demo(tenant):
    before = definitions(tenant)
    assert start(tenant, INTERRUPTED_AT_A_START + DEMO).end(120) == 130
    assert definitions(tenant) == before
    play(tenant)


def test_the_queues_of_a_killed_demo_stay_if_a_real_event_has_come_since(tenant):
    with demo_that_is_killed(tenant):
        pass
    event = tenant.publish_event()
    with pytest.raises(IsolationError, match="ya existe"):
        play(tenant)
    assert event.id in [properties.message_id for properties, _ in tenant.messages("email_queue")]


def test_a_queue_that_was_bound_to_the_exchange_of_a_killed_demo_stays_bound(tenant):
    with demo_that_is_killed(tenant):
        pass
    bind_billing_queue(tenant)
    with pytest.raises(IsolationError, match="ya existe user_events"):
        play(tenant)
    event = tenant.publish_event()
    assert [properties.message_id for properties, _ in tenant.messages("billing_queue")] == [
        event.id
    ]


@pytest.mark.heavy(reason="it takes many seconds")
def test_only_the_vhost_of_a_killed_demo_that_nobody_uses_is_deleted(own_kit):
    api, namesake = own_kit.node.management, "kit-demo-0000cafe"
    earlier = {each["name"] for each in api.request("GET", "vhosts")}  # other tests share the node
    api.create_vhost(namesake)

    def vhosts() -> set[str]:
        names = {each["name"] for each in api.request("GET", "vhosts")}
        return {name for name in names - earlier if "demo" in name}

    with beside_a_team(own_kit) as team:
        with demo_that_is_killed(team) as adopted:
            bind_billing_queue(adopted)
        kept = {namesake, BrokerUrl(adopted.url).vhost}
        with demo_that_is_killed(team) as running:
            play(team)
            assert vhosts() == {*kept, BrokerUrl(running.url).vhost}
        play(team)
        assert vhosts() == kept
    for vhost in kept:
        api.delete_vhost(vhost)


@pytest.mark.any_broker
@pytest.mark.parametrize(
    "failing_method, error",
    [
        ("PUT", KeyboardInterrupt()),
        ("PUT", TimeoutError()),
        ("DELETE", HTTPError("", 500, "", {}, None)),
    ],
    ids=["Ctrl-C while it is created", "created too late", "not deleted at first"],
)
def test_the_demo_leaves_no_vhost_after_one_request_has_failed(
    own_kit, monkeypatch, failing_method, error
):
    api, request, paths = own_kit.node.management, ManagementClient.request, []

    def failing_once(client, method, path, *more):
        if paths or method != failing_method or not path.startswith("vhosts/kit-demo-"):
            return request(client, method, path, *more)
        paths.append(path)
        if method == "PUT":
            request(client, method, path, *more)
        raise error

    monkeypatch.setattr(ManagementClient, "request", failing_once)
    with suppress(KeyboardInterrupt), isolated_url(own_kit.url, api.address, DELAYS):
        pass
    [path] = paths
    assert path not in [f"vhosts/{vhost['name']}" for vhost in api.request("GET", "vhosts")]


@pytest.mark.any_broker
def test_the_demo_stops_at_a_script_that_fails_and_shows_its_reason(kit):
    before = definitions(kit)
    with ordinary_user(kit, read="^$") as user:
        demo = start(user, DEMO)
        assert demo.end(120) == 1  # long before a check would give up
    assert "✘ email_consumer_simple.py ha salido con código 78" in demo.text()
    assert "permiso" in demo.text() and "2. Un consumidor falla" not in demo.text()
    assert definitions(kit) == before
