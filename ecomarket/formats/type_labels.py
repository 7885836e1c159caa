"""Find out whether a flat event without `event_type` names its type in some other way.

Such an event counts as a sign-up, so one about a deleted user would get a welcome e-mail. It cannot
be skipped either, because `tipo: "premium"` may describe a new user. A person has to decide.
"""

import re
from collections.abc import Iterator

from common.history import without_history
from ecomarket.formats.fields import USER_CREATED, MalformedEvent, canonical_type, plain_type, shown

# All patterns are for text without capitals and separators.
_ACT = "evento?|evt|suceso|action|acci[oó]n|operation|operaci[oó]n|op|command|comando|topic"
_SUBJECT = f"{_ACT}|message|mensaje|msg|notification|notificaci[oó]n|change|cambio|detail"
_ASPECT = "type|tipo|kind|name|nombre|class|clase|key|code|c[oó]digo"
_LABEL = re.compile(
    f"x?(?:type(?:name)?|tipo|kind|routingkey|pattern|{_ACT}"
    f"|(?:{_SUBJECT})(?:{_ASPECT}){{1,2}}|(?:{_ASPECT})(?:del?|of)?(?:{_SUBJECT}))"
)
_USER = "users?|usuarios?|accounts?|cuentas?"
_CHANGE = (
    "deleted?|removed?|updated?|deactivated?|disabled"
    "|(?:borrad|eliminad|actualizad|modificad|desactivad)[oa]|dadodebaja"
)
# These values are no sign-up, not even under a label such as `name` or `subject`.
_OTHER_TYPE = re.compile(
    f"(?:.*(?:{_USER}))?(?:{_CHANGE})(?:event)?(?:v[0-9]+)?|(?:{_CHANGE}|baja(?:de)?)(?:{_USER})"
)
# A participle alone may describe any option of a new user, as in "newsletter": "disabled". It is
# about the user only as its status. A verb, such as "delete", describes no option.
_PARTICIPLE = re.compile(f"(?=.*(?:ed|d[oa]|baja)$)(?:{_CHANGE})")
_OF_USER = f"(?:(?:del?|dela)?(?:{_USER})){{0,2}}"
_STATUS = re.compile(f"x?{_OF_USER}(?:status|state|estado|{_USER}){_OF_USER}")
_FLAG = re.compile(f"(?:is)?(?:{_CHANGE})")  # such as "deleted": true
_METADATA = re.compile("meta|metadata|metadatos|headers?|cabeceras?|contexto?")
_MAX_TYPE_LENGTH = 255  # as in the AMQP property


def refuse_other_type(content: dict, properties: object, routing_key: str) -> None:
    """Raise MalformedEvent if a part of the message may name a type that is no sign-up."""
    for place, label, value in _labelled_values(content, properties):
        if isinstance(value, bytes):  # Some clients write a header so.
            value = value.decode(errors="replace")
        if _names_other_type(plain_type(label), value):
            raise _doubt_about(f"{place} {shown(label)}", value)
    # pika leaves a key that is not UTF-8 as bytes.
    if _OTHER_TYPE.fullmatch(plain_type(str(routing_key))):
        raise _doubt_about("la clave de enrutamiento", routing_key)


def _doubt_about(place: str, value: object) -> MalformedEvent:
    return MalformedEvent(
        f"{place} es {shown(value)}, y sin event_type no se sabe si el evento es un alta:"
        f' añade "event_type", con "{USER_CREATED}" o con su tipo'
    )


def _names_other_type(label: str, value: object) -> bool:
    text = str(value)[:_MAX_TYPE_LENGTH]
    if value in (None, "") or canonical_type(text) == USER_CREATED:
        return False
    if _LABEL.fullmatch(label) or (value is True and _FLAG.fullmatch(label)):
        return True
    if _PARTICIPLE.fullmatch(plain := plain_type(text)):
        return bool(_STATUS.fullmatch(label))
    return bool(_OTHER_TYPE.fullmatch(plain))


def _labelled_values(content: dict, properties: object) -> Iterator[tuple[str, str, object]]:
    """Yield each value of a message, after what an error calls its place, and its label."""
    yield "la propiedad", "type", getattr(properties, "type", None)
    for label, value in content.items():
        yield "el campo", label, _without_contents(value)
        if isinstance(value, dict) and _METADATA.fullmatch(plain_type(label)):
            yield from (("el campo", key, _without_contents(value[key])) for key in value)
    for label, value in without_history(getattr(properties, "headers", None) or {}).items():
        if isinstance(label, str):
            yield "la cabecera", label, _without_contents(value)


def _without_contents(value: object) -> object:
    """Empty an object or a list, which may be nested too deeply for str()."""
    return type(value)() if isinstance(value, (dict, list)) else value
