"""Read the target and the body of a request. The numbers are sections of RFC 9112."""

import re
from http.server import BaseHTTPRequestHandler
from io import BufferedIOBase
from urllib.parse import parse_qsl, unquote

from ecomarket.formats.fields import shown
from ecomarket.web._json_body import parse_json, parse_json_object
from ecomarket.web._messages import Refusal, Request

MAX_BODY_BYTES = 64_000
_MAX_TRAILERS = 100
_JSON_TYPE = re.compile(r"application/([\w.-]+\+)?json")
_SCHEME_AND_HOST = re.compile(r"^https?://[^/?]*", re.IGNORECASE)
_CHUNK_SIZE = re.compile(rb"([0-9A-Fa-f]+)[ \t]*(;.*)?\r?\n")
_PATH_VARIABLE = re.compile(r"[{<](\w+)[}>]")  # as FastAPI and Flask write it
_LINE_ENDS = b"\r\n", b"\n"
_TOO_LARGE = f"El cuerpo tiene más de {MAX_BODY_BYTES // 1000} kB: envía solo nombre y email."
_INCOMPLETE = "El cuerpo no llegó entero: revisa su Content-Length y envíalo otra vez."
_BAD_CHUNKS = "Los trozos (chunks) del cuerpo están mal formados o cortados: envíalo otra vez."
_NO_HOST = "Una petición de HTTP/1.1 lleva una cabecera Host, y solo una: corrígela."
_EMPTY_KEY = "Idempotency-Key está vacía, así que no sirve para repetir la petición: dale un valor."


def parse_request_path(target: str) -> str:
    """Return the path of a target, which may be a whole URL (3.2.2)."""
    path = _SCHEME_AND_HOST.sub("", target).partition("?")[0]
    return path.removesuffix("/")


def match_route_pattern(path: str, pattern: str) -> dict[str, str] | None:
    """Return the parts of a path that stand for the {names} of a route's pattern, or None if the
    path is not of that route."""
    parts = [unquote(part) for part in path.split("/")]  # %2F does not divide a path.
    expected = pattern.split("/")
    if len(parts) != len(expected):
        return None
    variables = {}
    for part, wanted in zip(parts, expected):
        if part and (variable := _PATH_VARIABLE.fullmatch(wanted)):
            variables[variable[1]] = part
        elif part != wanted:
            return None
    return variables


def format_path_for_display(request_line: str) -> str:
    """Return the request's path for an error message.

    The query is left out, because it may hold a password.
    """
    target = request_line.split()[1].encode("latin-1").decode(errors="replace")
    return _SCHEME_AND_HOST.sub("", target).partition("?")[0] or "/"


def read_request(http: BaseHTTPRequestHandler) -> Request:
    """Check the headers, read the body, and return the request's fields. Raises Refusal."""
    request = Request()
    if http.request_version == "HTTP/1.1" and len(http.headers.get_all("Host", [])) != 1:
        raise Refusal(400, _NO_HOST)  # 3.2
    if http.command == "POST":
        _check_content_type(http)
        request.update(parse_json_object(_read_body(http)))
        keys = _header_values(http, "Idempotency-Key")
        request.idempotency_key = ",".join(keys).strip('"')  # the standard has it in quotes
        if keys and not request.idempotency_key:
            request.warnings.append(_EMPTY_KEY)
    else:
        request.update(parse_qsl(http.path.partition("?")[2], keep_blank_values=True))
        is_json = _JSON_TYPE.fullmatch(http.headers.get_content_type())
        if http.command in ("PUT", "PATCH", "DELETE") and is_json and (body := _read_body(http)):
            content = parse_json(body)
            if isinstance(content, dict):  # Any other value has no fields.
                request.update(content)
    return request


def _check_content_type(http: BaseHTTPRequestHandler) -> None:
    if not _JSON_TYPE.fullmatch(http.headers.get_content_type()):
        given = http.headers.get("Content-Type")
        cause = f"El Content-Type es {shown(given)}" if given else "Falta el Content-Type"
        raise Refusal(
            415,
            f"{cause}, y este servicio solo lee JSON: añade la cabecera"
            " Content-Type: application/json.",
        )


def _header_values(http: BaseHTTPRequestHandler, name: str) -> list[str]:
    """Return the values of a header, which may be repeated or be a list."""
    return [value.strip() for line in http.headers.get_all(name, []) for value in line.split(",")]


def _read_body(http: BaseHTTPRequestHandler) -> bytes:
    """Read the body by its Transfer-Encoding or its Content-Length.

    Transfer-Encoding takes precedence, and without either header the body is empty (6.3)."""
    codings = [coding.lower() for coding in _header_values(http, "Transfer-Encoding") if coding]
    try:
        if not codings:
            return _read_exact_bytes(
                http.rfile,
                _parse_content_length(_header_values(http, "Content-Length")),
                _INCOMPLETE,
            )
        if codings == ["chunked"] and http.request_version != "HTTP/1.0":
            return _read_chunks(http.rfile)
    except TimeoutError:
        raise Refusal(400, _BAD_CHUNKS if codings else _INCOMPLETE) from None
    raise Refusal(
        501 if codings[:-1] and codings[-1] == "chunked" else 400,
        f"El servicio no lee Transfer-Encoding {shown(', '.join(codings))} con"
        f" {http.request_version}: envía el cuerpo tal cual, con su Content-Length.",
    )


def _parse_content_length(values: list[str]) -> int:
    if not values:
        return 0
    if len(set(values)) > 1 or not re.fullmatch("[0-9]{1,100}", values[0]):
        raise Refusal(
            400,
            f"Content-Length es {shown(', '.join(values))}: escribe un solo número, el de los"
            " bytes del cuerpo.",
        )
    return int(values[0])


def _read_exact_bytes(
    stream: BufferedIOBase, length: int, if_short: str, already_read: int = 0
) -> bytes:
    if already_read + length > MAX_BODY_BYTES:
        raise Refusal(413, _TOO_LARGE)
    data = stream.read(length)
    if len(data) < length:
        raise Refusal(400, if_short)
    return data


def _read_chunks(stream: BufferedIOBase) -> bytes:
    """Read a chunked body (7.1), as the clients of Node and .NET send it."""
    body = b""
    while length := _read_chunk_size(stream):
        body += _read_exact_bytes(stream, length, _BAD_CHUNKS, len(body))
        if stream.readline(2) not in _LINE_ENDS:
            raise Refusal(400, _BAD_CHUNKS)
    for _ in range(_MAX_TRAILERS):
        if stream.readline(MAX_BODY_BYTES) in _LINE_ENDS:
            return body
    raise Refusal(400, _BAD_CHUNKS)


def _read_chunk_size(stream: BufferedIOBase) -> int:
    if size := _CHUNK_SIZE.fullmatch(stream.readline(MAX_BODY_BYTES)):
        return int(size[1], 16)
    raise Refusal(400, _BAD_CHUNKS)
