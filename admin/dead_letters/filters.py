"""Choose dead letters by --consumer, --id, --error, --since and --limit."""

import itertools
from argparse import Namespace
from collections.abc import Iterator

from terminal import cli, console
from admin.dead_letters.export import key_of
from admin.dead_letters.lines import Lines
from ecomarket.dead_letters import DeadLetter, DeadLetters


def chosen(
    dead_letters: DeadLetters, options: Namespace, keys: Lines | None = None, every: bool = False
) -> Iterator[DeadLetter]:
    """Yield the dead letters that the flags choose, no faster than --rate.

    If the filters match none of the dead letters, print how many were read. With `keys`, yield only
    those that it holds. `every` is for the pass after a question: it ignores --limit, and does not
    print that number again."""

    def matching() -> Iterator[DeadLetter]:
        total = skipped = 0
        for found in dead_letters:
            total += 1
            if not wanted(found, options):
                skipped += 1
            elif keys is None or key_of(found) in keys:
                yield found
        if total and skipped == total and not every:
            console.print_notice(
                f"Mensajes fallidos leídos: {total}, y ninguno coincide con el filtro. Para ver sus"
                " errores, usa --summary sin filtros."
            )

    limited = itertools.islice(matching(), None if every else options.limit)
    return cli.paced(limited, options.rate, dead_letters.sleep)


def wanted(found: DeadLetter, options: Namespace) -> bool:
    """Return whether a dead letter passes all filters."""
    error = f"{found.error_type}: {found.error_message}"
    return (
        (not options.id or _matches_id(found, options.id))
        and (not options.consumer or found.is_of(options.consumer))
        and (options.error or "").lower() in error.lower()
        and found.failed_at >= (options.since or "")
    )


def _matches_id(found: DeadLetter, wanted_id: str) -> bool:
    """Return whether `wanted_id` is the dead letter's event id or its message_id.

    The end of the event id also matches, because the screen shows only that part.
    """
    is_its_end = len(wanted_id) >= console.SHORT_ID and found.id.endswith(wanted_id)
    return is_its_end or wanted_id in (found.id, found.message_id)
