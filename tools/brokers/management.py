"""The management API of the class's broker, asked by an administrator: each refusal, a sentence."""

import json
import time
from contextlib import suppress
from http.client import HTTPException
from typing import Any
from urllib.error import HTTPError

from terminal import cli, console
from common.waiting import breakable
from terminal.config import ConfigError, KitError, Settings
from terminal.management import ManagementClient

TIMEOUT_S = 120  # to import or to delete a large class on a busy machine
START_S = 30  # a node answers AMQP before its management pages
POLL_S = 0.2


class NoAnswer(KitError):
    """Nothing of a broker's answers there."""

    exit_code = cli.EXIT_NO_BROKER


class NotThere(KitError):
    """The broker has no such thing."""


class Administrator:
    def __init__(self, url: str, address: str, settings: Settings) -> None:
        """url: AMQP, with the login; address: the management pages."""
        self._client = ManagementClient.for_url(url, address, settings.ca_file, TIMEOUT_S)
        self.user, self.address = self._client.user, address

    def ask(self, method: str, path: str, body: dict | None = None) -> Any:
        """The answer's JSON. Raises KitError."""
        try:
            return breakable(lambda: self._client.request(method, path, body))
        except HTTPError as error:
            if error.code == 401:
                raise self._no_rights() from None
            refusal = NotThere if error.code == 404 else KitError
            raise refusal(
                f"El broker no acepta la orden ({error.code}): {_reason(error)}."
            ) from None
        except (OSError, HTTPException, ValueError):
            raise NoAnswer(
                f"En {self.address} no responde la página de gestión del broker, con la que se crea"
                " la clase: actívala en ese equipo con rabbitmq-plugins enable rabbitmq_management,"
                " o di dónde está con RABBITMQ_MANAGEMENT_URL."
            ) from None

    def check(self) -> None:
        """Raise KitError unless this user may make a class."""
        if "administrator" not in self.ask("GET", "whoami")["tags"]:
            raise self._no_rights()

    def wait(self) -> None:
        """For the pages of a node that has just started."""
        deadline = time.monotonic() + START_S
        while time.monotonic() < deadline:
            with suppress(KitError):
                self.ask("GET", "overview")
                return
            time.sleep(POLL_S)

    def _no_rights(self) -> ConfigError:
        return ConfigError(
            f"{self.user} no es administrador del broker de {self.address}, o la"
            " contraseña es otra: pon en RABBITMQ_URL el enlace de un administrador,"
            " como amqp://usuario:contraseña@servidor:5672/%2F."
        )


def _reason(error: HTTPError) -> str:
    with suppress(OSError, ValueError, KeyError, TypeError):
        return console.clean(json.loads(error.read())["reason"])
    return console.clean(error.reason)
