"""After a restart, the tracker may say that it does not know, but is never wrong."""

import random
from math import inf

import pytest

from tests.support.written_restarts import (
    SEEDS,
    Stored,
    count_until_certain,
    expiring_into,
    fates,
    publish,
    restart_counts,
    wire_with,
    wire_with_retry_queue,
)
from tests.support.written_wire import WrittenWire
from tools.trace.log.entries import GONE, LOST, SURVIVED, UNKNOWN, RestartLosses
from tools.trace.vhost.topology import BrokerQueue, Topology
from tools.wire.events import BrokerBack, BrokerGone, Message, Published, TopologyChanged


def restart(wire):
    wire.handle(BrokerGone, 0)
    wire.handle(BrokerBack, 0)
    wire.set_topology(wire.tracker.state.topology)


@pytest.mark.parametrize(
    "kind, older, levels, after, expected",
    [
        ("classic", 1, [1], 1, [LOST]),
        ("classic", 1, [1], 2, [SURVIVED]),  # The network was cut.
        ("classic", 9, [1, 2, 3], 11, [LOST, SURVIVED, SURVIVED]),
        ("classic", 9, [1, 2, 3], 5, [LOST, UNKNOWN, SURVIVED]),
        ("classic", 9, [1, 2, 3], 1, [LOST, LOST, SURVIVED]),
        ("classic", 9, [1, 2, 3], 0, [LOST, LOST, LOST]),
        ("classic", 0, [3, 3], 1, [UNKNOWN, UNKNOWN]),
        ("classic", 1, [1, 3], 9, [UNKNOWN, SURVIVED]),  # Somebody has published unseen.
        ("quorum", 0, [1, 2], 2, [SURVIVED, SURVIVED]),
        ("quorum", 0, [1, 2], 1, [UNKNOWN, UNKNOWN]),
    ],
)
def test_a_count_says_how_many_are_missing_and_not_which(kind, older, levels, after, expected):
    wire = wire_with(kind)
    wire.count(q=older)
    for number, level in enumerate(levels):
        publish(wire, str(number), level)
    restart(wire)
    count_until_certain(wire, after)
    assert fates(wire) == {str(number): fate for number, fate in enumerate(expected)}


@pytest.mark.parametrize(
    "after, later, losses",
    [
        (2, LOST, RestartLosses()),
        (4, UNKNOWN, RestartLosses(counted=1, in_doubt=3)),
        (5, SURVIVED, RestartLosses()),
    ],
)
def test_what_has_survived_a_restart_survives_a_kill(after, later, losses):
    wire = wire_with()
    for name in "ab":
        publish(wire, name, 2)
    restart(wire)
    count_until_certain(wire, 2)
    for name in "cde":
        publish(wire, name, 2)
    restart(wire)
    count_until_certain(wire, after)
    assert fates(wire) == dict.fromkeys("ab", SURVIVED) | dict.fromkeys("cde", later)
    assert wire.snapshot().restart_losses.get("q", RestartLosses()) == losses


def test_a_transient_message_that_has_survived_a_cut_is_not_on_disk():
    wire = wire_with()
    publish(wire, "a", 1)
    for ready in 1, 0:
        restart(wire)
        count_until_certain(wire, ready)
    assert fates(wire) == {"a": LOST}


def test_a_quorum_queue_that_has_no_leader_yet_has_lost_nothing():
    wire = wire_with("quorum")
    publish(wire, "a", 2)
    restart(wire)
    for ready in 0, 0, 0, 1, 1:
        wire.count(after_s=2, q=ready)
    assert fates(wire) == {"a": SURVIVED}


def test_a_count_that_crosses_a_delivery_proves_nothing():
    wire = wire_with()
    wire.count(q=1)
    publish(wire, "a", 1)
    restart(wire)
    wire.deliver(wire.consume("caja", "q"), "q", Message("older", "", "q"))
    wire.count(q=1)  # It was taken before the delivery.
    count_until_certain(wire, 0)
    assert fates(wire) == {"a": LOST}


