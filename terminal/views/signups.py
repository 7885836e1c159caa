"""What users_service.py prints. A line that cannot be printed does not undo what is stored."""

from contextlib import suppress

from terminal import console, problems
from common.errors import BrokerUnavailable
from ecomarket.events import Event
from ecomarket.formats.times import now


def print_start(url: str, counts: dict[str, int]) -> None:
    console.print_line(f"{console.clock()} users: escucha en {url}. Ctrl-C para terminar.")
    console.print_line(f"{console.clock()} {_counted(counts)}")


def print_no_broker(error: BrokerUnavailable) -> None:
    meanwhile = "Mientras tanto, el servicio registra usuarios, y sus eventos esperan."
    console.print_line(f"{console.clock()} {problems.sentence(error)} {meanwhile}", "warn")


def print_stored(event: Event, waiting: int) -> None:
    _print_outcome(
        f"usuario guardado: {console.clean(event.nombre)} · id {console.short(event.id)}"
        f" · eventos en espera: {waiting}",
        None,
        {"outcome": "stored", "event_id": event.id, "user_id": event.user_id, "waiting": waiting},
    )


def print_repeated(event_id: str) -> None:
    line = f"petición repetida: no se guarda otro usuario · id {console.short(event_id)}"
    console.print_notice(f"{console.clock()} {line}")


def print_confirmed(event_ids: list[str]) -> None:
    for event_id in event_ids:
        _print_outcome(
            f"confirmado por el broker · id {console.short(event_id)}",
            "ok",
            {"outcome": "confirmed", "event_id": event_id},
        )


def print_end(counts: dict[str, int]) -> None:
    later = " Saldrán cuando arranques el servicio otra vez." if counts["waiting"] else ""
    console.print_notice(f"{_counted(counts)}.{later}")


def print_report(counts: dict[str, int]) -> None:
    if console.json_mode:
        console.print_json(counts)
    else:
        console.print_line(_counted(counts))


def _counted(counts: dict[str, int]) -> str:
    return f"usuarios: {counts['users']}, eventos en espera: {counts['waiting']}"


def _print_outcome(line: str, colour: str | None, record: dict[str, object]) -> None:
    with suppress(console.OutputError):
        if console.json_mode:
            console.print_json({"time": now(), **record})
        else:
            console.print_line(f"{console.clock()} {line}", colour)
