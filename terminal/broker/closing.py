"""Keep a publisher's own close from losing what it has published without confirms.

A quorum queue of RabbitMQ 3.10 drops what it has not taken when the publisher's channel ends
(docs/facts.md, broker 25).
"""

import time
from collections.abc import Iterable
from functools import partial

from pika.exceptions import AMQPChannelError, ConnectionBlockedTimeout

from common.connection import CLOSE_TIMEOUT_S
from common.plumbing.channels import Channel, Connection, check
from common.plumbing.pika_patches import inner_channel
from common.plumbing.traffic import INACTIVITY_TIMEOUT_S
from common.plumbing.waiting import InterruptibleEvent
from terminal.broker.asking import SpareChannel

_BROKERS_WAIT_S = 0.2  # It is 0.25 s, but the clock of Windows is coarse.


def wait_and_close(channel: Channel, queues: Iterable[str]) -> None:
    """Close the channel once it has passed on its messages, and each queue has answered since.

    A queue is skipped if it is missing or forbidden, or stays busy for INACTIVITY_TIMEOUT_S.
    None is created. Raises one of LOST."""
    connection: Connection = channel.connection  # type: ignore[attr-defined]
    try:
        channel.basic_qos()  # It changes nothing, and its answer waits behind the messages.
    except AMQPChannelError:
        check(connection, channel)  # The broker has refused a message, not this request.
        raise
    except TimeoutError:
        if connection.blocked:
            raise ConnectionBlockedTimeout from None
        raise
    spare = SpareChannel(connection)
    gives_up_at = time.monotonic() + INACTIVITY_TIMEOUT_S
    for queue in queues:
        spare.ask(partial(_ask_until_answered, queue, gives_up_at))
    spare.ask(partial(_close, connection))
    _close(connection, channel)


def _ask_until_answered(queue: str, gives_up_at: float, channel: Channel) -> None:
    """For a busy queue, the broker waits and then reports zeros (docs/facts.md, broker 31)."""
    while (asked_at := time.monotonic()) < gives_up_at:
        counts = channel.queue_declare(queue, passive=True).method
        was_prompt = time.monotonic() - asked_at < _BROKERS_WAIT_S
        if counts.message_count or counts.consumer_count or was_prompt:
            return


def _close(connection: Connection, channel: Channel) -> None:
    """Close it on pika's thread. From any other, pika sleeps first (docs/facts.md, pika 19)."""
    inner = inner_channel(channel)
    closed = InterruptibleEvent()

    def close() -> None:
        inner.add_on_close_callback(lambda *_: closed.set())
        if inner.is_open:
            inner.close()

    connection.add_callback_threadsafe(close)
    closed.wait(CLOSE_TIMEOUT_S)
