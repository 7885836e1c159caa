"""The accounts that the kit adds to its own brokers: the two of the course, and that of `.env`.

They are ordinary accounts with the tag KIT_ACCOUNT_TAG. An account without that tag is never
changed. The functions use rabbitmqctl, which needs no password, and raise KitError if it fails.

docker-compose.yml repeats update_course_accounts() in shell, because it has to work on its own.

Standard library only. Source: https://www.rabbitmq.com/docs/definitions
"""

import base64
import hashlib
import json
from collections.abc import Callable
from typing import Any

from terminal.config import CLASS_VHOST, KitError
from terminal.management import ALL_PERMISSIONS

COURSE_LOGINS = {"user": "pass", "ecomarket_user": "ecomarket_password"}
KNOWN_LOGINS = {"guest": "guest", **COURSE_LOGINS}
KIT_ACCOUNT_TAG = "kit"
# This global parameter holds the hash of the password that the kit gave guest for a class.
GUEST_HASH_PARAMETER = "kit_guest_password_hash"
SALT_BYTES = 4

RabbitmqctlRunner = Callable[..., str]  # runs rabbitmqctl, like Node.ctl()


class _BrokerDefinitions:
    """The users, virtual hosts and parameters that a broker has now."""

    def __init__(self, ctl: RabbitmqctlRunner) -> None:
        output = ctl("export_definitions", "-", "--silent")
        try:
            # Erlang may print a warning first, and an old RabbitMQ prints more text afterwards.
            exported, _ = json.JSONDecoder().raw_decode(output, output.index('{"'))
        except ValueError:
            raise KitError("rabbitmqctl no ha dado la lista de cuentas del broker.") from None
        self.users: dict[str, Any] = {user["name"]: user for user in exported["users"]}
        self.has_class = any(vhost["name"] == CLASS_VHOST for vhost in exported["vhosts"])
        self._parameters = {each["name"]: each["value"] for each in exported["global_parameters"]}

    def is_kit_account(self, user: str) -> bool:
        return user in self.users and KIT_ACCOUNT_TAG in self.users[user]["tags"]

    def accepts_login(self, user: str, password: str) -> bool:
        """Return whether the password matches the user's stored hash.

        https://www.rabbitmq.com/docs/passwords#this-is-the-algorithm"""
        stored = base64.b64decode(self._password_hash(user))
        salt = stored[:SALT_BYTES]
        return stored == salt + hashlib.sha256(salt + password.encode()).digest()

    @property
    def has_custom_password(self) -> bool:
        """Whether a person has protected the broker, by replacing guest or its password."""
        is_from_kit = self._password_hash("guest") == self._parameters.get(GUEST_HASH_PARAMETER)
        return not (self.accepts_login("guest", "guest") or is_from_kit)

    def _password_hash(self, user: str) -> str:
        return self.users.get(user, {}).get("password_hash") or ""


def update_course_accounts(ctl: RabbitmqctlRunner, serves_class: bool) -> None:
    """Create the course's accounts, or delete them where they would be unsafe.

    They are deleted if the broker serves a classroom or has a custom password. An account
    whose password somebody has changed is theirs from then on, so it stays.
    """
    broker = _BrokerDefinitions(ctl)
    if serves_class or broker.has_class or broker.has_custom_password:
        for user, password in COURSE_LOGINS.items():
            if broker.is_kit_account(user) and broker.accepts_login(user, password):
                ctl("delete_user", user)  # This also closes its connections.
    elif missing := COURSE_LOGINS.keys() - broker.users.keys():
        _import_accounts(ctl, broker, {user: COURSE_LOGINS[user] for user in missing})


def add_login(ctl: RabbitmqctlRunner, user: str, password: str) -> None:
    """Make the broker accept this login, or raise KitError with the reason why it must not."""
    broker = _BrokerDefinitions(ctl)
    is_well_known = KNOWN_LOGINS.get(user) == password
    if user in broker.users and not broker.is_kit_account(user):
        raise KitError(
            f"La cuenta {user} ya existe con otra contraseña, y el kit no la cambia: pon esa"
            " contraseña en .env, o cámbiala en la página de gestión."
        )
    if broker.has_class or (is_well_known and broker.has_custom_password):
        reason = "tiene una clase" if broker.has_class else "está protegido con otra contraseña"
        raise KitError(
            f"No se crea la cuenta {user}, porque este broker {reason}: pon en .env una de las"
            " cuentas que ya tiene."
        )
    _import_accounts(ctl, broker, {user: password})


def _import_accounts(
    ctl: RabbitmqctlRunner, broker: _BrokerDefinitions, logins: dict[str, str]
) -> None:
    """Import the accounts. Unlike add_user, an import never leaves an account without its tag."""
    definitions: dict[str, list[dict]] = {"users": [], "permissions": []}
    for user, password in logins.items():
        tags = (
            broker.users[user]["tags"] if user in broker.users else ["management", KIT_ACCOUNT_TAG]
        )
        definitions["users"].append({"name": user, "password": password, "tags": tags})
        definitions["permissions"].append({"user": user, "vhost": "/", **ALL_PERMISSIONS})
    ctl("import_definitions", text=json.dumps(definitions))
