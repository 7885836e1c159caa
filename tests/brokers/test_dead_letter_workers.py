"""Retries go on after a dead-letter worker of a private node crashes (docs/facts.md, broker 38)."""

import pytest

from terminal.urls import BrokerUrl
from tests.support.waiting import wait_until

pytestmark = pytest.mark.also_on_rabbitmq("3.10", "4.2", reason="it changes their private state")
RETRY_QUEUE = "email_queue.retry.300ms"
# This is the state of a worker whose queue was deleted while the worker was starting.
START_WORKER_WITHOUT_QUEUE = """
    {ok, Pid} = supervisor:start_child(rabbit_fifo_dlx_sup, [{resource, <<"/">>, queue, <<"x">>}]),
    Ref = monitor(process, Pid),
    receive {'DOWN', Ref, _, _, _} -> ok end."""
KILL_WORKERS = """
    [exit(Pid, kill) || {_, Pid, _, _} <- supervisor:which_children(rabbit_fifo_dlx_sup)]."""


@pytest.fixture
def declared_kit(own_kit):
    own_kit.declare()
    return own_kit


def assert_that_a_retry_returns(kit):
    kit.publish_event(queue=RETRY_QUEUE)
    wait_until(lambda: kit.depth("email_queue") == 1, "the retry's return to email_queue")


def test_a_worker_whose_queue_was_deleted_does_not_stop_the_other_workers(declared_kit):
    declared_kit.node.ctl("eval", START_WORKER_WITHOUT_QUEUE)
    assert_that_a_retry_returns(declared_kit)


def test_workers_that_crash_are_replaced(declared_kit):
    declared_kit.node.ctl("eval", KILL_WORKERS)
    assert_that_a_retry_returns(declared_kit)


def test_queues_can_be_declared_after_a_vhost_was_deleted_during_its_elections(declared_kit):
    node, vhost = declared_kit.node, BrokerUrl(declared_kit.url).vhost
    node.stop()
    node.start()
    node.management.delete_vhost(vhost)
    node.management.create_vhost(vhost)
    declared_kit.declare()
    assert_that_a_retry_returns(declared_kit)
