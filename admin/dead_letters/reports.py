"""The actions that only read: the live view, --summary and --export."""

from argparse import Namespace
from collections import Counter
from pathlib import Path

from terminal import console
from admin.dead_letters.arrivals_view import Watcher
from admin.dead_letters.display import HEADING
from admin.dead_letters.export import write
from admin.dead_letters.filters import chosen
from admin.dead_letters.outcomes import came_later
from admin.refresh_loop import keep_looking
from ecomarket.dead_letters import DeadLetters


def watch(options: Namespace) -> None:
    """Show each dead letter once, as it arrives, until Ctrl-C."""
    options.full = options.full or bool(options.id)
    watcher = Watcher(options)
    queue = options.settings.dead_letter_queue
    console.print_line(f"Mirando {queue}. Ctrl-C para terminar." + HEADING * (not options.full))
    keep_looking(watcher)
    result = (
        "Mirar no ha quitado ninguno."
        if watcher.all_are_back
        else "No se ha podido comprobar que sigan todos en la cola."
    )
    console.print_line(f"mensajes fallidos vistos: {watcher.shown}. {result}")


def summary(dead_letters: DeadLetters, options: Namespace) -> None:
    """Print how many dead letters there are for each error and consumer."""
    counts = Counter((found.error_type, found.consumer) for found in chosen(dead_letters, options))
    most_first = sorted(counts.items(), key=lambda item: (-item[1], item[0]))
    if console.is_json_mode():
        return console.print_json(
            *(
                {"error": error, "consumer": consumer, "count": number}
                for (error, consumer), number in most_first
            )
        )
    rows = [("error", "consumidor", "mensajes"), *((*key, number) for key, number in most_first)]
    total = f"total: {counts.total()}" + came_later(dead_letters.later)
    for line in [*console.table(rows, right={2}), total]:
        console.print_line(line)


def export(dead_letters: DeadLetters, options: Namespace) -> None:
    """Copy the dead letters into the file of --export."""
    number = write(Path(options.export), chosen(dead_letters, options))
    dead_letters.close()  # They return to the queue, and are counted there.
    queue = options.settings.dead_letter_queue
    stay = f"; siguen en {queue}" if dead_letters.missing == 0 else ""
    console.print_line(
        f"mensajes fallidos copiados en {options.export}: {number}{stay}"
        f"{came_later(dead_letters.later)}.",
        "ok",
    )
