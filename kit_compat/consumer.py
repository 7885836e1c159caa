"""Consumer and main(), as consumers were written before their loop stood in the script."""

import sqlite3
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from terminal import cli, console
from common.exchange import EXCHANGE
from common.retry import PermanentError
from ecomarket import CONSUMERS
from ecomarket.events import Event
from kit_compat import consuming
from kit_compat.events import of_first_version
from terminal.config import Settings


class State(NamedTuple):
    """What a handler gets beside the event."""

    db: sqlite3.Connection
    folder: Path  # STATE_DIR


@dataclass(frozen=True)
class Consumer:
    """handle(event, state) does the work and returns the line to print. schema: SQL of its tables.
    elsewhere: the work waits for a service, so it is done with nothing locked."""

    name: str
    handle: Callable[[Event, State], str]
    report: Callable[[State], dict]
    draw: Callable[[dict], list[str]]
    schema: str = ""
    summary: Callable[[State], str] | None = None
    elsewhere: bool = False


def main(
    consumer: Consumer | Callable[[Settings], Consumer],
    description: str,
    argv: list[str] | None = None,
) -> int:
    """The consumer's command line, and the loop of today's scripts."""
    options = cli.consumer_options(description, argv)
    work = consumer if isinstance(consumer, Consumer) else consumer(options.settings)
    queue = CONSUMERS.get(work.name, f"{work.name}_queue")

    def state(db: sqlite3.Connection) -> State:
        return State(db, options.settings.state_dir)

    def summary(db: sqlite3.Connection) -> str:
        return work.summary(state(db)) if work.summary else ""

    with consuming.Consumer(
        work.name, options, work.schema, summary=summary if work.summary else None
    ) as verbs:
        if options.report:
            console.print_report(
                state(verbs.ledger.db), work.report, lambda there: work.draw(work.report(there))
            )
            return cli.EXIT_OK
        verbs.exchange_declare(EXCHANGE, exchange_type="fanout")
        verbs.queue_declare(queue)
        verbs.queue_bind(queue, exchange=EXCHANGE)
        for delivery in verbs.basic_consume(queue, prefetch_count=options.prefetch):
            try:
                line = _once(verbs, delivery, work, state)
            except PermanentError as error:
                verbs.dead_letter(delivery, error)
            except Exception as error:
                verbs.retry(delivery, error)
            else:
                verbs.basic_ack(delivery, line)
    return cli.EXIT_OK


def _once(verbs: consuming.Consumer, delivery, work: Consumer, state: Callable) -> str | None:
    def handle(event: Event, db: sqlite3.Connection) -> str:
        return work.handle(of_first_version(event), state(db))

    if not work.elsewhere:
        return verbs.once(delivery, handle)
    lines = []
    return verbs.once(
        delivery,
        lambda event, db: lines.pop(),
        before=lambda event: lines.append(handle(event, verbs.ledger.db)),
    )
