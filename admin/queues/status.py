"""The kit's queues on the broker: which exist, how many messages they hold, and what differs."""

import time
from contextlib import closing, suppress
from dataclasses import dataclass

from pika.exceptions import ChannelClosedByBroker

from admin.queues.findings import Finding
from admin.queues.inspection import Inspection
from admin.queues.queue_statistics import Management
from common import exchange
from common.plumbing.channels import Connection
from ecomarket import CONSUMERS
from ecomarket.state.commit_marks import open_existing
from ecomarket.state.damage import READ_ERRORS
from terminal.broker.asking import ask
from terminal.config import ScriptSettings
from terminal.ownership import Probe

_NEXT_COUNT_S = 12  # The broker counts a quorum queue every 5 s, or later if it is busy.
_POLL_S = 0.5


@dataclass(frozen=True)
class Found:
    """The state of one queue on the broker.

    `ready` and `consumers` are None if the queue does not exist. `unacked` and `in_transit` are
    None if the management API did not tell. `other` marks a retry queue of other RETRY_DELAYS.
    `is_bound` says whether the exchange routes to the queue, and is None if that is not known.
    `keys` are those that its bindings should have, `key` is the first of them, and `other_keys` are
    those of its other bindings."""

    queue: exchange.Queue
    ready: int | None
    consumers: int | None
    unacked: int | None = None
    other: bool = False
    is_bound: bool | None = None
    key: str = ""
    other_keys: tuple[str, ...] = ()
    keys: tuple[str, ...] = ("",)
    in_transit: int | None = None

    @property
    def is_retry(self) -> bool:
        return "x-message-ttl" in self.queue.arguments

    @property
    def messages(self) -> int:
        return (self.ready or 0) + (self.unacked or 0) + (self.in_transit or 0)


def look(
    connection: Connection,
    settings: ScriptSettings,
    management: Management,
    surely: bool = False,
    only: str = "",
) -> list[Found]:
    """Return the current state of each queue of the topology, without changing anything.

    Retry queues of other RETRY_DELAYS are included if the management API lists them, or a consumer
    has recorded their delay. With `only`, look at that consumer's queue instead of the kit's.

    With `surely`, a queue is empty only if sure_depth() and the management API both say so. What
    only the API has counted was either consumed since, or has expired and is in transit. The
    broker's next count tells which, so this waits for it."""
    ends_at = time.monotonic() + _NEXT_COUNT_S
    while True:
        states = _look_once(connection, settings, management, surely, only)
        agree = all(state.in_transit == management.in_transit(state.queue.name) for state in states)
        if agree or time.monotonic() > ends_at:
            return states
        time.sleep(_POLL_S)


def _look_once(
    connection: Connection,
    settings: ScriptSettings,
    management: Management,
    surely: bool,
    only: str,
) -> list[Found]:
    queues = (only,) if only else settings.queues
    unacked = management.queues()
    others = _read_recorded_retry_delays(settings, queues) | {
        exchange.retry_delay_s(name) for name in unacked if name.startswith(queues)
    }
    wider = settings.with_more_delays(*sorted(filter(None, others)))
    names = {queue.name for queue in exchange.topology(settings, *queues)}
    bound = management.bound_queues()
    states = []
    for queue in exchange.topology(wider, *queues):
        counts = (sure_depth if surely else depth)(connection, queue.name)
        ready, consumers = counts or (None, None)
        held = unacked.get(queue.name)
        if held and ready and not consumers and queue.name == settings.dead_letter_queue:
            # A look at the dead letters holds them for a moment. The API still counts them as
            # unacked when they are ready again.
            held = min(held, max(0, management.total(queue.name) - ready))
        in_transit = management.in_transit(queue.name)
        if surely and counts == (0, 0) and not (held or in_transit):
            in_transit = management.total(queue.name) or in_transit
        if bound is not None:
            is_bound: bool | None = queue.name in bound
        else:  # AMQP cannot show a binding
            is_bound = None if queue.bound and counts else False
        states.append(
            Found(
                queue,
                ready,
                consumers,
                held,
                other=queue.name not in names,
                is_bound=is_bound,
                key=settings.keys_of(queue.name)[0],
                keys=settings.keys_of(queue.name),
                other_keys=tuple(management.other_keys.get(queue.name, ())),
                in_transit=in_transit,
            )
        )
    return [state for state in states if state.ready is not None or not state.other]


def _read_recorded_retry_delays(
    settings: ScriptSettings, queues: tuple[str, ...]
) -> set[float | None]:
    """Return the delays that consumers of this STATE_DIR have used."""
    delays: set[float | None] = set()
    for consumer in {*CONSUMERS, *(queue.removesuffix("_queue") for queue in queues)}:
        file = settings.state_dir / f"{consumer}.db"
        with (
            suppress(*READ_ERRORS),
            closing(open_existing(file)) as db,
        ):
            delays |= {delay for [delay] in db.execute("SELECT delay_s FROM retry_delays")}
    return delays


def depth(connection: Connection, queue: str) -> tuple[int, int] | None:
    """Return (messages ready, consumers) of a queue; None if it does not exist."""
    answer = ask(connection, lambda channel: channel.queue_declare(queue=queue, passive=True))
    if isinstance(answer, ChannelClosedByBroker):
        return None
    return answer.method.message_count or 0, answer.method.consumer_count or 0


def sure_depth(connection: Connection, queue: str) -> tuple[int, int] | None:
    """Like depth(), but safe for deciding that a queue is empty and may be deleted.

    A busy broker reports 0 for a queue that it has no time to count (docs/facts.md, broker 31)."""
    counts = depth(connection, queue)
    while counts == (0, 0) and _has_ready_message(connection, queue):
        counts = depth(connection, queue)
    return counts


def _has_ready_message(connection: Connection, queue: str) -> bool:
    """Return whether basic_get receives a message.

    The message returns to the queue when ask() closes the channel.
    """
    answer = ask(connection, lambda channel: channel.basic_get(queue))
    return not isinstance(answer, ChannelClosedByBroker) and answer[0] is not None


def of_others(connection: Connection, settings: ScriptSettings, found: list[Found]) -> str:
    """Return a sentence that names the queues that the kit did not make, or "" if there is none."""
    names = [state.queue.name for state in found if state.ready is not None]
    with Probe(connection) as probe:
        foreign = ", ".join(probe.of_others(settings, names))
    return foreign and f"Colas con nombres del kit que no constan como suyas: {foreign}."


def findings(connection: Connection, settings: ScriptSettings) -> list[Finding]:
    """Return what is missing, different or harmful, and what could not be checked."""
    inspection = Inspection(connection, settings)
    return [*inspection.declarations(), *inspection.bindings_and_policies()]
