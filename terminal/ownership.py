"""Tell the kit's queues from other programs' queues of the same name, without changing any.

The broker is the judge: it accepts the declaration of an existing queue only if the arguments are
equivalent. That needs no management API.
"""

import re
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Any

from pika.exceptions import ChannelClosedByBroker

from terminal import problems
from common import exchange
from common._waiting import in_background
from common.connection import OF_ARGUMENTS, Channel, Connection
from common.settings import Settings

QUEUE_TYPES = ("quorum", "classic")
RESOURCE_LOCKED = 405
FLAGS = ("durable", "auto_delete")  # The broker compares them as it compares arguments.
NAMES = ("x-dead-letter-exchange", "x-dead-letter-routing-key")  # Their values are always text.


@dataclass(frozen=True)
class Declaration:
    """The parameters of queue_declare() that the broker compares."""

    queue: str
    durable: bool = True
    auto_delete: bool = False
    arguments: exchange.Arguments = field(default_factory=dict)

    def with_value(self, name: str, quoted: str) -> "Declaration":
        """Return a copy with a value as the broker has quoted it, such as '5000' or none."""
        text = quoted.removeprefix("'").removesuffix("'")
        value: Any = text
        if name not in NAMES:
            is_number = re.fullmatch(r"-?\d+", text)
            value = int(text) if is_number else {"true": True, "false": False}.get(text, text)
        if name in FLAGS:
            return replace(self, **{name: value})
        others = {key: each for key, each in self.arguments.items() if key != name}
        return replace(self, arguments=others if quoted == "none" else others | {name: value})


class Probe:
    """Asks the broker about queues, and creates none. Its methods raise one of LOST."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._channel: Channel | None = None

    def __enter__(self) -> "Probe":
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        if self._channel and kind is None:  # after an error, it goes with its connection
            in_background(self._channel.close)  # pika may sleep first (docs/facts.md, pika 19)

    def _refusal(self, **declaration: Any) -> ChannelClosedByBroker | None:
        self._channel = self._channel or self._connection.channel()
        try:
            self._channel.queue_declare(**declaration)
        except ChannelClosedByBroker as refusal:
            self._channel = None
            return refusal
        return None

    def exists(self, queue: str) -> bool:
        """Return False also if this connection may not use the queue."""
        return not self._refusal(queue=queue, passive=True)

    def is_kits(self, settings: Settings, queue: str) -> bool:
        """Return whether the queue exists, and provably has the arguments that the kit gives it.

        The kit's classic dead letter queue has no argument but its type, so most brokers cannot
        tell it from a queue without arguments. Then it is not provably the kit's."""
        if not self.fits_kit(settings, queue):
            return False
        return queue != settings.dead_letter_queue or bool(self._refusal(queue=queue, durable=True))

    def fits_kit(self, settings: Settings, queue: str) -> bool:
        """Return whether the queue exists, and the kit can declare it with some QUEUE_TYPE."""
        return self.exists(queue) and any(
            not self._refusal(queue=queue, durable=True, arguments=arguments)
            for arguments in _arguments_of_kit(settings, queue)
        )

    def of_others(self, settings: Settings, queues: Collection[str]) -> list[str]:
        """Return those of these existing queues that the kit does not seem to have made.

        A dead letter queue without arguments counts as the kit's among its other classic queues."""
        foreign = [queue for queue in queues if self._differs_from_kit(settings, queue)]
        dead = settings.dead_letter_queue
        if dead in queues and self.fits_kit(settings, dead) and not self.is_kits(settings, dead):
            classic = declarations(replace(settings, queue_type="classic"))
            if len(queues) == 1 or foreign or any(map(self.differences, classic)):
                return [dead, *foreign]
        return foreign

    def _differs_from_kit(self, settings: Settings, queue: str) -> bool:
        return all(
            self.differences(Declaration(queue, arguments=arguments))
            for arguments in _arguments_of_kit(settings, queue)
        )

    def differences(self, wanted: Declaration) -> list[str]:
        """Return the broker's words for each difference between a queue and this declaration.

        The broker names only one at a time, so the declaration is corrected and repeated. The list
        is empty if the queue does not exist. Raises ChannelClosedByBroker if it is exclusive."""
        if refusal := self._refusal(queue=wanted.queue, passive=True):
            if refusal.reply_code == RESOURCE_LOCKED:
                raise refusal
            return []
        said: dict[str, str] = {}  # by argument
        while refusal := self._refusal(**vars(wanted)):
            if not OF_ARGUMENTS.search(refusal.reply_text):
                break
            difference = problems.parse_difference(refusal.reply_text)
            if not difference:  # the text is cut off, or it is not RabbitMQ's
                return [*said.values()] or [refusal.reply_text]
            if difference.argument in said:  # its value has a type that the text does not show
                break
            said[difference.argument] = refusal.reply_text
            wanted = wanted.with_value(difference.argument, difference.current)
        return [*said.values()]

    def refuse_differences(self, settings: Settings, wanted: Iterable[Declaration]) -> None:
        """Raise QueuesDiffer, with all that differs, if the broker would refuse a declaration."""
        differing = {each.queue: said for each in wanted if (said := self.differences(each))}
        if differing:
            fit = all(self.fits_kit(settings, queue) for queue in differing)
            are_kits = fit and any(self.is_kits(settings, queue) for queue in differing)
            raise problems.QueuesDiffer(differing, are_kits, settings.urls[0])


def _arguments_of_kit(settings: Settings, queue: str) -> list[exchange.Arguments]:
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


def declarations(settings: Settings, *queues: str) -> list[Declaration]:
    """Return exchange.topology() as declarations."""
    topology = exchange.topology(settings, *queues)
    return [Declaration(queue.name, arguments=queue.arguments) for queue in topology]


class AllOrNone:
    """A declare(channel) that first checks the queues that it is going to declare.

    Without the check, a script that meets another program's queue would stop halfway, and leave
    queues under names that this program may want next. Raises QueuesDiffer.

    `declare` is by default that of common/. Only the first call is checked."""

    def __init__(self, settings: Settings, declare: Callable[[Any], object] | None = None) -> None:
        self._settings = settings
        self._declare = declare or (lambda channel: exchange.declare(channel, settings))
        self._is_checked = False

    def __call__(self, channel: Any) -> object:
        if not self._is_checked:
            check_declarations(channel, self._settings, self._declare)
            self._is_checked = True
        return self._declare(channel)


def check_queues(channel: Any, settings: Settings) -> None:
    """Raise QueuesDiffer if a queue of exchange.declare() exists with other arguments."""
    check_declarations(channel, settings, lambda channel: exchange.declare(channel, settings))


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
