"""Delete the queues of a vhost only with proof that a demo made them, and that it has ended.

A running demo holds the exclusive queue LOCK_QUEUE, which the broker deletes with its connection.
That tells a running demo from a killed one on any computer. In a vhost that it did not create, the
demo also declares the exchange MARKER_EXCHANGE, once it has seen that none of the kit's queues
exist.
"""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Any

from pika.spec import RESOURCE_LOCKED

from terminal import config
from admin.queues import status
from admin.queues.queue_statistics import Management
from common import exchange
from common.connection import connect
from common.exchange import DEAD_LETTER_QUEUE
from common.plumbing.channels import Connection
from ecomarket import simulation
from terminal.broker.asking import ask, has_exchange
from terminal.broker.safe_deletion import delete_queues
from terminal.config import EXCHANGE, KitError, ScriptSettings
from terminal.exit_codes import EXIT_NO_BROKER
from tools.system.wait import wait_until

# A user who may declare the kit's queues, by the beginning of their names, may declare these too.
LOCK_QUEUE = f"{DEAD_LETTER_QUEUE}.demo-runs"
MARKER_EXCHANGE = f"{DEAD_LETTER_QUEUE}.made-by-demo"
EMAIL = "ana@eco.example"  # of the demo's only event that simulates no failure
_DEMO_EMAILS = EMAIL.encode(), b"ana@eco.com"  # A stored demo event may have either.
EXIT_TIMEOUT_S = 10  # for the scripts of a killed demo to notice it and exit


class IsolationError(KitError):
    """The demo cannot run on this broker without touching other people's queues."""

    exit_code = EXIT_NO_BROKER


@contextmanager
def lock_vhost(settings: ScriptSettings) -> Iterator[None]:
    """Keep other demos out of this vhost. Raises IsolationError if one runs in it."""
    held = ExitStack()
    try:
        channel = held.enter_context(connect(settings)).channel()
        channel.queue_declare(LOCK_QUEUE, exclusive=True)
    except BaseException as error:
        if getattr(error, "reply_code", 0) == RESOURCE_LOCKED:
            held.close()
            raise IsolationError(
                "Ya hay una demo en marcha en este vhost: espera a que termine. Si su equipo se ha"
                " apagado, el broker tarda medio minuto en notarlo."
            ) from None
        with held:  # connect() turns pika's error into one of the kit
            raise
    try:
        yield
    finally:
        with suppress(KitError), held:  # if the connection is lost, the lock is gone already
            # The broker would delete the queue only a moment after the close.
            channel.queue_delete(LOCK_QUEUE)


def declare_marker_exchange(connection: Connection) -> None:
    connection.channel().exchange_declare(MARKER_EXCHANGE, exchange_type="fanout", durable=True)


def has_marker_exchange(connection: Connection) -> bool:
    return has_exchange(connection, MARKER_EXCHANGE)


def existing_queues(connection: Connection, settings: ScriptSettings) -> list[status.Found]:
    """Return the kit's queues, with the retry queues of the demo's delays and of the user's."""
    usual = config.load({"RABBITMQ_URL": settings.urls[0]})
    default = map(float, config.DEFAULTS["RETRY_DELAYS"].split(","))
    wider = settings.with_more_delays(*usual.retry_delays, *default)
    states = status.look(connection, wider, Management(settings), surely=True)
    return [state for state in states if state.ready is not None]


def is_used_by_others(connection: Connection, settings: ScriptSettings) -> bool:
    """Return whether anybody but a demo has consumed from the kit's queues, or published there."""
    names = [queue.name for queue in exchange.topology(settings)]

    def has_no_consumer() -> bool:
        return not any((status.depth(connection, name) or (0, 0))[1] for name in names)

    def has_none_in_transit() -> bool:
        management = Management(settings)
        management.queues()
        return not any(map(management.in_transit, names))

    # A message in transit cannot be read, so it may be somebody else's.
    if not wait_until(lambda: has_no_consumer() and has_none_in_transit(), EXIT_TIMEOUT_S):
        return True
    # The consumers of these states prove nothing: a quorum queue counts a look at it as one.
    states = existing_queues(connection, settings)
    return any(state.queue.name not in names for state in states) or any(
        _has_non_demo_message(connection, state.queue.name) for state in states if state.ready
    )


def _has_non_demo_message(connection: Connection, queue: str) -> bool:
    """Return whether the queue holds a message that is neither a demo's nor a simulation's.

    The messages return when the channel closes. A queue that cannot be read may hold one."""

    def scan_for_non_demo_message(
        channel: Any,
    ) -> bool:  # pika's type says that basic_get() always finds one
        while True:
            method, properties, body = channel.basic_get(queue)
            if method is None:
                return False
            has_address = any(address in body for address in _DEMO_EMAILS)
            if simulation.HEADER not in (properties.headers or {}) and not has_address:
                return True

    return ask(connection, scan_for_non_demo_message) is not False


def delete_unless_used_by_others(connection: Connection, settings: ScriptSettings) -> bool:
    """Delete a demo's queues and exchange, unless others have used them since.

    Return whether the queues were deleted. The marker exchange is deleted in any case.
    """
    is_the_demos = not is_used_by_others(connection, settings)
    if is_the_demos:
        delete_queues_and_exchange(
            connection, [queue.name for queue in exchange.topology(settings)]
        )
    connection.channel().exchange_delete(MARKER_EXCHANGE)
    return is_the_demos


def delete_queues_and_exchange(connection: Connection, queues: list[str]) -> None:
    """Delete these queues, and the exchange unless another queue is bound to it."""
    delete_queues(connection, queues)
    ask(connection, lambda channel: channel.exchange_delete(EXCHANGE, if_unused=True))
