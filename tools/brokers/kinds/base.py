"""What the kinds of broker have in common: LocalBroker, ComposeBroker and ExternalBroker.

discovery.find_broker() returns one of them. Standard library only.
"""

from abc import ABC, abstractmethod

from terminal import console
from terminal.config import KitError
from terminal.exit_codes import EXIT_NO_BROKER
from terminal.urls import BrokerUrl, masked
from tools.brokers.control.probes import answers_amqp
from tools.system.ports import is_local_address


class NoBroker(KitError):
    """No broker answers, or none can be started."""

    exit_code = EXIT_NO_BROKER


class Broker(ABC):
    """A broker that outlives a single command. Its methods raise KitError when they fail."""

    kind: str  # stored with a class, so the values cannot change
    is_managed: bool  # whether the kit started it, and may therefore stop it

    # While the board runs, its relay listens on public_port and forwards to inner_address.
    public_port: int
    inner_address: tuple[str, int]

    def __init__(self, url: str, management_url: str, description: str) -> None:
        self.url = url
        self.management_url = management_url
        self.description = description  # in Spanish, for the screen

    @property
    @abstractmethod
    def login_to_show(self) -> tuple[str, str] | None:
        """A user and password that this broker accepts, and that a projector may show.

        None for somebody else's broker, for that of a class, and if a person has chosen the login.
        It changes when a class opens or closes, and costs no more than reading a small file."""

    @abstractmethod
    def holds_public_port(self) -> bool:
        """Return whether the broker itself answers on the public port."""

    @abstractmethod
    def release_port(self) -> None:
        """Leave the public port to the board, and listen on the inner address."""

    @abstractmethod
    def reclaim_port(self) -> None:
        """Listen on the public port again, after the board has closed it."""

    @abstractmethod
    def start(self) -> None:
        """Start the broker, and return when it answers."""

    @abstractmethod
    def stop(self) -> bool:
        """Stop the broker cleanly. Return False if it may have been killed for taking too long."""

    @abstractmethod
    def kill(self) -> None:
        """Kill the broker without a clean shutdown."""

    @abstractmethod
    def freeze(self) -> None:
        """Suspend the broker: its connections stay open and get no answer."""

    @abstractmethod
    def thaw(self) -> None:
        """Resume a frozen broker."""

    @abstractmethod
    def shut_down(self) -> bool:
        """Stop the broker and everything that it needs, keep its data, and print the result.

        Return whether it has stopped."""

    @abstractmethod
    def update_course_accounts(self) -> None:
        """Create or delete the course's accounts, as accounts.py decides."""

    @property
    @abstractmethod
    def classroom_host(self) -> str:
        """The address at which the broker should listen for a class, or "" if it has none."""

    @abstractmethod
    def listen_for_classroom(self, host: str) -> None:
        """Listen at the classroom's address too, and save that address.

        With "", stop listening there. If the broker fails the check of known_logins.py, it
        listens on this computer only.
        """

    def restore_classroom_access(self) -> None:
        """If the broker serves a class, make sure that it is open to it, or print a warning."""
        host = self.classroom_host
        if not host:
            return
        if is_local_address(host):
            try:
                self.listen_for_classroom(host)
                return
            except KitError as error:
                console.print_line(str(error), "warn")
        warn_if_classroom_closed(host, self.public_port)


def default_guest_login(url: str) -> tuple[str, str] | None:
    """Return the URL's user and password if they are guest's well-known ones."""
    broker = BrokerUrl(url)
    return ("guest", "guest") if broker.user == broker.password == "guest" else None


def url_for_display(url: str) -> str:
    """Return the URL without its password, unless that is guest's well-known one."""
    return url if url.startswith("amqp://guest:guest@") else masked(url)


def url_with_password_placeholder(url: str) -> str:
    """Like url_for_display(), but with a placeholder where the password has to be typed."""
    shown = url_for_display(url)
    return url if shown == url else shown.replace("@", ":CONTRASEÑA@")


def warn_if_classroom_closed(host: str, port: int) -> None:
    """Print a warning unless a broker of this computer answers at the students' address."""
    if not (is_local_address(host) and answers_amqp(host, port)):
        console.print_line(
            f"La clase está cerrada: el broker no contesta en {host}, la dirección de las fichas,"
            " y los estudiantes no pueden entrar. Ábrela con python kit.py classroom up.",
            "warn",
        )
