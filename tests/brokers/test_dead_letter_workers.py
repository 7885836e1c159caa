"""Deleting a queue can stop the dead-letter workers of a node (docs/facts.md, broker 38)."""

import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

from common import exchange
from common.connection import open_connection
from common.plumbing.refusals import LOST
from terminal.broker.safe_deletion import delete_queues, delete_vhost
from terminal.urls import BrokerUrl
from tests.support.kit import Kit, own_vhost
from tests.support.nodes import relayed
from tests.support.users import ordinary_user
from tests.support.waiting import wait_until
from tools.brokers.private.node import new_node

pytestmark = pytest.mark.also_on_rabbitmq("3.10", "4.2", reason="each version fails in its own way")
RETRY_QUEUE = "email_queue.retry.300ms"
# This is the state of a worker whose queue was deleted while the worker was starting.
START_WORKER_WITHOUT_QUEUE = """
    {ok, Pid} = supervisor:start_child(rabbit_fifo_dlx_sup, [{resource, <<"/">>, queue, <<"x">>}]),
    Ref = monitor(process, Pid),
    receive {'DOWN', Ref, _, _, _} -> ok end."""
# Each write of the node takes 0.1 s.
SLOW_DISK = """
    spawn(fun Again() -> sys:suspend(ra_log_wal), timer:sleep(100),
        sys:resume(ra_log_wal), timer:sleep(1), Again() end), ok."""
KILL_WORKERS = """
    [exit(Pid, kill) || {_, Pid, _, _} <- supervisor:which_children(rabbit_fifo_dlx_sup)]."""


@pytest.fixture(scope="module")
def protected_node(server, tmp_path_factory):
    with new_node(tmp_path_factory.mktemp("protected")) as node:
        yield node


@pytest.fixture
def declared_kit(protected_node, tmp_path):
    with own_vhost(protected_node, tmp_path) as kit:
        kit.declare()
        yield kit


def assert_that_a_retry_returns(kit):
    kit.publish_event(queue=RETRY_QUEUE)
    wait_until(lambda: kit.depth("email_queue") == 1, "the retry's return to email_queue")


@pytest.mark.heavy(reason="it breaks a worker inside the node, on each version")
def test_a_worker_whose_queue_was_deleted_does_not_stop_the_other_workers(declared_kit):
    declared_kit.node.ctl("eval", START_WORKER_WITHOUT_QUEUE)
    assert_that_a_retry_returns(declared_kit)


@pytest.mark.heavy(reason="it kills workers inside the node, on each version")
def test_workers_that_crash_are_replaced(declared_kit):
    declared_kit.node.ctl("eval", KILL_WORKERS)
    assert_that_a_retry_returns(declared_kit)


# ---------------------------------------------------------------- on a stock node


@pytest.mark.heavy(reason="it takes many seconds")
def test_the_nodes_of_the_tests_start_without_code_of_the_kit(shared_node, own_kit, protected_node):
    def evaluates_code(node) -> bool:
        command = ["ps", "-ww", "-o", "args=", "-p", str(node.pid)]
        return "-eval" in subprocess.check_output(command, text=True)

    if evaluates_code(own_kit.node):  # An earlier test may have started it behind the board.
        own_kit.node.stop()
        own_kit.node.cancel_release()
        own_kit.node.start()
    assert evaluates_code(protected_node)
    assert not evaluates_code(shared_node) and not evaluates_code(own_kit.node)


@pytest.mark.heavy(reason="it restarts a node on each version")
def test_queues_can_be_declared_after_a_vhost_was_deleted_during_its_elections(own_kit):
    node, vhost = own_kit.node, BrokerUrl(own_kit.url).vhost
    own_kit.declare()
    node.stop()
    node.start()
    node.management.delete_vhost(vhost)
    node.management.create_vhost(vhost)
    own_kit.declare()
    assert_that_a_retry_returns(own_kit)


def test_a_vhost_whose_policy_is_refused_is_deleted_after_its_retry_queues_were_purged(kit):
    """Its administrator has no permission in it, as in the vhost of a student."""
    api, deleted = kit.node.management, []

    def request(method, path, *body):
        is_policy = path.startswith("policies/")  # The broker refuses one without a definition.
        answer = api.request(method, path, *(() if is_policy else body))
        if method == "DELETE":
            deleted.append(path)
        return answer

    kit.declare()
    api.request("DELETE", f"permissions/{kit.vhost}/guest")
    delete_vhost(request, "guest", kit.vhost)
    api.create_vhost(kit.vhost)
    path = f"queues/{kit.vhost}/{RETRY_QUEUE}"
    assert deleted[deleted.index(path) - 1] == f"{path}/contents"
    assert api.live_queues(kit.vhost) == []


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.parametrize(
    "command", ["setup_queues.py --reset --yes", "setup_queues.py --free", "kit.py smoke"]
)
def test_a_command_purges_the_retry_queues_that_it_deletes(kit, command):
    events = []
    kit.declare()
    with relayed(kit.node, events.append) as node:
        kit.with_api().using(url=BrokerUrl(node.url).with_vhost(kit.vhost)).run(*command.split())
        wait_until(
            lambda: any(".retry." in getattr(event, "purged", "") for event in events), "a purge"
        )


