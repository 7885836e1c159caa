"""Read the JSON of a body. No refusal quotes the body, which may hold a password."""

import json
import re
from typing import Any

from ecomarket.web._messages import Refusal

_ADVICE = 'envía un objeto como {"nombre": "Juan", "email": "juan@eco.com"}'
_QUOTES_ADVICE = (
    "no tiene comillas dobles, y cmd.exe y PowerShell las quitan de un comando: ahí, guarda el JSON"
    ' en un archivo y envíalo con curl.exe -d "@archivo.json"'
)
_JSON_TYPE_NAMES = {list: "una lista", str: "un texto", bool: "true o false", type(None): "null"}


def parse_json(body: bytes) -> Any:
    """Return the JSON value of a body. Raises Refusal."""
    if not body.strip():
        raise _refusal(f"está vacío, o falta su Content-Length; {_ADVICE}")
    try:
        return json.loads(_decode(body))
    except json.JSONDecodeError as error:
        has_lost_quotes = re.match(r"""\s*'?\{\s*\w[^"]*\Z""", error.doc)
        advice = _QUOTES_ADVICE if has_lost_quotes else _ADVICE
        raise _refusal(
            f"hay un error de sintaxis en la línea {error.lineno}, columna {error.colno}; {advice}"
        ) from None
    except UnicodeDecodeError as error:
        raise _refusal(f"su byte {error.start + 1} no es texto; envíalo en UTF-8") from None
    except RecursionError:
        raise _refusal(f"tiene demasiados niveles; {_ADVICE}") from None
    except ValueError:
        raise _refusal("tiene un número demasiado largo; quítalo") from None


def parse_json_object(body: bytes) -> dict[str, Any]:
    """Return the JSON object of a body. Raises Refusal, also for any other JSON value."""
    content = parse_json(body)
    if not isinstance(content, dict):
        raise _refusal(f"es {_JSON_TYPE_NAMES.get(type(content), 'un número')}; {_ADVICE}")
    return content


def _refusal(cause: str) -> Refusal:
    return Refusal(400, f"El cuerpo no es un objeto JSON: {cause}.")


def _decode(body: bytes) -> str:
    try:
        return body.decode(json.detect_encoding(body), "surrogatepass")
    except UnicodeDecodeError:  # Windows PowerShell 5 sends Latin-1, and curl.exe its superset
        return body.decode("cp1252")
