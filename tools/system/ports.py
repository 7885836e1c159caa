"""Find free TCP ports, and check whether a port is in use."""

import os
import random
import socket
from collections.abc import Iterator

from terminal.cli import EXIT_NO_BROKER
from terminal.config import KitError

# Below the range that operating systems use for outgoing connections: no other process takes the
# node's port between a kill and the next start.
PORTS = range(20_000, 32_000)
PORTS_AT_ONCE = 250  # that a process owns
CONNECT_TIMEOUT_S = 3


class NoFreePort(KitError):
    """Every port of PORTS is in use."""

    exit_code = EXIT_NO_BROKER


def free_port(wanted: int | None = None) -> int:
    """A free TCP port on 127.0.0.1: the wanted one if possible, or one that no other call returns
    while this process runs: its server may start later."""
    if wanted and is_free(wanted):
        return wanted
    for port in _own_ports:
        if is_free(port):
            return port
    raise NoFreePort("No hay puertos libres en 127.0.0.1.")


def _ports_of_this_process() -> Iterator[int]:
    """Each port once, PORTS_AT_ONCE at a time: who has bound the first of them owns the others."""
    blocks, bound = PORTS[::PORTS_AT_ONCE], []
    for first in random.sample(blocks, len(blocks)):
        bound.append(socket.socket())  # until the process ends
        try:
            bound[-1].bind(("127.0.0.1", first))
        except OSError:  # another process has
            continue
        yield from range(first + 1, first + PORTS_AT_ONCE)


_own_ports = _ports_of_this_process()


def is_free(port: int) -> bool:
    with socket.socket() as probe:
        if os.name != "nt":  # on Windows the option lets two processes bind one port
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
            return True
        except OSError:
            return False


def accepts(host: str, port: int) -> bool:
    """Whether a TCP connection to host:port succeeds."""
    try:
        socket.create_connection((host, port), CONNECT_TIMEOUT_S).close()
        return True
    except (OSError, UnicodeError):
        return False
