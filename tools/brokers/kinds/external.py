"""A broker that the kit did not start. The kit never stops it or changes its ports."""

import json
from dataclasses import asdict, dataclass
from functools import cached_property
from typing import NoReturn

from terminal import console
from terminal.config import ROOT, KitError
from terminal.urls import BrokerUrl
from tools.brokers.kinds.base import Broker
from tools.system.files import write_private_file
from tools.system.ports import free_port

LAST_BOARD_FILE = ROOT / ".state" / "board.json"


@dataclass(frozen=True)
class SavedBoardEndpoints:
    """The port on which the last board listened, and the URL of the broker behind it."""

    port: int
    url: str


class ExternalBroker(Broker):
    """A broker that the kit does not manage.

    It keeps its own port, so the board listens on another one, which programs have to be given.

    needs_consent: the kit came across it, and the user did not ask for it.
    """

    kind = "other"
    is_managed = False

    def __init__(
        self, url: str, management_url: str, description: str, needs_consent: bool = False
    ) -> None:
        super().__init__(url, management_url, description)
        self.needs_consent = needs_consent
        self.inner_address = BrokerUrl(url).address

    @cached_property
    def public_port(self) -> int:  # type: ignore[override]
        last = load_board_endpoints()
        return free_port(last.port if last else None)  # `.env` may still name the last one

    @property
    def login_to_show(self) -> None:
        return None

    def holds_public_port(self) -> bool:
        return False

    def release_port(self) -> None:
        write_private_file(
            LAST_BOARD_FILE, json.dumps(asdict(SavedBoardEndpoints(self.public_port, self.url)))
        )

    def reclaim_port(self) -> None:
        console.print_line(
            f"En 127.0.0.1:{self.public_port} ya no escucha nadie: quita de .env y de las"
            " terminales la línea RABBITMQ_URL que lleva ahí."
        )

    def _raise_unmanaged_error(self) -> NoReturn:
        raise KitError(
            "Este broker no lo arrancó el kit, así que el tablero no lo para ni lo congela: hazlo"
            " tú, y se verá."
        )

    start = stop = kill = freeze = thaw = shut_down = _raise_unmanaged_error

    def update_course_accounts(self) -> None:
        """Do nothing: the kit adds no well-known password to somebody else's broker."""

    @property
    def classroom_host(self) -> str:
        return ""

    def listen_for_classroom(self, host: str) -> None:
        """Do nothing: its own administrator opens it to the network."""


def load_board_endpoints() -> SavedBoardEndpoints | None:
    """Return what the last board in front of an external broker saved, if there was one."""
    try:
        return SavedBoardEndpoints(**json.loads(LAST_BOARD_FILE.read_text(encoding="utf-8")))
    except OSError, ValueError, TypeError:
        return None
