"""After an orderly stop, a count stands in for a confirm (docs/facts.md, broker 57)."""

import random

import pytest

from tests.support.written_restarts import (
    SEEDS,
    Stored,
    count_until_certain,
    fates,
    publish,
    restart_counts,
    wire_with,
    wire_with_retry_queue,
)
from tests.support.written_wire import WrittenWire
from tools.trace.log.entries import LOST, SURVIVED, UNKNOWN, RestartLosses
from tools.trace.polls.polling import QueueCounts
from tools.wire.events import BrokerBack, BrokerGone, Message, Published


def restart(wire: WrittenWire, is_orderly: bool = True, began_at: float = 0.0) -> None:
    wire.handle(BrokerGone, 0)
    wire.handle(BrokerBack, 0, (began_at or wire.at) if is_orderly else 0.0)


def losses(wire: WrittenWire) -> RestartLosses:
    return wire.snapshot().restart_losses.get("q", RestartLosses())


def level_2_behind_an_older_message(*counts: int) -> WrittenWire:
    wire = wire_with()
    wire.count(q=1)
    publish(wire, "a", 2)
    for ready in counts:
        wire.count(after_s=1, q=ready)
    return wire


@pytest.mark.parametrize(
    "orderly_stops, fate",
    [([True], SURVIVED), ([False], UNKNOWN), ([True, True], SURVIVED), ([False, True], UNKNOWN)],
)
def test_a_counted_message_survives_only_orderly_stops(
    orderly_stops: list[bool], fate: str
) -> None:
    wire = level_2_behind_an_older_message(2)
    for is_orderly in orderly_stops:
        restart(wire, is_orderly)
    count_until_certain(wire, 1)
    assert fates(wire) == {"a": fate}
    assert losses(wire) == RestartLosses(counted=1, in_doubt=int(fate == UNKNOWN))


@pytest.mark.parametrize(
    "counts, fate", [([], UNKNOWN), ([1], UNKNOWN), ([1, 1, 1], UNKNOWN), ([1, 1, 2], SURVIVED)]
)
def test_a_message_that_is_still_on_its_way_stays_in_doubt(counts: list[int], fate: str) -> None:
    wire = level_2_behind_an_older_message(*counts)
    restart(wire)
    count_until_certain(wire, 1)
    assert fates(wire) == {"a": fate}


def test_a_count_from_after_the_stop_began_proves_nothing() -> None:
    wire = level_2_behind_an_older_message()
    began_at = wire.at
    wire.count(q=2)
    restart(wire, began_at=began_at)
    count_until_certain(wire, 1)
    assert fates(wire) == {"a": UNKNOWN}


def test_a_count_that_has_overtaken_a_publish_leaves_no_lasting_doubt() -> None:
    wire = wire_with()
    wire.count(q=1)
    publisher, sent_at = wire.connect("tienda"), wire.at
    wire.count(q=2)
    wire.tracker.handle(Published(sent_at, publisher, 1, Message("a", "", "q"), True, 0), wire.at)
    wire.count(q=2)
    restart(wire)
    count_until_certain(wire, 1)
    assert fates(wire) == {"a": SURVIVED}


@pytest.mark.parametrize("ready, is_counted", [(3, False), (4, True)])
def test_a_count_that_crosses_a_delivery_is_judged_with_the_next_one(
    ready: int, is_counted: bool
) -> None:
    wire = wire_with()
    wire.count(q=3)
    publish(wire, "a", 2)
    consumer = wire.consume("caja", "q")
    asked_at = wire.at
    wire.settle(consumer, wire.deliver(consumer, "q", Message("older", "", "q")))
    wire.tracker.handle_counts(QueueCounts(asked_at, {"q": ready}, {"q": 1}), wire.at)
    wire.count(q=ready - 1)
    restart(wire)
    count_until_certain(wire, 1)
    assert fates(wire) == {"a": SURVIVED if is_counted else UNKNOWN}


