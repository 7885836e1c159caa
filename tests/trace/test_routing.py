"""The board's model of routing, read through the real listing, against a real broker."""

import os
from collections import Counter, defaultdict
from dataclasses import dataclass, replace

import pika
import pytest

from tests.support.random_topology import ODD_VALUES, PLAIN_VALUES, RandomTopology
from tests.support.waiting import wait_until
from tools.trace.polls import listing
from tools.trace.vhost.topology import Binding, BrokerQueue, Topology, UnknownRoute

SEEDS = int(os.environ.get("KIT_ROUTING_SEEDS", "20"))  # After a change to the model, try 1000.
MESSAGES = 25  # For each topology.
REJECTIONS = 2  # Of each message.


def listed(kit):
    return listing.fetch_topology(
        replace(kit.settings, management_url=kit.node.management.address), 0.0
    )


def as_on_the_wire(headers):
    encoded = b"".join(pika.BasicProperties(headers=headers).encode())
    return pika.BasicProperties().decode(encoded).headers or {}


def cause_of(function, *arguments, **options):
    with pytest.raises(UnknownRoute) as raised:
        function(*arguments, **options)
    return raised.value.cause


# ---------------------------------------------------------------- generated topologies


@dataclass
class Copy:
    """A message in a queue, as the model has it."""

    queue: str
    routing_key: str
    headers: dict


class Comparison:
    """Sends the same messages through the broker and through the model."""

    def __init__(self, generated, model, channel, tally):
        self.generated = generated
        self.model = model
        self.channel = channel
        self.tally = tally
        self.expected = {}  # By message, its copies. It lacks those of which the model is unsure.
        self.history = defaultdict(list)  # By message, what to show if the two differ.

    def publish(self):
        for number in range(MESSAGES):
            exchange, key, headers = self.generated.message()
            self.history[number] += [exchange, key, headers]
            properties = pika.BasicProperties(headers=headers)
            self.channel.basic_publish(exchange, key, b"%d" % number, properties)
            self._predict(number, self._routed, exchange, key, as_on_the_wire(headers))

    def compare_and_reject(self):
        """Empty the queues, compare their content, and reject one copy of each message."""
        tags = self._take_all()
        rejected = []
        for number, copies in list(self.expected.items()):
            queues = [copy.queue for copy in copies]
            assert sorted(tags[number]) == sorted(set(queues)), self.history[number]
            assert sum(map(len, tags[number].values())) == len(queues), self.history[number]
            self.expected[number] = []
            # Two copies in one queue cannot be told apart.
            if single := [copy for copy in copies if queues.count(copy.queue) == 1]:
                copy = self.generated.random.choice(single)
                self.history[number].append(f"rejected in {copy.queue}")
                self._predict(number, self._dead_lettered, copy, True)
                if number in self.expected:  # An unknown route may be a cycle that 3.10 never ends.
                    rejected += tags[number][copy.queue]
        for tag in rejected:
            self.channel.basic_reject(tag, requeue=False)

    def _predict(self, number, follow, *arguments):
        try:
            self.expected[number] = follow(*arguments)
        except UnknownRoute:
            self.expected.pop(number, None)

    def _ask(self, action, question, *arguments, **options):
        """Return the model's answer, and count it."""
        self.tally[action, "asked"] += 1
        paths = question(*arguments, **options)
        self.tally[action, "arrives" if paths else "dropped"] += 1
        return paths

    def _routed(self, exchange, key, headers):
        paths = self._ask("published", self.model.find_paths_to_queues, exchange, key, headers)
        return self._arrived(paths, key, headers)

    def _dead_lettered(self, copy, rejected):
        message = copy.queue, copy.routing_key, copy.headers
        action = "rejected" if rejected else "expired"
        paths = self._ask(action, self.model.dead_letter_paths, *message, rejected=rejected)
        return self._arrived(
            paths, *self.model.dead_letter_key_and_headers(*message, rejected=rejected)
        )

    def _arrived(self, queues, key, headers):
        copies = []
        for queue in queues:
            copy = Copy(queue, key, headers)
            is_passing = queue in self.generated.passing
            copies += self._dead_lettered(copy, rejected=False) if is_passing else [copy]
        return copies

    def _take_all(self):
        """Return the delivery tags of all that is in the queues, by message and queue."""
        tags = defaultdict(lambda: defaultdict(list))
        # A queue answers only after it has passed on what it got before.
        for queue in [*self.generated.queues, *self.generated.passing * 2]:
            self.channel.queue_declare(queue, passive=True)

        def missing():
            for queue in self.generated.queues:
                while method := (delivery := self.channel.basic_get(queue))[0]:
                    tags[int(delivery[2])][queue].append(method.delivery_tag)
            return [
                (copy.queue, self.history[number])
                for number, copies in self.expected.items()
                for copy in copies
                if copy.queue not in tags[number]
            ]

        wait_until(lambda: not missing(), "the predicted copies", lambda: str(missing()))
        return tags


