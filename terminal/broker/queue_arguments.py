"""What the kit's scripts ask for when they declare, as long as nobody has edited them."""

from dataclasses import replace

from common import exchange
from common.settings import Settings
from terminal.config import EXCHANGE_TYPE

QUEUE_TYPES = ("quorum", "classic")
_EXPECTED_DECLARE_FIELDS = {
    "type": EXCHANGE_TYPE,
    "durable": "true",
    "auto_delete": "false",
    "internal": "false",
}


def expected_queue_arguments(settings: Settings, queue: str) -> list[exchange.Arguments]:
    """Return the arguments that the kit gives a queue of this name, for each QUEUE_TYPE."""
    variants = [replace(settings, queue_type=queue_type) for queue_type in QUEUE_TYPES]
    if queue == settings.dead_letter_queue:
        return [exchange.dead_letter_arguments(variant) for variant in variants]
    if delay_s := exchange.retry_delay_s(queue):
        return [exchange.retry_arguments(each, main_queue(queue), delay_s) for each in variants]
    return [exchange.work_arguments(variant) for variant in variants]


def main_queue(queue: str) -> str:
    """Return the queue to which a retry queue returns its messages, or else the queue itself."""
    return queue if exchange.retry_delay_s(queue) is None else queue.rpartition(".retry.")[0]


def is_expected_argument_value(name: str, argument: str, quoted: str) -> bool:
    """Return whether the kit gives this value, as the broker quotes it, to a queue or exchange."""
    return any(
        str((_EXPECTED_DECLARE_FIELDS | arguments).get(argument, "none")) == quoted.strip("'")
        for arguments in expected_queue_arguments(Settings(), name)
    )
