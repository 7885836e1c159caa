"""While the broker runs, a count that is too low says how many are missing, and not which."""

import pytest

from tests.support.written_restarts import count_until_certain, fates, publish, wire_with
from tools.trace.log.entries import GONE, UNKNOWN, RestartLosses
from tools.wire.events import Message


def losses(wire) -> RestartLosses:
    return wire.snapshot().restart_losses.get("q", RestartLosses())


def with_one_of_two_missing(**details):
    wire = wire_with("quorum", **details)
    publish(wire, "confirmed", 3)
    for name in "ab":
        publish(wire, name, 1)
    count_until_certain(wire, 2)
    return wire


@pytest.mark.parametrize(
    "levels, ready, in_doubt",
    [
        ([3, 1, 1], 3, ""),
        ([3, 1, 1], 2, "bc"),
        ([3, 1, 1], 1, "bc"),
        ([1, 3, 2], 2, "ac"),
        ([3, 3, 1], 1, "abc"),  # Somebody has taken one unseen.
        ([3, 3, 3], 0, "abc"),  # Somebody has emptied the queue.
    ],
)
def test_a_confirmed_message_is_not_chosen_as_the_missing_one(levels, ready, in_doubt):
    wire = wire_with("quorum")
    for name, level in zip("abc", levels, strict=True):
        publish(wire, name, level)
    count_until_certain(wire, ready)
    assert fates(wire) == dict.fromkeys(in_doubt, UNKNOWN)
    assert losses(wire) == RestartLosses(missing=3 - ready, in_doubt=len(in_doubt))
    assert wire.snapshot().queues[0].ready == ready
    is_named = len(in_doubt) == 3 - ready
    assert all(step.why.startswith("Ya no") == is_named for step in wire.steps if step.reason)


def test_a_message_that_a_count_has_included_is_not_the_one_that_never_arrived():
    wire = wire_with("quorum")
    publish(wire, "counted", 1)
    wire.count(q=1)
    publish(wire, "a", 1)
    count_until_certain(wire, 1)
    assert fates(wire) == {"a": UNKNOWN}


def test_two_snapshots_count_a_message_that_has_lost_its_dot_so_that_the_page_shows_it():
    wire = with_one_of_two_missing()
    for _ in range(4):
        wire.snapshot()
    later = [snapshot for snapshot in wire.snapshots if snapshot.n > wire.steps[-1].n]
    assert [snapshot.queues[0].ready for snapshot in later] == [2, 2]


@pytest.mark.parametrize("ready, missing", [(4, 1), (3, 2)])
def test_a_message_that_has_lost_its_dot_hides_no_later_shortage(ready, missing):
    wire = with_one_of_two_missing()
    for name in "cd":
        publish(wire, name, 1)
    count_until_certain(wire, ready)
    assert losses(wire).missing == missing and "confirmed" not in fates(wire)


@pytest.mark.parametrize("way", ["delivered", "taken unseen", "dropped"])
def test_a_message_that_has_lost_its_dot_and_leaves_is_not_missing(way):
    wire = with_one_of_two_missing(arguments={"x-max-length": 3} if way == "dropped" else {})
    if way == "delivered":
        consumer = wire.consume("caja", "q")
        for name in "confirmed", "a":
            wire.settle(consumer, wire.deliver(consumer, "q", Message(name, "", "q")))
    for name in "cde":
        publish(wire, name, 1)
    count_until_certain(wire, 3, consumers={"q": int(way == "taken unseen")})
    assert losses(wire).missing <= 1 and fates(wire).keys().isdisjoint("cde")


def test_a_shortage_is_no_total_while_more_messages_arrive():
    wire = wire_with("quorum")
    for name in "abc":
        publish(wire, name, 1)
    wire.count(q=1)
    publish(wire, "later", 1)
    wire.count(after_s=2, q=2)
    assert fates(wire) == dict.fromkeys("abc", UNKNOWN) and losses(wire).missing == 1
    assert any("q" in snapshot.crowded_queues for snapshot in wire.snapshots)


def test_a_confirmed_message_leaves_for_a_known_cause_and_explains_no_other_shortage():
    wire = wire_with("quorum")
    publish(wire, "expired", 3, expires_s=5)
    publish(wire, "confirmed", 3)
    publish(wire, "a", 1)
    count_until_certain(wire, 1)
    assert fates(wire) == {"expired": GONE, "a": UNKNOWN} and losses(wire).missing == 1
