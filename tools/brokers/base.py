"""A class for each kind of broker: kept_node.py, compose.py, and other.py for one that the kit did
not start. Each can stand behind the board (Behind) and serve a class (Room). service.py finds
the one that runs."""

from typing import Protocol

from tools.brokers.discovery import Broker
from tools.brokers.management import Administrator


class Behind(Protocol):
    """A broker behind the board. own: the kit started it. port: where the programs look for it, 0
    if they have to be told another. inner: its own. What fails raises KitError."""

    own: bool
    broker: Broker
    port: int
    inner: tuple[str, int]

    def has_port(self) -> bool:
        """Whether it answers at `port` itself."""

    def room(self) -> str:
        """This computer's address for a class whose programs can pass through the board; ""."""

    def make_room(self) -> None:
        """Leave `port` to the board, and listen at `inner`."""

    def take_port(self) -> None:
        """The board has left `port`."""

    def notice(self, url: str) -> str:
        """What to do for the programs that do not pass through the board, one sentence; "" for
        nothing. url: where the board listens."""

    def start(self) -> None: ...
    def stop(self) -> None: ...
    def kill(self) -> None: ...
    def freeze(self) -> None: ...
    def thaw(self) -> None: ...


class Room(Protocol):
    """url and management_url: for the administrator, on this computer; address and pages: the same
    for the students, without a login."""

    where: str
    url: str
    management_url: str
    address: str
    pages: str

    def open(self, administrator: Administrator) -> None:
        """Let the students' computers in. Raises KitError."""

    def close(self, administrator: Administrator) -> None:
        """Let them in no more. Raises KitError."""
