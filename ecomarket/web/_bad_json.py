"""Turn a body into a JSON object, or say what is wrong with it, and where.

The cause is read from the text, as the words of Python's errors change with its version. No
sentence quotes the body, which may hold a password.
"""

import json
import re
from typing import Any

from ecomarket.web._messages import Refusal

_EXAMPLE = '{"nombre": "Juan", "email": "juan@eco.com"}'
_SEND_OBJECT_ADVICE = f"envía un objeto como {_EXAMPLE}"
_SHELL_QUOTES_ADVICE = "comprueba que tu terminal no le quita las comillas"
# The first pattern that matches the start of the body names the mistake.
_NON_JSON_BODIES = {
    r"\s*\Z": f"está vacío, o falta su Content-Length; {_SEND_OBJECT_ADVICE}",
    r"[\w%.+-]+=": f"son los campos de un formulario; {_SEND_OBJECT_ADVICE}",
    r"--\S": f"es un formulario (multipart); {_SEND_OBJECT_ADVICE}",
    r"\[object ": "es un objeto de JavaScript sin convertir; usa JSON.stringify()",
    r"System\.|@\{": "es un objeto de PowerShell sin convertir; usa ConvertTo-Json",
    r"\s*'": "empieza por una comilla simple, que cmd.exe no quita; ahí, escríbelo entre comillas"
    r" dobles, con \" en las de dentro",
}
# The same, for the text from where Python has stopped reading
_SYNTAX_MISTAKES = {
    r"\s*\Z": "termina antes de tiempo; cierra sus llaves, y revisa su Content-Length",
    r",\s*[}\]]": "sobra una coma antes del cierre; quítala",
    r"//|/\*|#": "hay un comentario, y JSON no los admite; quítalo",
    r"'": "hay una comilla simple; usa comillas dobles",
    "[\u201c\u201d\u2018\u2019«»]": 'hay una comilla tipográfica; escríbela recta, como "',
    r'\\"': "sobra la barra (\\) que hay antes de una comilla; quítala",
    r"\\": "hay una barra (\\) suelta; escríbela dos veces",
    r"[\0-\x1f]": "un texto tiene un salto de línea o un carácter de control; cierra sus comillas",
    "[\xa0\u200b\ufeff]": "hay un espacio invisible, de los que deja copiar y pegar; bórralo",
    r"(True|False|None|undefined)\b": "hay un valor que JSON no tiene; usa true, false o null",
}
_JSON_TYPE_NAMES = {list: "una lista", str: "un texto", bool: "true o false", type(None): "null"}


def parse_json(body: bytes) -> Any:
    """Return the JSON value of a body. Raises Refusal."""
    try:
        return json.loads(_decode_body(body))
    except json.JSONDecodeError as error:
        raise _build_bad_request_error(_describe_syntax_error(error)) from None
    except UnicodeDecodeError as error:
        raise _build_bad_request_error(
            f"su byte {error.start + 1} no es texto; envíalo en UTF-8"
        ) from None
    except RecursionError:
        raise _build_bad_request_error(f"tiene demasiados niveles; {_SEND_OBJECT_ADVICE}") from None
    except ValueError:
        raise _build_bad_request_error("tiene un número demasiado largo; quítalo") from None


def parse_json_object(body: bytes) -> dict[str, Any]:
    """Return the JSON object of a body. Raises Refusal, also for any other JSON value."""
    content = parse_json(body)
    if isinstance(content, dict):
        return content
    if isinstance(content, str) and content.lstrip().startswith("{"):
        raise _build_bad_request_error(
            "es un texto con JSON dentro; conviértelo a JSON una sola vez"
        )
    raise _build_bad_request_error(
        f"es {_JSON_TYPE_NAMES.get(type(content), 'un número')}; {_SEND_OBJECT_ADVICE}"
    )


def _build_bad_request_error(cause: str) -> Refusal:
    return Refusal(400, f"El cuerpo no es un objeto JSON: {cause}.")


def _decode_body(body: bytes) -> str:
    try:
        return body.decode(json.detect_encoding(body), "surrogatepass")
    except UnicodeDecodeError:  # Windows PowerShell 5 sends Latin-1, and curl.exe its superset
        return body.decode("cp1252")


def _describe_syntax_error(error: json.JSONDecodeError) -> str:
    text = error.doc
    if cause := _find_cause_by_pattern(_NON_JSON_BODIES, text):
        return cause
    position = error.pos
    before = text[:position].rstrip()
    if before.endswith(",") and text.startswith(("}", "]"), position):
        position = len(before) - 1  # before Python 3.13, the error is at the bracket
    line = text.count("\n", 0, position) + 1
    column = position - text.rfind("\n", 0, position)
    cause = _find_cause_by_pattern(_SYNTAX_MISTAKES, text[position:]) or _describe_expected_token(
        error
    )
    return f"en la línea {line}, columna {column}, {cause}"


def _find_cause_by_pattern(causes: dict[str, str], text: str) -> str:
    return next((cause for pattern, cause in causes.items() if re.match(pattern, text)), "")


def _describe_expected_token(error: json.JSONDecodeError) -> str:
    if error.msg.startswith("Unterminated string"):
        return "empieza un texto que no termina; cierra sus comillas, y revisa el Content-Length"
    if error.msg.startswith("Extra data"):
        return "hay algo más después del final; envía un solo objeto, entre llaves"
    if "','" in error.msg:
        return "falta una coma o un cierre; revisa el valor anterior y sus comillas"
    if "':'" in error.msg:
        return "faltan los dos puntos (:) tras el nombre del campo; añádelos"
    if error.doc[error.pos].isalpha():
        return f"hay un texto sin comillas dobles; ponlas, y {_SHELL_QUOTES_ADVICE}"
    return f"falta un campo o su valor; {_SEND_OBJECT_ADVICE}"
