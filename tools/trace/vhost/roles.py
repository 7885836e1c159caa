"""Tell what each queue is for: whether it is the kit's, a retry queue or a dead letter queue.

Anybody may use any name, so a queue is the kit's only if its arguments are the kit's too.
A student's classic queue may have the same ones, so it counts only if the kit runs with that type.
"""

import re
from collections.abc import Collection, Mapping
from typing import Any

from common import exchange
from common.exchange import DEAD_LETTER_DELIVERY_LIMIT, DEAD_LETTER_QUEUE, retry_delay_s
from common.settings import Settings
from ecomarket import CONSUMERS
from tools.trace.vhost.broker_queue import BrokerQueue

QUORUM_SETTINGS = Settings(queue_type="quorum")
CLASSIC_SETTINGS = Settings(queue_type="classic")
# Names decide only where arguments and bindings cannot tell a work queue from a dead letter queue.
RETRY_SUFFIXES = ".retry", ".delay"
DEAD_LETTER_NAME = re.compile(r"dead|dlq|muert|fail|fall|error|parking|expir|caduc", re.IGNORECASE)


class QueueRoles:
    """The names of the queues in each role.

    `targets` maps each queue to those that its dead letters may reach. `subscribed` are the queues
    that are bound to an exchange for new messages, and not only to one for dead letters."""

    def __init__(
        self,
        queues: Mapping[str, BrokerQueue],
        targets: Mapping[str, Collection[str]],
        subscribed: Collection[str],
        queue_type: str,
    ) -> None:
        self._queues = queues
        self._targets = targets
        self._subscribed = {name for name in subscribed if not DEAD_LETTER_NAME.search(name)}
        self.dead_letter_queues = find_dead_letter_queues(queues)
        self.kit_queues = find_kit_queues(queues, queue_type)
        # By retry queue, the queue to which its messages return.
        self.work_queues = {
            name: work_queue for name in queues if (work_queue := self._find_work_queue(name))
        }
        self.dead_letter_receivers = self.dead_letter_queues | {
            target
            for queue in queues.keys() - self.work_queues.keys()
            for target in targets[queue]
            if target not in (queue, *self.work_queues, *self._subscribed)
            and not _has_retry_queue_name(queue, target)  # Its messages may have their own TTL.
        }

    def _find_work_queue(self, name: str) -> str:
        """Return the work queue of a retry queue, or "".

        If there are several, prefer one whose name is a prefix of the retry queue's name.
        """
        if not self._queues[name].ttl_s:
            return ""
        targets = sorted(
            each for each in self._targets[name] if self._is_work_queue_for(name, each)
        )
        namesakes = [target for target in targets if name.startswith(target)]
        return max(namesakes, key=len) if namesakes else next(iter(targets), "")

    def _is_work_queue_for(self, name: str, target: str) -> bool:
        """Return whether what expires in the queue `name` goes to `target` for another attempt."""
        if target == name or target in self.dead_letter_queues or name in self.dead_letter_queues:
            return False
        if _has_retry_queue_name(name, target):
            return True
        if _has_retry_queue_name(target, name):
            return False
        definition = self._queues.get(target)
        if definition and definition.ttl_s and name in self._targets[target]:
            return self._queues[name].ttl_s < definition.ttl_s  # They dead-letter to each other.
        if target in self._subscribed or (
            definition and definition.dead_letter_exchange is not None
        ):
            return True
        gets_rejected_messages = any(
            target in self._targets[other.name]
            for other in self._queues.values()
            if not other.ttl_s
        )
        is_named_after_target = name.startswith(target)
        return is_named_after_target or not (
            gets_rejected_messages or DEAD_LETTER_NAME.search(target)
        )


def _has_retry_queue_name(name: str, work_queue: str) -> bool:
    return any(name.startswith(work_queue + suffix) for suffix in RETRY_SUFFIXES)


def find_kit_queues(queues: Mapping[str, BrokerQueue], queue_type: str) -> set[str]:
    """Return the queues that have one of the kit's names, and the kit's arguments for that name."""
    queues = {
        name: queue
        for name, queue in queues.items()
        if queue.declared_arguments.get("x-queue-type") in ("quorum", queue_type)
    }
    names = {
        name
        for name, queue in queues.items()
        if (name in CONSUMERS.values() and _declared_dead_letter_queue(queue) == DEAD_LETTER_QUEUE)
        or _declared_retry_target(queue) in CONSUMERS.values()
    }
    if dead_letters := queues.get(DEAD_LETTER_QUEUE):
        # A classic one has no argument of its own, so only its senders show whose it is.
        has_kit_sender = any(
            _is_permanent_with_arguments(queues[name], exchange.work_arguments(CLASSIC_SETTINGS))
            for name in names
        )
        if _is_permanent_with_arguments(
            dead_letters, exchange.dead_letter_arguments(QUORUM_SETTINGS)
        ) or (
            _is_permanent_with_arguments(
                dead_letters, exchange.dead_letter_arguments(CLASSIC_SETTINGS)
            )
            and has_kit_sender
        ):
            names.add(DEAD_LETTER_QUEUE)
    return names


def find_dead_letter_queues(queues: Mapping[str, BrokerQueue]) -> set[str]:
    """Return the dead letter queues of the kit and of other services that are built on common/.

    A quorum queue is recognised by its delivery limit. A classic one is recognised by a work queue
    of common/ that dead-letters into it."""
    work_queues = {
        *CONSUMERS.values(),
        *map(_declared_retry_target, queues.values()),
    } & queues.keys()
    targets = {_declared_dead_letter_queue(queues[name]) for name in work_queues}
    return {
        name
        for name, queue in queues.items()
        if queue.declared_arguments.get("x-delivery-limit") == DEAD_LETTER_DELIVERY_LIMIT
        or (
            name in targets
            and _is_permanent_with_arguments(
                queue, exchange.dead_letter_arguments(CLASSIC_SETTINGS)
            )
        )
    }


def _declared_dead_letter_queue(queue: BrokerQueue) -> str:
    """For a work queue as common/ declares it, return its dead letter queue. Otherwise, ""."""
    target = queue.declared_arguments.get("x-dead-letter-routing-key")
    if not isinstance(target, str):
        return ""
    is_work_queue = any(
        _is_permanent_with_arguments(
            queue, exchange.work_arguments(each) | exchange.dead_lettering(target)
        )
        for each in (QUORUM_SETTINGS, CLASSIC_SETTINGS)
    )
    return target if is_work_queue else ""


def _declared_retry_target(queue: BrokerQueue) -> str:
    """For a retry queue as common/ declares it, return its work queue. Otherwise, ""."""
    delay_s = retry_delay_s(queue.name)
    if delay_s is None:
        return ""
    work_queue = queue.name.rpartition(".retry.")[0]
    is_retry_queue = queue.name == exchange.retry_queue(work_queue, delay_s) and any(
        _is_permanent_with_arguments(queue, exchange.retry_arguments(each, work_queue, delay_s))
        for each in (QUORUM_SETTINGS, CLASSIC_SETTINGS)
    )
    return work_queue if is_retry_queue else ""


def _is_permanent_with_arguments(queue: BrokerQueue, arguments: Mapping[str, Any]) -> bool:
    is_permanent = queue.durable and not queue.is_temporary
    return is_permanent and queue.declared_arguments == arguments
