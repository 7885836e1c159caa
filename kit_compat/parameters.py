"""Functions that kept their name, but had other parameters or gave other answers in an earlier
version. Each takes both forms of its parameters."""

from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from terminal import class_vhost, config, stopping
from common import _process, exchange
from common._waiting import never
from common.settings import Settings
from ecomarket import CONSUMERS, events
from ecomarket.ledger import Ledger
from kit_compat import is_early_program

today = SimpleNamespace(
    **vars(exchange), check_user=events.check_user, once=Ledger.once, open_ledger=Ledger.__init__
)


def _queues(names: tuple, consumer: str | None) -> list[str]:
    """Version 1.0 named a consumer, later versions name its queue."""
    if consumer:
        return [CONSUMERS[consumer]]
    return [CONSUMERS.get(name, name) if is_early_program() else name for name in names if name]


def topology(settings: Settings, *queues: str, consumer: str | None = None) -> list[exchange.Queue]:
    """Up to 3.0-2, no names meant all consumers in the vhost of a class too."""
    names = _queues(queues, consumer)
    if not names and _in_class(settings):
        names = list(CONSUMERS.values())
    return today.topology(settings, *names)


def declare(channel: Any, settings: Settings, *queues: str, consumer: str | None = None) -> None:
    """In the vhost of a class, declare only the exchange: events would pile up in any queue."""
    if _in_class(settings):
        exchange.declare_exchange(channel)
    else:
        today.declare(channel, settings, *_queues(queues, consumer))


def _in_class(settings: Settings) -> bool:
    return isinstance(settings, config.Settings) and class_vhost.in_class(settings)


def declare_queue(channel: Any, queue: exchange.Queue) -> None:
    """Version 1.0 also bound it. Without that, its events would be lost without a word."""
    today.declare_queue(channel, queue)
    if queue.bound and is_early_program():
        exchange.declare_exchange(channel)
        channel.queue_bind(queue=queue.name, exchange=exchange.EXCHANGE, routing_key="")


def retry_arguments(*arguments: Any, **more: Any) -> dict:
    """Version 1.0 had no settings here, and left the type of the queue to the caller."""
    if len(arguments) + len(more) != 2:
        return today.retry_arguments(*arguments, **more)
    classic = today.retry_arguments(Settings(queue_type="classic"), *arguments, **more)
    del classic["x-queue-type"]
    return classic


def check_user(nombre: object, email: object, error: type[Exception] = events.InvalidUser) -> None:
    try:
        today.check_user(*(text if isinstance(text, str) else "" for text in (nombre, email)))
    except events.InvalidUser as invalid:
        raise error(str(invalid)) from None


def open_ledger(
    ledger: Any,
    state_dir: Path | None,
    consumer: str,
    tables: str = "",
    stop_wanted: Callable[[], bool] = never,
    schema: str = "",
) -> None:
    today.open_ledger(ledger, state_dir, consumer, tables or schema, stop_wanted)
    ledger.folder = state_dir


def once(
    ledger: Ledger,
    event: Any = None,
    handler: Any = None,
    *,
    event_id: str = "",
    effect: Any = None,
) -> str | None:
    """Version 1.0 took an id, and a function without parameters."""
    if event_id or isinstance(event, str):
        return today.once(
            ledger, events.Event(event_id or event, "", ""), lambda *_: (effect or handler)()
        )
    return today.once(ledger, event, handler)


def close(file: Ledger) -> None:
    file.db.close()


def stop_on_signals(runner: Any, within_s: float | None = None) -> Any:
    """The verbs of 3.0-2 had that of terminal/. Today's Subscriber passes a function."""
    if callable(runner):
        return _process.stop_on_signals(runner)
    return stopping.stop_on_signals(runner, within_s)
