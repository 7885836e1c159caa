"""What a yes to a deletion covers: the things that the question named, and no more of each.

The scripts and the board ask in different ways, and both keep the answer as an Agreement.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from ecomarket.dead_letters import DeadLetter

Agreement = Counter[Any]  # the things that a question names, and how many of each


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
