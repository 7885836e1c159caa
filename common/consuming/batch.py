"""Finish the deliveries that the program has settled: commit, then ack, then copy."""

import logging
import sys
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import NoReturn

from ..connection import Broker
from ..errors import FatalError, MessageRefused, require_result
from ..plumbing.refusals import LOST
from .copies import Copies
from .delivery import Delivery, Ledger

log = logging.getLogger(__name__)


def log_delivery_step(step: str, delivery: Delivery) -> None:
    if log.isEnabledFor(logging.DEBUG):
        log.debug("%s: %s", step, delivery, extra={"code": "step"})


class AckBatch:
    """Commits and acks the settled deliveries. A Subscriber sends every ack from here.

    A delivery that is done is acked after the commit of the ledger. One that has failed
    is copied, to a retry queue or to the dead letter queue. It is acked after the
    broker has confirmed that copy, which may be several batches later.

    Args:
        broker: The consumer's connection, on which the acks are sent.
        copies: Publishes the copies of the failed events.
        on_acked: Is called with the deliveries whose acks were sent, or lost with their
            channel.
    """

    def __init__(
        self, broker: Broker, copies: Copies, on_acked: Callable[[list[Delivery]], None]
    ) -> None:
        self.deliveries: list[Delivery] = []  # those that wait for the next commit
        # After a fatal error the ledger may hold half of an event, so nothing more is committed.
        self.fatal_error: Exception | None = None
        self.aborted: list[Delivery] = []  # the batch that such an error kept from being finished
        self._broker = broker
        self._copies = copies
        self._on_acked = on_acked

    def add(self, delivery: Delivery) -> None:
        log_delivery_step("ended", delivery)
        self.deliveries.append(delivery)

    def abort(self, error: Exception) -> NoReturn:
        """Raise this error, and refuse to finish any batch from now on."""
        self.fatal_error = self.fatal_error or error
        raise error

    def finish(self, ledger: Ledger | None) -> None:
        """Finish the batch, and ack the failed events whose copies have been confirmed meanwhile.

        Any error here is fatal: if the program went on, a later ack would cover this batch too.
        """
        if self.fatal_error:
            raise self.fatal_error
        deliveries = self.deliveries
        try:
            if deliveries:
                self._commit_ack_and_copy(ledger)
            self.ack_copied()
        except (FatalError, MessageRefused) as error:
            self.aborted = deliveries
            self.abort(error)
        except BaseException as error:
            self.fatal_error = FatalError(f"a batch could not be finished: {error!r}", "batch")
            if isinstance(error, Exception):
                raise self.fatal_error from error
            raise  # Ctrl-C or sys.exit()

    def _commit_ack_and_copy(self, ledger: Ledger | None) -> None:
        deliveries = self.deliveries
        self.deliveries = []
        done = [delivery for delivery in deliveries if not delivery.copy]
        failed = [delivery for delivery in deliveries if delivery.copy]

        if ledger is not None:
            require_result(ledger.commit())
        log_delivery_step("committed", deliveries[-1])
        self._ack(done, keep_unacked=[*self._copies.originals.values(), *failed])
        for delivery in failed:
            self._copies.publish(delivery)

    def ack_copied(self, timeout_s: float = 0) -> None:
        """Ack the failed deliveries whose copies the broker has confirmed.

        It waits up to timeout_s for the confirms.
        """
        try:
            confirmed = self._copies.take_confirmed(timeout_s)
        except (FatalError, MessageRefused) as error:
            self.abort(error)  # otherwise the event that is being handled would get the blame
        for delivery in confirmed:
            log_delivery_step("confirmed", delivery)
        self._ack(confirmed, keep_unacked=self._copies.originals.values())

    def _ack(self, deliveries: list[Delivery], keep_unacked: Iterable[Delivery]) -> None:
        """Ack these deliveries, which are in the order of their tags.

        One ack with multiple=True covers its tag and all lower ones. That saves many frames, but it
        is safe only below the lowest tag that must stay unacked. Higher tags are acked one by one.
        """
        if not deliveries:
            return
        channel = self._broker.channel
        # On this channel, the tag of an earlier channel would mean another message.
        tags = [delivery.tag for delivery in deliveries if delivery.channel is channel]
        lowest_unacked = min((delivery.tag for delivery in keep_unacked), default=sys.maxsize)
        lower_tags = [tag for tag in tags if tag < lowest_unacked]
        higher_tags = tags[len(lower_tags) :]
        # If the channel is lost, the broker delivers them again and the ledger skips what is done.
        if channel.is_open:
            with suppress(*LOST):
                if lower_tags:
                    channel.basic_ack(lower_tags[-1], multiple=True)
                for tag in higher_tags:
                    channel.basic_ack(tag)
        log_delivery_step("acked" if channel.is_open else "lost", deliveries[-1])
        self._on_acked(deliveries)
