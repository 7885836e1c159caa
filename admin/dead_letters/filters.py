"""Choose dead letters by --consumer, --id, --error, --since and --limit."""

import itertools
from argparse import Namespace
from collections.abc import Iterator

from terminal import cli, console
from ecomarket.dead_letters import DeadLetter, DeadLetters


def chosen(
    dead_letters: DeadLetters, options: Namespace, every: bool = False
) -> Iterator[DeadLetter]:
    """Yield the dead letters that the flags choose, no faster than --rate.

    `every` is for the pass after a question: it ignores --limit, and prints nothing."""
    return limited(matching(dead_letters, options, every), dead_letters, options, every)


def matching(
    dead_letters: DeadLetters, options: Namespace, quiet: bool = False
) -> Iterator[DeadLetter]:
    """Yield the dead letters that pass the filters. If none does, print how many were read."""
    total = skipped = 0
    for found in dead_letters:
        total += 1
        if wanted(found, options):
            yield found
        else:
            skipped += 1
    if total and skipped == total and not quiet:
        console.print_notice(
            f"Mensajes fallidos leídos: {total}, y ninguno coincide con el filtro. Para ver sus"
            " errores, usa --summary sin filtros."
        )


def limited[T](
    items: Iterator[T], dead_letters: DeadLetters, options: Namespace, every: bool = False
) -> Iterator[T]:
    """Apply --rate and, unless `every` is true, --limit."""
    first = itertools.islice(items, None if every else options.limit)
    return cli.paced(first, options.rate, dead_letters.sleep)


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
    """Return whether `wanted_id` is the id that the screen shows, the message_id or the event's.

    They may differ in a flat event of a consumer's own type. The end of the first also matches,
    because the screen shows only that part.
    """
    is_its_end = len(wanted_id) >= console.SHORT_ID and found.id.endswith(wanted_id)
    return is_its_end or wanted_id in (found.id, found.message_id, found.event.id)
