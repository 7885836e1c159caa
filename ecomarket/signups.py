"""What users_service.py says. A line that cannot be printed does not undo what is stored."""

from contextlib import suppress

from terminal import console
from common.errors import BrokerUnavailable
from ecomarket.events import Event
from ecomarket.formats.times import now
from terminal.config import EXCHANGE_TYPE
from terminal.sentences import problems


def print_start(url: str, counts: dict[str, int]) -> None:
    console.print_line(f"{console.clock()} users: escucha en {url}. Ctrl-C para terminar.")
    console.print_line(f"{console.clock()} {_format_counts(counts)}")


def print_no_broker(error: BrokerUnavailable) -> None:
    meanwhile = "Mientras tanto, el servicio registra usuarios, y sus eventos esperan."
    console.print_line(f"{console.clock()} {problems.sentence(error)} {meanwhile}", "warn")


def print_stored(event: Event, waiting: int) -> None:
    with suppress(console.OutputError):
        if console.is_json_mode():
            user = {"user_id": event.user_id, "waiting": waiting}
            console.print_json(_build_json_log_entry("stored", event.id) | user)
        else:
            console.print_line(
                f"{console.clock()} usuario guardado: {console.clean(event.nombre)}"
                f" · id {console.short(event.id)} · eventos en espera: {waiting}"
            )


def print_repeated(event_id: str) -> None:
    line = f"petición repetida: no se guarda otro usuario · id {console.short(event_id)}"
    console.print_notice(f"{console.clock()} {line}")


def already_registered(email: str) -> str:
    return f"Ya hay un usuario con el correo {email}: para registrar a otro, usa otro correo."


def print_confirmed(event_ids: list[str]) -> None:
    """Print a line for each event, all in one write."""
    with suppress(console.OutputError):
        if console.is_json_mode():
            console.print_json(
                *(_build_json_log_entry("confirmed", event_id) for event_id in event_ids)
            )
        elif event_ids:
            start = f"{console.clock()} confirmado por el broker · id "
            lines = [start + console.short(event_id) for event_id in event_ids]
            console.print_line("\n".join(console.paint(line, "ok") for line in lines))


def print_end(counts: dict[str, int]) -> None:
    condition = "" if EXCHANGE_TYPE == "fanout" else ", si alguna cola recibe su clave"
    later = (
        f" Saldrán cuando arranques el servicio otra vez{condition}." if counts["waiting"] else ""
    )
    console.print_notice(f"{_format_counts(counts)}.{later}")


def print_report(counts: dict[str, int]) -> None:
    if console.is_json_mode():
        console.print_json(counts)
    else:
        console.print_line(_format_counts(counts))


def _format_counts(counts: dict[str, int]) -> str:
    return f"usuarios: {counts['users']}, eventos en espera: {counts['waiting']}"


def _build_json_log_entry(outcome: str, event_id: str) -> dict[str, object]:
    return {"time": now(), "outcome": outcome, "event_id": event_id}
