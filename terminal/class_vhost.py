"""The vhost that a whole class shares: each consumer brings its own queue, nobody deletes anything.
Each student also has a vhost, named as the user."""

import uuid
from dataclasses import replace
from urllib.parse import quote

from terminal.config import CLASS_VHOST, ConfigError, Settings, is_of_class
from terminal.urls import BrokerUrl


def in_class(settings: Settings) -> bool:
    return any(map(is_of_class, settings.urls))


def refuse_in_class(settings: Settings) -> None:
    """For what creates, shows or deletes the queues of a vhost. Raises ConfigError."""
    if in_class(settings):
        own_vhost = quote(BrokerUrl(settings.urls[0]).user, safe="")
        raise ConfigError(
            f"El vhost {CLASS_VHOST} es de todos y no se toca: usa el tuyo, con"
            f" --url o RABBITMQ_URL terminada en /{own_vhost}."
        )


def at_home(settings: Settings) -> Settings:
    """The same broker and user, in the user's own vhost."""
    brokers = map(BrokerUrl, settings.urls)
    return replace(settings, urls=tuple(broker.with_vhost(broker.user) for broker in brokers))


def is_students_own(url: str) -> bool:
    """Whether it leads to the vhost that a class gives to its user alone."""
    broker = BrokerUrl(url)
    return broker.vhost == broker.user


def ephemeral_queue(settings: Settings, queue: str) -> str:
    """The name of a queue that goes with its connection; "": the broker chooses. In the vhost of a
    class it has the user's name: permissions go by it, so nobody else reads or deletes it."""
    if not in_class(settings):
        return ""
    return f"{queue}.{BrokerUrl(settings.urls[0]).user}.{uuid.uuid4().hex[:8]}"
