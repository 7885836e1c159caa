"""What each field of an event must hold, and the error messages for a field that does not."""

import json
import re
import uuid
from collections.abc import Mapping

from common.errors import PermanentError
from terminal.console import clean

USER_CREATED = "UsuarioCreado"
MAX_NAME_LENGTH = 200
# Text without control characters, surrogates and line separators
NAME = re.compile(rf"(?=.*\S)[^\0-\x1f\x7f-\x9f\ud800-\udfff\u2028\u2029]{{1,{MAX_NAME_LENGTH}}}")
# https://html.spec.whatwg.org/multipage/input.html#valid-e-mail-address, with a dot in the domain;
# at most 254 characters (RFC 5321, 4.5.3.1.3: a path of 256 less its two angle brackets)
_DOMAIN_LABEL = r"[A-Za-z0-9](?:[A-Za-z0-9-]{0,61}[A-Za-z0-9])?"
EMAIL = re.compile(
    rf"(?=.{{3,254}}\Z)[A-Za-z0-9.!#$%&'*+/=?^_`{{|}}~-]{{1,64}}@{_DOMAIN_LABEL}"
    rf"(?:\.{_DOMAIN_LABEL})+"
)
# Both cases are listed because re.IGNORECASE is slower.
_UUID_GROUPS = [f"[0-9a-fA-F]{{{digits}}}" for digits in (8, 4, 4, 4, 12)]
UUID = re.compile("-".join(_UUID_GROUPS))
# This also matches a UUID without hyphens, in braces, or as a URN.
ANY_UUID = re.compile(r"(?i:urn:uuid:)?\{?" + "-?".join(_UUID_GROUPS) + r"\}?", re.ASCII)
TEXT = re.compile(r"[^\0-\x1f\x7f-\x9f\ud800-\udfff]+")
TIME = re.compile(  # RFC 3339, 5.6; also with a space, as its note allows, and without seconds
    r"(?!0000|9999)[0-9]{4}-(?:0[1-9]|1[0-2])-(?:0[1-9]|[12][0-9]|3[01])[T ](?:[01][0-9]|2[0-3])"
    r":[0-5][0-9](?::[0-6][0-9](?:\.[0-9]+)?)?(?:Z|[+-](?:[01][0-9]|2[0-3]):[0-5][0-9])",
    re.IGNORECASE,
)

BAD_NAME = "El nombre no vale: escribe de 1 a 200 caracteres, solo texto en UTF-8"
BAD_EMAIL = (
    "La dirección de correo no vale: escribe una como juan@eco.com (sin espacios ni"
    " acentos, 254 caracteres como mucho)"
)
ATTRIBUTES = {  # https://github.com/cloudevents/spec/blob/v1.0.2/cloudevents/spec.md
    "specversion": (re.compile(r"1\.0"), 'Debe ser el texto "1.0"'),
    "id": (TEXT, 'Debe ser un texto, como "A-1"'),
    "source": (TEXT, 'Debe ser un texto que diga quién publica, como "/clase/node"'),
    "type": (TEXT, 'Debe ser un texto, como "UsuarioCreado"'),
    "time": (TIME, "Debe ser una hora con su zona, como 2026-01-31T10:00:00Z"),
}
USER = {  # `data` of a UsuarioCreado
    "nombre": (NAME, BAD_NAME),
    "email": (EMAIL, BAD_EMAIL),
    "user_id": (ANY_UUID, "Debe ser un UUID, como 01890a5d-ac96-774b-bcce-b302099a8057"),
}
# Other names that publishers give each field, in lower case and without separators.
_COMMON_WRONG_NAMES = {
    "nombre": ("name", "username"),
    "email": ("mail", "correo"),
    "user_id": ("userid", "id", "usuarioid"),
}
_SEPARATORS = re.compile(r"[\W_]+")
_MAX_SHOWN_CHARACTERS = 60  # characters of a value
PAGE = "docs/servicios/publicar-desde-fuera.md"


class MalformedEvent(PermanentError):
    """The message is not a valid event, so no retry can help."""


def plain_type(text: str) -> str:
    """Return a type without capitals and separators, which do not make it another type."""
    return _SEPARATORS.sub("", text.casefold())


def canonical_type(text: str) -> str:
    """Return UsuarioCreado for any spelling of it, and another type as it is written."""
    is_user_created = text == USER_CREATED or plain_type(text) == USER_CREATED.casefold()
    return USER_CREATED if is_user_created else text


def as_uuid(text: str) -> uuid.UUID | None:
    return uuid.UUID(text.lower()) if ANY_UUID.fullmatch(text) else None


def check(found: dict, forms: Mapping, inside: str = "") -> None:
    """Raise MalformedEvent unless each field in `forms` is a text that matches its pattern."""
    for name, (pattern, _) in forms.items():
        value = found.get(name)
        if not isinstance(value, str) or not pattern.fullmatch(value):
            raise refusal(found, name, forms, inside)


def no_object(data: object) -> MalformedEvent:
    """Return the error for `data` that is not an object.

    For example, it is a text if the publisher has called JSON.stringify() twice."""
    if isinstance(data, MalformedEvent):  # It already says why the data cannot be read.
        return data
    if data is None:
        return MalformedEvent(f"falta data, un objeto JSON con {_join_names(list(USER))}")
    return MalformedEvent(
        f"data es {shown(data)}. Debe ser un objeto JSON con"
        f" {_join_names(list(USER))}, no un texto que lo contenga"
    )


def refusal(fields: dict, name: str, forms: Mapping, inside: str = "") -> MalformedEvent:
    """Return the error for the invalid field `name`. If it is missing, name all missing fields."""
    if fields.get(name) is not None:
        return MalformedEvent(f"{inside}{name} es {shown(fields[name])}. {forms[name][1]}")
    missing = [
        inside + field + _misspelling_hint(field, fields)
        for field in forms
        if fields.get(field) is None
    ]
    page = "" if inside else f"; cómo se escribe un evento: {PAGE}"
    return MalformedEvent(
        f"{'falta' if len(missing) == 1 else 'faltan'} {_join_names(missing)}{page}"
    )


def _misspelling_hint(name: str, fields: dict) -> str:
    """Return a hint that names the key that was probably written instead of `name`, or ""."""
    for key in fields:
        plain = re.sub("[^a-z]", "", key.lower())
        if key != name and plain in (name, *_COMMON_WRONG_NAMES.get(name, ())):
            return f" (¿es {shown(key)}?)"
    return ""


def _join_names(names: list[str]) -> str:
    return " y ".join([", ".join(names[:-1]), names[-1]] if names[1:] else names)


def shown(value: object) -> str:
    """Return a value for an error message: shortened, and without control characters."""
    if isinstance(value, (dict, list)):
        return "un objeto" if isinstance(value, dict) else "una lista"
    text = value if isinstance(value, str) else json.dumps(value, default=str)
    text = clean(text if len(text) <= _MAX_SHOWN_CHARACTERS else text[:_MAX_SHOWN_CHARACTERS] + "…")
    return f'"{text}"' if isinstance(value, str) else text
