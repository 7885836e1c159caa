"""A dead letter on the screen: in one line, or whole, with its history."""

import itertools
from datetime import datetime, timezone

from terminal import console
from common.retry import EDITED, journey_of, kept_headers
from ecomarket.dead_letters import DeadLetter

SHOWN = 2000  # characters of a body or of headers, with --full
HEADING = (
    " Con su historial: --full.\n"
    "hora     id       usuario         consumidor ×  error (×: intentos)"
)


def show(found: DeadLetter, number: int, full: bool) -> None:
    if console.json_mode:
        return console.print_json(found.as_json())
    for line in lines(found, number) if full else [one_line(found)]:
        console.print_line(line)


def one_line(found: DeadLetter) -> str:
    """It in one line, cut at the width of the terminal."""
    at = f"{_local(found.failed_at):%H:%M:%S}" if found.failed_at else "--:--:--"
    user = found.event.nombre or found.event.type
    replays = f"reenvíos {found.replays} · " if found.replays else ""
    text = console.clean(
        f"{at} {console.short(found.id):8} {user:15.15} {found.consumer:10}"
        f" ×{found.attempts} {replays}{found.error_type}: {found.error_message}"
    )
    columns = console.width(console.out()) or len(text) + 1
    return text if len(text) < columns else f"{text[: columns - 2]}…"


def lines(found: DeadLetter, number: int) -> list[str]:
    """It for people, with its history as a timeline."""
    error = console.paint(console.clean(f"{found.error_type}: {found.error_message}"), "error")
    event = found.event
    title = console.clean(f"mensaje fallido {number} · {found.consumer} · {event.type}")
    user = console.clean(f"{event.nombre} <{event.email}>")
    replays = f", reenvíos {found.replays}" if found.replays else ""
    edited_at = found.text(EDITED)
    replays += f", corregido {_local(edited_at):%d/%m %H:%M:%S}" if edited_at else ""
    return [
        f"{console.paint(title, 'bold')} · id {console.short(found.id)}",
        *([f"  usuario   {user}"] if event.email else []),
        f"  error     {error}",
        f"  intentos  {found.attempts}{replays}",
        *(
            f"  {'' if index else 'historial':9} {line}"
            for index, line in enumerate(_timeline(journey_of(found.headers)))
        ),
        *_headers_and_body(found),
    ]


def _headers_and_body(found: DeadLetter) -> list[str]:
    """Return another library's error headers and, of what is no event, all that was published."""
    error_headers = found.error_headers
    headers = [_cut(f"{name}: {value}") for name, value in error_headers.items()]
    is_event = found.event.email or (found.event.id and not found.event.is_flat)
    if is_event:
        return _titled("cabeceras", "\n".join(headers))
    others = "\n".join(
        f"{name}: {value}"
        for name, value in kept_headers(found.headers).items()
        if name not in error_headers
    )
    return [
        *_titled("cabeceras", "\n".join([*headers, _cut(others)])),
        *_titled("cuerpo", _cut(found.body.decode("utf-8", "replace"))),
    ]


def _cut(text: str) -> str:
    if len(text) <= SHOWN:
        return text
    return f"{text[:SHOWN]}… ({len(text)} caracteres; --export lo copia entero)"


def _titled(title: str, text: str) -> list[str]:
    return [
        f"  {'' if index else title:9} {console.clean(line.expandtabs(2))}"
        for index, line in enumerate(text.splitlines())
    ]


def _timeline(journey: list[dict]) -> list[str]:
    """A line for each failed attempt, and between two where the event waited, and how long."""
    shown = []
    for stop, following in itertools.zip_longest(journey, journey[1:]):
        failed_at, to = _local(stop["failed_at"]), console.clean(stop["to"])
        shown.append(
            f"{failed_at:%H:%M:%S}  {console.paint('✘', 'error')} intento"
            f" {stop['attempt']}" + ("" if following else f" → {to}")
        )
        if following:
            waited_s = (_local(following["failed_at"]) - failed_at).total_seconds()
            shown.append(f"   │      {waited_s:.1f} s en {to}")
    return shown


def _local(text: str) -> datetime:
    """What now() wrote, in local time; the epoch for what is no time."""
    try:
        return datetime.fromisoformat(text.replace("Z", "+00:00")).astimezone()
    except (ValueError, OverflowError, OSError):  # OSError: Windows, for a time before 1970
        return datetime.fromtimestamp(0, timezone.utc)
