"""Consumer, for scripts that declare with its verbs instead of a function declare()."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any

from common import exchange, subscribing
from common.errors import FatalError
from common.subscribing import Delivery
from ecomarket import consumer
from kit_compat import is_early_program
from kit_compat.events import of_second_version
from terminal.config import Settings

__all__ = ["Consumer", "Delivery"]
verbs = subscription = subscribing  # the two modules that this package had
CANCEL_TIMEOUT_S = subscribing.STOP_TIMEOUT_S


class Consumer(consumer.Consumer):
    """The three verbs only note what each new connection declares."""

    def __init__(
        self,
        name: str,
        options,
        tables: str = "",
        summary: Callable | None = None,
        declare: Callable[[Any, Settings], object] | None = None,
    ) -> None:
        self._declarations: list[Callable[[Any], object]] = []
        self._is_early = is_early_program() and not declare
        if declare:
            self._declarations.append(lambda channel: declare(channel, self.settings))
        super().__init__(name, options, tables, summary, self._declare_noted)

    def once(self, delivery: Delivery, handler: Callable, before: Callable | None = None) -> Any:
        if not self._is_early:
            return super().once(delivery, handler, before)
        return super().once(
            delivery,
            lambda event, db: handler(of_second_version(event), db),
            before and (lambda event: before(of_second_version(event))),
        )

    def dead_letter(self, delivery: Delivery, error: Exception) -> None:
        """Also for a KitError, as InvalidUser. The kit's ledger commits no batch that is lost."""
        self._settle_as_failed(delivery, error, None)

    def is_fatal(self, error: Exception) -> bool:
        """The verb decides, except for a handler that never ran."""
        return isinstance(error, FatalError) and error.code == "not_run"

    def _declare_noted(self, channel, _settings: Settings) -> None:
        for declaration in self._declarations:
            declaration(channel)

    def exchange_declare(self, exchange: str, exchange_type: str) -> None:
        """Durable."""
        self._declarations.append(
            lambda channel: channel.exchange_declare(
                exchange=exchange, exchange_type=exchange_type, durable=True
            )
        )

    def queue_declare(self, queue: str) -> None:
        """Durable, with retry queues and dead_letter_queue."""
        for needed in exchange.topology(self.settings, queue):
            unbound = replace(needed, bound=False)
            self._declarations.append(partial(exchange.declare_queue, queue=unbound))

    def queue_bind(self, queue: str, exchange: str) -> None:
        """The exchange gives the queue a copy of every event."""
        self._exchange = exchange
        self._declarations.append(
            lambda channel: channel.queue_bind(queue=queue, exchange=exchange, routing_key="")
        )