@pytest.mark.slow
@pytest.mark.also_on_rabbitmq("3.10", reason="the model has to agree with each version")
@pytest.mark.heavy("3.10", reason="it repeats many generated topologies")
def test_the_model_routes_as_the_broker_does_or_says_that_it_does_not_know(kit):
    tally = Counter()
    for seed in range(SEEDS):
        print("seed", seed)
        generated = RandomTopology(seed)
        with kit.channel() as channel, generated.declared(kit, channel):
            comparison = Comparison(generated, listed(kit), channel, tally)
            comparison.publish()
            for _ in range(REJECTIONS + 1):
                comparison.compare_and_reject()
    print(tally)
    # In such small topologies, many expired messages are in a cycle, which is never predicted.
    for action, share in ("published", 0.8), ("rejected", 0.8), ("expired", 0.3):
        arrives, dropped = tally[action, "arrives"], tally[action, "dropped"]
        assert min(arrives, dropped) > 0
        assert arrives + dropped > share * tally[action, "asked"]


@pytest.mark.slow
@pytest.mark.also_on_rabbitmq("3.10", reason="the model has to agree with each version")
def test_each_pair_of_header_values_matches_as_in_the_broker_or_is_unknown(kit):
    values = [*PLAIN_VALUES, *ODD_VALUES]
    with kit.channel() as channel:
        channel.exchange_declare("all", "fanout")
        for number, wanted in enumerate(values):
            channel.exchange_declare(f"x{number}", "headers")
            channel.exchange_bind(f"x{number}", "all")
            channel.queue_declare(f"q{number}", exclusive=True)
            channel.queue_bind(f"q{number}", f"x{number}", "", {"k": wanted})
        for number, value in enumerate(values):
            channel.basic_publish(
                "all", "", b"%d" % number, pika.BasicProperties(headers={"k": value})
            )
        model = listed(kit)
        for number, wanted in enumerate(values):
            arrived = set()
            while (delivery := channel.basic_get(f"q{number}", auto_ack=True))[0]:
                arrived.add(int(delivery[2]))
            for index, value in enumerate(values):
                try:
                    route = model.route(f"x{number}", "", as_on_the_wire({"k": value}))
                    assert bool(route) == (index in arrived), (wanted, value)
                except UnknownRoute:
                    assert max(number, index) >= len(PLAIN_VALUES), (wanted, value)


# ---------------------------------------------------------------- what cannot be known


