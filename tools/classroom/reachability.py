"""Explain to a student why a broker's URL is mistyped or cannot be reached.

Standard library only: `kit.py join` checks this before anything is installed.
"""

import errno
import re
import socket
import sys
from contextlib import suppress

from terminal import config, console
from terminal.config.url_parts import MANAGEMENT_PORT
from terminal.exit_codes import EXIT_NO_BROKER
from terminal.urls import AMQP_PORTS, BrokerUrl
from tools.brokers.control.probes import answers_amqp

CONNECT_TIMEOUT_S = 5


class BrokerUnreachable(config.KitError):
    """No broker answers at the address."""

    exit_code = EXIT_NO_BROKER


def describe_url_typo(url: str) -> str:
    """Return what is wrong, as the rest of a sentence that begins with «La URL», or else "".

    This splits the text by hand, because BrokerUrl expects a valid URL."""
    if strange := re.search("[^!-~]", url):  # such as a word processor's dash or quote
        shown = "un espacio" if strange[0].isspace() else f"«{console.clean(strange[0])}»"
        return f"lleva {shown}, que no puede estar ahí"
    if "," in url:
        return "lleva una coma: entre los números van puntos"
    scheme, separator, rest = url.partition("://")
    if scheme not in AMQP_PORTS or not separator:
        return "tiene que empezar por amqp://"
    login, at, location = rest.rpartition("@")
    user, _, password = login.partition(":")
    if not at:
        return "no tiene la @ que va entre la contraseña y el servidor"
    if not (user and password):
        return "necesita usuario:contraseña, con los dos puntos, entre amqp:// y la @"
    server, _, vhost = location.partition("/")
    return _describe_host_or_port_typo(server) or (
        "tiene una barra de más al final" if "/" in vhost else ""
    )


def _describe_host_or_port_typo(server: str) -> str:
    match = re.fullmatch(r"(\[.*\]|[^:]*)(?::(.*))?", server)
    if not match or not match[1]:
        return "no dice bien el servidor, que va detrás de la @"
    host = match[1]
    port = match[2]
    if port == str(MANAGEMENT_PORT):
        return (
            f"tiene el puerto de la página de gestión, {port}; el de los programas suele ser 5672"
        )
    if port is not None and not (re.fullmatch("[0-9]{1,5}", port) and 0 < int(port) < 65536):
        return f"tiene un puerto que no vale, «{port}»; suele ser 5672"
    numbers = host.split(".")
    if re.fullmatch("[0-9.]+", host) and not (
        len(numbers) == 4 and all(number and int(number) < 256 for number in numbers)
    ):
        return f"tiene una dirección que no vale, «{host}»: son cuatro números de 0 a 255"
    return ""


def check_broker_reachable(url: str) -> None:
    """Raise BrokerUnreachable unless a broker answers at the URL's address."""
    host, port = BrokerUrl(url).address
    try:
        socket.create_connection((host, port), CONNECT_TIMEOUT_S).close()
    except (OSError, UnicodeError) as error:
        raise BrokerUnreachable(_explain_connection_error(host, port, error)) from None
    if BrokerUrl(url).scheme == "amqp" and not answers_amqp(host, port, CONNECT_TIMEOUT_S):
        raise BrokerUnreachable(
            f"En {host}:{port} contesta algo que no es un broker: revisa el puerto, y"
            " si en tu hoja pone amqps://, con una s."
        )


def _explain_connection_error(host: str, port: int, error: OSError | UnicodeError) -> str:
    if isinstance(error, (socket.gaierror, UnicodeError)):
        return (
            f"No se encuentra ningún equipo «{host}»: revisa cómo está escrito, o pide su"
            " dirección con números."
        )
    if isinstance(error, ConnectionRefusedError):
        return (
            f"El equipo {host} contesta, pero en su puerto {port} no hay nada: revisa el"
            " puerto, o pregunta si el broker de la clase ya está en marcha."
        )
    if isinstance(error, TimeoutError):
        return explain_timeout(host, port, *_find_local_and_remote_ips(host))
    if error.errno in (errno.ENETUNREACH, errno.EHOSTUNREACH, errno.EHOSTDOWN):
        advice = explain_no_route(host, *_find_local_and_remote_ips(host))
        if sys.platform == "darwin":
            advice += " En un Mac, mira también Ajustes, Privacidad y seguridad, Red local."
        return advice
    return f"No se pudo conectar con {host}:{port} ({console.reason(error)})."


def explain_timeout(host: str, port: int, own_ip: str, server_ip: str) -> str:
    """Explain a timeout, which is caused by a firewall or by being in another network.

    The two addresses are IP addresses, or "" if unknown."""
    if not _are_in_same_subnet(own_ip, server_ip):
        return (
            f"{host} no responde, y este equipo ({own_ip}) parece estar en otra red: conéctate a"
            " la del aula, sin datos móviles ni VPN. Si ya lo estás, díselo a quien da la"
            " clase."
        )
    return (
        f"{host} no responde: revisa la dirección. Si es la de tu hoja, el cortafuegos de ese"
        f" equipo cierra el puerto {port}: díselo a quien da la clase. Si a los demás les"
        " funciona, cambia de wifi a cable o al revés."
    )


def explain_no_route(host: str, own_ip: str, server_ip: str) -> str:
    """Explain an error with which the network reports that the host is unreachable."""
    if own_ip and _are_in_same_subnet(own_ip, server_ip):
        return (
            f"En esta red no hay ningún equipo {host}: revisa la dirección, o pregunta si el"
            " equipo de la clase está encendido."
        )
    return (
        f"Desde este equipo no hay camino hasta {host}: conéctate a la red del aula (wifi o"
        " cable), sin VPN."
    )


def _are_in_same_subnet(own_ip: str, server_ip: str) -> bool:
    return own_ip.split(".")[:3] == server_ip.split(".")[:3]


def _find_local_and_remote_ips(host: str) -> tuple[str, str]:
    """Return the IP addresses of this computer and of the host. No packet is sent."""
    with suppress(OSError), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        probe.connect((host, 9))
        return probe.getsockname()[0], probe.getpeername()[0]
    return "", ""
