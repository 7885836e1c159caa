"""The parts of `kit.py bench` in which the kit runs beside other libraries.

In `publish`, `apart` and `consume` the peers do the minimum that has the same effect on the broker.
In `outbox`, `work` and `flow` they do what the kit does (peers/work.py).

Consuming: "one by one" commits each event. "Batches" commit a hundred events and send one
`multiple` ack, which CoolAMQP does not have. A smaller batch ends after 50 ms without an event,
with aio-pika every 50 ms, and with AMQPStorm when all that had arrived is handled. The time
includes importing the kit's code, and CoolAMQP's start, which mostly sleeps.

Publishing: each event is persistent, confirmed and, except with CoolAMQP, mandatory. "One by one"
commits, sends and waits for each. "Batches" commit 200 events at once, and keep 1000 in flight
where the library can: py-amqp, aio-pika and CoolAMQP.

In `threads` and `distant` there is one quorum queue and no outbox, aio-pika uses 32 tasks, and the
time runs from the first confirm to the last.
"""

import os
import sqlite3
import statistics
import sys
import time
from collections import defaultdict
from collections.abc import Iterable
from contextlib import closing, suppress
from dataclasses import dataclass
from itertools import product
from pathlib import Path

from benchmarks import report
from benchmarks.others import HERE, Peer
from benchmarks.rig import (
    PUBLISHER,
    QUEUE,
    SCRIPTS,
    Bench,
    BenchError,
    Race,
    cpu_seconds,
    wait_for_consumers,
    wait_until,
)
from ecomarket import CONSUMERS
from ecomarket.state.sqlite_uri import sqlite_uri
from terminal.urls import BrokerUrl
from tools.brokers.control.probes import answers_amqp
from tools.brokers.private.node import Node
from tools.system.ports import free_port

# The modes of the programs in peers/
EACH = "each"
MULTIPLE = "multiple"
SLOW_SHARE = 60  # a program that waits at each event handles 1/60 of a round's events
FLOW_SHARE = 6  # the flow, with its three consumers, handles 1/6 of them
COMMIT_SHARE = 6  # so does a consumer that commits each event, which then runs as long as the kit
FLOW_PEERS = ("aio-pika", "kombu")
ROUND_TRIP_MS = 20  # to a broker in another data centre
AGAIN_S = 60  # an event that is not processed this long after a kill counts as lost
KILL_EVENTS = {EACH: 300, MULTIPLE: 6000}  # many commits, also in a quick run
KILL_TRIES = 5  # a consumer may end before it is killed


def publish(bench: Bench) -> dict:
    """Confirmed events a second to a fanout exchange with three quorum queues."""
    return publish_rates(bench, bench.peers)


def apart(bench: Bench) -> dict:
    """The same, with broker and publisher on one CPU each, as on two machines."""
    if sys.platform != "linux" or len(os.sched_getaffinity(0)) < 2:
        return {}
    all_cpus = sorted(os.sched_getaffinity(0))
    first, second, *_ = all_cpus

    def pin(broker_cpus: Iterable[int], own_cpus: Iterable[int]) -> None:
        for thread in Path(f"/proc/{bench.node.pid}/task").iterdir():
            os.sched_setaffinity(int(thread.name), broker_cpus)
        os.sched_setaffinity(0, own_cpus)  # processes started later inherit it

    pin({first}, {second})
    try:
        return publish_rates(bench, [peer for peer in bench.peers if peer.window])
    finally:
        pin(all_cpus, all_cpus)


def publish_rates(bench: Bench, peers: list[Peer]) -> dict:
    """Publish with the kit and these peers in turn; for each, the rate and the CPU time."""
    costs: dict[str, list[list[float]]] = defaultdict(list)

    def rate(name: str, peer: Peer | None) -> float:
        count = bench.events if not peer or peer.window else bench.events // SLOW_SHARE
        bench.purge()
        before = cpu_us(bench.node)
        if peer:
            rate = count / bench.peer_seconds(peer, "publish", count, bench.body)
        else:
            rate = bench.publish_rate()
        after = cpu_us(bench.node)
        costs[name].append([(end - start) / count for end, start in zip(after, before)])
        bench.expect(count, name)
        return rate

    def median_costs(name: str) -> dict:
        medians = (round(statistics.median(cost)) for cost in zip(*costs[name]))
        return dict(zip(("broker_us", "client_us"), medians))

    race = Race(bench)
    for _, peer in product(range(bench.rounds), (None, *peers)):
        name = peer.name if peer else report.KIT
        race.run(name, rate, name, peer)
    for name in costs:
        race.add(name, median_costs, name)
    return race.results()


