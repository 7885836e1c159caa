"""The Consumer of the three scripts.

It is a Subscriber (common/consuming/subscriber.py) with the flags of a command line, a ledger in
SQLite, and a line on the terminal for each event.
"""

import time
from collections import Counter
from collections.abc import Callable, Collection, Iterator
from contextlib import ExitStack
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any

from terminal import console
from common import exchange, history
from common.consuming import crash_loop
from common.consuming.delivery import Delivery, State
from common.consuming.subscriber import Subscriber
from common.dead_letters import DeadLetter
from common.errors import FatalError, PermanentError, Stopped
from common.ledger.sqlite_errors import reproduce_file_error
from common.plumbing.locations import format_frame_location
from ecomarket import simulation
from ecomarket.consuming import copied_scripts, pace
from ecomarket.database import problem
from ecomarket.events import completed, decode
from ecomarket.formats.fields import USER_CREATED, plain_type, shown
from ecomarket.formats.ids import id_of, prepare_copy
from ecomarket.formats.user_input import InvalidUser
from ecomarket.state import maildir
from ecomarket.state.ledger import Ledger
from ecomarket.state.tables import warn_of_column_mismatch
from terminal.broker import class_vhost
from terminal.cli import state_dir
from terminal.config import ScriptSettings
from terminal.console.stopping import stop_on_signals
from terminal.ownership import undoing_on_conflict
from terminal.sentences import mistakes
from terminal.sentences.listening import listen
from terminal.urls import endpoints

if TYPE_CHECKING:
    from common import OutboxSender

SUMMARY_S = 1  # the summary is printed at most this often
SLOW_HANDLER_S = 0.4  # with a slower handler, a second process is told why it does not help
_MAX_SKIPPED_TYPES = 100  # A publisher may make up a new type for each event.
CRASH_LOOP = f"el proceso ha muerto más de {crash_loop.MAX_STARTS} veces con este evento"
IN_CLASS = (
    f"En el vhost {class_vhost.CLASS_VHOST} recibes lo que se publica mientras escuchas, y"
    f" no hay reintentos: lo que falle va a {exchange.DEAD_LETTER_QUEUE} de tu propio"
    " vhost."
)

# The name and the ledger's scope of the consumer whose loop is running. Its handler gets neither,
# so code that the handler calls reads them here, as an e-mail does for its Message-ID.
RUNNING = ContextVar[tuple[str, str] | None]("running", default=None)
_start_warnings: set[str] = set()


def warn_at_start(warning: str) -> None:
    """Make the Consumer print this when it connects, with the number of events that are waiting.

    This is for a part of a script that is made before its Consumer, such as a Mailer."""
    _start_warnings.add(warning)


