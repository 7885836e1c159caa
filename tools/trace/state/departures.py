"""Say where a copy goes when it leaves its queue without an ack, and why it has left."""

from dataclasses import dataclass

from tools.trace.log import risks, sentences
from tools.trace.log.entries import GONE, LOST, REJECTED, UNKNOWN
from tools.trace.log.sentences import DeadLetterTargets
from tools.trace.state.copies import MessageCopy
from tools.trace.vhost.broker_queue import BrokerQueue
from tools.trace.vhost.topology import Topology, UnknownRoute

TTL_MARGIN_S = 0.2  # The broker starts a message's TTL slightly before the tracker does.


@dataclass(frozen=True)
class QueueDeparture:
    """Why a message leaves its queue without an ack, and where it goes."""

    why: str
    targets: DeadLetterTargets = ()  # The queues that it is dead-lettered to.
    state: str = GONE  # Its final state, if the broker drops it.
    reason: str = ""  # Step.reason
    loss: risks.ReliabilityRule | None = None  # The weakness because of which the broker drops it.


def build_unknown_departure(why: str) -> QueueDeparture:
    """Return the departure of a copy whose whereabouts are not known."""
    return QueueDeparture(why, targets=None, reason=UNKNOWN)


def dead_letter_targets(
    topology: Topology, copy: MessageCopy, rejected: bool = False
) -> DeadLetterTargets:
    """Return the queues that get the copy if its queue dead-letters it."""
    try:
        paths = topology.dead_letter_paths(
            copy.queue, copy.routing_key, copy.headers, rejected=rejected
        )
    except UnknownRoute:
        return None
    return tuple(paths)


def build_rejection_departure(
    topology: Topology, copy: MessageCopy, is_topology_certain: bool
) -> QueueDeparture:
    """Return the departure of a copy that its consumer has rejected without requeue."""
    consumer = copy.consumer_name
    targets = dead_letter_targets(topology, copy, rejected=True)
    if targets:
        return QueueDeparture(
            sentences.describe_rejection(consumer, targets), targets, reason=REJECTED
        )
    if targets is None or not is_topology_certain:
        return build_unknown_departure(sentences.describe_rejection(consumer, None))
    exchange = topology.dead_letter_exchange(copy.queue)
    if exchange is None:
        why = sentences.describe_rejection_without_dlx(consumer, copy.queue)
        return QueueDeparture(why, reason=REJECTED, loss=risks.NO_DEAD_LETTERS)
    why = sentences.describe_unroutable_rejection(
        consumer, exchange, topology.has_exchange(exchange)
    )
    return QueueDeparture(why, state=LOST, reason=REJECTED, loss=risks.UNROUTABLE_DEAD_LETTERS)


def build_expiry(topology: Topology, copy: MessageCopy, at: float) -> QueueDeparture | None:
    """Return the departure of a copy whose TTL, or that of its queue, has run out."""
    queue = copy.queue
    ttl_s = topology.message_ttl_s(queue)
    waited_s = at + TTL_MARGIN_S - copy.since
    if not any(0 < limit_s < waited_s for limit_s in (ttl_s, copy.expires_s)):
        return None
    targets = dead_letter_targets(topology, copy)
    if not 0 < ttl_s < waited_s:
        why = sentences.describe_message_ttl_expired(queue, copy.expires_s, targets)
    elif targets and topology.is_retry_queue(queue):
        why = sentences.describe_retry_delay_elapsed(ttl_s, targets, copy.attempt)
    else:
        why = sentences.describe_queue_ttl_expired(queue, ttl_s, targets)
    return QueueDeparture(why, targets)


def build_temporary_queue_loss(queue: BrokerQueue) -> QueueDeparture:
    why = sentences.describe_temporary_queue_loss(queue.name, queue.exclusive)
    loss = risks.EXCLUSIVE if queue.exclusive else risks.AUTO_DELETE
    return QueueDeparture(why, state=LOST, loss=loss)


def build_overflow_departure(
    topology: Topology, copy: MessageCopy, publisher: str = ""
) -> QueueDeparture:
    """Return the departure of a copy that a full queue has refused.

    Pass `publisher` only if it received a nack."""
    why = sentences.describe_full_queue_rejection(copy.queue, copy.exceeded_limit, publisher)
    queue = topology.queues.get(copy.queue)
    if queue and queue.arguments.get("x-overflow") == "reject-publish-dlx":
        return QueueDeparture(why, dead_letter_targets(topology, copy), LOST)
    return QueueDeparture(why, state=LOST)
