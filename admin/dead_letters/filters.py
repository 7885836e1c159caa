"""Choose dead letters by the flags of dead_letter_consumer.py."""

import itertools
from argparse import Namespace
from collections.abc import Iterator
from dataclasses import dataclass, fields

from terminal import cli, console
from ecomarket.dead_letters import DeadLetter, DeadLetters


@dataclass(frozen=True)
class Filter:
    """The flags that choose some dead letters, and leave the others in the queue.

    Each field is the flag of that name, and is None or False if the flag is not given. A new filter
    needs a field and a condition in accepts(). The checks of the flags, and the guard against a
    policy that deletes what is left in the queue, then learn of it from given()."""

    consumer: str | None
    id: str | None
    error: str | None
    since: str | None
    limit: int | None  # It counts the dead letters that accepts() has passed.

    def given(self) -> dict[str, object]:
        """Return the value of each flag that is given, by the flag as it is typed."""
        return {
            f"--{name.replace('_', '-')}": value
            for name, value in vars(self).items()
            if value is not None and value is not False
        }

    def accepts(self, found: DeadLetter) -> bool:
        error = f"{found.error_type}: {found.error_message}"
        return (
            (not self.id or _matches_id(found, self.id))
            and (not self.consumer or found.is_of(self.consumer))
            and (self.error or "").lower() in error.lower()
            and found.failed_at >= (self.since or "")
        )


def filter_of(options: Namespace) -> Filter:
    return Filter(**{field.name: getattr(options, field.name) for field in fields(Filter)})


def chosen(
    dead_letters: DeadLetters, options: Namespace, every: bool = False
) -> Iterator[DeadLetter]:
    """Yield the dead letters that the flags choose, no faster than --rate.

    `every` is for the pass after a question: it ignores --limit, and prints nothing."""
    return limited(matching(dead_letters, filter_of(options), every), dead_letters, options, every)


def matching(
    dead_letters: DeadLetters, wanted: Filter, quiet: bool = False
) -> Iterator[DeadLetter]:
    """Yield the dead letters that pass the filter. If none does, print how many were read."""
    total = skipped = 0
    for found in dead_letters:
        total += 1
        if wanted.accepts(found):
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


def _matches_id(found: DeadLetter, wanted_id: str) -> bool:
    """Return whether `wanted_id` is the id that the screen shows, the message_id or the event's.

    They may differ in a flat event of a consumer's own type. The end of the first also matches,
    because the screen shows only that part.
    """
    is_its_end = len(wanted_id) >= console.SHORT_ID and found.id.endswith(wanted_id)
    return is_its_end or wanted_id in (found.id, found.message_id, found.event.id)
