"""What the board would have told of a grading: its story hears the judge's recording.

The broker's own part is known from the recording, too: nobody else takes messages there.
"""

from collections import Counter
from contextlib import suppress
from dataclasses import replace
from math import inf

from common import exchange
from tools.judge.challenge_harness import ChallengeHarness
from tools.judge.history import VHOST, Bound
from tools.judge.sandbox import QUEUE, PrivateVhost
from tools.trace.entries import Entry
from tools.trace.listing import topology_of
from tools.trace.polling import Counts
from tools.trace.topology import Binding, BrokerQueue, Topology, supposed
from tools.trace.tracker import Tracker
from tools.wire.events import Closed, Delivered, Published, WireEvent

SCENE_S = 0.1  # between two scenes, at least


def story_of(stage: ChallengeHarness) -> list[Entry]:
    """Until the judge ended the program."""
    moves = stage.recording.moves.copy()
    while isinstance(moves[-1], Closed) and not stage.ended:
        moves.pop()
    return told(moves, *_topologies(stage, moves))


def told(moves: list[WireEvent], bound: Topology, unbound: Topology) -> list[Entry]:
    entries: list[Entry] = []
    tracker, shown_at = Tracker(VHOST, entries.append), 0.0
    tracker.picture.tell_scene(moves[0].at)
    tracker.topology_read(bound, moves[0].at)
    for move in moves:
        tracker.tick(move.at)
        if tracker.counting.waits(move.at):
            tracker.counted(_counts(tracker, move.at), move.at)
        if isinstance(move, Bound):
            tracker.topology_read(bound if move.is_bound else unbound, move.at)
        tracker.handle(move)
        if move.at > shown_at + SCENE_S:
            shown_at = move.at
            tracker.picture.tell_scene(move.at)
    return entries


def _counts(tracker: Tracker, at: float) -> Counts:
    """What the broker counted by then: it had returned what a dead program held, and moved on what
    had waited long enough."""
    picture = tracker.picture
    ready = Counter(
        copy.queue
        for copy in picture.copies.all()
        if (copy.let_go or not copy.delivery) and not 0 < copy.due < at
    )
    return Counts(at, {queue: ready[queue] for queue in picture.topology.queues}, {})


def _topologies(stage: ChallengeHarness, moves: list[WireEvent]) -> tuple[Topology, Topology]:
    """The queues that this program needs, bound to the exchange and unbound."""
    taken_from = {move.queue for move in moves if isinstance(move, Delivered)}
    sent_to = {move.message.routing_key for move in moves if isinstance(move, Published)}
    others = (
        {queue.name for queue in exchange.topology(stage.settings)}
        - taken_from
        - sent_to
        - {queue.name for queue in exchange.topology(stage.settings, QUEUE)}
    )
    found = supposed(stage.settings, inf, "", QUEUE)
    if isinstance(stage.place, PrivateVhost):
        with suppress(OSError):  # its broker may be dead
            found = topology_of(
                replace(stage.settings, management_url=stage.place.node.management_url), inf, others
            )
    kinds = {exchange.EXCHANGE: "fanout"}
    found.queues = {name: queue for name, queue in found.queues.items() if not queue.private}
    if gone := taken_from - found.queues.keys():  # with the program
        bound = found.bound(exchange.EXCHANGE) | gone
        found = Topology(
            [*found.queues.values(), *map(BrokerQueue, gone)],
            kinds,
            [Binding(exchange.EXCHANGE, "", name) for name in bound],
            asked_at=inf,
        )
    return found, Topology(found.queues.values(), kinds, asked_at=inf)
