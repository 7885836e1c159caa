"""Keep a hand-in's connections away from the teacher's brokers. Standard library only.

isolation.py copies this file into the hand-in's Python, which calls install() when it starts.
"""

import errno
import re
import socket
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Any

# A name, or a numeric address. A whole URL in its place reaches no broker, so it is not led.
HOST = re.compile(r"[\w.-]*|[\da-fA-F]*:[\da-fA-F]*:[\da-fA-F:.]*(%\w+)?")


def install(judge_port: int, led: list[int], closed: dict[int, list[str]], logs: str) -> None:
    """Lead the ports of `led`, on every host, to the judge's port on this machine.

    Refuse each port of `closed` on its hosts, or on every host if it lists none. Each such address
    is appended to the file «led» or «refused» of the folder `logs`.
    """

    def log(name: str, host: str, port: int) -> str:
        address = f"[{host}]:{port}" if ":" in str(host) else f"{host}:{port}"
        with open(f"{logs}/{name}", "a", encoding="utf-8") as stream:
            stream.write(f"{address}\n")
        return address

    def lead_name(host: Any, port: Any, *others: Any, **named: Any) -> Any:
        if _as_number(port) in led and HOST.fullmatch(str(host)):
            log("led", host, port)
            host, port = "127.0.0.1", judge_port
        return getaddrinfo(host, port, *others, **named)

    def lead_address(sock: socket.socket, address: Any) -> Any:
        if not (
            isinstance(address, tuple) and address[1] in led and HOST.fullmatch(str(address[0]))
        ):
            return address
        log("led", *address[:2])
        if sock.family != socket.AF_INET6:
            return "127.0.0.1", judge_port
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, False)
        return "::ffff:127.0.0.1", judge_port

    def refuse_brokers(event: str, arguments: tuple) -> None:
        if event == "socket.getaddrinfo":
            host, port = arguments[:2]
        elif event == "socket.connect" and isinstance(arguments[1], tuple):
            host, port = arguments[1][:2]
        else:
            return
        hosts = closed.get(_as_number(port))
        if hosts is not None and (not hosts or _resolve(host) & set().union(*map(_resolve, hosts))):
            address = log("refused", host, port)
            raise ConnectionRefusedError(errno.ECONNREFUSED, f"el juez no deja usar {address}")

    getaddrinfo = socket.getaddrinfo
    socket.getaddrinfo = lead_name
    for method in "connect", "connect_ex":
        _lead_socket_method(method, lead_address)
    if sys.platform == "win32":
        _lead_asyncio_on_windows(lead_address)
    sys.addaudithook(refuse_brokers)


def _lead_socket_method(name: str, lead: Callable) -> None:
    method = getattr(socket.socket, name)
    setattr(socket.socket, name, lambda sock, address: method(sock, lead(sock, address)))


def _lead_asyncio_on_windows(lead: Callable) -> None:
    """There, asyncio connects without socket.connect(), and raises no audit event."""
    import asyncio  # Other systems start sooner without it.

    loop_class = vars(asyncio)["ProactorEventLoop"]
    sock_connect = loop_class.sock_connect

    async def connect_guarded(loop: object, sock: socket.socket, address: Any) -> Any:
        address = lead(sock, address)
        sys.audit("socket.connect", sock, address)
        return await sock_connect(loop, sock, address)

    loop_class.sock_connect = connect_guarded


def _as_number(port: object) -> int:
    return int(str(port)) if str(port).isdecimal() else 0


def _resolve(host: str) -> set[object]:
    with suppress(OSError, UnicodeError):
        return {found[4][0] for found in socket.getaddrinfo(host, None)}
    return {host}