def cpu_us(node: Node) -> tuple[float, float]:
    """Return the CPU microseconds of the broker (Linux only) and of all finished children."""
    times = os.times()
    return 1e6 * cpu_seconds(node.pid), 1e6 * (times.children_user + times.children_system)


def threads(bench: Bench) -> dict:
    """Confirmed events a second from 32 threads, each of which waits for its confirm."""
    return caller_rates(bench, bench.node.url, bench.events // 2)


def distant(bench: Bench) -> dict:
    """The same, with a round trip of 20 ms to the broker."""
    port = free_port()
    proxy = bench.start(sys.executable, HERE / "distance.py", port, bench.node.port, ROUND_TRIP_MS)
    try:
        wait_until(lambda: answers_amqp("127.0.0.1", port))
        url = BrokerUrl(bench.node.url).with_address("127.0.0.1", port)
        return caller_rates(bench, url, bench.events // 4)
    finally:
        proxy.kill()


def caller_rates(bench: Bench, url: str, count: int) -> dict:
    """Publish with the kit's threads and with aio-pika's tasks, in turn."""
    pythons = {report.KIT: sys.executable} | {
        peer.name: peer.command[0] for peer in bench.peers if peer.name == "aio-pika"
    }

    def rate(name: str) -> float:
        bench.purge()
        program = pythons[name], HERE / "peers" / "callers.py"
        seconds = bench.output(name, *program, name, url, QUEUE, count, bench.body)
        bench.expect(count, name)
        return count / float(seconds)

    race = Race(bench)
    for _, name in product(range(bench.rounds), pythons):
        race.run(name, rate, name)
    return race.results()


def consume(bench: Bench) -> dict:
    """Events a second from a quorum queue, prefetch 200: the kit does its work, peers only ack."""

    def rate(peer: Peer | None = None, acks: str = EACH) -> float:
        bench.fill(bench.events)
        if peer:
            seconds = bench.seconds(*peer.command, "consume", bench.node.url, bench.events, acks)
        else:
            seconds = bench.seconds(SCRIPTS["loyalty"], "--limit", bench.events)
        bench.expect(0, peer.name if peer else report.KIT)
        return bench.events / seconds

    race = Race(bench)
    for _ in range(bench.rounds):
        race.run(report.KIT, rate)
        for peer in bench.peers:
            race.run(peer.name, rate, peer, EACH)
            if peer.multiple:
                race.run(f"{peer.name}, multiple acks", rate, peer, MULTIPLE)
    return race.results()


@dataclass(frozen=True)
class Racer:
    """The kit, or a peer that does the same work, either one event at a time or in batches."""

    name: str
    peer: Peer | None = None
    mode: str = MULTIPLE

    def consumer(self, bench: Bench, folder: Path, consumer: str, count: int) -> tuple:
        if not self.peer:
            return SCRIPTS[consumer], "--limit", count
        return *self.peer.command, "consume", bench.node.url, count, self.mode, folder, consumer

    def publisher(self, bench: Bench, folder: Path, count: int) -> tuple:
        if not self.peer:
            return *PUBLISHER, count
        return *self.peer.command, "publish", bench.node.url, count, self.mode, folder


def racers(bench: Bench, *names: str) -> list[Racer]:
    """Return the kit, and each Python peer (or only those named) in both modes."""
    return [
        Racer(report.KIT),
        *(
            Racer(f"{peer.name}, {how}", peer, mode)
            for peer, (mode, how) in product(
                bench.peers, ((EACH, report.ONE_BY_ONE), (MULTIPLE, report.BATCHES))
            )
            if peer.same_work and peer.name in (names or peer.name)
        ),
    ]


def outbox(bench: Bench) -> dict:
    """Confirmed events a second, each on disk before it is sent and until its confirm."""
    race = Race(bench)
    for _, racer in product(range(bench.rounds), racers(bench)):
        race.run(racer.name, outbox_rate, bench, racer)
    return race.results()


def outbox_rate(bench: Bench, racer: Racer) -> float:
    peer = racer.peer
    count = bench.events
    bench.purge()
    with bench.state() as folder:
        if not peer:
            rate = bench.publish_rate()
        else:
            if racer.mode == EACH or not peer.window:
                count //= SLOW_SHARE
            rate = count / bench.peer_seconds(peer, "publish", count, racer.mode, folder)
    bench.expect(count, racer.name)
    return rate


def work(bench: Bench) -> dict:
    """Events a second with the same effects in SQLite; then once more, killed in mid-run."""
    race = Race(bench)
    for _, racer in product(range(bench.rounds), racers(bench)):
        race.run(racer.name, work_rate, bench, racer)
    for racer in racers(bench):
        race.add(racer.name, killed, bench, racer)
    return race.results()


def work_rate(bench: Bench, racer: Racer) -> float:
    count = bench.events // (COMMIT_SHARE if racer.mode == EACH else 1)
    bench.fill(count)
    with bench.state() as folder:
        seconds = bench.seconds(*racer.consumer(bench, folder, "loyalty", count))
        check_accounts(folder, count, racer)
    bench.expect(0, racer.name)
    return count / seconds


def killed(bench: Bench, racer: Racer) -> dict:
    """Kill the consumer a third of the way, restart it, and count lost and doubled effects."""
    count = KILL_EVENTS[racer.mode]
    for _ in range(KILL_TRIES):
        wait_for_consumers(bench)  # wait until none is left, so that unacked events are requeued
        bench.fill(count)
        with bench.state() as folder:
            command = racer.consumer(bench, folder, "loyalty", count)
            first = bench.start(*command)
            wait_until(
                lambda: accounts(folder)[0] > count // 3 or first.poll() is not None, poll_s=0.002
            )
            first.kill()
            first.wait()
            if not count // 3 < accounts(folder)[0] < count:
                continue
            second = bench.start(*command)
            with suppress(BenchError):
                wait_until(lambda: accounts(folder)[0] == count, timeout_s=AGAIN_S)
            second.terminate()
            wait_until(lambda: second.poll() is not None)
            users, effects = accounts(folder)
            return {"lost": count - users, "doubled": effects - users}
    raise BenchError(f"{racer.name} acabó antes de que se le matara: la medida no vale.")


def accounts(folder: Path) -> tuple[int, int]:
    """Return the number of accounts, and how many times one was opened."""
    with (
        suppress(sqlite3.OperationalError),
        closing(sqlite3.connect(sqlite_uri(folder / "loyalty.db", "mode=ro"), uri=True)) as db,
    ):
        return db.execute(
            "SELECT count(*), coalesce(sum(points), 0) / 100 FROM accounts"
        ).fetchone()
    return 0, 0  # there is no file yet, or no table


def check_accounts(folder: Path, count: int, racer: Racer) -> None:
    """Raise BenchError unless each of so many events has opened its account, once."""
    users, effects = accounts(folder)
    if (users, effects) != (count, count):
        raise BenchError(
            f"{racer.name} no hizo su trabajo (eventos: {count}, cuentas: {users}, efectos:"
            f" {effects}): la medida no vale."
        )


def flow(bench: Bench) -> dict:
    """Publisher and three consumers at once, until the last of the four ends: events a second."""
    race = Race(bench)
    for _, racer in product(range(bench.rounds), racers(bench, *FLOW_PEERS)):
        count = bench.events // (SLOW_SHARE if racer.mode == EACH else FLOW_SHARE)
        race.run(racer.name, flow_rate, bench, racer, count)
    return race.results()


def flow_rate(bench: Bench, racer: Racer, count: int) -> float:
    """Pass this many events through a publisher and three consumers. Return events a second."""

    def check_consumers() -> None:
        for process in consumers:
            bench.check_exit_code(process.poll() or 0, racer.name)

    bench.purge()
    with bench.state() as folder:
        consumers = [bench.start(*racer.consumer(bench, folder, name, count)) for name in CONSUMERS]
        wait_for_consumers(bench, *CONSUMERS, check=check_consumers)
        started_at = time.monotonic()
        for process in (bench.start(*racer.publisher(bench, folder, count)), *consumers):
            bench.wait(process, racer.name)
        rate = count / (time.monotonic() - started_at)
        check_accounts(folder, count, racer)
    return rate
