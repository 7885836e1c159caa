"""A dead letter on the screen: in one line, or whole, with its history."""

import itertools
import json
from datetime import UTC, date, datetime

from terminal import console
from common.history import EDITED, journey_of, kept_headers
from ecomarket.dead_letters import DeadLetter

SHOWN = 2000  # characters of a body or of headers, with --full
UNKNOWN_TIME = datetime.fromtimestamp(0, UTC)
HEADING = (
    " Con su historial: --full.\n"
    "hora     id       usuario         consumidor ×  error (×: intentos)"
)


def show(found: DeadLetter, number: int, full: bool) -> None:
    if console.is_json_mode():
        return console.print_json(found.as_json())
    for line in lines(found, number) if full else [one_line(found)]:
        console.print_line(line)


def one_line(found: DeadLetter) -> str:
    """Return a dead letter as one line, cut at the width of the terminal."""
    time = _to_local_time(found.failed_at)
    failed_at = f"{time:%d/%m/%y}" if _is_of_another_day(time) else f"{time:%H:%M:%S}"
    if time == UNKNOWN_TIME:
        failed_at = "--:--:--"
    user = found.event.label
    replays = f"reenvíos {found.replays} · " if found.replays else ""
    text = console.clean(
        f"{failed_at} {console.short(found.id):8} {user:15.15} {found.consumer:10}"
        f" ×{found.attempts} {replays}{found.error_type}: {found.error_message}"
    )
    columns = console.width(console.out()) or len(text) + 1
    return text if len(text) < columns else f"{text[: columns - 2]}…"


def lines(found: DeadLetter, number: int) -> list[str]:
    """Return the lines that show a whole dead letter, with its history as a timeline."""
    error = console.paint(console.clean(f"{found.error_type}: {found.error_message}"), "error")
    event = found.event
    title = console.clean(f"mensaje fallido {number} · {found.consumer} · {event.type}")
    user = console.clean(f"{event.nombre} <{event.email}>")
    replays = f", reenvíos {found.replays}" if found.replays else ""
    edited_at = found.text(EDITED)
    replays += f", corregido {_to_local_time(edited_at):%d/%m %H:%M:%S}" if edited_at else ""
    failed_at = _to_local_time(found.failed_at)
    return [
        f"{console.paint(title, 'bold')} · id {console.short(found.id)}",
        *([f"  usuario   {user}"] if event.email else []),
        *([f"  fecha     {failed_at:%d/%m/%Y %H:%M:%S}"] if _is_of_another_day(failed_at) else []),
        f"  error     {error}",
        *_format_labelled_lines("lugar", _truncate(found.error_location)),
        f"  intentos  {found.attempts}{replays}",
        *(
            f"  {'' if index else 'historial':9} {line}"
            for index, line in enumerate(_format_retry_timeline(journey_of(found.headers)))
        ),
        *_format_headers_and_body(found),
    ]


def _format_headers_and_body(dead_letter: DeadLetter) -> list[str]:
    """Return the lines that show a dead letter's headers and body.

    Another library's error headers are always shown. An event without a user also shows
    its data. A message that is not an event also shows its other headers and its body.
    """
    error_headers = dead_letter.error_headers
    headers = [_truncate(f"{name}: {value}") for name, value in error_headers.items()]
    event = dead_letter.event
    if event.email or (event.id and not event.is_flat):
        data = "" if event.email or not event.data else json.dumps(event.data, ensure_ascii=False)
        return [
            *_format_labelled_lines("cabeceras", "\n".join(headers)),
            *_format_labelled_lines("datos", _truncate(data)),
        ]
    others = "\n".join(
        f"{name}: {value}"
        for name, value in kept_headers(dead_letter.headers).items()
        if name not in error_headers
    )
    return [
        *_format_labelled_lines("cabeceras", "\n".join([*headers, _truncate(others)])),
        *_format_labelled_lines("cuerpo", _truncate(dead_letter.body.decode("utf-8", "replace"))),
    ]


def _truncate(text: str) -> str:
    if len(text) <= SHOWN:
        return text
    return f"{text[:SHOWN]}… ({len(text)} caracteres; --export lo copia entero)"


def _format_labelled_lines(title: str, text: str) -> list[str]:
    return [
        f"  {'' if index else title:9} {console.clean(line.expandtabs(2))}"
        for index, line in enumerate(text.splitlines())
    ]


def _format_retry_timeline(journey: list[dict]) -> list[str]:
    """Return a line for each failed attempt.

    A line between two attempts says where the event waited, and for how long.
    """
    timeline = []
    for failure, following in itertools.zip_longest(journey, journey[1:]):
        failed_at = _to_local_time(failure["failed_at"])
        destination = console.clean(failure["to"])
        timeline.append(
            f"{failed_at:%H:%M:%S}  {console.paint('✘', 'error')} intento"
            f" {failure['attempt']}" + ("" if following else f" → {destination}")
        )
        if following:
            waited_s = (_to_local_time(following["failed_at"]) - failed_at).total_seconds()
            timeline.append(f"   │      {waited_s:.1f} s en {destination}")
    return timeline


def _is_of_another_day(time: datetime) -> bool:
    return time != UNKNOWN_TIME and time.date() != date.today()


def _to_local_time(text: str) -> datetime:
    """Convert a time that now() wrote to local time. Return UNKNOWN_TIME for any other text."""
    try:
        return datetime.fromisoformat(text).astimezone()
    except ValueError, OverflowError, OSError:  # Windows raises OSError for a time before 1970.
        return UNKNOWN_TIME