def test_what_an_unseen_consumer_may_have_taken_is_not_called_lost():
    wire = wire_with()
    publish(wire, "a", 3)
    restart(wire)
    count_until_certain(wire, 0, consumers={"q": 1})
    assert (fates(wire), restart_counts(wire)) == ({"a": UNKNOWN}, ())


def test_what_has_expired_while_the_broker_was_down_is_not_still_there():
    wire = wire_with(arguments={"x-message-ttl": 30_000})
    publish(wire, "a", 3)
    wire.at += 20
    publish(wire, "b", 2)
    restart(wire)
    count_until_certain(wire, 1)
    assert (fates(wire), restart_counts(wire)) == ({"a": GONE, "b": SURVIVED}, (2, 1))


@pytest.mark.parametrize("outage_s, fate", [(1, LOST), (60, UNKNOWN)])
def test_a_transient_message_of_a_retry_queue_is_not_moved_on_after_a_restart(outage_s, fate):
    wire = wire_with_retry_queue()
    publish(wire, "a", 1)
    wire.at += outage_s
    restart(wire)
    count_until_certain(wire, 0, r=0)
    assert fates(wire) == {"a": fate} and wire.steps[-1].place == "queue:q"


@pytest.mark.parametrize("queue, after", [("q", 1), ("r", 0)])
def test_an_unfollowed_message_that_expires_neither_hides_a_loss_nor_makes_one(queue, after):
    wire = wire_with_retry_queue()
    wire.count(q=1, r=0)
    publish(wire, "a", 1, queue)
    restart(wire)
    count_until_certain(wire, after, r=1)
    assert fates(wire) == {"a": UNKNOWN}


def test_an_unfollowed_message_that_expires_twice_hides_no_loss():
    first = BrokerQueue("first", expiring_into("second"), "classic")
    second = BrokerQueue("second", expiring_into("q"), "classic")
    wire = WrittenWire(Topology([first, second, BrokerQueue("q", kind="classic")]))
    wire.count(first=1, second=0, q=0)
    publish(wire, "a", 1)
    restart(wire)
    count_until_certain(wire, 1, first=0, second=0)
    assert fates(wire) == {"a": UNKNOWN}


@pytest.mark.parametrize("last", ["q", "caducados"])
@pytest.mark.parametrize("has_second_hop", [False, True])
@pytest.mark.parametrize("has_expired", [False, True])
def test_a_followed_message_that_expires_hides_no_loss_in_the_queue_that_it_reaches(
    last, has_second_hop, has_expired
):
    first = BrokerQueue("first", expiring_into("second" if has_second_hop else last), "classic")
    second = BrokerQueue("second", expiring_into(last), "classic")
    wire = WrittenWire(Topology([first, second, BrokerQueue(last, kind="classic")]))
    publish(wire, "expiring", 3, "first")
    publish(wire, "transient", 1, last)
    publish(wire, "confirmed", 3, last)
    wire.handle(BrokerGone, 0)
    wire.at += 70 if has_expired else 5
    wire.handle(BrokerBack, 0)
    for _ in range(20):
        wire.count(after_s=0.2, first=int(not has_expired), second=0, **{last: 1 + has_expired})
    survivors = {step.message for step in wire.steps if step.reason == SURVIVED}
    assert survivors == ({"confirmed"} if has_expired else {"confirmed", "expiring"})
    assert fates(wire)["transient"] in ((LOST, UNKNOWN) if has_expired else (LOST,))


@pytest.mark.parametrize("level, fate", [(1, LOST), (2, GONE)])
def test_a_message_that_has_expired_at_the_head_leaves_no_doubt(level, fate):
    wire = wire_with()
    publish(wire, "expired", level, expires_s=5)
    publish(wire, "behind", 2)
    restart(wire)
    count_until_certain(wire, 1)
    assert fates(wire) == {"expired": fate, "behind": SURVIVED}


@pytest.mark.parametrize("level", [1, 2])
def test_an_expired_message_that_waits_behind_the_head_explains_no_loss(level):
    wire = wire_with()
    publish(wire, "head", 3)
    publish(wire, "lost", level)
    publish(wire, "expired", 2, expires_s=5)
    restart(wire)
    count_until_certain(wire, 2)
    assert fates(wire) == {"head": SURVIVED, "lost": UNKNOWN, "expired": UNKNOWN}


