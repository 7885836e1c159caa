"""What the broker has of the topology: its queues, their depths, and what differs from ours."""

import sqlite3
from contextlib import closing, suppress
from dataclasses import dataclass, replace

from pika.exceptions import ChannelClosedByBroker

from common import exchange
from ecomarket import CONSUMERS
from terminal.config import Settings
from terminal.ownership import Probe
from terminal.views.findings import FAILED, Finding
from terminal.views.inspection import RESET, Inspection, ask
from terminal.views.management import Management
from terminal.views.policies import RISKY_KEYS

LOSE_MESSAGES = RISKY_KEYS  # Programs of released versions import this name.


@dataclass(frozen=True)
class Found:
    """A queue and its messages; ready and consumers are None if it does not exist, unacked if the
    management API did not tell. other: not of these RETRY_DELAYS. is_bound: whether the exchange
    routes to it; None if that is not known."""

    queue: exchange.Queue
    ready: int | None
    consumers: int | None
    unacked: int | None = None
    other: bool = False
    is_bound: bool | None = None

    @property
    def is_retry(self) -> bool:
        return "x-message-ttl" in self.queue.arguments

    @property
    def messages(self) -> int:
        return (self.ready or 0) + (self.unacked or 0)


def look(
    connection, settings: Settings, management: Management, surely: bool = False, only: str = ""
) -> list[Found]:
    """Each queue of the topology as it is now, and the retry queues that there are of other
    RETRY_DELAYS: the management API lists them, and consumers announce them. Change nothing.
    surely: for who deletes what is empty. only: one consumer's queue instead of the kit's."""
    queues = (only,) if only else settings.queues
    unacked = management.queues()
    others = _announced(settings, queues) | {
        exchange.retry_delay_s(name) for name in unacked if name.startswith(queues)
    }
    wider = replace(settings, retry_delays=(*settings.retry_delays, *sorted(filter(None, others))))
    names = {queue.name for queue in exchange.topology(settings, *queues)}
    bound = management.bound_queues()
    found = []
    for queue in exchange.topology(wider, *queues):
        counted = (sure_depth if surely else depth)(connection, queue.name)
        ready, consumers = counted or (None, None)
        if bound is not None:
            is_bound: bool | None = queue.name in bound
        else:  # AMQP cannot show a binding
            is_bound = None if queue.bound and counted else False
        found.append(
            Found(
                queue, ready, consumers, unacked.get(queue.name), queue.name not in names, is_bound
            )
        )
    return [state for state in found if state.ready is not None or not state.other]


def _announced(settings: Settings, queues: tuple[str, ...]) -> set[float | None]:
    """The delays that consumers of this STATE_DIR have used."""
    delays: set[float | None] = set()
    for consumer in {*CONSUMERS, *(queue.removesuffix("_queue") for queue in queues)}:
        file = settings.state_dir / f"{consumer}.db"
        with (
            suppress(sqlite3.Error),
            closing(sqlite3.connect(f"{file.as_uri()}?mode=rw", uri=True)) as db,
        ):  # ro would leave -shm
            delays |= {delay for [delay] in db.execute("SELECT delay_s FROM retry_delays")}
    return delays


def depth(connection, queue: str) -> tuple[int, int] | None:
    """Return (messages ready, consumers) of a queue; None if it does not exist."""
    answer = ask(connection, lambda channel: channel.queue_declare(queue=queue, passive=True))
    found = None if isinstance(answer, ChannelClosedByBroker) else answer.method
    return found and (found.message_count, found.consumer_count)


def sure_depth(connection, queue: str) -> tuple[int, int] | None:
    """The same for who deletes what is empty: a busy broker says 0 of all it has no time to count
    (docs/facts.md, broker 31)."""
    found = depth(connection, queue)
    while found == (0, 0) and _holds_a_message(connection, queue):
        found = depth(connection, queue)
    return found


def _holds_a_message(connection, queue: str) -> bool:
    """It returns with the channel, which is closed."""
    answer = ask(connection, lambda channel: channel.basic_get(queue))
    return not isinstance(answer, ChannelClosedByBroker) and answer[0] is not None


def of_others(connection, settings: Settings, found: list[Found]) -> str:
    """Return a sentence that names the queues that the kit did not make, or "" if there is none."""
    names = [state.queue.name for state in found if state.ready is not None]
    with Probe(connection) as probe:
        foreign = ", ".join(probe.of_others(settings, names))
    return foreign and f"Colas con nombres del kit que no constan como suyas: {foreign}."


def has_exchange(connection) -> bool:
    answer = ask(
        connection, lambda channel: channel.exchange_declare(exchange.EXCHANGE, passive=True)
    )
    return not isinstance(answer, ChannelClosedByBroker)


def findings(connection, settings: Settings, management: Management) -> list[Finding]:
    """Return what is missing, different or harmful, and what could not be checked."""
    inspection = Inspection(connection, settings)
    others = [
        Finding(
            FAILED,
            "other_delays",
            f"{state.queue.name} (listos: {state.ready}) es de otro RETRY_DELAYS",
            RESET,
        )
        for state in look(connection, settings, management)
        if state.other
    ]
    return [*inspection.declarations(), *others, *inspection.bindings_and_policies()]


def differences(connection, settings: Settings, management: Management) -> list[str]:
    """Return the sentence of each finding that is a failure."""
    return [
        one.detail for one in findings(connection, settings, management) if one.status == FAILED
    ]
