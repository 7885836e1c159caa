"""A broker that the kit did not start: it keeps its port, nobody breaks it, and whoever runs it has
opened it to the network."""

import json
import re
from typing import Any
from urllib.parse import urlsplit

from terminal import cli, console
from terminal.config import ROOT, KitError, Settings, endpoints
from terminal.management import default_address
from terminal.urls import LOCAL_HOSTS, BrokerUrl
from tools.brokers.discovery import (
    Broker,
    NoBroker,
    answers,
    configured_url,
    management_of,
    with_placeholder,
)
from tools.brokers.management import Administrator
from tools.classroom.network import chosen_host
from tools.system.files import write_private
from tools.system.ports import free_port

LAST_BOARD = ROOT / ".state" / "board.json"
NOT_OURS = (
    "Este broker no lo arrancó el kit, así que el tablero no lo para ni lo congela: hazlo"
    " tú, y se verá."
)


class ExternalBroker:
    """host: its name or address for a class."""

    where, own = "other", False

    def __init__(self, broker: Broker, host: str = "") -> None:
        self.broker, self.inner = broker, BrokerUrl(broker.url).address
        self.url, self.management_url = broker.url, broker.management_url
        self.port = free_port(_last_board().get("port"))  # the same each time: .env may lead there
        shown = f"[{host}]" if ":" in host else host
        self.address = f"{urlsplit(self.url).scheme}://{shown}:{self.inner[1]}"
        pages = urlsplit(self.management_url)
        self.pages = self.management_url
        if pages.hostname in LOCAL_HOSTS:
            self.pages = f"{pages.scheme}://{shown}:{pages.port}"

    # ------------------------------------------------------------ behind the board

    def has_port(self) -> bool:
        return False

    def room(self) -> str:
        return ""

    def make_room(self) -> None:
        write_private(LAST_BOARD, json.dumps({"port": self.port, "url": self.url}))

    def take_port(self) -> None:
        console.print_line(
            f"En 127.0.0.1:{self.port} ya no escucha nadie: quita de .env y de las"
            " terminales la línea RABBITMQ_URL que lleva ahí."
        )

    def notice(self, url: str) -> str:
        return (
            "Para ver un programa en el tablero, pon esta línea en .env o en su terminal:"
            f" RABBITMQ_URL={with_placeholder(url)}"
        )

    def start(self) -> None:
        raise KitError(NOT_OURS)

    stop = kill = freeze = thaw = start

    # ------------------------------------------------------------ for a class

    def open(self, administrator: Administrator) -> None:
        pass

    def close(self, administrator: Administrator) -> None:
        pass


def for_class(settings: Settings, host: str | None) -> ExternalBroker:
    """The one of these settings. Raises NoBroker."""
    url = next(filter(answers, settings.urls), "")
    if not url:
        raise NoBroker(
            f"Ningún broker responde en {endpoints(settings.urls)}: revisa"
            " RABBITMQ_URL, o quítala para que el kit arranque uno en este equipo."
        )
    own, _ = BrokerUrl(url).address
    host = host or (chosen_host(None) if own in LOCAL_HOSTS else own)
    if not re.fullmatch(r"[\w.-]+|[\da-fA-F:]+", host):
        cli.wrong_usage(f"--host {host} no vale: escribe el nombre o la dirección del broker")
    pages = settings.management_url or default_address(url)
    return ExternalBroker(Broker(url, pages, "el de RABBITMQ_URL"), host)


def behind_the_last_board() -> Broker | None:
    """The broker that a RABBITMQ_URL means which still leads to a board that has left."""
    last = _last_board()
    if last and BrokerUrl(configured_url()).address == ("127.0.0.1", last["port"]):
        url = last["url"]
        if answers(url):
            return Broker(url, management_of(url), "el que estaba detrás del último tablero")
    return None


def _last_board() -> dict[str, Any]:
    """Where it was, and the URL of its broker; {} if there was none."""
    try:
        return json.loads(LAST_BOARD.read_text(encoding="utf-8"))
    except (OSError, ValueError):
        return {}
