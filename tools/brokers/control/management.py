"""Administer a broker through its management API, with errors worded for the user.

Standard library only.
"""

import json
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from http.client import HTTPException
from typing import Any
from urllib.error import HTTPError

from terminal import console
from common.plumbing.waiting import breakable
from terminal.config import ConfigError, KitError, ScriptSettings
from terminal.exit_codes import EXIT_NO_BROKER
from terminal.management import ManagementClient, default_address
from tools.system.wait import wait_until

TIMEOUT_S = 120  # enough to import or delete a large class on a busy machine
START_TIMEOUT_S = 30
POLL_S = 0.2


class ApiUnreachable(KitError):
    """No management API answers at the address."""

    exit_code = EXIT_NO_BROKER


class NotFound(KitError):
    """The management API answered 404."""


class AdminClient:
    """A client of the management API that logs in as the user of `url`.

    Its requests raise KitError, and Ctrl-C can interrupt them.
    """

    def __init__(self, url: str, management_url: str, settings: ScriptSettings) -> None:
        self._client = ManagementClient.for_url(url, management_url, settings.ca_file, TIMEOUT_S)
        self.user = self._client.user
        self.address = management_url

    def request(self, method: str, path: str, body: dict | None = None) -> Any:
        """Send a request, and return the JSON of the response. Raises KitError."""
        return self._call_translating_errors(lambda: self._client.request(method, path, body))

    def delete_vhost(self, name: str) -> None:
        """Delete a virtual host and everything in it. Raises KitError."""
        self._call_translating_errors(lambda: self._client.delete_vhost(name))

    def _call_translating_errors(self, requests: Callable[[], Any]) -> Any:
        try:
            return breakable(requests)
        except HTTPError as error:
            if error.code == 401:
                raise self._not_administrator_error() from None
            refusal = NotFound if error.code == 404 else KitError
            raise refusal(
                f"El broker no acepta la petición ({error.code}): {_parse_error_reason(error)}."
            ) from None
        except OSError, HTTPException, ValueError:
            raise ApiUnreachable(
                f"En {self.address} no responde la página de gestión del broker, con la que se crea"
                " la clase: actívala en ese equipo con rabbitmq-plugins enable rabbitmq_management,"
                " o di dónde está con RABBITMQ_MANAGEMENT_URL."
            ) from None

    def list_resource_names(self, resource: str) -> set[str]:
        """Return the names of the broker's "vhosts" or "users"."""
        return {item["name"] for item in self.request("GET", resource)}

    def accepts_login(self, user: str, password: str) -> bool:
        """Return whether the API accepts this login. Raises KitError if it does not answer."""
        client = replace(self._client, user=user, password=password)
        try:
            self._call_translating_errors(lambda: client.request("GET", "whoami"))
        except ConfigError:
            return False
        return True

    def require_administrator(self) -> None:
        """Raise KitError unless the user has the administrator tag."""
        if "administrator" not in self.request("GET", "whoami")["tags"]:
            raise self._not_administrator_error()

    def wait_until_ready(self) -> None:
        """Wait for the API of a broker that has just started. It may answer later than AMQP."""
        wait_until(self._is_answering, START_TIMEOUT_S, POLL_S)

    def _is_answering(self) -> bool:
        try:
            self.request("GET", "overview")
        except KitError:
            return False
        return True

    def _not_administrator_error(self) -> ConfigError:
        return ConfigError(
            f"{self.user} no es administrador del broker de {self.address}, o la"
            " contraseña es otra: pon en RABBITMQ_URL el enlace de un administrador,"
            " como amqp://usuario:contraseña@servidor:5672/%2F. Con docker compose, ponlo en"
            " RABBITMQ_USER y RABBITMQ_PASSWORD."
        )


def resolve_management_url(url: str, settings: ScriptSettings) -> str:
    """Return where the scripts look for the management API of the broker at `url`."""
    return settings.management_url or default_address(url)


def _parse_error_reason(error: HTTPError) -> str:
    with suppress(OSError, ValueError, KeyError, TypeError):
        return console.clean(json.loads(error.read())["reason"])
    return console.clean(error.reason)
