"""The bookkeeping of --replay. The script itself publishes the copies and acks the originals."""

from argparse import Namespace
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any

from terminal import console
from admin.dead_letters import corrections
from admin.dead_letters.filters import filter_of, limited, matching
from admin.dead_letters.outcomes import Outcomes
from admin.queues.status import depth
from common import ACK, TIMEOUT, connect
from ecomarket.dead_letters import DeadLetter, DeadLetters
from ecomarket.simulation import selector_of
from terminal.config import KitError

ANSWERS = {ACK: "replayed", TIMEOUT: "unconfirmed"}  # Any other answer means "refused".


class Replay:
    """Chooses what to replay, and prints what becomes of each dead letter.

    why_not(dead_letter, options) returns the outcome of one that stays, and otherwise None."""

    def __init__(
        self, options: Namespace, why_not: Callable[[DeadLetter, Namespace], str | None]
    ) -> None:
        self._options = options
        self._why_not = why_not
        self._edited = options.corrections
        self._outcomes = Outcomes()
        self._other_queues: set[str] = set()  # those outside CONSUMERS that have got a copy
        self._always_failing = Counter[str]()  # simulated failures, by their text for --error

    def choose(self, dead_letters: DeadLetters) -> Iterator[tuple[DeadLetter, bytes]]:
        """Yield each dead letter to replay, with its own body or the one from --from."""
        for found, body in limited(self._with_bodies(dead_letters), dead_letters, self._options):
            outcome = self._why_not(found, self._options)
            selector = selector_of(found.error_type, found.error_message)
            if selector and outcome in (None, "would_replay"):
                self._always_failing[selector] += 1
            if outcome:
                self._outcomes.add(found, outcome)
            else:
                yield found, body

    def _with_bodies(self, dead_letters: DeadLetters) -> Iterator[tuple[DeadLetter, bytes]]:
        for found in matching(dead_letters, filter_of(self._options)):
            body = found.body if self._edited is None else corrections.apply(self._edited, found)
            if body is not None:
                yield found, body

    @contextmanager
    def finishing(self, dead_letters: DeadLetters) -> Iterator[None]:
        """Ack the originals of the confirmed copies whenever no dead letter arrives, and at the end
        of the block, even after Ctrl-C."""

        def ack_confirmed_replays(show: Callable[[Any, str], None] = self.show) -> None:
            for found, answer in dead_letters.ack_confirmed():
                show(found, answer)

        dead_letters.on_idle = ack_confirmed_replays
        try:
            yield
            ack_confirmed_replays()
        finally:
            ack_confirmed_replays(self.show_if_possible)

    def show(self, found: DeadLetter, answer: str) -> None:
        """Print the broker's answer to a copy. Raises OutputError."""
        if answer == ACK and not found.is_of_kit:
            self._other_queues.add(found.source_queue)
        self._outcomes.add(found, ANSWERS.get(answer, "refused"))

    def show_if_possible(self, found: DeadLetter, answer: str) -> None:
        """Like show(), but an output that cannot be written does not stop the remaining acks."""
        with suppress(console.OutputError):
            self.show(found, answer)

    def close(self, later: int) -> int:
        """Print the summary, and return the exit code."""
        for key in self._edited or ():  # What is left of the file was not in the queue.
            self._outcomes.add(key, "gone")
        code = self._outcomes.close(later)
        for selector, count in self._always_failing.items():
            console.print_line(
                f"Fallan siempre, y volverán aquí: {count}. Bórralos con --discard --error"
                f" {selector}, o reenvía uno con --id.",
                "warn",
            )
        if self._other_queues:
            self._warn_of_queues_without_consumer()
        return code

    def _warn_of_queues_without_consumer(self) -> None:
        """Such a queue may have left CONSUMERS, and then its messages wait for ever."""
        with suppress(KitError), connect(self._options.settings) as connection:
            for queue in sorted(self._other_queues):
                ready, consumers = depth(connection, queue) or (0, 0)
                if ready and not consumers:
                    console.print_error(
                        f"Aviso: nadie lee ahora de {queue} (listos: {ready}), que no está en"
                        " CONSUMERS. Lo reenviado espera ahí hasta que arranque su consumidor."
                    )
