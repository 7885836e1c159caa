"""Find free TCP ports, and check whether a port is in use."""

import os
import random
import socket
from collections.abc import Iterator

from terminal.config import KitError
from terminal.exit_codes import EXIT_NO_BROKER

# These lie below the range that operating systems use for outgoing connections, so no connection
# takes a server's port while that server restarts.
PORTS = range(20_000, 32_000)
PORT_BLOCK_SIZE = 250  # the size of the blocks that a process reserves
MAX_PORT = 65_535
CONNECT_TIMEOUT_S = 3


class NoFreePort(KitError):
    """Every port of PORTS is in use."""

    exit_code = EXIT_NO_BROKER


def free_port(preferred: int | None = None) -> int:
    """Return a free TCP port on 127.0.0.1: the wanted one if possible, or else a reserved one.

    No reserved port is returned twice while this process runs, so its server may start later."""
    if preferred and is_free(preferred):
        return preferred
    for port in _reserved_ports:
        if is_free(port):
            return port
    raise NoFreePort("No hay puertos libres en 127.0.0.1.")


def _iter_reserved_ports() -> Iterator[int]:
    """Reserve blocks of ports as they are needed, and yield each of their ports once.

    A process reserves a block by binding its first port, which is not yielded.
    """
    blocks = PORTS[::PORT_BLOCK_SIZE]
    bound = []
    for first in random.sample(blocks, len(blocks)):
        bound.append(socket.socket())  # stays open until the process exits
        try:
            bound[-1].bind(("127.0.0.1", first))
        except OSError:  # another process has reserved this block
            continue
        yield from range(first + 1, first + PORT_BLOCK_SIZE)


_reserved_ports = _iter_reserved_ports()


def is_free(port: int) -> bool:
    """Return whether a server could listen on this port of 127.0.0.1."""
    if port > MAX_PORT:
        return False
    with socket.socket() as probe:
        if os.name != "nt":  # on Windows the option lets two processes bind one port
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
            return True
        except OSError:
            return False


def can_connect(host: str, port: int) -> bool:
    """Return whether a TCP connection to host:port succeeds."""
    try:
        socket.create_connection((host, port), CONNECT_TIMEOUT_S).close()
        return True
    except OSError, UnicodeError:
        return False


def is_local_address(address: str) -> bool:
    """Return whether this computer has this IPv4 address at present."""
    with socket.socket() as probe:
        try:
            probe.bind((address, 0))
            return True
        except OSError:
            return False
