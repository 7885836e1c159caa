"""Declare and find the kit's queues, read which messages they hold, and replace them.

The exchange is never deleted, because other people's queues would lose their bindings with it.
"""

from collections import Counter
from collections.abc import Iterable
from dataclasses import replace
from typing import Any

from pika.exceptions import ChannelClosedByBroker

from common import exchange
from common.connection import connect
from ecomarket import CONSUMERS
from terminal.class_vhost import refuse_in_class
from terminal.config import Settings
from terminal.views import status
from terminal.views.management import Management
from tools.board.validation import MAX_EVENTS
from tools.system.wait import wait_until
from tools.trace.messages import subject_of
from tools.wire.channels import PartialMessage
from tools.wire.relay_process import MAX_BODY_BYTES

RETRY_DELAYS_S = (1, 2, 4)  # of the lessons
QUEUE_TYPES = ("quorum", "classic")
UNKNOWN = ""  # stands for the id of a message that has only been counted
MAX_READ = MAX_EVENTS  # messages of one queue; those of a longer queue are only counted
MAX_PREFETCH = 65_535  # the field has 16 bits
QUIET_S = 1  # after this long without a delivery, another consumer has taken the rest


def main_queue(queue: str) -> str:
    """Return the queue to which a retry queue returns its messages, or else the queue itself."""
    return queue if exchange.retry_delay_s(queue) is None else queue.partition(".")[0]


def has_kit_name(queue: str) -> bool:
    return main_queue(queue) in (*CONSUMERS.values(), exchange.DEAD_LETTER_QUEUE)


def has_any(settings: Settings) -> bool:
    """Return whether one of the consumers' queues exists. Raises KitError."""
    with connect(settings) as connection:
        return any(status.depth(connection, queue) for queue in CONSUMERS.values())


def declare(settings: Settings) -> None:
    """Declare the exchange and all the queues of the settings. Raises KitError."""
    with connect(settings) as connection:
        exchange.declare(connection.channel(), settings)


def existing(connection: Any, settings: Settings) -> list[status.Found]:
    """Return the queues with the kit's names, including the retry queues of the lessons."""
    delays = tuple(dict.fromkeys((*settings.retry_delays, *RETRY_DELAYS_S)))
    settings = replace(settings, retry_delays=delays)
    states = status.look(connection, settings, Management(settings), surely=True)
    return [state for state in states if state.ready is not None]


def is_declared_by_kit(connection: Any, settings: Settings, name: str) -> bool:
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


def read_ids(channel: Any, names: Iterable[str]) -> dict[str, Counter[str]]:
    """Take the ready messages of these queues without an ack, and return their ids by queue.

    The messages return, marked as redelivered, when the channel closes."""
    ids: dict[str, list[str]] = {name: [] for name in names}
    for _ in range(2):  # the second pass finds what has arrived or left a retry queue meanwhile
        unread = {name: _take_ready(channel, name, found) for name, found in ids.items()}
    return {name: Counter(ids[name]) + Counter({UNKNOWN: unread[name]}) for name in ids}


def _take_ready(channel: Any, queue: str, ids: list[str]) -> int:
    """Append the id of each ready message to `ids`. Return the number of those left unread."""
    method, properties, body = channel.basic_get(queue)
    if method is None:
        return 0
    ids.append(_id_of(method, properties, body))
    if method.message_count > MAX_READ:
        return int(method.message_count)
    expected = len(ids) + method.message_count
    for taken in range(0, method.message_count, MAX_PREFETCH):
        channel.basic_qos(prefetch_count=min(MAX_PREFETCH, method.message_count - taken))
        channel.basic_consume(queue, lambda _, *message: ids.append(_id_of(*message)))
    received = 0
    while received < len(ids) < expected:
        received = len(ids)
        wait_until(lambda: len(ids) >= expected, QUIET_S)
    return 0


def _id_of(method: Any, properties: Any, body: bytes) -> str:
    """Return the id under which the trace knows a message."""
    captured = PartialMessage(method, properties=properties, body=body[:MAX_BODY_BYTES])
    return subject_of(captured.to_message()).id


def recreate(names: Iterable[str], settings: Settings) -> None:
    """Delete these queues, and declare those of the settings. Raises KitError."""
    refuse_in_class(settings)
    with connect(settings) as connection:
        channel = connection.channel()
        for name in names:
            channel.queue_delete(queue=name)
        exchange.declare(channel, settings)