@pytest.mark.parametrize("has_priorities", [False, True])
def test_the_first_followed_message_is_not_always_at_the_head(has_priorities):
    wire = wire_with(arguments={"x-max-priority": 5} if has_priorities else {})
    wire.count(q=int(not has_priorities))
    publish(wire, "expired", 3, expires_s=5)
    if has_priorities:
        publish(wire, "urgent", 3)
    publish(wire, "lost", 2)
    restart(wire)
    count_until_certain(wire, 2)
    assert (fates(wire)["expired"], fates(wire)["lost"]) == (UNKNOWN, UNKNOWN)


@pytest.mark.parametrize("tenths_left", range(10, 17))
def test_a_message_that_is_about_to_expire_explains_no_loss(tenths_left):
    wire = wire_with_retry_queue()
    publish(wire, "transient", 1)
    publish(wire, "confirmed", 3)
    expires_at = wire.at + 30
    wire.handle(BrokerGone, 0)
    wire.at = expires_at - tenths_left / 10
    wire.handle(BrokerBack, 0)
    for _ in range(40):
        has_expired = wire.at + 0.1 > expires_at
        wire.count(after_s=0.1, q=int(not has_expired), r=int(has_expired))
    assert ("transient", SURVIVED) not in {(step.message, step.reason) for step in wire.steps}
    assert fates(wire)["transient"] in (LOST, UNKNOWN)


def test_a_retry_that_a_crash_has_lost_takes_no_room_from_a_confirmed_message():
    wire = wire_with_retry_queue()
    publish(wire, "unconfirmed", 2)
    publish(wire, "confirmed", 3, "r")
    wire.handle(BrokerGone, 0)
    wire.at += 40
    wire.handle(BrokerBack, 0)
    for _ in range(40):
        wire.count(after_s=0.2, q=0, r=1)
    assert fates(wire)["confirmed"] in (SURVIVED, UNKNOWN)


def test_a_message_that_cannot_have_expired_yet_puts_no_other_queue_in_doubt():
    wire = wire_with_retry_queue()
    publish(wire, "a", 2, "r")
    restart(wire)
    publish(wire, "b", 2)
    count_until_certain(wire, 1, r=1)
    assert fates(wire) == {"a": SURVIVED}


def test_an_expired_message_is_not_still_there_because_an_unfollowed_one_is():
    wire = wire_with(arguments={"x-message-ttl": 60_000})
    publish(wire, "a", 3)
    for after_s in 50, 1, 1:
        wire.count(after_s=after_s, q=2)
    wire.at += 10
    restart(wire)
    count_until_certain(wire, 1)
    assert fates(wire) == {"a": GONE}


@pytest.mark.parametrize("after, fate", [(1, UNKNOWN), (0, LOST)])
def test_a_count_that_has_overtaken_a_publish_does_not_count_it_twice(after, fate):
    wire = wire_with()
    publisher, sent_at = wire.connect("tienda"), wire.at
    wire.count(q=1)
    wire.tracker.handle(Published(sent_at, publisher, 1, Message("a", "", "q"), False, 0), wire.at)
    restart(wire)
    count_until_certain(wire, after)
    assert (fates(wire), restart_counts(wire)) == ({"a": fate}, ())


@pytest.mark.parametrize("is_queue_gone", [False, True])
@pytest.mark.parametrize(
    "older, is_overtaken, counted", [(0, False, 0), (7, False, 7), (7, True, 0)]
)
def test_the_losses_are_a_total_only_if_the_count_is_exact(
    older, is_overtaken, counted, is_queue_gone
):
    wire = wire_with()
    publisher, sent_at = wire.connect("tienda"), wire.at
    wire.count(q=older)
    if not is_overtaken:
        sent_at = wire.at
    wire.tracker.handle(Published(sent_at, publisher, 1, Message("a", "", "q"), False, 0), wire.at)
    restart(wire)
    if is_queue_gone:
        wire.set_topology(Topology([]))
    else:
        count_until_certain(wire, 0)
    assert fates(wire) == {"a": LOST}
    assert any("q" in snapshot.crowded_queues for snapshot in wire.snapshots) == is_overtaken
    assert wire.snapshot().restart_losses.get("q", RestartLosses()).counted == counted


