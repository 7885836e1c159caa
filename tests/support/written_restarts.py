"""Queues, messages and counts for the tests that write a restart on the wire."""

from dataclasses import dataclass
from math import inf

from tests.support.written_wire import WrittenWire
from tools.trace.log.entries import GONE, LOST, SURVIVED, UNKNOWN
from tools.trace.vhost.topology import BrokerQueue, Topology
from tools.wire.events import Message

SEEDS = 400


def wire_with(kind="classic", **details) -> WrittenWire:
    return WrittenWire(Topology([BrokerQueue("q", kind=kind, **details)]))


def expiring_into(target):
    return {
        "x-message-ttl": 30_000,
        "x-dead-letter-exchange": "",
        "x-dead-letter-routing-key": target,
    }


def wire_with_retry_queue() -> WrittenWire:
    """The messages of q expire into r."""
    retry_queue = BrokerQueue("q", expiring_into("r"), "classic")
    return WrittenWire(Topology([retry_queue, BrokerQueue("r", kind="classic")]))


def publish(wire, name, level, queue="q", expires_s=0.0):
    publisher = wire.connect("tienda")
    if tag := wire.publish(publisher, Message(name, "", queue, expires_s=expires_s), level=level):
        wire.confirm(publisher, tag)


def count_until_certain(wire, ready, **more):
    for _ in range(2):
        wire.count(after_s=9, q=ready, **more)


def fates(wire) -> dict[str, str]:
    """Return the last verdict on each message that has one."""
    verdicts = ((step.message, step.reason or step.state) for step in wire.steps)
    return {name: fate for name, fate in verdicts if fate in (LOST, SURVIVED, UNKNOWN, GONE)}


def restart_counts(wire) -> tuple[int, ...]:
    [queue] = wire.snapshot().queues
    return queue.restart_counts


@dataclass
class Stored:
    """A message in the queue of an imagined broker."""

    name: str
    level: int
    expires_at: float = inf