@pytest.mark.parametrize("error", [KeyboardInterrupt, TimeoutError])
def test_a_vhost_whose_deletion_fails_keeps_its_queues_without_the_policy(kit, error):
    api = kit.node.management

    def request(method, path, *body):
        if (method, path) == ("DELETE", f"vhosts/{kit.vhost}"):
            assert api.request("GET", f"policies/{kit.vhost}")
            raise error
        return api.request(method, path, *body)

    kit.declare()
    with pytest.raises(error):
        delete_vhost(request, "guest", kit.vhost)
    kit.with_api().call_ok("setup_queues.py", "--check")
    assert_that_a_retry_returns(kit)


@pytest.mark.heavy(reason="it takes many seconds")
def test_a_vhost_that_is_fed_on_a_slow_disk_is_deleted_without_a_crash(server, tmp_path):
    """With a purge alone, the dead-letter worker of RabbitMQ 4.3.6 crashes each time."""
    queue = exchange.retry_queue("work", 0.02)

    def feed(channel):
        with suppress(*LOST):
            while not deleted.wait(0.01):
                channel.basic_publish("", queue, b"{}")

    deleted = threading.Event()
    with new_node(tmp_path / "node", stock=True) as node, ThreadPoolExecutor(1) as pool:
        node.management.create_vhost("fed")
        kit = Kit(BrokerUrl(node.url).with_vhost("fed"), tmp_path / "state", delays="0.02")
        connection = open_connection(kit.url, None)
        try:
            exchange.declare(connection.channel(), kit.settings, "work")
            node.ctl("eval", SLOW_DISK)
            pool.submit(feed, connection.channel())
            wait_until(lambda: kit.depth("work") > 20, "retries that return")
            node.management.delete_vhost("fed")
        finally:
            deleted.set()
            connection.close()
        workers = "length(supervisor:which_children(rabbit_fifo_dlx_sup))."
        wait_until(lambda: node.ctl("eval", workers).strip() == "0", "the end of the workers")
        assert "rabbit_fifo_dlx_client,handle_delivery" not in node.log()


def test_queues_that_cannot_be_purged_are_deleted_all_the_same(kit):
    kit.declare()
    with kit.channel() as channel:
        channel.queue_declare("stream", durable=True, arguments={"x-queue-type": "stream"})
        delete_queues(channel.connection, ["missing.retry.1s", "stream"])
    with ordinary_user(kit, read="^$") as user, user.channel() as channel:
        delete_queues(channel.connection, [RETRY_QUEUE])
    names = {queue["name"] for queue in kit.node.management.live_queues(kit.vhost)}
    assert "email_queue" in names and not names & {"stream", RETRY_QUEUE}


@pytest.mark.heavy(reason="it breaks a node, and waits for its restart")
def test_a_node_without_its_workers_is_said_to_need_a_restart_which_mends_it(server, tmp_path):
    with new_node(tmp_path / "node", stock=True) as node:
        # The supervisor gives up only if the worker crashes fast enough, and logging slows that.
        node.ctl("eval", "logger:set_primary_config(level, none)," + START_WORKER_WITHOUT_QUEUE)
        wait_until(
            lambda: node.ctl("eval", "whereis(rabbit_fifo_dlx_sup).").strip() == "undefined",
            "the end of the supervisor",
        )
        kit = Kit(node.url, tmp_path / "state", node=node).with_api()
        for command, code in (
            (["kit.py", "doctor"], 1),
            (["setup_queues.py"], 69),
            (["loyalty_consumer_simple.py", "--idle-timeout", "10"], 69),
        ):
            result = kit.run(*command)
            shown = result.stdout + result.stderr
            assert result.returncode == code and "Reinícialo" in shown, shown
            assert "el broker responde" in shown and "crear la cola" in shown
            assert "se paran también sus reintentos" in shown
            assert "No hay broker" not in shown and "Arráncalo" not in shown
        node.stop()
        node.start()
        kit.declare()
        assert_that_a_retry_returns(kit)