def test_an_inexact_count_leaves_open_the_losses_of_a_queue_without_copies():
    wire = WrittenWire(Topology([BrokerQueue(name, kind="classic") for name in "qr"]))
    publisher, sent_at = wire.connect("tienda"), wire.at
    wire.count(q=7, r=0)
    wire.tracker.handle(Published(sent_at, publisher, 1, Message("a", "", "r"), False, 0), wire.at)
    restart(wire)
    count_until_certain(wire, 0, r=0)
    assert any("q" in snapshot.crowded_queues for snapshot in wire.snapshots)


@pytest.mark.parametrize("durable", [False, True])
def test_a_queue_that_does_not_come_back_has_lost_its_copies(durable):
    wire = wire_with(durable=durable)
    publish(wire, "a", 3)
    wire.handle(BrokerGone, 0)
    wire.handle(BrokerBack, 0)
    wire.set_topology(Topology([]))
    assert fates(wire) == {"a": LOST}


@pytest.mark.parametrize("followed", [0, 1])
def test_the_counts_of_a_restart_include_messages_that_waited_before_the_board(followed):
    wire = wire_with()
    if followed:
        publish(wire, "a", 2)
    wire.count(q=51)
    wire.handle(BrokerGone, 0)
    assert restart_counts(wire) == ()
    wire.handle(BrokerBack, 0)
    count_until_certain(wire, 1)
    assert restart_counts(wire) == (51, 1)


@pytest.mark.parametrize("change", ["publish", "purged", "deleted"])
def test_the_counts_of_a_restart_go_with_the_next_change_of_the_queue(change):
    wire = wire_with()
    publish(wire, "a", 2)
    restart(wire)
    count_until_certain(wire, 1)
    assert restart_counts(wire) == (1, 1)
    if change == "publish":
        publish(wire, "b", 2)
    else:
        wire.handle(TopologyChanged, wire.connect("caja"), "/", **{change: "q"})
    assert restart_counts(wire) == ()


@pytest.mark.parametrize("ready, fate", [(2, UNKNOWN), (52, SURVIVED)])
def test_a_restart_has_no_counts_if_something_was_published_between_them(ready, fate):
    wire = wire_with()
    publish(wire, "a", 2)
    wire.count(q=51)
    restart(wire)
    publish(wire, "b", 2)
    count_until_certain(wire, ready)
    assert (restart_counts(wire), fates(wire)) == ((), {"a": fate})


@pytest.mark.parametrize("ending", ["cut", "stop", "kill"])
def test_generated_restarts_get_no_wrong_verdict(ending, monkeypatch):
    monkeypatch.setattr("tools.trace.state.copies.MAX_COPIES_PER_QUEUE", 6)
    seen = set()
    for seed in range(SEEDS):
        draw = random.Random(seed)
        kind = draw.choice(["classic", "quorum"])
        wire = wire_with(kind)
        queue = [Stored(f"older {n}", draw.randint(1, 3)) for n in range(draw.randint(0, 4))]
        wire.count(q=len(queue))
        for number in range(draw.randint(0, 8)):
            queue.append(Stored(f"seen {number}", draw.randint(1, 3)))
            publish(wire, queue[-1].name, queue[-1].level)
        consumer = wire.consume("caja", "q")
        for held in queue[: draw.randint(0, 2)]:
            wire.deliver(consumer, "q", Message(held.name, "", "q"))
        wire.close(consumer)
        before = len(queue)
        if ending != "cut" and kind == "classic":
            queue = [one for one in queue if one.level > 1]
        if ending == "kill":
            queue = [one for one in queue if one.level == 3 or draw.random() < 0.7]
        survivors = {one.name for one in queue}
        lost = before - len(queue)
        restart(wire)
        for number in range(draw.randint(0, 2)):
            queue.append(Stored(f"later {number}", 3))
            publish(wire, queue[-1].name, 3)
        consumer = wire.consume("caja", "q")
        for _ in range(min(len(queue), draw.randint(0, 2))):
            wire.settle(consumer, wire.deliver(consumer, "q", Message(queue.pop(0).name, "", "q")))
        count_until_certain(wire, len(queue))
        for name, fate in fates(wire).items():
            assert fate in (UNKNOWN, SURVIVED if name in survivors else LOST), (seed, name)
            seen.add(fate)
        counted = wire.snapshot().restart_losses.get("q", RestartLosses()).counted
        assert counted + list(fates(wire).values()).count(LOST) <= lost, seed
    assert seen == ({SURVIVED} if ending == "cut" else {SURVIVED, LOST, UNKNOWN})


