"""Consumer, as the three scripts use it: a Subscriber (common/subscribing.py) with the flags of a
command line, a ledger in SQLite, and a line on the terminal for each event."""

import time
from collections import Counter
from collections.abc import Callable
from typing import Any

from terminal import class_vhost, console
from common import exchange
from common.delivery import State
from common.errors import FatalError
from common.subscribing import Delivery, Subscriber
from ecomarket import crash_loop, maildir, simulation
from ecomarket.database import problem
from ecomarket.events import USER_CREATED, InvalidUser, decode, id_of, prepare_copy
from ecomarket.ledger import Ledger
from terminal.cli import state_dir
from terminal.config import Settings, endpoints
from terminal.listening import listen
from terminal.ownership import check_declarations
from terminal.stopping import Stopped, stop_on_signals

SUMMARY_S, FORGET_S = 1, 3600  # how often
IN_CLASS = (
    f"En el vhost {class_vhost.CLASS_VHOST} recibes lo que se publica mientras escuchas, y"
    f" no hay reintentos: lo que falle va a {exchange.DEAD_LETTER_QUEUE} de tu propio"
    " vhost."
)


class Consumer(Subscriber):
    """The consumer `name`, while the `with` block lasts.

    tables: SQL of the handler's own tables in STATE_DIR/<name>.db. summary(db): a line about all of
    it, printed while it grows. declare(channel, settings): runs on each new connection.

    Raises StateError, BrokerRefuses, BrokerUnavailable (at --idle-timeout)."""

    ledger: Ledger
    settings: Settings

    def __init__(
        self,
        name: str,
        options,
        tables: str = "",
        summary: Callable | None = None,
        declare: Callable[[Any, Settings], object] | None = None,
    ) -> None:
        self.options, settings = options, options.settings
        self._signals = stop_on_signals(self)  # they set stop_wanted
        listen(options.steps)
        if not (options.limit or options.idle_timeout):
            console.ends_at_closed_pipe = True
        own = "" if options.report else crash_loop.TABLE + announcement(settings)
        ledger = Ledger(state_dir(options, name), name, own + tables, self._stops)
        if name == "email":
            maildir.add_from_files(ledger, settings.state_dir)
        if options.report:  # all its figures are of one moment, also while the consumer works
            ledger.db.execute("BEGIN")
        in_class = class_vhost.in_class(settings)
        self._ephemeral = options.ephemeral or in_class
        super().__init__(
            name,
            settings,
            ledger,
            declare=self._declare_mine,
            limit=options.limit,
            idle_timeout=options.idle_timeout,
            copies=class_vhost.at_home(settings) if in_class else None,
        )
        self._declare_queues = declare
        self._exchange = exchange.EXCHANGE  # to which an ephemeral queue is bound
        self._consumers = 1  # of the queue, this one included
        self._counts = Counter[str]()  # of the outcomes
        self._summary, self._summarized = summary, 0  # how many were done at the last summary
        self._summary_at = self._forget_at = 0.0  # the next time, of time.monotonic()

    def __exit__(self, kind, error, traceback) -> bool:
        with self._signals:
            super().__exit__(kind, error, traceback)
        if self._active_at and kind in (None, Stopped):
            console.print_totals(self.name, self._counts)
        self.ledger.db.close()
        if (wrong := problem(self.ledger.path, error)) is not error:  # of --report or the summary
            raise wrong from None
        return kind is Stopped

    # ------------------------------------------------------------ an event

    def run_handler(self, delivery: Delivery, handler: Callable, before: Callable | None) -> Any:
        """The work of once(); returns the line to print. An event at which the process dies again
        and again is a dead letter."""
        event = delivery.event = decode(delivery.body, delivery.properties)
        delivery.event_id = event.id
        if event.type != USER_CREATED:
            delivery.outcome = "skipped"
            return f"evento de tipo {event.type}: no es para este consumidor"
        if not delivery.redelivered:
            return self._once(delivery, handler, before)
        with crash_loop.counted(self.ledger, event.id):
            return self._once(delivery, handler, before)

    def _once(self, delivery: Delivery, handler: Callable, before: Callable | None) -> Any:
        headers = delivery.properties.headers
        if headers and simulation.HEADER in headers:
            simulation.obey(headers, self.name, attempts=len(self.settings.retry_delays) + 1)
        return super().run_handler(delivery, handler, before)

    def is_fatal(self, error: Exception) -> bool:
        """A program may catch InvalidUser and go on: it is about one event."""
        return super().is_fatal(error) and not isinstance(error, InvalidUser)

    def retry(self, delivery: Delivery, error: Exception) -> None:
        if self._ephemeral and not isinstance(error, FatalError):  # it has no retry queues
            self.dead_letter(delivery, error)
        else:
            super().retry(delivery, error)

    def before_copy(self, delivery: Delivery) -> None:
        prepare_copy(delivery.body, delivery.properties)
        if delivery.redelivered and delivery.state is State.WORKED:  # its end was undone with it
            crash_loop.forget(self.ledger, delivery.event_id)

    def stands_alone(self, delivery: Delivery) -> bool:
        headers = delivery.properties.headers
        return bool(
            super().stands_alone(delivery)
            or self.options.steps
            or (headers and simulation.stands_alone(headers))
        )

    def finished(self, deliveries: list[Delivery]) -> None:
        for delivery in deliveries:
            if delivery.copy:
                to, properties = delivery.copy
                delivery.event_id = id_of(delivery.body, properties)  # as its dead letter shows it
                delivery.line = f"falló → {to}"
            elif not delivery.line:
                delivery.line = "duplicado, ya procesado"
        console.print_deliveries(self.name, deliveries)
        self._counts.update(delivery.outcome for delivery in deliveries)

    # ------------------------------------------------------------ its queue

    def _declare_mine(self, channel, settings: Settings) -> None:
        """On each new connection, on that of the copies, and every few seconds."""
        if not self._ephemeral and (declare := self._declare_queues):
            if not self._broker.connected_at:
                check_declarations(channel, settings, lambda each: declare(each, settings))
            declare(channel, settings)
        elif self._ephemeral and not class_vhost.in_class(settings):
            # No queue that would fill up without its consumer
            exchange.declare_exchange(channel)
            exchange.declare_queue(channel, exchange.topology(settings, self._queue)[0])
        if channel is self._broker.channel:  # it consumes already
            if self._ephemeral:
                channel.queue_bind(self._source, self._exchange)
            self._tell_of_others(channel)

    def source(self, channel) -> str:
        """Its own queue; an ephemeral one goes with the connection."""
        if not self._ephemeral:
            return self._queue
        name = class_vhost.ephemeral_queue(self.settings, self._queue)
        queue = channel.queue_declare(name, exclusive=True).method.queue
        channel.queue_bind(queue, self._exchange)
        return queue

    def _tell_of_others(self, channel) -> None:
        """If the same consumer runs twice, each terminal shows only a part of the events."""
        count = channel.queue_declare(self._source, passive=True).method.consumer_count
        if count > self._consumers:
            console.print_line(
                f"{console.clock()} {self._source} tiene {count} consumidores: cada"
                " evento llega solo a uno de ellos.",
                "warn",
            )
        self._consumers = count

    # ------------------------------------------------------------ now and then

    def now_and_then(self) -> None:
        moment = time.monotonic()
        if not self._summary_at:
            self._say_hello()
        if moment > self._summary_at:
            self._summary_at = moment + SUMMARY_S
            self._print_summary()
        super().now_and_then()
        if moment > self._forget_at:
            self._forget_at = moment + FORGET_S
            self.ledger.forget_old()

    def _say_hello(self) -> None:
        shown = "una cola efímera" if self._ephemeral else self._queue
        console.print_line(
            f"{console.clock()} {self.name}: escucha {shown} en"
            f" {endpoints(self.settings.urls)}. Ctrl-C para terminar."
        )
        if class_vhost.in_class(self.settings):
            console.print_line(IN_CLASS)

    def _print_summary(self) -> None:
        if self._summary and self._counts["done"] != self._summarized:
            self._summarized = self._counts["done"]
            summary = console.clean(self._summary(self.ledger.db))
            console.print_line(f"{console.clock()} {summary}", "bold")


def announcement(settings: Settings) -> str:
    """SQL that notes the delays in a consumer's file. setup_queues.py reads them there, to find the
    retry queues of delays that are no longer set."""
    rows = ", ".join(f"({delay})" for delay in settings.retry_delays)
    return (
        "CREATE TABLE IF NOT EXISTS retry_delays (delay_s REAL PRIMARY KEY);"
        f" INSERT OR IGNORE INTO retry_delays VALUES {rows};"
    )