def test_a_count_of_one_queue_says_nothing_about_the_next() -> None:
    wire = wire_with_retry_queue()
    wire.count(q=0, r=2)
    publish(wire, "a", 2)
    wire.count(q=1, r=2)
    wire.count(after_s=31, q=0, r=2)
    assert wire.steps[-1].place == "queue:r"
    restart(wire)
    count_until_certain(wire, 0, r=1)
    assert fates(wire) == {"a": UNKNOWN}


def test_a_message_whose_publish_was_not_seen_is_not_taken_for_persistent() -> None:
    wire = wire_with()
    wire.count(q=2)
    consumer = wire.consume("caja", "q")
    wire.deliver(consumer, "q", Message("older", "", "q"))
    wire.close(consumer)
    count_until_certain(wire, 2)
    restart(wire)
    count_until_certain(wire, 1)
    assert fates(wire) == {"older": UNKNOWN}
    assert losses(wire) == RestartLosses(counted=1, held=1, in_doubt=1)


def test_later_restarts_add_to_the_losses_and_keep_the_last_fall() -> None:
    wire = wire_with()
    wire.count(q=5)
    for ready, counts in (2, (5, 2)), (2, (5, 2)), (1, (2, 1)):
        restart(wire)
        count_until_certain(wire, ready)
        assert (restart_counts(wire), losses(wire).counted) == (counts, 5 - ready)


@pytest.mark.parametrize("is_given_back", [False, True])
def test_only_what_a_consumer_held_may_have_been_finished(is_given_back: bool) -> None:
    wire = wire_with()
    for name in "held", "ready":
        publish(wire, name, 1)
    consumer = wire.consume("caja", "q")
    tag = wire.deliver(consumer, "q", Message("held", "", "q"))
    if is_given_back:
        wire.settle(consumer, tag, verb="nack", requeue=True)
        wire.count(q=2)
    restart(wire)
    count_until_certain(wire, 0)
    finished = [step.message for step in wire.steps if "caja, que pudo terminarlo" in step.why]
    assert fates(wire) == {"held": LOST, "ready": LOST}
    assert finished == ([] if is_given_back else ["held"]) and losses(wire).held == len(finished)


@pytest.mark.parametrize("is_orderly", [True, False])
def test_generated_restarts_with_messages_on_their_way_get_no_wrong_verdict(
    is_orderly: bool,
) -> None:
    seen = set()
    for seed in range(SEEDS):
        draw = random.Random(seed)
        kind = draw.choice(["classic", "quorum"])
        wire = wire_with(kind)
        ready = [Stored(f"older {n}", draw.randint(1, 2)) for n in range(draw.randint(0, 4))]
        on_their_way: list[Stored] = []
        held: list[Stored] = []
        wire.count(q=len(ready))
        consumer = wire.consume("caja", "q")
        for number in range(draw.randint(1, 20)):
            match draw.choice(["publish", "arrive", "count", "count", "deliver"]):
                case "publish":
                    on_their_way.append(Stored(f"seen {number}", draw.randint(1, 2)))
                    publish(wire, on_their_way[-1].name, on_their_way[-1].level)
                case "arrive" if on_their_way:
                    ready.append(on_their_way.pop(draw.randrange(len(on_their_way))))
                case "count":
                    wire.count(q=len(ready))
                case "deliver" if ready:
                    held.append(ready.pop(0))
                    wire.deliver(consumer, "q", Message(held[-1].name, "", "q"))
        survivors = {
            one.name
            for one in held + ready
            if (kind == "quorum" or one.level > 1) and (is_orderly or draw.random() < 0.7)
        }
        lost = len(held + ready + on_their_way) - len(survivors)
        restart(wire, is_orderly)
        count_until_certain(wire, len(survivors))
        for name, fate in fates(wire).items():
            assert fate in (UNKNOWN, SURVIVED if name in survivors else LOST), (seed, name)
            seen.add(fate)
        assert losses(wire).counted + list(fates(wire).values()).count(LOST) <= lost, seed
    assert seen == {SURVIVED, LOST, UNKNOWN}