class ExpiringBroker:
    """An imagined broker with three classic queues. Only a queue's head expires."""

    def __init__(self, draw):
        first, second, last = draw.sample(["a", "b", "caducados"], 3)
        self.draw = draw
        self.ttls_s = {first: draw.choice([5, 13, 600]), second: draw.choice([1, 5, 600])}
        self.targets = {first: draw.choice([second, last]), second: last}
        self.queues = {first: [], second: [], last: []}
        self.wire = WrittenWire(Topology([self.describe(name) for name in sorted(self.queues)]))

    def describe(self, queue):
        if queue not in self.targets:
            return BrokerQueue(queue, kind="classic")
        ttl = {"x-message-ttl": self.ttls_s[queue] * 1000}
        return BrokerQueue(queue, expiring_into(self.targets[queue]) | ttl, "classic")

    def store(self, queue, name, level, expires_s=0):
        wait_s = min(self.ttls_s.get(queue, inf), expires_s or inf)
        self.queues[queue].append(Stored(name, level, self.wire.at + wait_s))

    def publish(self, name):
        queue, level = self.draw.choice(list(self.queues)), self.draw.randint(1, 3)
        expires_s = self.draw.choice([0, 0, 0, 8])
        publish(self.wire, name, level, queue, expires_s)
        self.store(queue, name, level, expires_s)

    def count(self, times):
        for _ in range(times):
            self.wire.at += 0.3
            for queue, messages in self.queues.items():
                while messages and messages[0].expires_at <= self.wire.at:
                    expired = messages.pop(0)
                    if queue in self.targets:
                        self.store(self.targets[queue], expired.name, expired.level)
            self.wire.count(after_s=0, **{name: len(held) for name, held in self.queues.items()})

    def crash(self) -> set[str]:
        """Return the names of the messages that are lost."""
        stored = [one for messages in self.queues.values() for one in messages]
        chances = {1: 1, 2: 0.2, 3: 0}
        lost = {one.name for one in stored if self.draw.random() < chances[one.level]}
        for messages in self.queues.values():
            messages[:] = [one for one in messages if one.name not in lost]
        return lost


@pytest.mark.parametrize("ending", ["cut", "kill"])
def test_generated_restarts_with_expiring_messages_get_no_wrong_verdict(ending):
    seen = set()
    for seed in range(SEEDS):
        draw = random.Random(seed)
        broker = ExpiringBroker(draw)
        wire = broker.wire
        for number in range(draw.randint(1, 5)):
            broker.publish(f"seen {number}")
        broker.count(draw.randint(1, 20))
        wire.handle(BrokerGone, 0)
        lost = broker.crash() if ending == "kill" else set()
        wire.at += draw.uniform(4, 10)
        wire.handle(BrokerBack, 0)
        for number in range(draw.randint(0, 1)):
            broker.publish(f"later {number}")
        broker.count(15)
        kept = {one.name for messages in broker.queues.values() for one in messages}
        for step in wire.steps:
            fate = step.reason or step.state
            assert step.message not in {SURVIVED: lost, LOST: kept}.get(fate, ()), seed
            seen.add(fate)
    assert seen >= {SURVIVED, LOST, UNKNOWN}
