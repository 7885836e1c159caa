"""Two functions that the setup_queues.py of version 6.0 had or called."""

from argparse import Namespace
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from common import exchange
from common.settings import Settings
from queue_admin.deletion import delete_topology
from terminal.ownership import Declaration, Probe


def reset(settings: Settings, management: object, options: Namespace) -> int:
    """Delete the kit's queues, and return the exit code."""
    return delete_topology(Namespace(**vars(options) | {"settings": settings}))


def check_declarations(channel: Any, settings: Settings, declare: Callable[[Any], object]) -> None:
    """Raise QueuesDiffer if the broker would refuse a queue of declare(channel)."""
    rehearsal = _Rehearsal()
    with suppress(Exception):  # it may need the broker's answers; its real run reports any error
        declare(rehearsal)
    with Probe(channel.connection) as probe:
        probe.refuse_differences(settings, rehearsal.declarations)


class _Rehearsal:
    """Stands in for a channel, and notes the queues. A class may have edited what a script
    declares, so the kit's own topology would not do."""

    def __init__(self) -> None:
        self.declarations: list[Declaration] = []

    def queue_declare(
        self,
        queue: str,
        passive: bool = False,
        durable: bool = False,
        exclusive: bool = False,
        auto_delete: bool = False,
        arguments: exchange.Arguments | None = None,
    ) -> None:
        if queue and not (passive or exclusive):
            self.declarations.append(Declaration(queue, durable, auto_delete, arguments or {}))

    def exchange_declare(self, *_: object, **__: object) -> None:
        pass

    queue_bind = exchange_declare
