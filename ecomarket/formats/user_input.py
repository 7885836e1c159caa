"""The name and the address that a person gives: their error, and misspelt fields of a request."""

from difflib import get_close_matches

from ecomarket.formats import fields
from terminal.config import KitError

_LOOKALIKES = {
    "nombre": ("nombre", "name", "username", "fullname", "firstname", "nombre_completo", "usuario"),
    "email": ("email", "correo", "email_address", "correo_electronico"),
}


class InvalidUser(KitError):
    """A name or an e-mail address that no event may carry."""

    exit_code = 65


def trimmed(request: dict) -> dict:
    return {
        key: value.strip() if isinstance(value, str) else value for key, value in request.items()
    }


def field_like(request: dict, name: str) -> str:
    """Return, in quotes, an unknown field that resembles `name`, or "" if there is none."""
    for key in request:
        is_known = key.lower() in ("nombre", "name", "email")
        if not is_known and get_close_matches(key.lower(), _LOOKALIKES[name], cutoff=0.75):
            return fields.shown(key)
    return ""
