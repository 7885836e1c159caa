"""Which web pages may call the service: those that this computer serves, and no others.

Otherwise, any page that a student visits could register users. A browser asks before it sends JSON
(the preflight), and that is where a page is refused. A request that comes without asking is a
program's, such as a proxy's, and only gets a warning.
Source: https://fetch.spec.whatwg.org/#http-cors-protocol
"""

import ipaddress
import re
from email.message import Message

from ecomarket.formats.fields import shown

_WEB_ORIGIN = re.compile(r"https?://(?:\[([0-9a-f:]+)\]|([a-z0-9.-]+))(?::[0-9]+)?")
_NON_WEB_ORIGIN = re.compile(r"(?!https?:)[a-z][a-z0-9+.-]*://\S*", re.IGNORECASE)
_ADVICE = "sírvela con python -m http.server 8080, y ábrela en http://localhost:8080."


def is_allowed(origin: str) -> bool:
    page = _WEB_ORIGIN.fullmatch(origin)
    return bool(page and _is_local_host(page[1] or page[2]))


def refusal_reason(origin: str) -> str:
    """Return a sentence that says why pages of this origin may not call the service.

    Return "" if they may, or if the client is not a web page, such as curl or a
    browser extension.
    """
    if not origin or is_allowed(origin) or _NON_WEB_ORIGIN.fullmatch(origin):
        return ""
    if origin == "null":  # a frame of any site can send it too
        cause = "La página no dice de dónde viene (Origin: null), como pasa al abrirla como archivo"
    else:
        cause = f"La página de {shown(origin)} no viene de localhost"
    return f"{cause}, y el navegador no le deja usar el servicio. Si es tuya, {_ADVICE}"


def preflight_headers(asked: Message) -> dict[str, str]:
    """Return CORS headers that allow every method and header that the page asks for.

    If its request is then rejected, the page can read why.
    """
    return {
        "Access-Control-Allow-Methods": _sanitize_header_list(
            asked.get("Access-Control-Request-Method", "")
        ),
        "Access-Control-Allow-Headers": _sanitize_header_list(
            asked.get("Access-Control-Request-Headers", "")
        ),
    }


def _sanitize_header_list(header: str) -> str:
    return ", ".join(re.findall(r"[A-Za-z0-9_-]+", header))


def _is_local_host(host: str) -> bool:
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return host == "localhost" or host.endswith(".localhost")  # RFC 6761, 6.3
    return address.is_loopback or address.is_unspecified  # http.server prints http://0.0.0.0
