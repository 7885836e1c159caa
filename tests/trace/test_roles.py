"""A queue's role follows from what it is, and never from its name alone."""

from dataclasses import replace

import pytest

from terminal import config
from common import exchange
from common.dead_letters import LOCK_QUEUE
from common.exchange import DEAD_LETTER_QUEUE
from tools.trace.polls import listing
from tools.trace.vhost.topology import Binding, BrokerQueue, Topology


def listed(kit):
    settings = replace(kit.settings, management_url=kit.node.management.address)
    return listing.fetch_topology(settings, 0.0)


def queue(name, exchange=None, key=None, ttl_ms=None):
    arguments = {
        "x-dead-letter-exchange": exchange,
        "x-dead-letter-routing-key": key,
        "x-message-ttl": ttl_ms,
    }
    return BrokerQueue(
        name, {name: value for name, value in arguments.items() if value is not None}
    )


def test_a_listing_without_the_type_of_its_queues_is_read(monkeypatch):
    """LavinMQ 2.9.1 lists its queues in this way."""
    binding = {"source": "user_events", "destination": "q", "destination_type": "queue"}
    answers = {
        "queues": [{"name": "q", "arguments": {}, "messages_ready": 2}],
        "exchanges": [{"name": "user_events", "type": "fanout", "arguments": {}}],
        "bindings": [binding | {"routing_key": "", "arguments": {}}],
    }
    monkeypatch.setattr(
        listing.ManagementClient, "request", lambda _, __, path: answers.get(path.split("/")[0], [])
    )
    model = listing.fetch_topology(config.load({"RABBITMQ_URL": "amqp://127.0.0.1:9"}), 0.0)
    assert (model.queues["q"].kind, model.queues["q"].ready) == ("", 2)
    assert set(model.queues_bound_to("user_events")) == {"q"}


@pytest.mark.parametrize("queue_type", ["quorum", "classic"])
@pytest.mark.also_on_rabbitmq("3.10", reason="versions list a queue's arguments differently")
def test_the_queues_of_the_kit_are_recognised_under_a_policy_and_with_any_delay(kit, queue_type):
    policy = {"pattern": ".*", "definition": {"max-length": 50, "message-ttl": 100}}
    kit.node.management.request("PUT", f"policies/{kit.vhost}/p", policy)
    kit.using(queue_type=queue_type, delays="0.3,7").declare()
    model = listed(kit.using(queue_type=queue_type))
    assert len(model.queues) == 10
    assert all(map(model.is_kit_queue, model.queues))
    assert list(filter(model.is_dead_letter_queue, model.queues)) == [DEAD_LETTER_QUEUE]
    assert set(filter(model.is_retry_queue, model.queues)) == {
        name for name in model.queues if ".retry." in name
    }
    assert model.queues["email_queue"].arguments["x-max-length"] == 50
    assert "x-max-length" not in model.queues["email_queue"].declared_arguments


@pytest.mark.parametrize("made, runs", [("classic", "quorum"), ("quorum", "classic")])
def test_with_another_type_in_the_settings_only_quorum_queues_are_the_kits(kit, made, runs):
    kit.using(queue_type=made).declare()
    model = listed(kit.using(queue_type=runs))
    assert set(map(model.is_kit_queue, model.queues)) == {made == "quorum"}
    assert all(model.is_retry_queue(name) == (".retry." in name) for name in model.queues)


@pytest.mark.also_on_rabbitmq("3.10", reason="versions list a queue's arguments differently")
def test_a_queue_with_a_name_of_the_kit_is_neither_hidden_nor_the_kits(kit):
    names = {
        "email_queue",
        "email_queue.retry.5s",
        "email_queue.turn",
        DEAD_LETTER_QUEUE,
        LOCK_QUEUE,
    }
    with kit.channel() as channel:
        for name in names:
            channel.queue_declare(name, durable=True)
        channel.queue_declare("game", exclusive=True)
        channel.queue_declare("game.turn", exclusive=True)
        model = listed(kit)
    assert model.queues.keys() == names | {"game", "game.turn"}
    assert not model.queues["game"].durable
    for has_role in model.is_kit_queue, model.receives_dead_letters, model.is_retry_queue:
        assert not any(map(has_role, model.queues))
    assert sorted(model.queues, key=model.queue_sort_key) == sorted(model.queues)


