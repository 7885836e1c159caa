"""A ConfirmedChannel and the shop's Outbox, driven by generated sequences and held to a model.

The model is a list of what was published and confirmed. Messages are drawn from few values, so that
many are equal, or differ in one thing."""

import random
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from typing import NamedTuple

import pika
import pytest

from common import ACK, ConfirmedChannel, Settings
from ecomarket.outbox import Outbox
from tests.support.fault_proxy import Proxy

QUEUE = "orders"
LATE_QUEUE = "late_orders"  # It is declared at the end. Until then, its messages are returned.
THREADS = 8


class Content(NamedTuple):
    """All that tells two messages apart. Their timestamps and their headers' order do not."""

    queue: str
    id: str
    body: bytes
    medium: str
    type: str

    @classmethod
    def of(cls, queue, body, properties):
        medium = properties.headers["medium"]
        return cls(queue, properties.message_id, body, medium, properties.type)


class SharedOutbox:
    """The shop's Outbox for several threads. Its SQLite connection belongs to a single one."""

    def __init__(self, folder):
        self.owner = ThreadPoolExecutor(1)
        self.outbox = self.owner.submit(Outbox, folder).result()

    def write(self, messages, confirmed):
        self.owner.submit(self.outbox.write, messages, confirmed).result()

    def close(self):
        self.owner.submit(self.outbox.db.close).result()
        self.owner.shutdown()


class Publisher:
    """Each of the steps is one run of a program, with a channel of its own."""

    def __init__(self, kit, proxy, shared, seed):
        self.kit, self.proxy, self.shared = kit, proxy, shared
        self.random = random.Random(seed)
        self.published = set()
        self.confirmed = set()
        self.unconfirmed = Counter()

    def channel(self, **more):
        settings = Settings((self.proxy.url_for(self.kit.url),), exchange="")
        return ConfirmedChannel(settings, outbox=self.shared, declare=lambda _: None, **more)

    def draw(self, queues=(QUEUE, QUEUE, LATE_QUEUE)):
        values = queues, "ab", (b"1", b"1", b"2"), ("sms", "push"), ("Paid", "Paid", "Sent")
        content = Content(*map(self.random.choice, values))
        self.published.add(content)
        return content, self.draw_properties(content)

    def draw_properties(self, content):
        headers = self.random.sample([("medium", content.medium), ("shop", "north")], 2)
        timestamp = self.random.randint(1, 3)
        return {"headers": dict(headers), "type": content.type, "timestamp": timestamp}

    def send_one(self, channel, content=None):
        content = content or self.draw()[0]
        sent = pika.BasicProperties(message_id=content.id, **self.draw_properties(content))
        channel.basic_publish("", content.queue, content.body, sent, mandatory=True)
        self.unconfirmed[content] += 1

    def note(self, message, answer):
        if answer == ACK:
            content = Content.of(message.routing_key, message.body, message.properties)
            self.confirmed.add(content)
            self.unconfirmed[content] -= 1

    def publish_during_an_outage(self):
        self.proxy.refuses = True
        with self.channel(give_up=lambda: True) as channel:
            for _ in range(10):
                self.send_one(channel)
        self.proxy.refuses = False

    def repeat_over_two_outages(self):
        """Under one new id, each of two messages is tried until the broker is back."""
        new_id = f"order-{len(self.published)}"
        for body in b"paid", b"shipped":
            content = Content(QUEUE, new_id, body, "sms", "Paid")
            self.published.add(content)
            self.proxy.refuses = True
            for _ in range(self.random.randint(1, 3)):
                with self.channel(give_up=lambda: True) as channel:
                    self.send_one(channel, content)
            self.proxy.refuses = False
            with self.channel(timeout_s=60) as channel:
                self.send_one(channel, content)
                self.note(*next(channel.answers(0)))
            self.unconfirmed[content] = 0  # The confirm is that of all its tries.

    def publish_and_take_answers_in_turn(self):
        with self.channel(timeout_s=60) as channel:
            for _ in range(15):
                self.send_one(channel)
                if self.random.random() < 0.4:
                    self.note(*next(channel.answers(0)))
                if self.random.random() < 0.03:
                    self.proxy.reset()
            for message, answer in channel.answers(0):
                self.note(message, answer)

    def publish_from_threads(self):
        def publish(drawn):
            content, properties = drawn
            channel.publish(content.body, content.id, routing_key=content.queue, **properties)
            self.confirmed.add(content)

        with self.channel(timeout_s=60) as channel, ThreadPoolExecutor(THREADS) as pool:
            list(pool.map(publish, [self.draw([QUEUE]) for _ in range(5 * THREADS)]))

    def resume(self):
        with self.channel(timeout_s=60) as channel:
            for message in self.shared.outbox.messages():
                channel.resume(message)
            for message, answer in channel.answers(0):
                self.note(message, answer)

    def stored(self):
        return Counter(
            Content.of(message.routing_key, message.body, message.properties)
            for message in self.shared.outbox.messages()
        )


def declare(kit, queue):
    with kit.channel() as channel:
        channel.queue_declare(queue, durable=True, arguments={"x-queue-type": "classic"})


@pytest.mark.any_broker
@pytest.mark.parametrize("seed", range(4))
def test_each_distinct_message_arrives_and_no_confirmed_one_stays_stored(kit, seed):
    declare(kit, QUEUE)
    with closing(Proxy(kit.node.port)) as proxy, closing(SharedOutbox(kit.state)) as shared:
        publisher = Publisher(kit, proxy, shared, seed)
        steps = [
            publisher.publish_during_an_outage,
            publisher.repeat_over_two_outages,
            publisher.publish_and_take_answers_in_turn,
            publisher.publish_from_threads,
            publisher.resume,
        ]
        for step in publisher.random.sample(steps * 2, 2 * len(steps)):
            step()
            stored = publisher.stored()
            lost = publisher.published - publisher.confirmed - stored.keys()
            assert not lost, f"lost by {step.__name__}"
            assert not stored - publisher.unconfirmed, f"confirmed, and kept by {step.__name__}"
        declare(kit, LATE_QUEUE)
        publisher.resume()
        assert not publisher.stored()
    arrived = {
        Content.of(queue, body, properties)
        for queue in (QUEUE, LATE_QUEUE)
        for properties, body in kit.messages(queue)
    }
    assert arrived == publisher.published
