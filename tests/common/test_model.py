"""Random programs call a Subscriber in any order, on a real broker. A model says where each event
must be afterwards. KIT_SEED and KIT_PROGRAMS choose other programs, and more."""

import os
import random
from collections import Counter
from contextlib import closing, suppress
from dataclasses import replace

import pytest

from common.consuming.subscriber import Subscriber
from common.errors import FatalError, PermanentError
from common.settings import Settings
from tests.support.fault_proxy import Proxy
from tests.support.orders import MemoryLedger, ids_in, publish_orders
from tests.support.waiting import wait_until

QUEUE, RETRIES, DEAD = "billing_queue", "billing_queue.retry.600s", "dead_letter_queue"
FIRST_SEED = int(os.environ.get("KIT_SEED") or 0)
PROGRAMS = int(os.environ.get("KIT_PROGRAMS") or 40)
EVENTS, STEPS = 24, 16  # a program ends before its queue is empty
VERBS = ["basic_ack", "retry", "dead_letter"]
WORK = ["succeed"] * 30 + ["fail"] * 15 + ["call_service"] * 5 + ["roll_back", "never_run"]
OTHER_CALLS = [
    *VERBS,
    *VERBS,
    "finish",
    "finish",
    "succeed",
    "stop",
    "lose_connection",
    "break",
    "break",
    "break",
    "raise",
    "late_verb",
]


class Program:
    """Makes random calls, and notes in `expected` where the first verb sends each event."""

    def __init__(self, seed, consumer, proxy):
        self.random, self.consumer, self.proxy = random.Random(seed), consumer, proxy
        self.calls, self.deliveries, self.expected = [], [], {}
        self.losses, self.ended_cleanly = 0, True

    def run(self):
        while len(self.deliveries) < STEPS and not self.consumer.stop_wanted:
            for delivery in self.consumer.basic_consume(QUEUE, self.random.choice([3, 200, 200])):
                self.deliveries.append(delivery)
                if not self.handle(delivery) or len(self.deliveries) == STEPS:
                    break

    def handle(self, delivery) -> bool:
        """Return False for a break."""
        calls = [self.random.choice(WORK)]
        calls += [self.random.choice(VERBS)] * (self.random.random() < 0.98)
        while self.random.random() < 0.4:
            at = self.random.choice([0, 1, *[len(calls)] * 6])
            calls.insert(at, self.random.choice(OTHER_CALLS))
        self.calls.append((delivery.event_id, calls))
        for name in calls:
            if name == "break":
                return False
            if name == "raise":
                raise ZeroDivisionError
            try:
                self.call(name, delivery)
            except FatalError:
                self.ended_cleanly = False
                if self.random.random() < 0.5:
                    raise
        return True

    def call(self, name, delivery):
        consumer, has_worked = self.consumer, delivery.event is not None
        if name == "basic_ack" and not has_worked:
            return  # that would tell the Subscriber to drop the event
        if name in VERBS:
            is_done = consumer.ledger.knows({"id": delivery.event_id})
            self.expected.setdefault(
                delivery.event_id,
                {"basic_ack": [] if is_done else [DEAD], "retry": [RETRIES], "dead_letter": [DEAD]}[
                    name
                ],
            )
            getattr(consumer, name)(delivery, OSError())
        elif name == "late_verb":
            earlier = self.random.choice(self.deliveries)
            if earlier is not delivery:
                consumer.basic_ack(earlier)
        elif name == "lose_connection":
            self.losses += 1
            self.proxy.reset()
        elif name in ("finish", "stop"):
            getattr(consumer, name)()
        else:
            before = str if name == "call_service" else None
            with suppress(OSError, PermanentError):
                consumer.once(delivery, getattr(self, name), before)

    def succeed(self, event, pending):
        return "billed"

    call_service = succeed

    def fail(self, event, pending):
        raise self.random.choice([OSError, PermanentError])

    def roll_back(self, event, pending):
        pending.clear()
        raise FatalError("the transaction is lost")

    async def never_run(self, event, pending):
        return "billed"


def check_program(kit, settings, proxy, seed):
    ids, ledger = [f"{seed}-{number}" for number in range(EVENTS)], MemoryLedger()
    publish_orders(settings, ids)
    proxied = replace(settings, urls=(kit.url.replace(f":{kit.node.port}/", f":{proxy.port}/"),))
    program = Program(seed, Subscriber("billing", proxied, ledger), proxy)
    catches_inside = FatalError if seed % 2 else ()
    reached_its_end = False
    with suppress(FatalError, ZeroDivisionError), program.consumer, suppress(catches_inside):
        program.run()
        reached_its_end = True

    found = Counter()

    def missing():
        found.update((one, queue) for queue in (QUEUE, RETRIES, DEAD) for one in ids_in(kit, queue))
        return set(ids) - set(ledger.committed) - {one for one, _ in found}

    story = f"KIT_SEED={seed}: {program.calls}"
    wait_until(lambda: not kit.consumers(QUEUE), "the end of the consumer")
    wait_until(lambda: not missing(), "each event to be done, waiting or dead", lambda: story)
    assert len(set(ledger.committed)) == len(ledger.committed), story
    for one in ids:
        queues = [queue for other, queue in found.elements() if other == one]
        assert len(queues) <= 1 + program.losses, f"{one} is in {queues}. {story}"
        if reached_its_end and program.ended_cleanly and not program.losses:
            assert queues == program.expected.get(one, [QUEUE]), f"{one}. {story}"


@pytest.mark.slow
@pytest.mark.parametrize("first_seed", range(FIRST_SEED, FIRST_SEED + PROGRAMS, 10))
@pytest.mark.guarantee
def test_after_any_calls_each_event_is_done_once_or_waits_or_is_dead(kit, first_seed, monkeypatch):
    monkeypatch.setattr(
        "common.consuming.subscriber.STOP_TIMEOUT_S", 20
    )  # a busy machine is no crash
    settings = Settings((kit.url,), retry_delays=(600,), queues=(QUEUE,))
    with closing(Proxy(kit.node.port)) as proxy:
        for seed in range(first_seed, first_seed + 10):
            check_program(kit, settings, proxy, seed)
