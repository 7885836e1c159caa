"""Hide passwords and other secrets in a text that the page shows or saves.

The text is not parsed, because it may be cut or invalid, or be an error that quotes a body. Where
the end of a value is in doubt, more is hidden rather than less.
"""

import json
import re
import unicodedata
from functools import lru_cache
from urllib.parse import unquote_plus

MASK = "***"
MAX_FIELD_NAME = 60

# These three are searched in a field's name, as _is_secret_name() spells it: "x api key".
SECRET_NAME = re.compile(
    r"pass ?(word|wd|phrase|code)|contra ?sen|secret(?!ar)|tokens?\b|creden[tc]ial|authorization"
    r"|\b(pass|pwd|pw|psw|pin|cvv|cvc|otp|jwt|auth|cookies?|autorizacion|claves?)\b"
    r"|(api|private|access|signing|encryption) ?key|llave (de )?(api|privada|acceso)"
)
# «Clave» also means a key, of the kinds that are no secret.
ORDINARY_KEY = re.compile(
    r"\bclaves? (de |del |de la )?"
    r"(enrut|rut|routing|binding|enlace|idempot|partici|primaria|foranea|publica)\w*"
    r"|\b(palabras?|routing|binding) claves?\b"
)
EXCEPTION_NAME = re.compile(r"\w (error|exception)$")  # Its message follows, and not a secret.
# Most texts have no part of such a name, and are not examined any further.
SECRET_HINT = re.compile(
    "pass|pw|psw|contra|secret|token|creden|aut[ho]|pin|cv[vc]|otp|jwt|cookie|lave|key"
)

# What stands between a name and its value: in JSON, a form, a dict of Python, a header or XML.
SEPARATOR = re.compile(r"""(?P<quote>\\*["'])?\s*(?:=>|[:=])\s*|(?<=\w)>""")
QUOTED_NAME = re.compile(r"""[^"':=,{]*$""")
# In a sentence, only the last words name the value: «clave de acceso», «contraseña incorrecta».
BARE_NAME = re.compile(r"(?:\w+ (?:de la |del |de )?)?[\w%+.\[\]\\-]+$")
QUOTED_VALUE = re.compile(
    r"""b?(\\*["'])(?P<value>.*?)(?:(?<!\\)\1(?=\s*(?:[,;&)}\]/>]|$)|\s+\S+\s*[:=])|\Z)""",
    re.DOTALL,
)
# A value without quotes may have spaces and commas, so it lasts until the next field.
BARE_VALUE = re.compile(
    r""".*?(?=[&,;\s]\s*\\*["']?[\w%.\[\]-]+\\*["']?\s*[:=]|</|[)}\]]*\r?$)""", re.MULTILINE
)
# The second alternative is a URL that was cut before its @. A number there is a port.
URL_PASSWORD = re.compile(
    r"""(:\\?/\\?/[^\s:/"\[]*:)"""
    r"""(?:(?!\d{1,5}[/,'])[^\s"]*(?=@)|(?!\d{1,5}(?!\w))[^\s"@]+(?=…|\Z))"""
)


def hide_secrets(text: str) -> str:
    """Return the text without the passwords of its URLs and the values of its secret fields."""
    text = URL_PASSWORD.sub(rf"\1{MASK}", text)
    if not SECRET_HINT.search(text.lower()):
        return text
    shown = []
    position = 0
    for separator in SEPARATOR.finditer(text):
        if separator.start() >= position and _is_secret_name(_name_before(separator)):
            start, end = _find_value(text, separator.end())
            if start < end:
                shown += [text[position:start], MASK]
                position = end
    return "".join(shown) + text[position:]


def _name_before(separator: re.Match[str]) -> str:
    end = separator.start()
    before = separator.string[max(0, end - MAX_FIELD_NAME) : end]
    if "://" in before.rpartition(" ")[2] and not re.search("""[?&;"']""", before):
        return ""  # It is the user or the host of a URL.
    name = (QUOTED_NAME if separator["quote"] else BARE_NAME).search(before)
    is_closing_tag = name and before[: name.start()].endswith("</")
    return name[0] if name and not is_closing_tag else ""


@lru_cache(maxsize=1000)
def _is_secret_name(name: str) -> bool:
    name = re.sub(r"\\+u([0-9a-fA-F]{4})", lambda escape: chr(int(escape[1], 16)), name)
    name = re.sub(r"\\+x[0-9a-f]{2}|\ufffd", "n", unquote_plus(name))  # An ñ of another encoding.
    name = unicodedata.normalize("NFKD", name).encode("ascii", "ignore").decode()
    words = " ".join(re.findall("[A-Z]?[a-z]+|[A-Z]+(?![a-z])", name)).lower()
    if EXCEPTION_NAME.search(words):
        return False
    # A name in mixed case, such as PaSsWoRd, falls into pieces that are no words.
    unsplit = " ".join(re.findall("[a-z]+", name.lower()))
    if ORDINARY_KEY.search(words):
        words = unsplit = ORDINARY_KEY.sub("", words)
    return bool(SECRET_NAME.search(words) or SECRET_NAME.search(unsplit))


def _find_value(text: str, start: int) -> tuple[int, int]:
    """Return the span of the value that begins here, without its quotes."""
    if quoted := QUOTED_VALUE.match(text, start):
        return quoted.span("value")
    if text.startswith(("{", "["), start):
        try:
            return start, json.JSONDecoder().raw_decode(text, start)[1]
        except ValueError, RecursionError:
            return start, len(text)
    bare = BARE_VALUE.match(text, start)
    return start, bare.end() if bare else len(text)
