"""Random messages go to a real broker together, and each answer must say where its message is.
KIT_SEED and KIT_PROGRAMS choose other messages, and more."""

import os
import random
from collections import Counter

import pika
import pytest

from common import ACK, NACK, RETURN, ConfirmedChannel, Settings

FIRST_SEED = int(os.environ.get("KIT_SEED") or 0)
SEEDS = int(os.environ.get("KIT_PROGRAMS") or 8)
MESSAGES = 300

QUEUES = {
    "classic": {"x-queue-type": "classic"},
    "quorum": {"x-queue-type": "quorum"},  # it confirms late, so that returns overtake its acks
    "full": {"x-queue-type": "classic", "x-max-length": 0, "x-overflow": "reject-publish"},
}
EXCHANGES = {name: name for name in ("fanout", "direct", "topic", "headers")}
EXCHANGES["unbound"] = "fanout"
CHOICES = {
    "exchange": ["", *EXCHANGES],
    "key": ["", "classic", "quorum", "full", "nobody", b"quorum", "año"],
    "id": [None, "", "1", "2", b"1", "None"],
    "body": [b"", b"{}", "{}", "ñ", b"\xff", b"x" * 200_000],
    "headers": [None, {"to": "quorum"}, {"to": "nobody"}, {"CC": ["quorum"]}, {"BCC": ["quorum"]}],
    "mandatory": [True, True, True, False],
}


def declare(channel):
    for name, kind in EXCHANGES.items():
        channel.exchange_declare(name, kind, durable=True)
    for queue, arguments in QUEUES.items():
        channel.queue_declare(queue, durable=True, arguments=arguments)
        channel.queue_bind(queue, "direct", queue)
        channel.queue_bind(queue, "topic", queue)
        channel.queue_bind(queue, "headers", arguments={"to": queue})
    channel.queue_bind("quorum", "fanout")


def random_messages(seed):
    """Most differ from the one before in one thing or in none: those are easiest to confuse.

    Each has a correlation_id by which the test finds it. Equal messages share it."""
    generator = random.Random(seed)
    message = {name: generator.choice(values) for name, values in CHOICES.items()}
    for _ in range(MESSAGES):
        name = generator.choice(list(CHOICES))
        message = message | {name: generator.choice(CHOICES[name])}
        label = " ".join(f"{message[name]!r:.20}" for name in CHOICES)
        yield message, label


def publish(channel, message, **more):
    properties = pika.BasicProperties(
        message_id=message["id"], headers=message["headers"], delivery_mode=2, **more
    )
    address = message["exchange"], message["key"]
    return channel.basic_publish(*address, message["body"], properties, message["mandatory"])


def answers_to(kit, messages):
    """Publish (message, more properties) without waiting, and return the answers in order."""
    with ConfirmedChannel(Settings((kit.url,), declare=declare), timeout_s=60) as channel:
        for message, more in messages:
            publish(channel, message, **more)
        return [answer for _, answer in channel.answers(0)]


@pytest.mark.slow
@pytest.mark.also_on_rabbitmq("3.10", reason="each version orders returns and acks in its way")
@pytest.mark.parametrize("seed", range(FIRST_SEED, FIRST_SEED + SEEDS))
def test_each_answer_says_where_its_message_is(kit, seed):
    messages = list(random_messages(seed))
    labelled = [(message, {"correlation_id": label}) for message, label in messages]
    answers = answers_to(kit, labelled)
    stored = {
        queue: Counter(properties.correlation_id for properties, _ in kit.messages(queue))
        for queue in QUEUES
    }
    sent = Counter(label for _, label in messages)
    for (message, label), answer in zip(messages, answers, strict=True):
        copies = max(counts[label] for counts in stored.values())
        if answer == RETURN:
            assert message["mandatory"] and not copies, label
        elif answer == NACK:
            assert message["key"] == "full", label
        else:
            assert answer == ACK, label
            assert copies == sent[label] or not message["mandatory"], label


TAKEN = {"exchange": "direct", "key": "quorum", "id": "1", "body": b"{}", "headers": None}
TAKEN["mandatory"] = True
LOOK_ALIKES = {  # what the first has, which a queue takes, and what the second has, which none does
    "exchange": ({}, {"exchange": "unbound"}),
    "exchange, without ids": ({"id": None}, {"id": None, "exchange": "unbound"}),
    "a header": (
        {"exchange": "headers", "headers": {"to": "quorum"}},
        {"exchange": "headers", "headers": {"to": "nobody"}},
    ),
    "a header that the broker removes": (
        {"key": "nobody", "headers": {"BCC": ["quorum"]}},
        {"key": "nobody", "headers": {"BCC": ["nobody"]}},
    ),
}


@pytest.mark.parametrize("taken, returned", LOOK_ALIKES.values(), ids=LOOK_ALIKES)
def test_two_messages_that_differ_in_one_thing_get_their_own_answers(kit, taken, returned):
    answers = answers_to(kit, [(TAKEN | taken, {}), (TAKEN | returned, {})] * 20)
    assert answers == [ACK, RETURN] * 20
    assert len(kit.messages("quorum")) == 20


def test_a_message_that_is_not_mandatory_does_not_get_the_return_of_its_twin(kit):
    unroutable = TAKEN | {"key": "nobody"}
    pair = [(unroutable | {"mandatory": False}, {}), (unroutable, {})]
    assert answers_to(kit, pair * 20) == [ACK, RETURN] * 20
