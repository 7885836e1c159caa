"""Whether a broker's URL is typed rightly and its broker can be reached, in words for a class.

Standard library only: `kit.py join` asks before anything is installed.
"""

import errno
import re
import socket
import sys
from contextlib import suppress
from urllib.parse import urlsplit

from terminal import cli, config, console
from terminal.urls import BrokerUrl
from tools.brokers.probes import answers_amqp

CONNECT_TIMEOUT_S = 5


class Unreachable(config.KitError):
    """Nothing answers there as a broker does."""

    exit_code = cli.EXIT_NO_BROKER


def typing_error(url: str) -> str:
    """Which part of it is wrong, as the end of a sentence that begins with «La URL»; "" if none."""
    if strange := re.search("[^!-~]", url):  # from a word processor: a dash, a quote, a space
        shown = "un espacio" if strange[0].isspace() else f"«{console.clean(strange[0])}»"
        return f"lleva {shown}, que no puede estar ahí"
    if "," in url:
        return "lleva una coma: entre los números van puntos"
    scheme, separator, rest = url.partition("://")
    if scheme not in config.AMQP_PORTS or not separator:
        return "tiene que empezar por amqp://"
    login, at, place = rest.rpartition("@")
    user, _, password = login.partition(":")
    if not at:
        return "no tiene la @ que va entre la contraseña y el servidor"
    if not (user and password):
        return "necesita usuario:contraseña, con los dos puntos, entre amqp:// y la @"
    server, _, vhost = place.partition("/")
    return _server_error(server) or "tiene una barra de más al final" * ("/" in vhost)


def _server_error(server: str) -> str:
    found = re.fullmatch(r"(\[.*\]|[^:]*)(?::(.*))?", server)
    if not found or not found[1]:
        return "no dice bien el servidor, que va detrás de la @"
    host, port = found[1], found[2]
    if port == str(config.MANAGEMENT_PORT):
        return (
            f"tiene el puerto de la página de gestión, {port}; el de los programas suele ser 5672"
        )
    if port is not None and not (re.fullmatch("[0-9]{1,5}", port) and 0 < int(port) < 65536):
        return f"tiene un puerto que no vale, «{port}»; suele ser 5672"
    numbers = host.split(".")
    if re.fullmatch("[0-9.]+", host) and not (
        len(numbers) == 4 and all(each and int(each) < 256 for each in numbers)
    ):
        return f"tiene una dirección que no vale, «{host}»: son cuatro números de 0 a 255"
    return ""


def check_network(url: str) -> None:
    """Raises Unreachable."""
    host, port = BrokerUrl(url).address
    try:
        socket.create_connection((host, port), CONNECT_TIMEOUT_S).close()
    except (OSError, UnicodeError) as error:
        raise Unreachable(_why_not(host, port, error)) from None
    if urlsplit(url).scheme == "amqp" and not answers_amqp(host, port, CONNECT_TIMEOUT_S):
        raise Unreachable(
            f"En {host}:{port} contesta algo que no es un broker: revisa el puerto, y"
            " si en tu hoja pone amqps://, con una s."
        )


def _why_not(host: str, port: int, error: OSError | UnicodeError) -> str:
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
        return silence(host, port, *_ends_of_the_way(host))
    if error.errno in (errno.ENETUNREACH, errno.EHOSTUNREACH, errno.EHOSTDOWN):
        mac = " En un Mac, mira también Ajustes, Privacidad y seguridad, Red local." * (
            sys.platform == "darwin"
        )
        return nobody(host, *_ends_of_the_way(host)) + mac
    return f"No se pudo conectar con {host}:{port} ({console.reason(error)})."


def silence(host: str, port: int, own: str, theirs: str) -> str:
    """A firewall drops what it does not let pass; a network that is not the right one, everything.
    own, theirs: the two addresses, "" if nobody knows."""
    if not _are_near(own, theirs):
        return (
            f"{host} no responde, y este equipo ({own}) parece estar en otra red: conéctate a"
            " la del aula, sin datos móviles ni VPN. Si ya lo estás, díselo a quien da la"
            " clase."
        )
    return (
        f"{host} no responde: revisa la dirección. Si es la de tu hoja, el cortafuegos de ese"
        f" equipo cierra el puerto {port}: díselo a quien da la clase. Si a los demás les"
        " funciona, cambia de wifi a cable o al revés."
    )


def nobody(host: str, own: str, theirs: str) -> str:
    """The network itself says that it is not there."""
    if own and _are_near(own, theirs):
        return (
            f"En esta red no hay ningún equipo {host}: revisa la dirección, o pregunta si el"
            " equipo de la clase está encendido."
        )
    return (
        f"Desde este equipo no hay camino hasta {host}: conéctate a la red del aula (wifi o"
        " cable), sin VPN."
    )


def _are_near(own: str, theirs: str) -> bool:
    return own.split(".")[:3] == theirs.split(".")[:3]


def _ends_of_the_way(host: str) -> tuple[str, str]:
    """The addresses of this machine and of that one. This sends nothing."""
    with suppress(OSError), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        probe.connect((host, 9))
        return probe.getsockname()[0], probe.getpeername()[0]
    return "", ""
