"""The poller changes no queue, and works also if the management API does not respond."""

import math
from dataclasses import replace

import pytest

from common import exchange
from tests.support.waiting import wait_until
from tools.trace.polls import polling
from tools.trace.vhost.topology import BrokerQueue, Topology


@pytest.mark.slow
def test_without_the_management_api_only_queues_that_exist_are_assumed(kit, monkeypatch):
    def refuse(*_):
        raise OSError

    def latest(kind):
        return next((result for result in reversed(results) if isinstance(result, kind)), None)

    def wait_for(queues):
        poller.refresh_topology()
        wait_until(
            lambda: latest(polling.QueueCounts).ready.keys() == queues, f"the counts of {queues}"
        )
        assert latest(Topology).queues.keys() == queues

    monkeypatch.setattr(polling, "fetch_topology", refuse)
    settings = replace(kit.settings, queue_type="classic")
    of_the_kit = {queue.name for queue in exchange.topology(settings, "loyalty_queue")}
    results = []
    poller = polling.BrokerPoller(settings, results.append)
    poller.start()
    try:
        wait_until(lambda: latest(polling.QueueCounts), "the first counts")
        assert latest(Topology).problem
        assert not latest(Topology).queues
        with kit.channel() as channel:
            exchange.declare(channel, settings, "loyalty_queue")
            channel.queue_declare("email_queue", durable=True)
            wait_for(of_the_kit | {"email_queue"})
            assert set(filter(latest(Topology).is_kit_queue, latest(Topology).queues)) == of_the_kit
            channel.queue_delete("email_queue")
            wait_for(of_the_kit)
    finally:
        poller.close()
        poller.join()


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.slow
@pytest.mark.also_on_rabbitmq("3.10", reason="the broker decides what renews a queue")
@pytest.mark.parametrize("kind", ["classic", "quorum"])
def test_an_unused_queue_expires_while_it_is_counted(kit, kind):
    def counted(what="ready"):
        all_counts = [result for result in results if isinstance(result, polling.QueueCounts)]
        return getattr(all_counts[-1], what) if all_counts else {}

    results = []
    settings = replace(kit.settings, management_url=kit.node.management_url)
    poller = polling.BrokerPoller(settings, results.append)
    poller.start()
    try:
        with kit.channel() as channel:
            arguments = {"x-queue-type": kind, "x-expires": 4000}
            channel.queue_declare("brief", durable=True, arguments=arguments)
            channel.basic_consume("brief", lambda *_: None)  # It is in use until the block ends.
            wait_until(lambda: counted("consumers").get("brief") == 1, "its consumer")
        wait_until(lambda: "brief" not in counted(), "the queue to expire")
    finally:
        poller.close()
        poller.join()


@pytest.mark.slow
@pytest.mark.parametrize(
    "kind, listed_at", [("classic", 1.0), ("quorum", math.inf)], ids=["before a restart", "quorum"]
)
def test_an_old_listing_or_that_of_an_expiring_quorum_queue_gives_no_count(kit, kind, listed_at):
    results = []
    poller = polling.BrokerPoller(kit.settings, results.append)
    with kit.channel() as channel:
        arguments = {"x-queue-type": kind, "x-expires": 60_000}
        channel.queue_declare("brief", durable=True, arguments=arguments)
    poller._topology = Topology(
        [BrokerQueue("brief", arguments, kind, ready=3)], asked_at=listed_at
    )
    poller._connect()
    try:
        poller._read_counts()
    finally:
        poller._disconnect()
    assert [counts.ready for counts in results] == [{"brief": 0}]


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.slow
@pytest.mark.not_on_windows("it needs rabbitmqctl")
def test_the_zeros_of_a_quorum_queue_that_does_not_answer_are_no_count(kit):
    def count():
        poller._read_counts()
        return results[-1].ready

    results = []
    poller = polling.BrokerPoller(kit.settings, results.append)
    poller._topology = Topology([BrokerQueue("busy")])
    with kit.channel() as channel:
        channel.queue_declare("busy", durable=True, arguments={"x-queue-type": "quorum"})
    poller._connect()
    try:
        wait_until(lambda: count() == {"busy": 0}, "the count of the empty queue")
        kit.publish(b"confirmed", queue="busy")
        kit.keep_busy("busy", 3)
        wait_until(lambda: count().get("busy") == 1, "the queue to answer again")
    finally:
        poller._disconnect()
    assert results[-2].ready == {}