@pytest.mark.also_on_rabbitmq("3.10", reason="the model has to agree with each version")
def test_a_policy_that_cannot_be_read_is_not_guessed(kit, monkeypatch):
    request = kit.node.management.request
    definition = {"alternate-exchange": "amq.fanout", "dead-letter-exchange": "amq.fanout"}
    request("PUT", f"policies/{kit.vhost}/p", {"pattern": "^[xq]$", "definition": definition})
    with kit.channel() as channel:
        channel.exchange_declare("x", "direct")
        channel.queue_declare("q", durable=True)
        channel.queue_declare("rest", durable=True)
        channel.queue_bind("rest", "amq.fanout")
    assert listed(kit).route("x", "", {}) == ("rest",)
    monkeypatch.setattr(listing, "_list_policies", lambda *_: {})  # As after a refusal.
    model = listed(kit)
    assert model.dead_letter_paths("rest", "", {}) == {}
    assert cause_of(model.find_paths_to_queues, "x", "", {}) == "policy"
    if model.queues["q"].has_unknown_policy:
        assert cause_of(model.dead_letter_paths, "q", "", {}) == "policy"
    else:  # The queue's statistics, which come late, include its policy.
        assert model.dead_letter_target("q", "", {}) == "rest"


def test_a_dead_letter_is_called_dropped_only_if_that_is_certain():
    def to(exchange, **more):
        return {"x-dead-letter-exchange": exchange, **more}

    model = Topology(
        [
            BrokerQueue("plain"),
            BrokerQueue("missing", to("nowhere")),
            BrokerQueue("safe", to("nowhere", **{"x-dead-letter-strategy": "at-least-once"})),
            BrokerQueue("plugin", to("random")),
            BrokerQueue("secret", has_unknown_policy=True),
            BrokerQueue("loop", to("")),
            BrokerQueue("reason", to("by_reason")),
        ],
        {"random": "x-random", "by_reason": "headers"},
        [Binding("by_reason", "", "plain", False, {"x-match": "all-with-x", "x-death": None})],
    )
    assert model.dead_letter_paths("plain") == model.dead_letter_paths("missing") == {}
    causes = {"safe": "kept", "plugin": "plugin", "secret": "policy", "loop": "cycle"}
    for queue, cause in (causes | {"reason": "headers", "other": "unlisted"}).items():
        assert cause_of(model.dead_letter_paths, queue, queue, {}) == cause
        assert model.dead_letter_target(queue, queue, {}) == ""
    assert model.dead_letter_target("loop", "loop", {}, rejected=True) == "loop"


def test_without_its_headers_no_message_is_called_unroutable():
    model = Topology([BrokerQueue("q")], {"x": "direct"}, [Binding("x", "a", "q")])
    assert model.route("x", "a") == ("q",)
    assert model.route("x", "b", {}) == ()
    assert cause_of(model.route, "x", "b") == cause_of(model.route, "", "b") == "headers"
    assert cause_of(model.route, "x", "a", {"CC": "not a list"}) == "headers"


def test_an_assumed_topology_proves_no_loss():
    model = Topology([BrokerQueue("q")], problem="no responde")
    assert model.route("", "q", {}) == ("q",)
    assert cause_of(model.route, "x", "", {}) == "unlisted"
    assert cause_of(model.dead_letter_paths, "q", "", {}) == "unlisted"


# ---------------------------------------------------------------- paths


def test_each_queue_gets_one_short_path_through_exchanges_that_are_all_bound_to_each_other():
    names = [f"x{number}" for number in range(30)]
    bindings = [Binding(one, "", other, to_exchange=True) for one in names for other in names]
    bindings += [Binding(name, "", f"q{name}") for name in names]
    paths = Topology([], dict.fromkeys(names, "fanout"), bindings).find_paths_to_queues("x0", "")
    assert Counter(map(len, paths.values())) == {1: 1, 2: 29}


def test_a_path_names_the_key_that_matched():
    model = Topology([BrokerQueue("q")], {"x": "topic"}, [Binding("x", "user.*", "q")])
    [binding] = model.find_paths_to_queues("x", "order.new", {"BCC": ["user.new"]})["q"]
    assert (binding.routing_key, binding.matched_key) == ("user.*", "user.new")
