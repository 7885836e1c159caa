"""The copies of failed events, on their way to a retry queue or to the dead letter queue.

If that queue is full and rejects publishes, the broker answers the copy with a nack. The copy is
published again after a pause, until it is confirmed, the subscriber stops, or its channel is lost.
Meanwhile the original has no ack, so the broker keeps it and it counts against the prefetch count.
Other events are delivered and handled until that count is reached.
"""

import logging
import time

from ..history import fit_into_frame
from ..plumbing.pika_patches import frame_bytes
from ..publishing.channel import ConfirmedChannel
from ..publishing.message import ACK, NACK, RETURN, TIMEOUT, Message
from .delivery import Delivery

SLOW_CONFIRM_S = 2  # a copy that has no confirm after this time is overdue, and that is logged
log = logging.getLogger(__name__)


class Copies:
    """Publishes each copy until it is confirmed. Only then may its original be acked."""

    def __init__(self, channel: ConfirmedChannel) -> None:
        self.channel = channel
        self.originals: dict[Message, Delivery] = {}  # unconfirmed copy -> the failed delivery
        self._refusing_queues: set[str] = set()
        self._returned: set[Message] = set()  # The queues have been declared again for these.

    def publish(self, delivery: Delivery) -> None:
        """Publish the copy of a failed delivery, without waiting for its confirm."""
        if not delivery.copy or not delivery.channel.is_open:
            return  # with its channel lost, the broker delivers the original again
        queue, properties = delivery.copy
        fit_into_frame(properties, frame_bytes(delivery.channel))
        # The default exchange "" routes to the queue of that name. If the queue is missing, the
        # broker returns a mandatory message; it would confirm and drop any other.
        copy = self.channel.basic_publish("", queue, delivery.body, properties, mandatory=True)
        self.originals[copy] = delivery
        delivery.waits_since = time.monotonic()

    def take_confirmed(self, timeout_s: float) -> list[Delivery]:
        """Return the originals whose copies are confirmed, in the order of their tags.

        It waits up to timeout_s for the confirms, and publishes again the copies that were refused.
        """
        confirmed = []
        for copy, answer in self.channel.answers(0, timeout_s, in_order=False):
            if answer == TIMEOUT or copy not in self.originals:
                continue  # the copy was given up, so its original stays unacked and returns
            if answer == ACK:
                confirmed.append(self.originals.pop(copy))
            else:  # NACK or RETURN: the queue is full, or missing
                if answer == RETURN:
                    self._record_returned_message(copy)
                self.channel.publish_again(copy)
        self._returned &= self.originals.keys()
        self._log_refusing_queues()
        return sorted(confirmed, key=lambda delivery: delivery.tag)

    def overdue_in_s(self) -> float:
        """Return how much longer it is worth waiting for the confirms."""
        if self._refusing_queues or not self.originals:
            return 0
        oldest = next(iter(self.originals.values()))
        return oldest.waits_since + SLOW_CONFIRM_S - time.monotonic()

    def forget(self) -> None:
        """Give up all copies. Their originals have no ack, so the broker delivers them again."""
        self.originals.clear()
        self.channel.give_all_up()

    def _record_returned_message(self, copy: Message) -> None:
        """Record that the broker has returned a copy.

        A second return means that its queue is still missing after declare(). That is logged
        with the handler's error, which would otherwise stay hidden.
        """
        queue = copy.routing_key
        if copy in self._returned and queue not in self._refusing_queues:
            self._refusing_queues.add(queue)
            error = self.originals[copy].error
            problem = "%s is still missing: does declare() call declare_retries()? Waiting: %r"
            log.warning(problem, queue, error, exc_info=error, extra={"code": "not_declared"})
        self._returned.add(copy)

    def _log_refusing_queues(self) -> None:
        """Log each queue that nacks a copy or is overdue, once until all copies are confirmed."""
        if not self.originals:
            self._refusing_queues.clear()
        overdue_since = time.monotonic() - SLOW_CONFIRM_S
        for copy, delivery in self.originals.items():
            queue = copy.routing_key
            silent_since = max(delivery.waits_since, self.channel.transferred_at)
            is_overdue = not copy.answer and silent_since <= overdue_since
            # During an alarm no queue is to blame, and the alarm is logged already.
            is_refused = copy.failed == NACK or (is_overdue and not self.channel.blocked)
            if is_refused and queue not in self._refusing_queues:
                self._refusing_queues.add(queue)
                log.warning(
                    "%s takes no messages now: what failed waits without an ack",
                    queue,
                    extra={"code": "refused"},
                )
