"""Which web pages may call the service: those that this computer serves, and no others.

Otherwise, any page that a student visits could register users, or read them. A browser names the
page in the Origin header, except in a GET or HEAD to the page's own site. Any site can point its
name at this computer (DNS rebinding), so such a request is judged by the name in its Host header.
Source: https://fetch.spec.whatwg.org/#origin-header
"""

import ipaddress
import re
from email.message import Message

from ecomarket.formats.fields import shown
from ecomarket.web._messages import Refusal

_WEB_ORIGIN = re.compile(r"https?://(?:\[([0-9a-f:]+)\]|([a-z0-9.-]+))(?::[0-9]+)?")
_EXTENSION_ORIGIN = re.compile(r"(?:chrome|moz|safari-web)-extension://[\w-]+")
# A Host that no site can own: an IP address, a name without dots, or one for private networks.
_PRIVATE_HOST = re.compile(
    r"\[.*\]|[0-9.]+|[^.]*|.*\.(?:localhost|local|localdomain|internal|lan|home\.arpa)"
)
_ADVICE = "sírvela con python -m http.server 8080, y ábrela en http://localhost:8080."


def is_allowed(origin: str) -> bool:
    page = _WEB_ORIGIN.fullmatch(origin)
    return bool(page and _is_local_host(page[1] or page[2]))


def check_caller(method: str, headers: Message, own_host: str) -> None:
    """Raise Refusal if the request may come from a page of another site.

    A browser's extension is a program that the user has installed, as curl is. `own_host` is the
    name or address on which the service was told to listen."""
    origins = headers.get_all("Origin", [])
    for origin in origins:
        if not (is_allowed(origin) or _EXTENSION_ORIGIN.fullmatch(origin)):
            raise Refusal(403, _describe_refused_origin(origin))
    if not origins and method in ("GET", "HEAD"):
        host = re.sub(r"\.?(:[0-9]*)?$", "", headers.get("Host", "").strip().lower())
        if host != own_host.lower() and not _PRIVATE_HOST.fullmatch(host):
            raise Refusal(
                403,
                f"El nombre {shown(host)} puede ser el de otro sitio web: llama al servicio por"
                " localhost o por su dirección IP, o arráncalo con ese nombre en --host.",
            )


def _describe_refused_origin(origin: str) -> str:
    if origin == "null":  # a frame of any site can send it too
        cause = "La página no dice de dónde viene (Origin: null), como pasa al abrirla como archivo"
    else:
        cause = f"La página de {shown(origin)} no viene de localhost"
    return f"{cause}, y no puede usar el servicio. Si es tuya, {_ADVICE}"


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