@pytest.mark.parametrize("queue_type", ["quorum", "classic"])
def test_another_service_has_a_dead_letter_queue_whose_lock_is_hidden(kit, queue_type):
    settings = replace(kit.settings, queue_type=queue_type, dead_letter_queue="failed")
    with kit.channel() as channel:
        exchange.declare(channel, settings, "billing")
        channel.queue_declare("failed.turn", exclusive=True)
        model = listed(kit)
    assert "failed.turn" not in model.queues
    assert model.is_dead_letter_queue("failed")
    assert not any(map(model.is_kit_queue, model.queues))


def test_of_too_many_queues_those_of_the_kit_are_displayed(kit, monkeypatch):
    monkeypatch.setattr(listing, "MAX_QUEUES", 6)
    with kit.channel() as channel:
        exchange.declare(channel, replace(kit.settings, queue_type="classic"), "loyalty_queue")
        for name in "a", "email_queue":
            channel.queue_declare(name, durable=True)
    model = listed(kit.using(queue_type="classic"))
    assert model.omitted == {"email_queue"}
    assert model.route("", "email_queue", {}) == ("email_queue",)


@pytest.mark.parametrize(
    "retry",
    [
        queue("mail.retry.2000", "", "mail", ttl_ms=2000),
        queue("mail.retry.2000", "back", "mail", ttl_ms=2000),
        queue("mail.retry.2000", "back", ttl_ms=2000),
        queue("mail.retry.2000", "events", ttl_ms=2000),
        queue("waiting", "", "mail", ttl_ms=2000),
    ],
)
@pytest.mark.parametrize("ttl_ms", [None, 60_000])
def test_a_retry_queue_is_recognised_by_any_way_back(retry, ttl_ms):
    model = Topology(
        [queue("audit"), queue("mail", "dead", ttl_ms=ttl_ms), retry, queue("dead_letters")],
        {"events": "fanout", "retries": "direct", "back": "direct", "dead": "direct"},
        [
            Binding("events", "", "audit"),
            Binding("events", "", "mail"),
            Binding("retries", "mail", retry.name),
            Binding("back", "mail", "mail"),
            Binding("dead", "user.created", "dead_letters"),
        ],
    )
    assert list(filter(model.is_retry_queue, model.queues)) == [retry.name]
    assert model.retry_target_queue(retry.name) == "mail"
    assert list(filter(model.receives_dead_letters, model.queues)) == ["dead_letters"]
    assert not model.is_dead_letter_queue("dead_letters")


def test_of_two_queues_that_dead_letter_to_each_other_one_is_the_retry_queue():
    for ttl_ms in None, 60_000:
        model = Topology([queue("work", "", "wait", ttl_ms), queue("wait", "", "work", 2000)])
        assert list(filter(model.is_retry_queue, model.queues)) == ["wait"]
        assert not any(map(model.receives_dead_letters, model.queues))


def test_a_queue_that_expires_into_the_rejects_of_another_is_no_retry_queue():
    model = Topology([queue("a", "", "rest", 2000), queue("b", "", "rest"), queue("rest")])
    assert not model.is_retry_queue("a")
    assert model.receives_dead_letters("rest")


@pytest.mark.parametrize("sender, source", [("wait", "events"), ("work.delay", "back")])
def test_a_work_queue_gets_no_dead_letters_from_a_delay_queue_without_a_ttl(sender, source):
    """Each message in such a queue has its own expiration."""
    model = Topology(
        [queue("work"), queue(sender, "back", "work")],
        {"events": "fanout", "back": "direct"},
        [Binding(source, "work", "work"), Binding("back", "work", "work")],
    )
    assert not model.receives_dead_letters("work")
