"""Compare the words of a lesson file as people type them, and report those that are not valid."""

import unicodedata
from collections.abc import Callable, Iterable
from difflib import SequenceMatcher

MAX_QUOTED_LENGTH = 60  # characters of the file that an error repeats

# Takes a Spanish clause about something that is understood, but may not work as its author meant.
WarningCallback = Callable[[str], None]


class LessonSyntaxError(ValueError):
    """A part of a lesson file is not valid. The message is a Spanish clause that says why."""


def normalize(text: str) -> str:
    """Return the text without capitals, accents and repeated spaces."""
    letters = unicodedata.normalize("NFD", " ".join(text.lower().split()))
    return "".join(letter for letter in letters if not unicodedata.combining(letter))


def find_known_word(word: str, known: Iterable[str]) -> str:
    """Return the known word that this one spells, or "" if there is none."""
    folded = normalize(word)
    return next((candidate for candidate in known if normalize(candidate) == folded), "")


def find_misspelt_word(word: str, known: Iterable[str]) -> str:
    """Return a known word from which this one differs by one letter, or "" if there is none."""
    folded = normalize(word)
    for candidate in known:
        if abs(len(candidate) - len(folded)) <= 1:
            blocks = SequenceMatcher(None, folded, normalize(candidate)).get_matching_blocks()
            if max(len(candidate), len(folded)) - sum(block.size for block in blocks) == 1:
                return candidate
    return ""


def quote(text: str) -> str:
    return f"«{text if len(text) <= MAX_QUOTED_LENGTH else text[:MAX_QUOTED_LENGTH] + '…'}»"


def describe_ignored(text: str, reason: str) -> str:
    """Return the warning for a part of a lesson that has no effect."""
    return f"{quote(text)} {reason}, y no se tiene en cuenta"


def unrecognized_text_error(text: str) -> LessonSyntaxError:
    return LessonSyntaxError(f"no se entiende {quote(text)}")
