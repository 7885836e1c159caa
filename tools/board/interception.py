"""Put the board's relay between the programs and the broker.

The programs keep using the port that they know. The relay listens there and forwards to the broker,
which has moved to another port. When the board ends, the broker reclaims its port.
"""

import math
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http.client import HTTPException

from terminal.config import KitError
from terminal.urls import BrokerUrl
from tools.board import earlier_connections
from tools.brokers.control.health import HealthCheck, HealthStatus
from tools.brokers.discovery import configured_url, find_for_board
from tools.brokers.kinds.base import Broker, url_with_password_placeholder
from tools.brokers.kinds.local import LocalBroker
from tools.system.wait import wait_until
from tools.wire.events import BrokerBack, BrokerGone, WireEvent
from tools.wire.relay import Relay

HEALTH_INTERVAL_S = 0.15
REFRESH_INTERVAL_S = 2.0  # between checks for a class and for connections that bypass the relay
POLL_S = 0.02
BIND_TIMEOUT_S = 3.0  # for the public port, once the broker has released it
ACTION_TIMEOUT_S = 5.0  # for the health check to notice what a button did
START_TIMEOUT_S = 90.0


def create_interceptor(yes: bool) -> BrokerInterceptor:
    """Return an interceptor for the running broker, not yet attached. Raises NoBroker."""
    return BrokerInterceptor(find_for_board(yes))


