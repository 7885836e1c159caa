"""How the kit writes an event: in which format, and with which source and AMQP properties."""

import json
from collections.abc import Mapping
from typing import Any

from ecomarket.formats import flat
from terminal.config import EVENT_FORMATS

SOURCE = "/ecomarket/usuarios"
APP_ID = "ecomarket"
_FLAT_FORMATS = "flat", "course"
to_json = json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode


def format_and_data(given: object, data: dict[str, Any]) -> tuple[str, dict[str, Any]]:
    """Return the format and the data of a new event, from what was `given` as its format."""
    if isinstance(given, Mapping):
        return "cloudevents", {**given, **data}
    advice = "pasa cada dato del evento con su nombre, como order_id=7, o todos en un diccionario"
    if given and not isinstance(given, str):
        raise TypeError(f"un {type(given).__name__} no es el nombre de un formato: {advice}")
    if given and given not in EVENT_FORMATS:
        raise ValueError(f"ese formato no existe: usa {', '.join(EVENT_FORMATS)}, o {advice}")
    return str(given or "cloudevents"), data


def source_of(event_format: str, data: dict[str, Any], taken: tuple[str, ...]) -> str:
    """Raise ValueError if a flat event cannot carry `data`, because a name of it is `taken`."""
    if event_format not in _FLAT_FORMATS:
        return SOURCE
    if names := data.keys() - flat.without(data, taken).keys():
        raise ValueError(f"el formato plano ya usa el campo {min(names)}: dale otro nombre")
    return flat.SOURCE


def description(event_type: str, is_flat: bool) -> dict[str, Any]:
    """Return the AMQP properties that say what the body is."""
    content_type = "application/json" if is_flat else "application/cloudevents+json"
    return {"content_type": content_type, "type": event_type, "app_id": APP_ID}
