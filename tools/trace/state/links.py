"""Work out which exchanges the page draws, and the links between them and the queues."""

from collections.abc import Callable, Collection, Iterator

from common.exchange import DEAD_LETTER_QUEUE
from tools.trace.log.entries import (
    ALTERNATE,
    DEAD_LETTERS,
    ClientProgram,
    Exchange,
    Queue,
    RoutingLink,
)
from tools.trace.log.messages import MAX_NAME, clean_for_display
from tools.trace.state.copies import MessageCopy
from tools.trace.vhost.topology import UNKNOWN_EXCHANGE, Binding, Topology, UnknownRoute

# The page displays no more.
MAX_EXCHANGES = 30
MAX_LINKS = 300


def binding_to_link(binding: Binding, topology: Topology) -> RoutingLink:
    """Return a binding as the page draws it. Its key is the text that a message must match."""
    exchange_type = topology.exchange_type(binding.source)
    key = binding.routing_key
    if exchange_type == "fanout":
        key = ""
    elif exchange_type == "headers":
        key = ", ".join(f"{name}={value}" for name, value in sorted(binding.arguments.items()))
    target = f"{'exchange' if binding.to_exchange else 'queue'}:{binding.target}"
    kind = ALTERNATE if binding.is_alternate else ""
    return RoutingLink(f"exchange:{binding.source}", target, clean_for_display(key, MAX_NAME), kind)


def build_routing_links(
    topology: Topology, queues: Collection[Queue], addressed: Collection[str]
) -> tuple[RoutingLink, ...]:
    """Return the links between the exchanges and these queues.

    Every queue is bound to the default exchange. That binding is drawn only for the `addressed`
    queues, to which messages are sent by name. The retry queues that are drawn with their work
    queue have no other link."""
    dead_lettering = list(_dead_letter_links(topology, queues))
    addressed = {*addressed} | {
        topology.dead_letter_target(link.source.removeprefix("queue:"))
        for link in dead_lettering
        if link.target == "exchange:"
    }
    rows = {queue.name for queue in queues}
    names = rows | _retry_queue_names(queues)
    bindings = [
        *(Binding("", name, name) for name in sorted(names & addressed)),
        *(
            binding
            for binding in topology.bindings
            if binding.to_exchange or binding.target in rows
        ),
        *(binding for binding in topology.alternate_bindings if binding.target != UNKNOWN_EXCHANGE),
    ]
    links = dict.fromkeys(binding_to_link(binding, topology) for binding in bindings)
    return (*dead_lettering, *links)[:MAX_LINKS]


def _retry_queue_names(queues: Collection[Queue]) -> set[str]:
    return {retry.name for queue in queues for retry in queue.retries}


def dead_letters_to_kit_dlq(topology: Topology, queue: str) -> bool:
    """Return whether a queue dead-letters straight into the kit's dead letter queue."""
    target = topology.dead_letter_target(queue)
    is_by_name = not topology.dead_letter_exchange(queue)
    return is_by_name and target == DEAD_LETTER_QUEUE and topology.is_kit_queue(target)


def _dead_letter_links(topology: Topology, queues: Collection[Queue]) -> Iterator[RoutingLink]:
    """Yield a link from each queue to its dead-letter exchange.

    The page has its own line to the kit's dead letter queue, so that gets no link."""
    for queue in queues:
        exchange = topology.dead_letter_exchange(queue.name)
        if exchange is not None and not dead_letters_to_kit_dlq(topology, queue.name):
            yield RoutingLink(f"queue:{queue.name}", f"exchange:{exchange}", "", DEAD_LETTERS)


def displayed_exchanges(
    topology: Topology,
    links: Collection[RoutingLink],
    programs: Collection[ClientProgram],
    queues: Collection[Queue] = (),
    is_missing: Callable[[str], bool] = lambda name: True,
) -> tuple[Exchange, ...]:
    """Return the exchanges that clients have declared, and the others in use.

    A publisher is drawn beside its exchange, so that exchange stays when it no longer exists.
    is_missing(name) tells such an exchange from one that the broker has not listed yet.
    An exchange that only brings retries to the retry queues in `queues` is left out.
    """
    ends = {end for link in links for end in (link.source, link.target)}
    linked = {end.removeprefix("exchange:") for end in ends if end.startswith("exchange:")}
    published = {name for program in programs for name in program.exchanges}
    declared = {name for name in topology.exchanges if name and not name.startswith("amq.")}
    used = linked | {name for name in published if topology.has_exchange(name) or is_missing(name)}
    retry_queues = _retry_queue_names(queues)
    for_retries = {
        binding.source for binding in topology.bindings if binding.target in retry_queues
    }
    names = [*sorted(used), *sorted(declared - used - for_retries)][:MAX_EXCHANGES]
    return tuple(
        Exchange(name, topology.exchange_type(name) if topology.has_exchange(name) else "")
        for name in sorted(names)
    )


def dead_letter_path(topology: Topology, copy: MessageCopy, target: str) -> tuple[RoutingLink, ...]:
    """Return the links by which the broker moves a copy from its queue to `target`."""
    try:
        paths = topology.dead_letter_paths(
            copy.queue, copy.routing_key, copy.headers, rejected=True
        )
    except UnknownRoute:
        return ()
    path = paths.get(target)
    if not path:
        return ()
    first = RoutingLink(f"queue:{copy.queue}", f"exchange:{path[0].source}", "", DEAD_LETTERS)
    return (first, *(binding_to_link(binding, topology) for binding in path))
