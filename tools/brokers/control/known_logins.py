"""Keep the logins that everybody knows away from the ports of a class.

Settings and files cannot say which accounts a broker has, so this module logs in to find out.
"""

from collections.abc import Callable, Collection

from common.errors import BrokerRefuses, BrokerUnavailable
from terminal.config import KitError
from terminal.urls import BrokerUrl
from tools.brokers.control import accounts


def ensure_no_default_logins(
    ctl: accounts.RabbitmqctlRunner,
    port: int,
    advice: Callable[[str], str],
    local_users: Collection[str] = (),
) -> None:
    """Delete the kit's accounts of the course, and raise KitError if a known login still works.

    Call it before a broker listens for a class.

    Args:
        ctl: Runs rabbitmqctl on the broker.
        port: Its AMQP port on 127.0.0.1.
        advice: advice(user) returns a sentence that says how to change that user's password.
        local_users: The users whom the broker will not accept from another computer.
    """
    accounts.update_course_accounts(ctl, serves_class=True)
    for user, password in accounts.KNOWN_LOGINS.items():
        if user not in local_users and _accepts_login(port, user, password):
            raise KitError(
                f"El broker no se abre a la clase, porque acepta al usuario {user} con una"
                f" contraseña que todos conocen. {advice(user)}"
            )


def _accepts_login(port: int, user: str, password: str) -> bool:
    """Return whether the broker accepts this login. Raises KitError.

    A refusal for any reason other than a wrong login counts as accepted.
    """
    # These need pika, and `kit.py doctor` imports the brokers before pika is installed.
    from common.connection import connect
    from common.settings import Settings

    url = BrokerUrl(f"amqp://127.0.0.1:{port}/%2F").with_login(user, password)
    try:
        with connect(Settings(urls=(url,))):
            return True
    except BrokerRefuses as refusal:
        return refusal.code != "login"  # A user without this vhost may have others.
    except BrokerUnavailable:
        raise KitError(
            f"El broker no se abre a la clase, porque no contesta en 127.0.0.1:{port} y no se"
            " pueden comprobar sus cuentas: mira su log y repite el comando."
        ) from None
