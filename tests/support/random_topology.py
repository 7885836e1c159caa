"""Generate a topology on a real broker, and messages for it."""

import random
from contextlib import contextmanager
from datetime import UTC, datetime
from decimal import Decimal

TYPES = ["fanout", "direct", "topic", "headers"]
KEYS = ["", "a", "b", "a.b", "a.a", "b.a.b", "a.", ".", "ñ", "*", "#"]
PATTERNS = [*KEYS, "a.*", "*.b", "a.#", "#.b", "#.#", "*.*", "#.a.#", "*.#", "a.*.#"]
MODES = ["all", "any", "all-with-x", "any-with-x"]
NAMES = ["k", "m", "x-k"]
SPECIAL_NAMES = ["CC", "BCC", "x-death", "x-first-death-reason"]  # The broker changes these.
PLAIN_VALUES = ["a", b"a", "1", "", "ñ", "true", True, False, 1, 0, 2**40]
# The management API lists these in a way that may stand for another value too.
ODD_VALUES = [
    *(None, "undefined", b"\xff", "rejected"),
    *(1.0, 1.5, Decimal("1"), Decimal("0.5"), Decimal("1.5"), Decimal("-1.5")),
    datetime(1970, 1, 1, 0, 0, 1, tzinfo=UTC),
    *([], {}, [1], [True], ["a"], [b"a"], {"a": 1, "b": 2}, {"b": 2, "a": 1}),
]


class RandomTopology:
    """Exchanges, queues, bindings and policies that follow from a seed."""

    def __init__(self, seed):
        self.random = random.Random(seed)
        self.exchanges = [f"x{seed}-{number}" for number in range(self.random.randint(2, 6))]
        self.queues = [f"q{seed}-{number}" for number in range(self.random.randint(3, 6))]
        # These queues dead-letter each message as it arrives.
        self.passing = self.queues[: self.random.randint(0, 2)]
        self._policies = []

    @contextmanager
    def declared(self, kit, channel):
        types = {name: self.random.choice(TYPES) for name in self.exchanges}
        for name, exchange_type in types.items():
            settings = {"alternate-exchange": self._any_exchange()} if self._chance(0.5) else {}
            arguments = self._partly_as_policy(kit, name, settings, prefix="")
            channel.exchange_declare(name, exchange_type, arguments=arguments)
        for name in self.queues:
            channel.queue_declare(name, durable=True, arguments=self._queue_arguments(kit, name))
        for source, exchange_type in types.items():
            for _ in range(self.random.randint(0, 7)):
                self._bind(channel, source, exchange_type)
        yield
        for name in self.exchanges:
            channel.exchange_delete(name)
        for name in self.queues:
            channel.queue_delete(name)
        for path in self._policies:
            kit.node.management.request("DELETE", path)

    def message(self):
        """Return an exchange, a routing key and headers."""
        headers = {name: self._value(odd=0.25) for name in NAMES if self._chance(0.6)}
        for name in "CC", "BCC":
            if self._chance(0.15):
                # The broker ignores an item that is not text.
                headers[name] = [self._key(), self.random.choice([self._key(), b"a", 1, None])]
        return self.random.choice(["", *self.exchanges * 2]), self._key(), headers

    def _queue_arguments(self, kit, name):
        settings = {}
        if self._chance(0.85):
            settings["dead-letter-exchange"] = self._any_exchange()
            if self._chance(0.4):
                settings["dead-letter-routing-key"] = self._key()
        if name in self.passing:
            settings[self.random.choice(["message-ttl", "max-length"])] = 0
        is_quorum = name not in self.passing and self._chance(0.1)
        arguments = self._partly_as_policy(kit, name, settings, prefix="x-")
        return arguments | {"x-queue-type": "quorum" if is_quorum else "classic"}

    def _partly_as_policy(self, kit, name, settings, prefix):
        """Return the settings as arguments, or none after putting them into a policy."""
        arguments = {prefix + key: value for key, value in settings.items()}
        if not settings or not self._chance(0.2):
            return arguments
        is_overridden = self._chance(0.3)  # An argument takes precedence.
        if is_overridden:
            settings = {key: self._any_exchange() for key in settings if key.endswith("exchange")}
        if settings:
            path = f"policies/{kit.vhost}/{name}"
            kit.node.management.request(
                "PUT", path, {"pattern": f"^{name}$", "definition": settings}
            )
            self._policies.append(path)
        return arguments if is_overridden else {}

    def _bind(self, channel, source, exchange_type):
        key = self.random.choice(PATTERNS) if exchange_type == "topic" else self._key()
        arguments = {}
        if exchange_type == "headers":
            arguments = {name: self._value(odd=0.12) for name in NAMES if self._chance(0.4)}
            if self._chance(0.1):
                arguments[self.random.choice(SPECIAL_NAMES)] = self.random.choice(
                    [None, "rejected"]
                )
            if self._chance(0.8):
                arguments["x-match"] = self.random.choice(MODES)
        if self._chance(0.35):
            channel.exchange_bind(self.random.choice(self.exchanges), source, key, arguments)
        else:
            channel.queue_bind(self.random.choice(self.queues), source, key, arguments)

    def _any_exchange(self):
        return self.random.choice(["", "missing", *self.exchanges * 2])

    def _key(self):
        return self.random.choice([*KEYS, "a", "b", *self.queues])

    def _value(self, odd):
        return self.random.choice(ODD_VALUES if self._chance(odd) else PLAIN_VALUES)

    def _chance(self, probability):
        return self.random.random() < probability
