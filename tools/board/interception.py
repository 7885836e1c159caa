"""The place of the board: between the programs and the broker.

The programs go on using the port that they know. There the relay listens, and the broker behind it
at another one. When the board has left, in whatever way, the broker has its port again.
"""

import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http.client import HTTPException
from urllib.parse import urlsplit

from terminal.config import KitError
from terminal.urls import LOCAL_HOSTS, BrokerUrl
from tools.brokers import service
from tools.brokers.discovery import configured_url
from tools.brokers.health import Health, HealthCheck
from tools.brokers.protocols import Behind
from tools.wire.events import BrokerBack, BrokerGone, WireEvent
from tools.wire.relay import Relay

PAUSE_S = 0.15  # between two looks at the broker
LOOK_S = 2.0  # how often those who connected before the board are looked for
TAKE_S = 3.0  # for the port, once the broker has left it
POLL_S = 0.02
CHANGE_S = 5.0  # until the board has seen what a button did
START_S = 90.0


def find(yes: bool) -> "Interception":
    """The place in front of the broker that runs. Raises NoBroker."""
    return Interception(service.for_board(yes))


class Interception:
    """url: of the broker itself. own: the kit started it, so the buttons work. notice: one sentence
    if somebody has to do something to be seen, else ""."""

    def __init__(self, behind: Behind) -> None:
        self._behind, self.own = behind, behind.own
        self._url = _with_vhost(behind.broker.url)
        self.url = _moved(self._url, behind.inner[1]) if behind.own else self._url
        self.management_url = behind.broker.management_url
        self.description, self.notice = behind.broker.description, ""
        self._pulse = HealthCheck(self.url)
        self._health = Health.WELL
        self._port = behind.port  # of the relay
        self._in_front = False
        self._room = ""  # the address at which it stands before a class, too
        self._leaving = threading.Event()
        self._threads = [
            threading.Thread(target=target, daemon=True)
            for target in (self._watch, self._look_for_earlier)
        ]

    @property
    def programs_url(self) -> str:
        """Where a program finds the broker through the board."""
        return _moved(self._url, self._port)

    @property
    def sees_class(self) -> bool:
        """Whether the programs of a class on other computers pass through the board."""
        return bool(self._room)

    def stand(self, relay: Relay, heard: Callable[[WireEvent], None]) -> None:
        """Take the port; from then on, tell BrokerGone and BrokerBack. Raises KitError."""
        self._relay, self._heard = relay, heard
        self._take_port()
        self._look()
        for thread in self._threads:
            thread.start()

    def leave(self) -> None:
        """Give the port back. Raises KitError."""
        self._leaving.set()
        for thread in self._threads:
            thread.join()
        self._step_back()
        self._pulse.close()
        if self._health is Health.FROZEN:
            self._behind.thaw()
        self._behind.take_port()

    # ------------------------------------------------------------ the port

    def _take_port(self) -> None:
        with ThreadPoolExecutor(1) as helper:  # the relay is there as soon as the broker is not
            room = helper.submit(self._behind.make_room)
            ends_at = 0.0
            while not self._listens():
                if room.done():
                    room.result()  # raises why there is none
                    ends_at = ends_at or time.monotonic() + TAKE_S
                    if time.monotonic() > ends_at:
                        raise KitError(
                            f"Otro programa tiene el puerto {self._behind.port}: quizá"
                            " hay otro tablero abierto. Ciérralo y repite la orden."
                        )
                time.sleep(POLL_S)
            room.result()

    def _take_port_again(self) -> None:
        """From a broker that has started there."""
        try:
            self._take_port()
        except KitError as error:
            self.notice = str(error)

    def _listens(self) -> bool:
        """Whether the relay has the port now."""
        with suppress(OSError):
            self._port = self._relay.listen(self._port, self._behind.inner)
            self._in_front = True
            self._let_class_in()
        return self._in_front

    def _let_class_in(self) -> None:
        """Where its computers look for the broker. The class may come and go."""
        room = self._behind.room()
        if self._room and room != self._room:
            self._relay.release(self._room)
            self._room = ""
        if room and room != self._room:
            self._relay.listen(self._port, (room, self._behind.inner[1]), room)
            self._room = room

    def _step_back(self) -> None:
        with suppress(OSError):  # the relay may be gone
            self._relay.release()
        self._in_front, self._room = False, ""

    # ------------------------------------------------------------ what happens to the broker

    def _watch(self) -> None:
        while not self._leaving.wait(PAUSE_S):
            health = self._pulse.ask()
            if health is Health.FROZEN and self._health is Health.GONE:
                health = Health.GONE  # Docker accepts connections before the broker does
            if health is Health.GONE:
                self._step_back()  # who connects is refused, as without a board
                if self._behind.has_port():
                    self._take_port_again()
            elif not self._in_front:
                self._listens()
            if health is not self._health:
                self._health = health
                self._heard(
                    BrokerBack(time.time(), 0)
                    if health is Health.WELL
                    else BrokerGone(time.time(), 0, frozen=health is Health.FROZEN)
                )

    def _look_for_earlier(self) -> None:
        while not self._leaving.wait(LOOK_S):
            self._look()

    def _look(self) -> None:
        if self._in_front:
            with suppress(OSError):  # the broker has the room's port for another moment
                self._let_class_in()
            with suppress(OSError, ValueError, HTTPException):  # it has just gone
                self.notice = self._behind.notice(self.programs_url)

    # ------------------------------------------------------------ what the buttons do

    def restart(self) -> None:
        """Shut the broker down cleanly, and start it."""
        if self._health is not Health.GONE:
            self._behind.stop()
            self._wait_until(Health.GONE)  # then the relay has left the port
        self.start()

    def start(self) -> None:
        self._behind.start()
        self._wait_until(Health.WELL, START_S)

    def kill(self) -> None:
        """As a crash of the broker: it writes nothing more."""
        self._check_it_runs()
        self._behind.kill()
        self._wait_until(Health.GONE)

    def freeze(self) -> None:
        """The broker accepts connections, and answers none."""
        self._check_it_runs()
        self._behind.freeze()
        self._wait_until(Health.FROZEN)

    def thaw(self) -> None:
        self._check_it_runs()
        self._behind.thaw()
        self._wait_until(Health.WELL)

    def _check_it_runs(self) -> None:
        if self.own and self._health is Health.GONE:
            raise KitError("El broker no está en marcha: arráncalo antes.")

    def _wait_until(self, health: Health, within_s: float = CHANGE_S) -> None:
        """Until the board has seen what was done to the broker."""
        ends_at = time.monotonic() + within_s
        while self._health is not health and time.monotonic() < ends_at:
            time.sleep(POLL_S)


def _moved(url: str, port: int) -> str:
    """The same at a port of this machine."""
    parts = urlsplit(url)
    login, at, _ = parts.netloc.rpartition("@")
    return parts._replace(netloc=f"{login}{at}127.0.0.1:{port}").geturl()


def _with_vhost(url: str) -> str:
    """With the vhost that the scripts use, if they use this broker."""
    configured = configured_url()
    host, port = BrokerUrl(configured).address
    if host not in LOCAL_HOSTS or port != BrokerUrl(url).port:
        return url
    return urlsplit(url)._replace(path=urlsplit(configured).path or "/%2F").geturl()