class BrokerInterceptor:
    """Keeps the relay in front of one broker, and reports when that broker stops or freezes."""

    def __init__(self, broker: Broker) -> None:
        self._broker = broker
        self._public_url = _with_configured_vhost(broker.url)
        self.is_managed = broker.is_managed  # the buttons work only on a broker of the kit
        self.url = self._public_url  # leads to the broker directly, bypassing the relay
        if broker.is_managed:
            self.url = BrokerUrl(self._public_url).with_address(*broker.inner_address)
        self.management_url = broker.management_url
        self.description = broker.description
        self.notice = ""  # what the user must do to see a program on the board
        self._health_check = HealthCheck(self.url)
        self._health = HealthStatus.UP
        self._orderly_stop_at = 0.0  # BrokerBack.orderly_stop_at, during restart()
        self._port = broker.public_port
        self._is_listening = False
        self._class_host = ""  # the address at which the relay also listens for a class
        self._detaching = threading.Event()
        self._threads = [
            threading.Thread(target=target, daemon=True)
            for target in (self._monitor_health, self._run_refresh_loop)
        ]

    @property
    def programs_url(self) -> str:
        """The URL that leads to the broker through the relay."""
        return BrokerUrl(self._public_url).with_address("127.0.0.1", self._port)

    @property
    def login_to_show(self) -> tuple[str, str] | None:
        """The user and password that the page may show. It becomes None when a classroom opens."""
        return self._broker.login_to_show

    @property
    def relays_classroom_traffic(self) -> bool:
        """Whether the programs on the students' computers pass through the relay."""
        return bool(self._class_host)

    def attach(self, relay: Relay, on_event: Callable[[WireEvent], None]) -> None:
        """Give the public port to the relay, and start emitting BrokerGone and BrokerBack.

        Raises KitError."""
        self._relay = relay
        self._on_event = on_event
        self._take_over_port()
        self._refresh_relay_routing()
        for thread in self._threads:
            thread.start()

    def detach(self) -> None:
        """Give the public port back to the broker. Raises KitError."""
        self._detaching.set()
        for thread in self._threads:
            thread.join()
        self._stop_listening()
        self._health_check.close()
        if self._health is HealthStatus.FROZEN:
            self._broker.thaw()
        self._broker.reclaim_port()

    # ------------------------------------------------------------ the public port

    def _take_over_port(self) -> None:
        # Releasing takes a while. Try to bind meanwhile, so that the port is closed only briefly.
        with ThreadPoolExecutor(1) as pool:
            release = pool.submit(self._broker.release_port)
            wait_until(lambda: self._try_to_listen() or release.done(), math.inf, POLL_S)
            release.result()
        if not wait_until(self._try_to_listen, BIND_TIMEOUT_S, POLL_S):
            raise KitError(
                f"Otro programa tiene el puerto {self._broker.public_port}: quizá"
                " hay otro tablero abierto. Ciérralo y repite el comando."
            )

    def _try_to_listen(self) -> bool:
        """Bind the public port if the relay does not have it yet. Return whether it has it."""
        if not self._is_listening:
            with suppress(OSError):
                self._port = self._relay.listen(self._port, self._broker.inner_address)
                self._is_listening = True
                self._update_classroom_listener()
        return self._is_listening

    def _update_classroom_listener(self) -> None:
        """Make the relay listen at the classroom's current address too.

        A classroom can open, move or close at any time.
        """
        host = (
            self._broker.node.class_listener.host if isinstance(self._broker, LocalBroker) else ""
        )
        if host == "127.0.0.1":  # the relay listens there already
            host = ""
        if host == self._class_host:
            return
        if self._class_host:
            self._relay.stop_listening(self._class_host)
            self._class_host = ""
        if host:
            self._relay.listen(self._port, (host, self._broker.inner_address[1]), host)
            self._class_host = host

    def _stop_listening(self) -> None:
        with suppress(OSError):  # the relay's process may have exited
            self._relay.stop_listening()
        self._is_listening = False
        self._class_host = ""

    # ------------------------------------------------------------ the background threads

    def _monitor_health(self) -> None:
        while not self._detaching.wait(HEALTH_INTERVAL_S):
            health = self._health_check.check()
            if health is HealthStatus.FROZEN and self._health is HealthStatus.DOWN:
                # Docker accepts connections before the broker has started.
                health = HealthStatus.DOWN
            if health is HealthStatus.DOWN:
                self._stop_listening()  # programs are refused, as they would be without the board
                self._retake_port_after_restart()
            else:
                self._try_to_listen()
            if health is not self._health:
                self._report_health(health)

    def _report_health(self, health: HealthStatus) -> None:
        event: WireEvent
        if health is HealthStatus.UP:
            event = BrokerBack(time.time(), 0, self._orderly_stop_at)
        else:
            event = BrokerGone(time.time(), 0, frozen=health is HealthStatus.FROZEN)
        self._health = health
        self._on_event(event)

    def _retake_port_after_restart(self) -> None:
        """Take the public port again if the broker has started on it."""
        if self._broker.holds_public_port():
            try:
                self._take_over_port()
            except KitError as error:
                self.notice = str(error)

    def _run_refresh_loop(self) -> None:
        while not self._detaching.wait(REFRESH_INTERVAL_S):
            self._refresh_relay_routing()

    def _refresh_relay_routing(self) -> None:
        if self._is_listening:
            with suppress(OSError):  # the broker has not released the class's port yet
                self._update_classroom_listener()
            with suppress(OSError, ValueError, HTTPException):  # the broker has just stopped
                self.notice = self._redirect_programs_to_relay()

    def _redirect_programs_to_relay(self) -> str:
        """Bring programs to the relay where possible, and return what the user must do."""
        if isinstance(self._broker, LocalBroker):
            return earlier_connections.redirect_to_relay(self._broker)
        if self.is_managed:
            return ""  # Docker has recreated the container, so no earlier connection is left
        return (
            "Para ver un programa en el tablero, pon esta línea en .env o en su terminal:"
            f" RABBITMQ_URL={url_with_password_placeholder(self.programs_url)}"
        )

    # ------------------------------------------------------------ the buttons

    def restart(self) -> None:
        """Shut the broker down cleanly, and start it again."""
        if self._health is not HealthStatus.DOWN:
            began_at = time.time()
            self._orderly_stop_at = began_at if self._broker.stop() else 0.0
            self._wait_for_health(HealthStatus.DOWN)  # by then the relay has closed the public port
        try:
            self.start()
        finally:
            self._orderly_stop_at = 0.0  # it says nothing about a later stop

    def start(self) -> None:
        self._broker.start()
        self._wait_for_health(HealthStatus.UP, START_TIMEOUT_S)

    def kill(self) -> None:
        """Kill the broker without a clean shutdown, as in a crash."""
        self._require_running_broker()
        self._broker.kill()
        self._wait_for_health(HealthStatus.DOWN)

    def freeze(self) -> None:
        """Suspend the broker: it accepts connections and answers none."""
        self._require_running_broker()
        self._broker.freeze()
        self._wait_for_health(HealthStatus.FROZEN)

    def thaw(self) -> None:
        self._require_running_broker()
        self._broker.thaw()
        self._wait_for_health(HealthStatus.UP)

    def _require_running_broker(self) -> None:
        if self.is_managed and self._health is HealthStatus.DOWN:
            raise KitError("El broker no está en marcha: arráncalo antes.")

    def _wait_for_health(self, health: HealthStatus, timeout_s: float = ACTION_TIMEOUT_S) -> None:
        wait_until(lambda: self._health is health, timeout_s, POLL_S)


def _with_configured_vhost(url: str) -> str:
    """Return the URL with the virtual host of the scripts, if they use this broker."""
    configured = BrokerUrl(configured_url())
    broker = BrokerUrl(url)
    if configured.is_local and configured.port == broker.port:
        return broker.with_vhost(configured.vhost)
    return url
