"""Try a login on a broker, as a program and as a browser would."""

from urllib.error import HTTPError

import pika
from pika.exceptions import AMQPError

from terminal.management import ManagementClient
from terminal.urls import BrokerUrl
from tools.brokers.control.sync_channel import SyncChannel

EVERYWHERE = {"AMQP", "management"}
COURSE = [("user", "pass"), ("ecomarket_user", "ecomarket_password")]


def log_in(url: str, user: str = "user", password: str = "pass") -> SyncChannel:
    """Connect to the broker of this URL, by default with the course's login."""
    return SyncChannel(pika.URLParameters(BrokerUrl(url).with_login(user, password)))


def accepting(url: str, management_url: str, user: str = "user", password: str = "pass") -> set:
    """Return which of the two ports accept the login. A port that does not answer is an error."""
    found = set()
    try:
        log_in(url, user, password).close()
        found.add("AMQP")
    except AMQPError as error:
        if "403" not in repr(error):
            raise
    try:
        ManagementClient(management_url, user, password, timeout_s=30).request("GET", "whoami")
        found.add("management")
    except HTTPError as error:
        if error.code != 401:
            raise
    return found


def accepting_the_course(url: str, management_url: str) -> set:
    """Like accepting(), for both logins of the course, which must have the same result."""
    first, second = (accepting(url, management_url, *login) for login in COURSE)
    assert first == second
    return first
