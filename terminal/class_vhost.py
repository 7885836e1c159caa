"""The vhost that a whole class shares: each consumer brings its own queue, nobody deletes anything.
Each student also has a vhost, named as the user."""

import uuid
from dataclasses import replace
from urllib.parse import unquote, urlsplit

from terminal.config import CLASS_VHOST, ConfigError, Settings, is_of_class


def in_class(settings: Settings) -> bool:
    return any(map(is_of_class, settings.urls))


def refuse_in_class(settings: Settings) -> None:
    """For what creates, shows or deletes the queues of a vhost. Raises ConfigError."""
    if in_class(settings):
        raise ConfigError(
            f"El vhost {CLASS_VHOST} es de todos y no se toca: usa el tuyo, con"
            f" --url o RABBITMQ_URL terminada en /{_own_vhost(settings.urls[0])}."
        )


def at_home(settings: Settings) -> Settings:
    """The same broker and user, in the user's own vhost."""
    return replace(
        settings,
        urls=tuple(
            urlsplit(url)._replace(path=f"/{_own_vhost(url)}").geturl() for url in settings.urls
        ),
    )


def is_students_own(url: str) -> bool:
    """Whether it leads to the vhost that a class gives to its user alone."""
    return unquote(urlsplit(url).path[1:]) == unquote(urlsplit(url).username or "guest")


def _own_vhost(url: str) -> str:
    """As a URL has it."""
    return str(urlsplit(url).username)


def ephemeral_queue(settings: Settings, queue: str) -> str:
    """The name of a queue that goes with its connection; "": the broker chooses. In the vhost of a
    class it has the user's name: permissions go by it, so nobody else reads or deletes it."""
    if not in_class(settings):
        return ""
    user = unquote(urlsplit(settings.urls[0]).username or "guest")
    return f"{queue}.{user}.{uuid.uuid4().hex[:8]}"
