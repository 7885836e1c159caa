"""Say where a copy goes when it leaves its queue without an ack, and why it has left."""

from dataclasses import dataclass

from tools.trace import risks, sentences
from tools.trace.copies import Copy
from tools.trace.entries import GONE, LOST, REJECTED, UNKNOWN
from tools.trace.sentences import Targets
from tools.trace.topology import Topology, UnknownRoute


@dataclass(frozen=True)
class Departure:
    """The last step of a copy in its queue."""

    why: str
    targets: Targets = ()  # The queues that it is dead-lettered to.
    state: str = GONE  # Its final state, if the broker drops it.
    reason: str = ""  # Step.reason
    loss: risks.Rule | None = None  # The weakness because of which the broker drops it.


def unknown(why: str) -> Departure:
    """Return the departure of a copy whose whereabouts are not known."""
    return Departure(why, targets=None, reason=UNKNOWN)


def dead_letter_targets(topology: Topology, copy: Copy, rejected: bool = False) -> Targets:
    """Return the queues that get the copy if its queue dead-letters it."""
    try:
        paths = topology.dead_letter_paths(
            copy.queue, copy.routing_key, copy.headers, rejected=rejected
        )
    except UnknownRoute:
        return None
    return tuple(paths)


def rejection(topology: Topology, copy: Copy, is_topology_certain: bool) -> Departure:
    """Return the departure of a copy that its consumer has rejected without requeue."""
    consumer = copy.holder_name
    targets = dead_letter_targets(topology, copy, rejected=True)
    if targets:
        return Departure(sentences.rejected(consumer, targets), targets, reason=REJECTED)
    if targets is None or not is_topology_certain:
        return unknown(sentences.rejected(consumer, None))
    exchange = topology.dead_letter_exchange(copy.queue)
    if exchange is None:
        why = sentences.rejected_without_exchange(consumer, copy.queue)
        return Departure(why, reason=REJECTED, loss=risks.NO_DEAD_LETTERS)
    why = sentences.rejected_to_nowhere(consumer, exchange, topology.has_exchange(exchange))
    return Departure(why, state=LOST, reason=REJECTED, loss=risks.UNROUTABLE_DEAD_LETTERS)


def overflow(topology: Topology, copy: Copy, publisher: str = "") -> Departure:
    """Return the departure of a copy that a full queue has refused.

    Pass `publisher` only if it received a nack."""
    why = sentences.queue_full(copy.queue, copy.exceeded_limit, publisher)
    queue = topology.queues.get(copy.queue)
    if queue and queue.arguments.get("x-overflow") == "reject-publish-dlx":
        return Departure(why, dead_letter_targets(topology, copy), LOST)
    return Departure(why, state=LOST)
