"""What a broker that is stopped in order keeps without any confirm (docs/facts.md, broker 57)."""

import os
import signal

import pika
import pytest

from tests.support.kit import Kit
from tests.support.waiting import wait_until

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

COUNT = 200
HELD = 10
# The broker keeps a body of more than 4 KiB apart from its queue's index.
SIZES = 10, 5000


@pytest.mark.heavy(reason="it stops and starts its node")
@pytest.mark.also_on_rabbitmq("3.10", reason="its classic queues have another store")
def test_an_orderly_stop_keeps_the_persistent_messages_that_a_count_has_included(
    own_kit: Kit,
) -> None:
    kinds = "quorum", "classic"
    bodies = [f"{number}:".encode().ljust(SIZES[number // 2 % 2]) for number in range(COUNT)]
    channel = pika.BlockingConnection(pika.URLParameters(own_kit.url)).channel()
    for kind in kinds:
        channel.queue_declare(kind, durable=True, arguments={"x-queue-type": kind})

    def ready(queue: str) -> int:
        return int(channel.queue_declare(queue, passive=True).method.message_count)

    for kind in kinds:
        for number, body in enumerate(bodies):
            channel.basic_publish(
                "", kind, body, pika.BasicProperties(delivery_mode=1 + number % 2)
            )
        wait_until(lambda kind=kind: ready(kind) == COUNT, f"a count of all messages in {kind}")
        for _ in range(HELD):
            assert channel.basic_get(kind)[0]
    assert own_kit.node.stop()
    own_kit.node.start()
    for kind, kept in ("quorum", bodies), ("classic", bodies[1::2]):
        own_kit.wait_for_depth(kind, len(kept))
        assert sorted(body for _, body in own_kit.messages(kind)) == sorted(kept)


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.also_on_rabbitmq("3.10", reason="each version removes its pid file in its own way")
@pytest.mark.not_on_windows("it has no SIGTERM")
def test_a_node_that_dies_while_it_stops_has_not_stopped_in_order(own_kit, monkeypatch):
    node, send = own_kit.node, os.kill
    assert node.stop()
    node.start()

    def crash_at_sigterm(pid, number):
        send(pid, signal.SIGKILL if number == signal.SIGTERM else number)

    with monkeypatch.context() as patch:
        patch.setattr(os, "kill", crash_at_sigterm)
        assert not node.stop()
    node.start()
