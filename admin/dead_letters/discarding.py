"""Ask before --discard, and delete no dead letter that the question has not counted."""

from argparse import Namespace
from collections.abc import Callable, Iterable, Iterator

from terminal import questions
from admin.dead_letters import safe_reading
from admin.dead_letters.filters import chosen
from admin.queues.agreement import Agreement
from ecomarket.dead_letters import DeadLetter, DeadLetters
from terminal.config import KitError


def question(options: Namespace) -> Agreement:
    """Ask, and return the digests of what may be deleted. Raises KitError unless the answer is yes.

    The connection is closed before the question, because it would not outlive a long silence."""
    with safe_reading.opened(options.settings) as dead_letters:
        asked = Agreement(found.digest for found in chosen(dead_letters, options))
    if asked and not questions.confirm(
        f"Mensajes fallidos que se borrarían para siempre: {asked.total()}. ¿Borrarlos?"
    ):
        raise KitError("No se borra nada. Para no preguntar: --yes.")
    return asked


def to_delete(
    dead_letters: DeadLetters, options: Namespace, asked: Agreement | None
) -> Iterator[DeadLetter]:
    """Yield the chosen dead letters. After a question, yield only those that it has counted."""
    if asked is None:
        return chosen(dead_letters, options)

    def count_late_arrival(_: DeadLetter) -> None:
        if not options.limit:  # With --limit, it may have been there before the question.
            dead_letters.later += 1

    return only_agreed(chosen(dead_letters, options, every=True), asked, count_late_arrival)


def only_agreed(
    dead_letters: Iterable[DeadLetter], agreed: Agreement, keep: Callable[[DeadLetter], None]
) -> Iterator[DeadLetter]:
    """Yield the dead letters that `agreed` names by their digest, and pass the others to keep().

    Of identical dead letters, it yields only as many as the question has counted."""
    remaining = agreed.copy()
    for dead_letter in dead_letters:
        if remaining[dead_letter.digest] > 0:
            remaining[dead_letter.digest] -= 1
            yield dead_letter
        else:
            keep(dead_letter)
