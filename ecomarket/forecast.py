"""Tell the user of simulate_fail_publisher.py what will happen to its events, and when."""

import operator
from argparse import Namespace
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any

from terminal import console
from ecomarket import CONSUMERS, routing_key
from ecomarket.events import Event
from ecomarket.formats.fields import USER_CREATED
from ecomarket.scripts import CONSUMER_SCRIPTS
from ecomarket.topics import topic_matches

# How each type of exchange compares the key of a binding with a routing key
_KEY_MATCHERS = {"direct": operator.eq, "topic": topic_matches}
# The broker tells neither the delays of a consumer nor whose an ephemeral queue is.
_ASSUMPTION = "Esto supone consumidores del kit con estos mismos ajustes, y sin --ephemeral."


class Forecast:
    """What follows from the simulator's options, if the consumers have the same settings."""

    def __init__(self, options: Namespace) -> None:
        self._options = options
        self._settings = options.settings
        # In the vhost that a class shares, the settings have no queues, so nothing is foretold.
        self._failing = [
            name
            for name, queue in CONSUMERS.items()
            if options.consumer in (name, "all") and queue in self._settings.queues
        ]
        self._absent: list[str] = []
        self._keys = Counter[str]()  # how many events have each routing key
        self._has_other_type = False
        # The simulator sends these straight to the consumer's queue.
        self._skips_exchange = (
            options.mode in ("malformed", "duplicate") and options.consumer != "all"
        )

    def add(self, event: Event) -> None:
        """Note an event that the simulator publishes."""
        self._keys[routing_key(event)] += 1
        self._has_other_type |= event.type != USER_CREATED

    def reaches_nobody(self) -> bool:
        """Return whether the keys keep the events from each consumer that is meant to fail."""
        return bool(self._failing) and not any(map(self._count_routed_events, self._failing))

    def _count_routed_events(self, consumer: str) -> int:
        matches = _KEY_MATCHERS.get(self._settings.exchange_type)
        if self._skips_exchange or not matches:
            return self._keys.total()
        bound = self._settings.keys_of(CONSUMERS[consumer])
        return sum(
            count for key, count in self._keys.items() if any(matches(own, key) for own in bound)
        )

    def find_absent_consumers(self, channel: Any) -> None:
        """Ask the broker who is not consuming. Do so before publishing: an event may kill one."""
        self._absent = [
            name
            for name in self._failing
            if not channel.queue_declare(CONSUMERS[name], passive=True).method.consumer_count
        ]

    def show(self, events: int) -> None:
        """Print what to expect of so many confirmed events."""
        if not events:
            return
        by_delays: dict[tuple[float, ...], list[str]] = {}
        reached = list(filter(self._count_routed_events, self._failing))
        if others := [name for name in self._failing if name not in reached]:
            key = console.clean(next(iter(self._keys), ""))
            console.print_notice(
                f'Con las claves de CONSUMERS, "{key}" no llega a'
                f" {_join_with_conjunction(others, 'ni a')}: ahí no pasará nada."
            )
        for name in reached:
            by_delays.setdefault(self._settings.delays_of(CONSUMERS[name]), []).append(name)
        sentences = [
            sentence
            for delays, names in by_delays.items()
            for sentence in self._describe_failures(events, names, delays)
        ]
        if sentences:
            console.print_notice("\n".join([*sentences, _ASSUMPTION]))
        for name in filter(self._count_routed_events, self._absent):
            console.print_notice(
                f"Nadie escucha {CONSUMERS[name]}, así que ahí no pasará nada hasta que ejecutes:"
                f"\n  python {CONSUMER_SCRIPTS[name]}.py"
            )

    def _describe_failures(
        self, events: int, names: list[str], delays: Sequence[float]
    ) -> Iterator[str]:
        mode = self._options.mode
        if mode in ("permanent", "malformed"):
            delays = ()
        elif mode not in ("transient", "flaky"):
            return
        recovers = mode == "flaky" and self._options.times <= len(delays)
        failures = self._options.times if recovers else len(delays) + 1
        delays = delays[:failures]

        times = "una vez" if failures == 1 else f"{failures} veces"
        condition = self._describe_failure_conditions(names)
        yield f"Cada evento fallará {times} en {_join_with_conjunction(names)}{condition}."
        when = "Enseguida"
        if delays:
            listed_delays = _join_with_conjunction([f"{delay:g}" for delay in delays])
            yield f"Entre sus intentos esperará {listed_delays} s."
            when = f"Tras esa espera de {sum(delays):g} s"
        if recovers:
            yield f"{when} saldrá bien."
            return
        count = events * len(names)
        dead_letters = "un mensaje fallido" if count == 1 else f"{count} mensajes fallidos"
        at_most = "como mucho " if condition else ""
        yield f"{when} habrá {at_most}{dead_letters} más en {self._settings.dead_letter_queue}."

    def _describe_failure_conditions(self, names: list[str]) -> str:
        """Return an "if" clause with the conditions under which these consumers fail.

        Return "" if they fail in any case.
        """
        conditions = []
        is_known = self._skips_exchange or self._settings.exchange_type in (
            "fanout",
            *_KEY_MATCHERS,
        )
        if not is_known or min(map(self._count_routed_events, names)) < self._keys.total():
            conditions.append("llega a su cola")
        if self._has_other_type and self._options.mode != "malformed":
            conditions.append("su tipo está en types=")
        return f", si {_join_with_conjunction(conditions)}" if conditions else ""


def _join_with_conjunction(words: list[str], conjunction: str = "y") -> str:
    *first, last = words
    return f"{', '.join(first)} {conjunction} {last}" if first else last
