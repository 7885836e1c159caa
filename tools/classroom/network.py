"""Find this computer's address in the classroom's network, and advise on its firewall.

Nothing is sent over the network.
"""

import re
import shlex
import socket
import struct
import sys
from collections.abc import Iterator
from contextlib import suppress
from ipaddress import AddressValueError, IPv4Address
from pathlib import Path

from terminal.config import KitError
from terminal.usage import wrong_usage
from tools.brokers.private.node import local_node
from tools.system.shell import output_of

# Interfaces of containers, virtual machines, VPNs and tethered phones, and the loopback.
VIRTUAL_INTERFACE = re.compile(
    r"lo|docker|br-|bridge|veth|virbr|vmnet|vboxnet|utun|tun|tap|wg|tailscale|zt"
    r"|awdl|llw|anpi|ap\d"
)
# The ioctl that reads an interface's address (<net/if.h>), and where its result has the address.
SIOCGIFADDR = 0xC0206921 if sys.platform == "darwin" else 0x8915
IOCTL_ADDRESS_BYTES = slice(20, 24)
ROUTE_TIMEOUT_S = 20
# An active route: destination, mask, gateway (words, in the system's language), interface, metric
WINDOWS_ROUTE = re.compile(r"^ *([\d.]+) +[\d.]+ +\S.* (\d+(?:\.\d+){3}) +\d+ *$", re.MULTILINE)
FIREWALL_RULE_NAME = "RabbitMQ en clase"  # the name of the rule in Windows' firewall


def choose_host_for_students(requested: str | None, previous: str = "") -> str:
    """Return the address for the students: `requested`, else `previous`, else the likeliest.

    `previous` is the address on their cards, used if this computer still has it.
    Raises KitError."""
    addresses = list_local_ip_addresses()
    if requested and not _is_local_address(addresses, requested):
        known = f"las suyas son {', '.join(addresses)}" if addresses else "no está en ninguna red"
        wrong_usage(f"--host {requested} no es una dirección de este equipo: {known}")
    if requested or _is_local_address(addresses, previous):
        return requested or previous
    if not addresses:
        raise KitError(
            "Este equipo no está en ninguna red: conéctalo a la del aula, o di su"
            " dirección con --host."
        )
    return addresses[0]


def _is_local_address(addresses: list[str], address: str) -> bool:
    with suppress(AddressValueError):
        return address in addresses or IPv4Address(address).is_loopback
    return False


def list_local_ip_addresses() -> list[str]:
    """Return this computer's IPv4 addresses, with that of the default route first."""
    return [
        address
        for address in dict.fromkeys(_interface_addresses())
        if not IPv4Address(address).is_loopback
    ]


def _parse_route_addresses(printed: str) -> list[str]:
    """Return the addresses in the output of Windows' `route print`, the default routes' first."""
    routes = WINDOWS_ROUTE.findall(printed)
    return [address for _, address in sorted(routes, key=lambda route: route[0] != "0.0.0.0")]


if sys.platform == "win32":

    def _interface_addresses() -> Iterator[str]:
        yield from _parse_route_addresses(output_of(["route", "print", "-4"], ROUTE_TIMEOUT_S))

else:
    import fcntl

    def _interface_addresses() -> Iterator[str]:
        names = [name for _, name in socket.if_nameindex() if not VIRTUAL_INTERFACE.match(name)]
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
            for name in sorted(names, key=lambda name: name != _default_interface()):
                request = struct.pack("256s", name.encode())
                with suppress(OSError):  # the interface has no IPv4 address
                    yield socket.inet_ntoa(
                        fcntl.ioctl(any_socket, SIOCGIFADDR, request)[IOCTL_ADDRESS_BYTES]
                    )

    def _default_interface() -> str:
        """Return the interface of the default route on Linux, and "" on other systems."""
        with suppress(OSError):
            for line in Path("/proc/net/route").read_text(encoding="ascii").splitlines():
                name, destination, *_ = line.split()
                if destination == "00000000":
                    return name
        return ""


def commands_to_open_firewall(ports: list[int]) -> list[str]:
    """Return the commands with which an administrator opens these ports."""
    numbers = ",".join(map(str, ports))
    if sys.platform == "win32":
        return [
            f'netsh advfirewall firewall add rule name="{FIREWALL_RULE_NAME}" dir=in action=allow'
            f" protocol=TCP localport={numbers} remoteip=localsubnet"
        ]
    if sys.platform == "darwin":  # its firewall allows programs, not ports
        return [
            "sudo /usr/libexec/ApplicationFirewall/socketfilterfw --add "
            + shlex.quote(find_broker_executable())
        ]
    return [f"sudo ufw allow {numbers}/tcp"]


def find_broker_executable() -> str:
    """Return the executable that the node runs. Homebrew may have several, so ask the node."""
    node = local_node()
    assert node is not None  # firewall advice is given only for a class on this node
    printed = node.ctl("eval", 'os:getenv("BINDIR").')
    folder = printed.strip().rpartition("\n")[2].strip('"')  # Erlang may print a warning first.
    return f"{folder}/beam.smp"


def commands_to_close_firewall(ports: list[int]) -> list[str]:
    """Return the commands that undo commands_to_open_firewall()."""
    numbers = ",".join(map(str, ports))
    if sys.platform == "win32":
        return [f'netsh advfirewall firewall delete rule name="{FIREWALL_RULE_NAME}"']
    if sys.platform == "darwin":
        return []  # the rule has no effect while the broker is stopped
    return [f"sudo ufw delete allow {numbers}/tcp"]
