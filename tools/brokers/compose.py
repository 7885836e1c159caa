"""The broker of docker-compose.yml. To publish it on another port, Docker starts it again.

Docker hides from a broker who connects from this computer and who from another one. So guest, whose
password everybody knows, gets another, which the scripts of this computer read in `.env`.
"""

import time
from urllib.parse import urlsplit

from terminal import config, console
from terminal.config import KitError
from tools.brokers import discovery
from tools.brokers.discovery import COMPOSE_CLASS, compose, compose_broker
from tools.brokers.management import Administrator
from tools.brokers.node import POLL_S, START_TIMEOUT_S
from tools.brokers.probes import answers_amqp
from tools.classroom.passwords import new_password
from tools.system import dotenv_file
from tools.system.ports import free_port
from tools.system.shell import COMPOSE_PORTS

SERVICE = "rabbitmq"  # in docker-compose.yml


class Compose:
    """host: this computer's address for a class."""

    where, own = "compose", True

    def __init__(self, host: str = "") -> None:
        broker, (port, pages_port) = compose_broker(), COMPOSE_PORTS
        self._host = host
        self.url, self.management_url = broker.url, broker.management_url
        self.address, self.pages = f"amqp://{host}:{port}", f"http://{host}:{pages_port}"
        self.broker, self.port = broker, discovery.AMQP_PORT
        published = discovery.compose_port()  # another one if its last board was killed
        self.inner = "127.0.0.1", free_port() if published == self.port else published

    def shut_down(self) -> bool:
        if not discovery.compose_down():
            return False
        discovery.COMPOSE_MARK.unlink()
        console.print_line(
            "Contenedor parado; sus datos siguen en el volumen (docker compose down -v los borra)."
        )
        return True

    # ------------------------------------------------------------ behind the board

    def has_port(self) -> bool:
        return discovery.COMPOSE_MARK.exists() and answers_amqp("127.0.0.1", self.port)

    def room(self) -> str:
        return ""  # Docker has the port there

    def make_room(self) -> None:
        discovery.COMPOSE_ROOM.write_text(str(self.inner[1]), encoding="utf-8")
        if not answers_amqp(*self.inner):
            console.print_line("Docker arranca el broker otra vez, detrás del tablero…")
            self.start()

    def take_port(self) -> None:
        discovery.COMPOSE_ROOM.unlink(missing_ok=True)
        if answers_amqp(*self.inner):
            console.print_line("Docker arranca el broker otra vez, en su puerto…")
            self._compose("up", "-d")

    def notice(self, url: str) -> str:
        return ""  # nobody has kept a connection

    def start(self) -> None:
        self._compose("up", "-d")
        ends_at = time.monotonic() + START_TIMEOUT_S
        while not answers_amqp(*self.inner):
            if time.monotonic() > ends_at:
                raise KitError(
                    f"El broker de Docker no ha contestado en {START_TIMEOUT_S} s:"
                    " docker compose logs dice por qué."
                )
            time.sleep(POLL_S)

    def stop(self) -> None:
        self._compose("stop")

    def kill(self) -> None:
        self._compose("kill")

    def freeze(self) -> None:
        self._compose("pause")

    def thaw(self) -> None:
        self._compose("unpause")

    def _compose(self, *words: str) -> None:
        failure = compose(*words, SERVICE)
        if failure:
            raise KitError(f"docker compose {words[0]} no funcionó:\n{failure}")

    # ------------------------------------------------------------ for a class

    def open(self, administrator: Administrator) -> None:
        """Let in who reaches the host's address. Raises KitError."""
        if "://guest:guest@" in self.url:
            _change_guests_password(administrator)
        COMPOSE_CLASS.write_text(self._host, encoding="utf-8")
        _start_again()

    def close(self, administrator: Administrator) -> None:
        """Let in nobody but this computer's own programs."""
        COMPOSE_CLASS.unlink(missing_ok=True)
        _start_again()


def _change_guests_password(administrator: Administrator) -> None:
    password = new_password()
    url = urlsplit(config.load().urls[0])
    server = url.netloc.rpartition("@")[2]
    file = config.ROOT / ".env"
    dotenv_file.write(
        file,
        {
            "RABBITMQ_PASSWORD": password,
            "RABBITMQ_URL": url._replace(netloc=f"guest:{password}@{server}").geturl(),
        },
    )
    # Only now: nobody would find out a password that the broker alone has.
    administrator.ask("PUT", "users/guest", {"password": password, "tags": "administrator"})
    console.print_line(
        f"El usuario guest tiene ahora otra contraseña, que está en {file}: los"
        " scripts de esta carpeta la usan solos."
    )


def _start_again() -> None:
    """The container, with other ports; its data stays. Raises KitError."""
    failure = compose("up", "-d", "--wait")
    if failure is not None:
        raise KitError(f"docker compose no pudo cambiar los puertos del broker:\n{failure}")
