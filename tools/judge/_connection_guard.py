"""Refuse a hand-in's connections to the teacher's brokers. Standard library only.

isolation.py copies this file into the hand-in's Python, which calls install() when it starts.
"""

import errno
import socket
import sys
from contextlib import suppress


def install(closed: dict[int, list[str]], log: str) -> None:
    """Refuse each port of `closed` on its hosts, or on every host if it lists none.

    Each refused address is appended to the file `log`.
    """

    def refuse_brokers(event: str, arguments: tuple) -> None:
        if event == "socket.getaddrinfo":  # On Windows, asyncio connects without socket.connect.
            host, port = arguments[:2]
        elif event == "socket.connect" and isinstance(arguments[1], tuple):
            host, port = arguments[1][:2]
        else:
            return
        hosts = closed.get(int(port)) if str(port).isdecimal() else None
        if hosts is not None and (not hosts or _resolve(host) & set().union(*map(_resolve, hosts))):
            address = f"[{host}]:{port}" if ":" in str(host) else f"{host}:{port}"
            with open(log, "a", encoding="utf-8") as stream:
                stream.write(f"{address}\n")
            raise ConnectionRefusedError(errno.ECONNREFUSED, f"el juez no deja usar {address}")

    sys.addaudithook(refuse_brokers)


def _resolve(host: str) -> set[object]:
    with suppress(OSError, UnicodeError):
        return {found[4][0] for found in socket.getaddrinfo(host, None)}
    return {host}
