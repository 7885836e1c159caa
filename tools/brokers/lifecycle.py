"""Start, describe and stop the broker that stays up between commands.

`kit.py broker`, the board and the classroom share these steps.
"""

import os

from terminal import config, console
from terminal.config import KitError
from terminal.urls import BrokerUrl, masked
from tools.brokers import discovery
from tools.brokers.control import accounts
from tools.brokers.control.health import refuses_login
from tools.brokers.control.management import resolve_management_url
from tools.brokers.discovery import MANAGED, configured_url, find_broker
from tools.brokers.kinds import compose
from tools.brokers.kinds.base import (
    Broker,
    NoBroker,
    url_for_display,
    url_with_password_placeholder,
)
from tools.brokers.kinds.local import LocalBroker, start_local_broker
from tools.brokers.private.node import POLL_S, local_node, stray_node
from tools.system.wait import wait_until

THAW_TIMEOUT_S = 10
IMPORT_TIMEOUT_S = 10  # for the broker to create an account


def up(yes: bool, reopens_class: bool = True) -> Broker | None:
    """Use the running broker or start one, print how to reach it, and leave it running.

    `reopens_class` is false for a caller that opens the class itself.
    Return None if the user declines the one that is running. Raises KitError."""
    settings = config.load()
    node = local_node()
    if node and node.running:
        # A board that was killed may have left the node frozen, or still reclaiming its port.
        node.thaw()
        node.answers_within(THAW_TIMEOUT_S)
    broker = find_broker(settings=settings)
    if not broker:
        broker = _start(settings.urls[0], yes)
    elif discovery.may_use(broker, yes):
        console.print_line("Ya hay un broker en marcha.")
    else:
        return None
    if isinstance(broker, LocalBroker):  # A container does this by itself, at each start.
        broker.update_course_accounts()
    _add_configured_login(broker)
    describe(broker)
    if reopens_class:
        broker.restore_classroom_access()
    return broker


def _add_configured_login(broker: Broker) -> None:
    """If a broker of the kit refuses the login of the settings, give that login an account."""
    url = configured_url()
    login = BrokerUrl(url)
    if not login.is_local or login.port != BrokerUrl(broker.url).port or not refuses_login(url):
        return
    ctl: accounts.RabbitmqctlRunner
    if isinstance(broker, LocalBroker):
        ctl = broker.node.ctl
    elif login.port == compose.AMQP_PORT and compose.has_running_container():
        ctl = compose.run_rabbitmqctl
    else:
        console.print_line(
            f"Este broker no acepta al usuario {login.user} con esa contraseña, y el kit solo crea"
            " cuentas en los suyos: pon en .env una de las que tiene.",
            "warn",
        )
        return
    try:
        accounts.add_login(ctl, login.user, login.password)
        if not wait_until(lambda: not refuses_login(url), IMPORT_TIMEOUT_S, POLL_S):
            raise KitError(f"El broker sigue sin aceptar al usuario {login.user}: mira su log.")
    except KitError as error:
        console.print_line(str(error), "warn")
    else:
        console.print_line(f"El broker ya acepta al usuario {login.user}, en el vhost /.", "ok")


def _start(url: str, yes: bool) -> Broker:
    """Start the broker of docker compose or, without Docker, the private node."""
    if not BrokerUrl(url).is_local:
        raise NoBroker(
            f"RABBITMQ_URL apunta a {masked(url)}, que no responde y que"
            " desde aquí no se puede arrancar: arráncalo en ese equipo o quita"
            " RABBITMQ_URL."
        )
    if compose.up():
        compose.mark_as_up()
        return compose.ComposeBroker()
    discovery.require_server(yes)
    console.print_line(discovery.STARTING)
    return start_local_broker(url, yes)


def is_up() -> bool:
    """Return whether a broker that up() started is running, even if it is frozen."""
    return find_broker(MANAGED, must_answer=False) is not None


def down() -> bool:
    """Stop the broker that up() started, and no other. Return False if it did not stop."""
    if stray := stray_node():
        # A clean shutdown would write to the folder that is gone.
        stray.close(keep_data=True)
        console.print_line("Nodo parado; su carpeta se había borrado o movido con él en marcha.")
        return True
    if broker := find_broker(MANAGED, must_answer=False):
        return broker.shut_down()
    if node := local_node():
        node.close(keep_data=True)  # a node that was killed leaves its epmd running
    if compose.has_running_container():
        console.print_line(
            "El broker de docker compose sigue en marcha, porque no consta que lo arrancara kit.py"
            " broker up: páralo con docker compose down."
        )
        return True
    console.print_line("No hay nada que parar: ningún broker de kit.py broker up está en marcha.")
    return True


def describe(broker: Broker) -> None:
    """Print the broker's addresses, and the settings that the scripts lack to find it."""
    console.print_line(f"Broker:   {url_for_display(broker.url)}  ({broker.description})")
    console.print_line(f"Gestión:  {broker.management_url}  ({_account(broker.url)})")
    missing = []
    if not _leads_to(configured_url(), broker):
        missing.append(f"  RABBITMQ_URL={url_with_password_placeholder(broker.url)}")
    if broker.management_url != resolve_management_url(broker.url, config.load()):
        missing.append(f"  RABBITMQ_MANAGEMENT_URL={broker.management_url}")
    if missing:
        console.print_line("Para que los scripts lo encuentren, pon en .env (créalo si no existe):")
        console.print_line("\n".join(missing))
        if os.environ.get("RABBITMQ_URL"):
            console.print_line(
                "y quita la variable RABBITMQ_URL de cada terminal, que tiene prioridad sobre .env."
            )


def _account(url: str) -> str:
    broker = BrokerUrl(url)
    if broker.user == broker.password == "guest":
        return "usuario guest, contraseña guest"
    return f"usuario {broker.user}; la contraseña, en .env"


def _leads_to(url: str, broker: Broker) -> bool:
    """Return whether a URL means the same as the broker's, or has another login that it accepts."""
    if _normalized(url) == _normalized(broker.url):
        return True
    login = BrokerUrl(url)
    with_that_login = BrokerUrl(broker.url).with_login(login.user, login.password)
    return _normalized(url) == _normalized(with_that_login) and not refuses_login(url)


def _normalized(url: str) -> tuple:
    """Return a value that is equal for URLs that mean the same."""
    broker = BrokerUrl(url)
    host = "127.0.0.1" if broker.is_local else broker.host
    return broker.scheme, host, broker.port, broker.user, broker.password, broker.vhost
