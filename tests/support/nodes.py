"""The nodes of the tests: shared by several processes, behind the board's relay, or started by
`kit.py broker up`."""

import os
from contextlib import contextmanager

from terminal.config import MANAGEMENT_PORT
from terminal.management import PORT_OFFSET
from tools.brokers.node import Node
from tools.system.ports import PORTS, free_port, is_free
from tools.wire.relay import Relay


class SharedNode(Node):
    running = True  # no test kills it, and under Wine its process cannot be seen


def port_for_broker_up() -> int:
    """Return an AMQP port that no other test takes, not even while its node is stopped.

    `broker up` puts the management API PORT_OFFSET higher, so that is the port to reserve."""
    while True:
        port = free_port() - PORT_OFFSET
        if port not in PORTS and port != MANAGEMENT_PORT and is_free(port):
            return port


@contextmanager
def perhaps_relayed(node: Node):
    """Yield the node; with KIT_THROUGH_RELAY, behind the relay of the board."""
    if os.environ.get("KIT_THROUGH_RELAY"):
        with relayed(node, lambda move: None) as behind:
            yield behind
    else:
        yield node


@contextmanager
def relayed(node: Node, heard):
    """Yield the node with the port of a relay instead of its own."""
    relay = Relay(heard)
    try:
        yield RelayedNode(node, relay)
    finally:
        relay.close()


class RelayedNode:
    """A node whose port and URL are those of a relay in front of it."""

    def __init__(self, node: Node, relay: Relay):
        self._node, self.relay = node, relay
        self.port = relay.listen(0, ("127.0.0.1", node.port))
        self.url = node.url.replace(f":{node.port}/", f":{self.port}/")

    def __getattr__(self, name: str):
        return getattr(self._node, name)
