"""Replace the kit's queues with empty ones, and find out beforehand what that would delete.

The exchange is never deleted, because other people's queues would lose their bindings with it.
"""

from collections import Counter
from dataclasses import dataclass, field, replace
from typing import Any

from pika.exceptions import ChannelClosedByBroker

from common import exchange
from common.connection import connect
from ecomarket import CONSUMERS
from terminal.class_vhost import refuse_in_class
from terminal.config import Settings
from terminal.views import status
from terminal.views.management import Management
from tools.trace.entries import Snapshot

RETRY_DELAYS_S = (1, 2, 4)  # of the lessons
QUEUE_TYPES = ("quorum", "classic")


@dataclass
class Losses:
    """What is affected if the kit's queues are deleted. It is false if nothing is."""

    messages: Counter[str] = field(default_factory=Counter)  # by queue
    consumed: list[str] = field(default_factory=list)  # by a program that the board did not start
    foreign: list[str] = field(default_factory=list)  # not declared as the kit declares them

    def __bool__(self) -> bool:
        return self.exceed(Counter())

    def exceed(self, own_messages: Counter[str]) -> bool:
        """Return whether anything is affected besides these messages."""
        return bool(self.messages - own_messages or self.consumed or self.foreign)

    def describe(self) -> str:
        counts = ", ".join(f"{count} en {name}" for name, count in self.messages.items())
        text = f"Mensajes que se borran: {counts or 'ninguno'}."
        if self.foreign:
            text += f" Se borran también colas que el kit no creó: {', '.join(self.foreign)}."
        if self.consumed:
            text += f" Hay otros programas que leen de {', '.join(self.consumed)}."
        return text


def has_kit_name(queue: str) -> bool:
    is_retry = exchange.retry_delay_s(queue) is not None
    name = queue.partition(".")[0] if is_retry else queue
    return name in (*CONSUMERS.values(), exchange.DEAD_LETTER_QUEUE)


def losses(settings: Settings, snapshot: Snapshot) -> Losses:
    """Return what recreate() would affect now. Raises KitError."""
    found = Losses()
    tracked_unacked = {queue.name: queue.unacked for queue in snapshot.queues}
    own_consumers = Counter(
        program.queue for program in snapshot.programs if program.ours and not program.gone
    )
    with connect(settings) as connection:
        for state in _existing(connection, settings):
            name = state.queue.name
            count = (state.ready or 0) + tracked_unacked.get(name, 0)
            if (state.consumers or 0) > own_consumers[name]:
                found.consumed.append(name)
            if name in found.consumed or not state.consumers:
                # The management API's count is some seconds old, but includes unseen programs.
                count = max(count, state.messages)
            if count:
                found.messages[name] = count
            if not _is_declared_by_kit(connection, settings, name):
                found.foreign.append(name)
    return found


def recreate(old: Settings, new: Settings) -> None:
    """Delete the queues of the old settings, and declare those of the new. Raises KitError."""
    refuse_in_class(new)
    with connect(new) as connection:
        channel = connection.channel()
        for state in _existing(connection, old):
            channel.queue_delete(queue=state.queue.name)
        exchange.declare(channel, new)


def _existing(connection: Any, settings: Settings) -> list[status.Found]:
    """Return the queues with the kit's names, including the retry queues of the lessons."""
    delays = tuple(dict.fromkeys((*settings.retry_delays, *RETRY_DELAYS_S)))
    settings = replace(settings, retry_delays=delays)
    states = status.look(connection, settings, Management(settings), surely=True)
    return [state for state in states if state.ready is not None]


def _is_declared_by_kit(connection: Any, settings: Settings, name: str) -> bool:
    """Return whether an existing queue has the kit's arguments. If not, the broker refuses them."""
    delay_s = exchange.retry_delay_s(name)
    for queue_type in QUEUE_TYPES:
        variant = replace(settings, queue_type=queue_type, retry_delays=(delay_s or 1,))
        [queue] = [each for each in exchange.topology(variant) if each.name == name]
        channel = connection.channel()
        try:
            exchange.declare_queue(channel, queue)
        except ChannelClosedByBroker:
            continue
        channel.close()
        return True
    return False
