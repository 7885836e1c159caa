"""The nodes of the tests: shared by several processes, behind the board's relay, or started by
`kit.py broker up`."""

import os
from collections.abc import Mapping
from contextlib import contextmanager
from pathlib import Path

import pytest

from terminal.broker.greeting import read_greeting
from terminal.config.url_parts import MANAGEMENT_PORT
from terminal.management import PORT_OFFSET
from tools.brokers.control.rabbitmqctl import CTL_TIMEOUT_S, run_ctl
from tools.brokers.kinds.container import Container
from tools.brokers.private.install import find_server
from tools.brokers.private.node import Node
from tools.commands.test import SHARED_CONTAINER, SHARED_NODE
from tools.system.ports import PORTS, free_port, is_free
from tools.wire.relay import Relay

NEEDS_NATIVE_NODE = "it needs a native node, and this machine has no rabbitmq-server"


class SharedNode(Node):
    running = True  # no test kills it, and under Wine its process cannot be seen

    def ctl(self, *arguments: str, **options) -> str:
        if not find_server():
            pytest.skip("under Wine, there is no rabbitmqctl for the node that Linux runs")
        return super().ctl(*arguments, **options)


class SharedContainer(Container):
    """It takes the place of the SharedNode on a machine without rabbitmq-server."""

    running = True  # No test kills it.

    @property
    def folder(self) -> Path:
        pytest.skip(NEEDS_NATIVE_NODE)

    def ctl(self, *arguments: str, timeout: float = CTL_TIMEOUT_S) -> str:
        program = ["docker", "exec", self.name, "rabbitmqctl"]
        return run_ctl(program, arguments, dict(os.environ), timeout=timeout)


def broker_named_in(variables: Mapping[str, str]) -> SharedNode | SharedContainer | None:
    """Return the broker that these environment variables name, or None."""
    if folder := variables.get(SHARED_NODE):
        return SharedNode(Path(folder))
    if container := variables.get(SHARED_CONTAINER):
        name, port, management_port = container.split()
        return SharedContainer(name, int(port), int(management_port))
    return None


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


def skip_before_rabbitmq_4_3(node) -> None:
    version = read_greeting(node.url).version
    if [int(number) for number in version.split(".")[:2]] < [4, 3]:
        pytest.skip("it needs RabbitMQ 4.3")
