"""A private node refreshes its message counts often, and a slow disk breaks no new queue."""

import time

import pytest

from common.publishing.channel import ConfirmedChannel
from terminal.urls import BrokerUrl
from tests.support.kit import own_vhost
from tests.support.waiting import wait_until
from tools.brokers.private.node import new_node
from tools.brokers.private.node_setup import MAX_COUNT_AGE_MS

DEFAULT_TICK_S = 5
# Makes each of the next four writes to the log of the quorum queues take longer than a short tick.
SLOW_DISK = f"""spawn(fun() ->
    [begin
         sys:suspend(ra_log_wal), timer:sleep({MAX_COUNT_AGE_MS + 500}), sys:resume(ra_log_wal)
     end || _ <- lists:seq(1, 4)]
end)."""


@pytest.fixture
def kit(server, tmp_path):
    """Unlike the other nodes of the tests, this one runs queue_ticker.erl."""
    with new_node(tmp_path / "node") as node, own_vhost(node, tmp_path) as own:
        yield own


@pytest.mark.heavy(reason="it declares all queues on a disk that is slowed down")
@pytest.mark.not_on_windows("its nodes keep the short tick")
def test_queues_that_are_declared_while_the_disk_is_slow_confirm_an_event(kit):
    kit.node.ctl("eval", SLOW_DISK)
    with ConfirmedChannel(kit.settings, timeout_s=30) as channel:
        channel.publish(b"first", "1")
    assert {body for _, body in kit.messages("email_queue")} == {b"first"}


@pytest.mark.heavy(reason="it starts a node, and waits for several refreshes")
@pytest.mark.slow
def test_the_counts_are_refreshed_more_often_than_by_default(kit):
    path = f"queues/{BrokerUrl(kit.url).vhost}?disable_stats=true&enable_queue_totals=true"

    def counted() -> int:
        return sum(queue.get("messages", 0) for queue in kit.node.management.request("GET", path))

    def wait_for_a_refresh() -> None:
        expected = counted() + 1
        kit.publish_event(queue="email_queue")
        wait_until(lambda: counted() == expected, f"a count of {expected}")

    def is_refreshed_twice_within_a_tick() -> bool:
        began_at = time.monotonic()
        wait_for_a_refresh()
        wait_for_a_refresh()
        return time.monotonic() - began_at < DEFAULT_TICK_S

    kit.declare()
    # A busy machine can spoil an attempt, but with the default tick none succeeds.
    wait_until(is_refreshed_twice_within_a_tick, "two refreshes within one default tick")