class Consumer(Subscriber):
    """A Subscriber for a script. Use it in a `with` block, in which Ctrl-C ends its loop.

    Args:
        name: The consumer's name. Its ledger is the file STATE_DIR/<name>.db.
        options: What cli.consumer_options() has returned.
        tables: SQL that creates the handler's own tables in that file.
        summary: summary(db) returns a line about all events so far, which is printed as they come.
        declare: declare(channel, settings) declares the consumer's queues on each connection.
        types: The types of event that the handler gets. Any other event is skipped and acked.
            Letter case and separators do not count, and the handler gets the spelling given here.
        outbox: The name of a table of `tables`, with the columns event_id and body. An OutboxSender
            publishes each event that the handler stores there, once its transaction is committed.

    Raises:
        StateError: The ledger's file cannot be used.
    """

    ledger: Ledger
    settings: ScriptSettings

    def __init__(
        self,
        name: str,
        options: Any,
        tables: str = "",
        summary: Callable | None = None,
        declare: Callable[[Any, ScriptSettings], object] | None = None,
        types: Collection[str] = (USER_CREATED,),
        outbox: str = "",
    ) -> None:
        settings = options.settings
        self.options = options
        # A signal sets stop_wanted.
        self._signals = stop_on_signals(self, before_exit=self._clear_crash_count)
        listen(options.steps)
        if not (options.limit or options.idle_timeout):
            console.end_at_closed_pipe(True)
        in_class = class_vhost.in_class(settings)
        super().__init__(
            name,
            settings,
            self._open_ledger(name, tables),
            declare=self._declare_topology,
            limit=options.limit,
            idle_timeout=options.idle_timeout,
            copies=class_vhost.at_home(settings) if in_class else None,
        )
        self._outbox = outbox
        self._sending = ExitStack()  # It holds the sender of that table, once the loop has begun.
        self._sender: OutboxSender | None = None
        self._declare_queues = declare
        self._types = {types} if isinstance(types, str) else set(types)
        self._type_by_plain_name = {plain_type(name): name for name in sorted(self._types)}
        self._skipped_types: set[str] = set()
        self._ephemeral = options.ephemeral or in_class
        self._exchange = settings.exchange  # an ephemeral queue is bound to it
        self._queue = ""  # the name that basic_consume() was given
        self._source = ""  # the queue that is consumed: the same one, or an ephemeral one
        self._connection: object = None  # the connection on which it is consumed
        self._consumer_count = 1  # the consumers of that queue, including this one
        self._has_begun = False  # whether basic_consume() has been called
        self._has_connected = False
        self._has_explained_turns = False
        self._outcomes = Counter[str]()
        self._tracebacks = mistakes.TracebackPrinter()
        self._summary = summary
        self._done_at_last_summary = 0
        self._summary_at = 0.0  # the time.monotonic() of the next summary

    def _open_ledger(self, name: str, tables: str) -> Ledger:
        options = self.options
        warn_of_column_mismatch(options.settings.state_dir / f"{name}.db", tables)
        if not options.report:
            tables = copied_scripts.TABLE + announcement(options.settings) + tables
        folder = state_dir(options, name)
        ledger = Ledger(folder, name, tables, lambda: self.stop_wanted, for_report=options.report)
        maildir.add_from_files(ledger, options.settings.state_dir)
        if options.report:  # all its figures are of one moment, even while a consumer works
            ledger.db.execute("BEGIN")
        else:
            ledger.mark_start()
        return ledger

    def basic_consume(self, queue: str, prefetch_count: int = 200) -> Iterator[Delivery]:
        if queue != self._queue and not self.options.report:
            self.ledger.scope = copied_scripts.admit(self.ledger, self.name, queue, self._ephemeral)
            if not self.ledger.scope:
                copied_scripts.warn_of_queue_mismatch(self.name, queue)
        if self._outbox and not self._has_begun:
            # Few consumers have an outbox, and the others start sooner without its code.
            from ecomarket.consuming import follow_ups  # noqa: PLC0415

            sending = follow_ups.run_outbox_sender(self.settings, self.ledger.path, self._outbox)
            self._sender = self._sending.enter_context(sending)
        RUNNING.set((self.name, self.ledger.scope))
        self._queue = queue
        self._has_begun = True
        return super().basic_consume(queue, prefetch_count)

    def __exit__(self, kind: Any, error: Any, traceback: Any) -> bool:
        RUNNING.set(None)
        _start_warnings.clear()
        with self._signals:
            try:
                super().__exit__(kind, error, traceback)
            finally:  # After an error, it does not wait for the last events of the table.
                self._sending.__exit__(kind, error, traceback)
        if self._has_begun and kind in (None, Stopped):
            console.print_totals(self.name, self._outcomes)
        # A query of --report or of the summary may have met a damaged ledger.
        fault = reproduce_file_error(self.ledger.db, error, writes=False)
        self.ledger.db.close()
        if fault:
            raise problem(self.ledger.path, fault) from None
        return kind is Stopped

    # ------------------------------------------------------------ an event

    def once(self, delivery: Delivery, handler: Callable, before: Callable | None = None) -> Any:
        if pace.pause_s:
            self.finish()  # The events that are done get their acks before the pause.
            pace.pause_before_event(lambda: self.stop_wanted)
        try:
            return super().once(delivery, handler, before)
        except crash_loop.CrashLoop as error:
            error.args = (CRASH_LOOP,)
            raise

    def run_handler(self, delivery: Delivery, handler: Callable, before: Callable | None) -> Any:
        """Do the work of once() for an event of its types, and return the line to print."""
        event = decode(delivery.body, delivery.properties, delivery.routing_key)
        delivery.event = event
        delivery.event_id = event.id
        if event.type not in self._types:
            if not (listed_type := self._type_by_plain_name.get(plain_type(event.type))):
                delivery.outcome = "skipped"
                return f"evento de tipo {event.type}: no es para este consumidor"
            event = event._replace(type=listed_type)
            delivery.event = event
        if event.type != USER_CREATED:
            event = completed(event, delivery.properties)
            delivery.event = event
            delivery.event_id = event.id
        headers = delivery.properties.headers
        if headers and simulation.HEADER in headers:
            attempts = len(self.settings.delays_of(self._queue)) + 1
            simulation.obey(headers, self.name, attempts)
        return super().run_handler(delivery, handler, before)

    def _clear_crash_count(self) -> None:
        if key := self.current_crash_key():
            self.ledger.forget_start_at_exit(key)

    def is_fatal(self, error: Exception) -> bool:
        """InvalidUser concerns only one event, so a program may catch it and go on."""
        return super().is_fatal(error) and not isinstance(error, InvalidUser)

    def retry(self, delivery: Delivery, error: Exception) -> None:
        if self._ephemeral and not isinstance(error, FatalError):  # it has no retry queues
            self.dead_letter(delivery, error)
        else:
            super().retry(delivery, error)

    def before_copy(self, delivery: Delivery) -> None:
        prepare_copy(delivery.body, delivery.properties)

    def on_other_queue_dead_letter(self, delivery: Delivery, found: DeadLetter) -> None:
        """Send it back to the dead letter queue. An ack alone would take it from its consumer."""
        is_of_copy = found.source_queue in copied_scripts.read_script_queues(self.ledger)
        if found.consumer == self.name and not is_of_copy:
            return  # It is this consumer's own, from before its queue was renamed.
        prepare_copy(found.body, found.properties)
        properties = history.copied_properties(
            found.properties, history.returned_headers(found.headers)
        )
        delivery.copy = self.settings.dead_letter_queue, properties
        delivery.line = f"no es para este consumidor → {self.settings.dead_letter_queue}"
        delivery.why = (
            f"Es un mensaje fallido de {history.cut(found.source_queue)}, y vuelve con su"
            " historial: reenvíalo con python dead_letter_consumer.py --replay."
        )
        self.add_to_batch(delivery, State.DEAD)

    def stands_alone(self, delivery: Delivery) -> bool:
        headers = delivery.properties.headers
        return bool(
            super().stands_alone(delivery)
            or self.options.steps
            or (headers and simulation.stands_alone(headers))
        )

    def error_location(self, error: Exception) -> str:
        return (
            format_frame_location(mistakes.deepest_user_frame(error))
            if _is_unexpected_error(error)
            else ""
        )

    def finished(self, deliveries: list[Delivery]) -> None:
        if self._sender:  # The commit may have added rows to its table.
            self._sender.wake()
        printed = 0
        for count, delivery in enumerate(deliveries, 1):
            if delivery.copy:
                queue, properties = delivery.copy
                delivery.event_id = id_of(delivery.body, properties)  # as its dead letter shows it
                if delivery.error:
                    delivery.line = f"falló → {queue}"
            elif not delivery.line:
                delivery.line = "duplicado, ya procesado"
            if delivery.error and _is_unexpected_error(delivery.error):
                console.print_deliveries(self.name, deliveries[printed:count])
                printed = count
                self._tracebacks.print_error(delivery.error)
        console.print_deliveries(self.name, deliveries[printed:])
        self._outcomes.update(delivery.outcome for delivery in deliveries)
        for delivery in deliveries:
            if delivery.outcome == "skipped" and delivery.event:
                self._print_skipped_event_hint(delivery.event.type)

    def _print_skipped_event_hint(self, event_type: str) -> None:
        """Print how to handle events of a skipped type, once for each type."""
        if event_type not in self._skipped_types and len(self._skipped_types) < _MAX_SKIPPED_TYPES:
            self._skipped_types.add(event_type)
            console.print_notice(
                f"         Para procesar {shown(event_type)}, ponlo en Consumer(…, types=[…])."
            )

    # ------------------------------------------------------------ its queue

    def _declare_topology(self, channel: Any, settings: ScriptSettings) -> None:
        """Declare what this consumer needs on the broker.

        This runs every few seconds and on each new connection, including the one that
        republishes failed messages.
        """
        if not self._ephemeral and (declare := self._declare_queues):
            if self._has_connected:
                declare(channel, settings)
            else:
                with undoing_on_conflict(channel.connection, settings, self._queue):
                    declare(channel, settings)
        elif self._ephemeral and not class_vhost.in_class(settings):
            # The durable queue is left out, because it would fill up without its consumer.
            dead_letter_queue, *_ = exchange.topology(settings, self._queue)
            exchange.declare_exchange(channel, settings.exchange, settings.exchange_type)
            exchange.declare_queue(channel, dead_letter_queue)
        if channel.connection is self._connection:  # it is already consuming there
            if self._ephemeral:
                for key in self.settings.keys_of(self._queue):
                    channel.queue_bind(self._source, self._exchange, key)
            self._warn_of_other_consumers(channel)

    def source(self, channel: Any) -> str:
        """Return the consumer's queue, or declare one that is deleted with this connection."""
        self._connection = channel.connection
        if self._ephemeral:
            name = class_vhost.ephemeral_queue(self.settings, self._queue)
            self._source = channel.queue_declare(name, exclusive=True).method.queue
            for key in self.settings.keys_of(self._queue):
                channel.queue_bind(self._source, self._exchange, key)
        else:
            self._source = self._queue
        if not self._has_connected:
            self._print_start_warnings(channel)
        return self._source

    def _print_start_warnings(self, channel: Any) -> None:
        for warning in sorted(_start_warnings):
            waiting = channel.queue_declare(self._source, passive=True).method.message_count
            console.print_error(f"{warning} Eventos que ya esperan en la cola: {waiting}.")

    def _warn_of_other_consumers(self, channel: Any) -> None:
        """Warn when the queue has gained another consumer.

        If the same consumer runs twice, each terminal shows only a part of the events."""
        count = channel.queue_declare(self._source, passive=True).method.consumer_count
        if count > self._consumer_count:
            console.print_line(
                f"{console.clock()} {self._source} tiene {count} consumidores: cada"
                " evento llega solo a uno de ellos. Con --prefetch 1, llega al que esté libre.",
                "warn",
            )
        self._consumer_count = count

    # ------------------------------------------------------------ between two batches

    def now_and_then(self) -> None:
        now = time.monotonic()
        if not self._has_connected:
            self._has_connected = True
            self._print_startup_message()
        if now > self._summary_at:
            self._summary_at = now + SUMMARY_S
            self._print_summary()
        self._warn_of_lock_contention()
        super().now_and_then()

    def _warn_of_lock_contention(self) -> None:
        """Warn once that processes with a slow handler wait for each other's ledger lock."""
        seconds = self.ledger.slowest_handler_s
        if self._consumer_count > 1 and seconds > SLOW_HANDLER_S and not self._has_explained_turns:
            self._has_explained_turns = True
            console.print_line(
                f"{console.clock()} El handler ha tardado {seconds:.1f} s, y los procesos que"
                f" comparten {self.ledger.path.name} ejecutan sus handlers por turnos. Para que"
                " trabajen a la vez, pon la parte lenta en otra función:"
                " consumer.once(delivery, handler, before=esa_función).",
                "warn",
            )

    def _print_startup_message(self) -> None:
        queue = "una cola efímera" if self._ephemeral else self._queue
        console.print_line(
            f"{console.clock()} {self.name}: escucha {queue} en"
            f" {endpoints(self.settings.urls)}. Ctrl-C para terminar."
        )
        if class_vhost.in_class(self.settings):
            console.print_line(IN_CLASS)

    def _print_summary(self) -> None:
        if self._summary and self._outcomes["done"] != self._done_at_last_summary:
            self._done_at_last_summary = self._outcomes["done"]
            summary = console.clean(self._summary(self.ledger.db))
            console.print_line(f"{console.clock()} {summary}", "bold")


def _is_unexpected_error(error: object) -> bool:
    """Return whether the code has raised this error unexpectedly.

    The shop's own errors, such as a simulated failure or an absent mail server, are expected."""
    was_raised = getattr(error, "__traceback__", None) is not None
    is_of_shop = type(error).__module__.startswith("ecomarket.")
    return was_raised and not is_of_shop and not isinstance(error, PermanentError | FatalError)


def announcement(settings: ScriptSettings) -> str:
    """Return SQL that records the retry delays in a consumer's file.

    setup_queues.py reads them there, to find the retry queues of delays that are no longer set.
    """
    delays = set(settings.retry_delays).union(*map(settings.delays_of, settings.queues))
    rows = ", ".join(f"({delay})" for delay in delays)
    return (
        "CREATE TABLE IF NOT EXISTS retry_delays (delay_s REAL PRIMARY KEY);"
        f" INSERT OR IGNORE INTO retry_delays VALUES {rows};"
    )
