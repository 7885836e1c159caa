"""Print what a consumer has done: with each delivery, in all, and in its report."""

import sys
import time
from collections.abc import Callable, Iterable, Mapping
from datetime import UTC, datetime

from terminal.console._output import (
    is_json_mode,
    paint,
    print_json,
    print_line,
    takes_colour,
    wrapped,
    write,
)
from terminal.console._text import SHORT_ID, clean

OUTCOMES = {
    "done": "procesados",
    "duplicate": "duplicados",
    "skipped": "de otro tipo",
    "retry": "a reintentar",
    "dead": "a dead_letter_queue",
}
OUTCOME_COLOURS = {"done": "ok", "retry": "warn", "dead": "error"}


def print_deliveries(consumer: str, deliveries: list) -> None:
    """Print the outcome of each delivery, all in one write.

    Each delivery gets a line, and a second one if it failed. With --json, it gets an object."""
    if is_json_mode():
        return print_json(
            *(
                {
                    "time": f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%S.%f}"[:-3] + "Z",
                    "consumer": consumer,
                    "event_id": delivery.event_id,
                    "attempt": delivery.attempt,
                    "outcome": delivery.outcome,
                    "detail": delivery.line,
                    "why": delivery.why,
                }
                for delivery in deliveries
            )
        )
    now = time.strftime("%H:%M:%S")
    text = ""
    colours = OUTCOME_COLOURS if takes_colour(sys.stdout) else {}
    for delivery in deliveries:
        line = paint(clean(delivery.line), colours.get(delivery.outcome), sys.stdout)
        text += (
            f"{now} {line} · id"
            f" {clean(delivery.event_id)[-SHORT_ID:] or '-'} · intento {delivery.attempt}\n"
        )
        if delivery.why:
            text += f"         {clean(delivery.why)}\n"
    write(sys.stdout, wrapped(text, sys.stdout) if sys.stdout.isatty() else text)


def print_totals(consumer: str, counts: Mapping[str, int]) -> None:
    """Print one line with the count of each outcome that occurred."""
    totals = [
        f"{label} {counts[outcome]}"
        for outcome, label in OUTCOMES.items()
        if counts[outcome] or outcome == "done"
    ]
    print_line(f"{consumer}: {', '.join(totals)}.")


def print_report[Store](
    db: Store, report: Callable[[Store], dict], draw: Callable[[Store], Iterable[str]]
) -> None:
    """Print what a consumer has stored: report(db) with --json, or else the lines of draw(db)."""
    if is_json_mode():
        return print_json(report(db))
    for line in draw(db):
        print_line(line)
