"""The vhost that a whole class shares.

There each consumer declares its own queue, and nobody deletes anything. Each student also has a
vhost of their own, with the same name as their user.
"""

import uuid
from dataclasses import replace
from urllib.parse import quote

from pika.spec import ACCESS_REFUSED, NOT_FOUND

from common.connection import connect
from common.errors import BrokerRefuses
from common.exchange import EXCHANGE
from common.plumbing.channels import Connection
from terminal.broker.asking import ask, has_exchange, reply_code
from terminal.config import CLASS_VHOST, TEACHER, ConfigError, ScriptSettings, is_of_class
from terminal.urls import BrokerUrl


def in_class(settings: ScriptSettings) -> bool:
    return any(map(is_of_class, settings.urls))


def refuse_in_class(settings: ScriptSettings) -> None:
    """Raise ConfigError in the shared vhost.

    Call it before creating, showing or deleting queues."""
    if in_class(settings):
        own_vhost = quote(BrokerUrl(settings.urls[0]).user, safe="")
        raise ConfigError(
            f"El vhost {CLASS_VHOST} es de todos y no se toca: usa el tuyo, con"
            f" RABBITMQ_URL terminada en /{own_vhost}."
        )


def at_home(settings: ScriptSettings) -> ScriptSettings:
    """Return the settings for the user's own vhost, on the same broker."""
    brokers = map(BrokerUrl, settings.urls)
    return replace(settings, urls=tuple(broker.with_vhost(broker.user) for broker in brokers))


def is_students_own(url: str) -> bool:
    """Return whether the vhost has the same name as its user.

    Hosting plans do the same. Before deleting anything, use is_given_by_a_class()."""
    broker = BrokerUrl(url)
    return broker.vhost == broker.user


def is_given_by_a_class(settings: ScriptSettings) -> bool:
    """Ask the broker whether `kit.py classroom up` made this vhost for this user alone.

    In the vhost `clase`, every version of the kit lets a student read the queues that carry their
    name, and no others. The teacher may read all. Changes nothing. Raises BrokerUnavailable."""
    if not all(map(is_students_own, settings.urls)):
        return False
    user = BrokerUrl(settings.urls[0]).user
    unique = uuid.uuid4().hex
    urls = tuple(BrokerUrl(url).with_vhost(CLASS_VHOST) for url in settings.urls)
    try:
        with connect(replace(settings, urls=urls)) as connection:
            own_code = _basic_get_reply_code(connection, f"probe.{user}.{unique}")
            other_code = _basic_get_reply_code(connection, f"probe.{unique}")
            if user == TEACHER:
                return own_code == other_code == NOT_FOUND and has_exchange(connection, EXCHANGE)
            return (own_code, other_code) == (NOT_FOUND, ACCESS_REFUSED)
    except BrokerRefuses:
        return False


def _basic_get_reply_code(connection: Connection, missing_queue: str) -> int:
    """Return the code with which the broker refuses a basic.get on a missing queue.

    The broker checks the permission before it looks for the queue.
    """
    return reply_code(ask(connection, lambda channel: channel.basic_get(missing_queue)))


def ephemeral_queue(settings: ScriptSettings, queue: str) -> str:
    """Return the name for a queue that is deleted with its connection.

    It is "" to let the broker choose. In the shared vhost, it includes the user's name: permissions
    depend on the name, so nobody else can read or delete the queue."""
    if not in_class(settings):
        return ""
    return f"{queue}.{BrokerUrl(settings.urls[0]).user}.{uuid.uuid4().hex[:8]}"
