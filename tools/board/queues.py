"""Declare the kit's queues, and read which messages they hold."""

from collections import Counter
from collections.abc import Collection, Iterable
from typing import Any

from common.connection import connect
from ecomarket import CONSUMERS
from terminal.config import ScriptSettings
from terminal.ownership import DeclareAllOrNone, Probe, declarations
from tools.board.validation import MAX_EVENTS
from tools.system.wait import wait_until
from tools.trace.log.messages import summarize_event
from tools.wire.channels import PartialMessage
from tools.wire.relay_process import MAX_BODY_BYTES

UNKNOWN_ID = ""  # stands for the id of a message that has only been counted
MAX_MESSAGES_TO_READ = MAX_EVENTS  # messages of one queue; those of a longer queue are only counted
MAX_PREFETCH = 65_535  # the field has 16 bits
DELIVERY_TIMEOUT_S = 1  # after this long without a delivery, another consumer has taken the rest


def has_any_consumer_queue(settings: ScriptSettings) -> bool:
    """Return whether a queue has the name of one of the consumers' queues. Raises KitError."""
    with connect(settings) as connection, Probe(connection) as probe:
        return any(map(probe.exists, CONSUMERS.values()))


def check_declarations_match(settings: ScriptSettings, needed: Collection[str]) -> None:
    """Raise QueuesDiffer if the broker would refuse these consumers' queues, or what they need."""
    with connect(settings) as connection, Probe(connection) as probe:
        probe.refuse_differences(settings, declarations(settings, *needed))


def declare(settings: ScriptSettings) -> None:
    """Declare the exchange and all the queues of the settings, or none. Raises KitError."""
    with connect(settings) as connection:
        DeclareAllOrNone(settings)(connection.channel())


def read_message_ids(channel: Any, names: Iterable[str]) -> dict[str, Counter[str]]:
    """Take the ready messages of these queues without an ack, and return their ids by queue.

    The messages return, marked as redelivered, when the channel closes."""
    ids: dict[str, list[str]] = {name: [] for name in names}
    for _ in range(2):  # the second pass finds what has arrived or left a retry queue meanwhile
        unread = {name: _consume_ready_messages(channel, name, read) for name, read in ids.items()}
    return {name: Counter(ids[name]) + Counter({UNKNOWN_ID: unread[name]}) for name in ids}


def _consume_ready_messages(channel: Any, queue: str, ids: list[str]) -> int:
    """Append the id of each ready message to `ids`. Return the number of those left unread."""
    method, properties, body = channel.basic_get(queue)
    if method is None:
        return 0
    ids.append(_extract_message_id(method, properties, body))
    if method.message_count > MAX_MESSAGES_TO_READ:
        return int(method.message_count)
    expected = len(ids) + method.message_count
    for taken in range(0, method.message_count, MAX_PREFETCH):
        channel.basic_qos(prefetch_count=min(MAX_PREFETCH, method.message_count - taken))
        channel.basic_consume(queue, lambda _, *message: ids.append(_extract_message_id(*message)))
    received = 0
    while received < len(ids) < expected:
        received = len(ids)
        wait_until(lambda: len(ids) >= expected, DELIVERY_TIMEOUT_S)
    return 0


def _extract_message_id(method: Any, properties: Any, body: bytes) -> str:
    """Return the id under which the trace knows a message."""
    captured = PartialMessage(method, properties=properties, body=body[:MAX_BODY_BYTES])
    return summarize_event(captured.to_message()).id
