"""This computer's address in the room's network, found without asking anybody, and what its
firewall has to let through."""

import re
import shlex
import socket
import struct
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress
from ipaddress import AddressValueError, IPv4Address
from pathlib import Path

from terminal import cli
from terminal.config import KitError
from tools.brokers.node import kept_node

# Interfaces that lead to a container, a virtual machine, a VPN or a telephone, or nowhere.
VIRTUAL = re.compile(
    r"lo|docker|br-|bridge|veth|virbr|vmnet|vboxnet|utun|tun|tap|wg|tailscale|zt"
    r"|awdl|llw|anpi|ap\d"
)
# <net/if.h>: the address of an interface, which has the same place in both answers.
SIOCGIFADDR = 0xC0206921 if sys.platform == "darwin" else 0x8915
ADDRESS = slice(20, 24)
RULE = "RabbitMQ en clase"  # of Windows' firewall


def chosen_host(wanted: str | None, before: str = "") -> str:
    """The address that the students' computers use. before: the one that their sheets have. Raises
    KitError."""
    own = own_addresses()
    if wanted and not _is_one_of(own, wanted):
        known = f"las suyas son {', '.join(own)}" if own else "no está en ninguna red"
        cli.wrong_usage(f"--host {wanted} no es una dirección de este equipo: {known}")
    if wanted or _is_one_of(own, before):
        return wanted or before
    if not own:
        raise KitError(
            "Este equipo no está en ninguna red: conéctalo a la del aula, o di su"
            " dirección con --host."
        )
    return own[0]


def _is_one_of(own: list[str], address: str) -> bool:
    with suppress(AddressValueError):
        return address in own or IPv4Address(address).is_loopback
    return False


def own_addresses() -> list[str]:
    """IPv4, that of the room's network probably first."""
    return [address for address in dict.fromkeys(_found()) if not IPv4Address(address).is_loopback]


if sys.platform == "win32":

    def _found() -> Iterator[str]:
        """First those that lead to the Internet: the last but one number of a line of `route`, in
        whatever language the rest is."""
        printed = subprocess.run(
            ["route", "print", "-4", "0.0.0.0"], capture_output=True, text=True, errors="replace"
        ).stdout
        yield from re.findall(r"^ *0\.0\.0\.0 +0\.0\.0\.0 .*?([\d.]+) +\d+ *$", printed, re.M)
        yield from socket.gethostbyname_ex(socket.gethostname())[2]

else:
    import fcntl

    def _found() -> Iterator[str]:
        names = [name for _, name in socket.if_nameindex() if not VIRTUAL.match(name)]
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
            for name in sorted(names, key=lambda name: name != _default_interface()):
                request = struct.pack("256s", name.encode())
                with suppress(OSError):  # it has none
                    yield socket.inet_ntoa(fcntl.ioctl(any_socket, SIOCGIFADDR, request)[ADDRESS])

    def _default_interface() -> str:
        """Of Linux; on a Mac, the first one with an address is as good a guess."""
        with suppress(OSError):
            for line in Path("/proc/net/route").read_text(encoding="ascii").splitlines():
                name, destination, *_ = line.split()
                if destination == "00000000":
                    return name
        return ""


def firewall_commands(ports: list[int]) -> list[str]:
    """What opens the ports on this computer, for an administrator."""
    numbers = ",".join(map(str, ports))
    if sys.platform == "win32":
        return [
            f'netsh advfirewall firewall add rule name="{RULE}" dir=in action=allow'
            f" protocol=TCP localport={numbers} remoteip=localsubnet"
        ]
    if sys.platform == "darwin":  # by program, not by port
        return [
            "sudo /usr/libexec/ApplicationFirewall/socketfilterfw --add "
            + shlex.quote(broker_program())
        ]
    return [f"sudo ufw allow {numbers}/tcp"]


def broker_program() -> str:
    """The file that the kit's node runs. Homebrew may have several Erlangs, so ask the node."""
    node = kept_node()
    assert node is not None  # the firewall matters only for a class on it
    folder = node.ctl("eval", 'os:getenv("BINDIR").').strip().strip('"')
    return f"{folder}/beam.smp"


def firewall_undo(ports: list[int]) -> list[str]:
    """What closes them again."""
    numbers = ",".join(map(str, ports))
    if sys.platform == "win32":
        return [f'netsh advfirewall firewall delete rule name="{RULE}"']
    if sys.platform == "darwin":
        return []  # a program that does not run lets nobody in
    return [f"sudo ufw delete allow {numbers}/tcp"]
