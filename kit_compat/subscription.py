"""Subscription of 3.0-2: the messages of a queue, for a program that acks them by itself.

It is a Subscriber whose loop is not used: the program calls the steps of that loop one by one.
"""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any

from terminal import class_vhost, console
from common import exchange
from common.subscribing import STOP_TIMEOUT_S, Delivery, Subscriber
from terminal.config import Settings, endpoints

CANCEL_TIMEOUT_S = STOP_TIMEOUT_S


class Subscription(Subscriber):
    """declare(channel, settings) runs on each new connection, and now and then on an open one.
    ephemeral: consume from a queue that is deleted with the connection."""

    settings: Settings

    def __init__(
        self,
        consumer: str,
        settings: Settings,
        ephemeral: bool,
        declare: Callable[[Any, Settings], object] | None,
        stop_wanted: Callable[[], bool],
    ) -> None:
        self._ephemeral = ephemeral
        self._stop_wanted = stop_wanted
        self._exchange = exchange.EXCHANGE  # to which an ephemeral queue is bound
        self._declarations: list[Callable[[Any], object]] = []
        if declare:
            self._declarations.append(lambda channel: declare(channel, settings))
        super().__init__(consumer, settings, declare=self._declare_and_bind)

    @property
    def connected_at(self) -> float:
        """Return the time.monotonic() of the last connection; 0 if there was none."""
        return self._receiver.broker.connected_at

    @property
    def problem(self) -> BaseException | None:
        """Return why the last connection was lost."""
        return self._receiver.broker.problem

    def connect(self, queue: str, prefetch: int) -> None:
        """Open a connection, declare and consume. Raises one of LOST."""
        is_first = not self.connected_at
        self._receiver.queue = queue
        self._receiver.prefetch_count = min(prefetch, self._receiver.prefetch_count)
        self._receiver.connect()
        if is_first:
            shown = "una cola efímera" if self._ephemeral else queue
            console.print_line(
                f"{console.clock()} {self.name}: escucha {shown} en"
                f" {endpoints(self.settings.urls)}. Ctrl-C para terminar."
            )

    def receive(self, timeout_s: float = 0) -> Delivery | None:
        """Return the next delivery; None if there is none in time. Raises one of LOST."""
        return self._receiver.receive(timeout_s)

    def check(self) -> None:
        """Raise one of LOST if the channel is closed."""
        self._receiver.raise_if_channel_closed()

    def lost(self, error: BaseException) -> float:
        """Print why, and return how long to pause before the next connect()."""
        return self._receiver.broker.lost(error)

    def return_what_waited(self) -> None:
        self._requeue_stale_messages()

    def declare_again(self) -> None:
        self._receiver.redeclare_if_due()

    def close(self) -> None:
        """Return to the queue what has no ack, and close the connection."""
        self._close()

    def _is_stop_wanted(self) -> bool:
        return self._stop_wanted()

    # ------------------------------------------------------------ declarations

    def source(self, channel: Any) -> str:
        if not self._ephemeral:
            return self._receiver.queue
        name = class_vhost.ephemeral_queue(self.settings, self._receiver.queue)
        queue = channel.queue_declare(name, exclusive=True).method.queue
        channel.queue_bind(queue, self._exchange)
        return queue

    def _declare_and_bind(self, channel: Any, settings: Settings) -> None:
        if not class_vhost.in_class(settings):  # there the exchange is the teacher's
            self.declare(channel)
        if self._ephemeral and channel is self._receiver.broker.channel:  # it consumes already
            channel.queue_bind(self._receiver.source, self._exchange)

    def declare(self, channel: Any) -> None:
        """Run the declarations of the program."""
        if self._ephemeral:  # no queue that would fill up without its consumer
            exchange.declare_exchange(channel)
            exchange.declare_queue(
                channel, exchange.topology(self.settings, self._receiver.queue)[0]
            )
        else:
            for declaration in self._declarations:
                declaration(channel)

    def exchange_declare(self, exchange: str, exchange_type: str) -> None:
        """Note a durable exchange for each new connection."""
        self._declarations.append(
            lambda channel: channel.exchange_declare(exchange, exchange_type, durable=True)
        )

    def queue_declare(self, queue: str) -> None:
        """Note a durable queue, its retry queues and the dead letter queue."""
        for needed in exchange.topology(self.settings, queue):
            unbound = replace(needed, bound=False)
            self._declarations.append(partial(exchange.declare_queue, queue=unbound))

    def queue_bind(self, queue: str, exchange: str) -> None:
        """Note a binding."""
        self._exchange = exchange
        self._declarations.append(lambda channel: channel.queue_bind(queue, exchange, ""))
