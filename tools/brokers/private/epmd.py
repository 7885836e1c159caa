"""Talk to epmd, Erlang's name server, which each node starts. Standard library only.

Source: https://www.erlang.org/doc/apps/erts/erl_dist_protocol.html#epmd-protocol
"""

import socket

from tools.system.wait import wait_until

DEFAULT_PORT = 4369
TIMEOUT_S = 5
KILL_REQUEST = b"\x00\x01k"
NAMES_REQUEST = b"\x00\x01n"


def is_answering(port: int) -> bool:
    """Return whether the program on this port is an epmd."""
    return _send_request(port, NAMES_REQUEST) == port.to_bytes(4, "big")


def stop(port: int) -> None:
    """Stop an epmd and wait until its port is free. It refuses while a node is still registered."""
    wait_until(lambda: _send_request(port, KILL_REQUEST) is None, TIMEOUT_S)


def _send_request(port: int, request: bytes) -> bytes | None:
    """Send a request. Return the first bytes of the response, or None if nothing answers."""
    try:
        with socket.create_connection(("127.0.0.1", port), 1) as connection:
            connection.sendall(request)
            return connection.recv(4)
    except OSError:
        return None
