"""The part of `kit.py bench` in which a consumer drains a queue over a narrow link."""

import statistics
from contextlib import closing

from benchmarks.rig import QUEUE, SCRIPTS, Bench
from common import ConfirmedChannel
from ecomarket.events import encode, properties, user_created

BYTES_PER_S = 1_000_000
EVENT_BYTES = 100_000
SHARE = 100  # It handles 1/100 of a round's events.


def narrow(bench: Bench) -> dict:
    """Events of 100 kB wait for a consumer whose link has 8 Mbit/s."""
    from tests.support.fault_proxy import Proxy  # The other parts also run without tests/.

    count = max(1, bench.events // SHARE)
    seconds = []
    connections = []
    for _ in range(bench.rounds):
        _fill(bench, count)
        with bench.state(), closing(Proxy(bench.node.port)) as link:
            link.bytes_per_s = BYTES_PER_S
            url = link.url_for(bench.node.url)
            seconds.append(bench.seconds(SCRIPTS["loyalty"], "--limit", count, "--url", url))
            connections.append(link.accepted)
        bench.expect(0, "narrow")
    return {
        "events": count,
        "transfer_s": count * EVENT_BYTES / BYTES_PER_S,
        "consumer_s": round(statistics.median(seconds), 1),
        "connections": max(connections),
    }


def _fill(bench: Bench, count: int) -> None:
    with ConfirmedChannel(bench.settings) as channel:
        for _ in range(count):
            event = user_created("Juan", "juan@eco.com")
            body = encode(event).ljust(EVENT_BYTES)
            channel.basic_publish("", QUEUE, body, properties(event, 2), mandatory=True)
