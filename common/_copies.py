"""The copies of failed events, on their way to a retry queue or to the dead letter queue."""

import logging
import time

from .delivery import Delivery
from .publishing import ACK, NACK, TIMEOUT, ConfirmedChannel, Message

SLOW_CONFIRM_S = 2  # a copy without a confirm for so long is logged
log = logging.getLogger(__name__)


class Copies:
    """Publishes each copy until it is confirmed. Only then may its original be acked."""

    def __init__(self, channel: ConfirmedChannel) -> None:
        self.channel = channel
        self.originals: dict[Message, Delivery] = {}  # by its copy, which has no confirm yet
        self._refusing: set[str] = set()  # queues that take no copy

    def publish(self, delivery: Delivery) -> None:
        if delivery.copy and delivery.channel.is_open:  # else the original comes again
            to, properties = delivery.copy
            # Exchange "": straight to the queue of that name.
            copy = self.channel.basic_publish("", to, delivery.body, properties, mandatory=True)
            self.originals[copy] = delivery
            delivery.waits_since = time.monotonic()

    def take_confirmed(self, timeout_s: float) -> list[Delivery]:
        """Return the originals whose copies are confirmed, in the order of their tags."""
        confirmed = []
        for copy, answer in self.channel.answers(0, timeout_s, in_order=False):
            if answer == TIMEOUT or copy not in self.originals:
                continue  # given up: the original comes again
            if answer == ACK:
                confirmed.append(self.originals.pop(copy))
            else:
                self.channel.publish_again(copy)
        self._log_refusals()
        return sorted(confirmed, key=lambda delivery: delivery.tag)

    def overdue_in_s(self) -> float:
        """How much longer the confirms are worth waiting for."""
        if self._refusing or not self.originals:
            return 0
        oldest = next(iter(self.originals.values()))
        return oldest.waits_since + SLOW_CONFIRM_S - time.monotonic()

    def forget(self) -> None:
        """Give all up. Their originals have no ack, so the broker delivers them again."""
        self.originals.clear()
        self.channel.give_all_up()

    def _log_refusals(self) -> None:
        """Name each queue that nacks a copy or does not answer, once until all are confirmed."""
        if not self.originals:
            self._refusing.clear()
        slow_before = time.monotonic() - SLOW_CONFIRM_S
        for copy, delivery in self.originals.items():
            silent = not (copy.answer or self.channel.blocked or delivery.waits_since > slow_before)
            if (copy.failed == NACK or silent) and copy.routing_key not in self._refusing:
                self._refusing.add(copy.routing_key)
                problem = "%s takes no messages now: what failed waits without an ack"
                log.warning(problem, copy.routing_key, extra={"code": "refused"})
