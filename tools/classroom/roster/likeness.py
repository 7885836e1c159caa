"""Decide whether two ways to write a name are about one person."""

import re
from difflib import SequenceMatcher
from itertools import pairwise, product

from tools.classroom.roster.names import (
    FILLER,
    PARTICLES,
    REMARK,
    is_written_name,
    normalize,
    spell,
    spell_half,
)
from tools.classroom.roster.titles import is_label

POSSESSIVE = re.compile(r"\w['\u2019]s\b")  # «Ana's iPhone»
# One given name or surname: «de la Fuente», «San José», «Sáenz-Díez», «G.ª»
NAME_PART = re.compile(rf"(?i)(?:(?:{'|'.join(PARTICLES)}|san|santa) )*[^\s.]+(?:\.[ªº]|\.-\w+)?")
MIN_LIKENESS = 0.75  # of two spellings of one surname, such as «Müller» and «Mueller»


def holds_the_other(one: str, other: str) -> bool:
    ours, theirs = set(spell(one)), set(spell(other))
    return ours <= theirs or theirs <= ours


def yields_to_halves(whole: str, given_text: str, surnames_text: str) -> bool:
    """Return whether the halves replace the name that a meeting showed.

    That name stays if it begins with the given name and has the surname, or the other way round.
    """
    shown = REMARK.sub("", whole)
    given, surnames = spell_half(given_text), spell_half(surnames_text)
    if not given or is_label(shown):
        return False
    words = spell(shown)
    if _names_an_owner(shown, given) or not (words and is_written_name(shown)):
        return True
    if not surnames:
        return len(words) == 1 and not _has_a_word_of(words, given)
    if "".join(words) in ("".join(given + surnames), "".join(surnames + given)):
        return False  # Some scripts write no space between the two.
    first, *rest = words
    if words[: len(surnames)] == surnames and set(given) & set(rest):
        return False
    others = [word for word in rest if word not in given or word in surnames]
    return not (_has_a_word_of([first], given) and _has_a_word_of(others, surnames))


def _names_an_owner(shown: str, given: list[str]) -> bool:
    """Return whether this is a name such as «Moto de Ana» or «Ana's iPhone»."""
    words = spell(shown)
    follows_de = ("de", given[0]) in pairwise(words) and words[0] != given[0]
    return follows_de or bool(POSSESSIVE.search(shown))


def _has_a_word_of(words: list[str], half: list[str]) -> bool:
    """Return whether a word of the half is among the words, in any spelling or as an initial."""
    real = [word for word in half if word not in PARTICLES] or half
    return any(
        _is_same_surname(word, other) or word[0] == other
        for word in (*words, "".join(words))
        for other in (*real, "".join(half))
        if word
    )


def names_somebody_else(whole: str, given: str, surnames: str) -> bool:
    """Return whether a full name has other words in place of the surnames, in any spelling.

    Only Latin letters are compared. An initial or «N/A» says too little to disagree.
    """
    whole, surnames = REMARK.sub("", whole), REMARK.sub("", surnames)
    if not (is_written_name(whole) and is_written_name(surnames)) or is_label(whole):
        return False
    if FILLER.fullmatch(surnames) and set(spell(given)) & set(spell(whole)):
        return False
    if _abbreviates_the_surnames(whole, given, surnames):
        return False
    ours, theirs, known = (normalize(text.casefold()).split() for text in (whole, surnames, given))
    others = [word for word in ours if word not in known]
    real = [word for word in theirs if len(word) > 1 and word not in PARTICLES]
    if not (others and real) or set(real) & set(ours):
        return False
    if spell(whole)[-1] in theirs:  # At the end of a name, «Do» is a surname and no particle.
        return False
    return not any(
        _is_same_surname(one, other)
        for one in (*others, "".join(others))
        for other in (*real, "".join(theirs))
    )


def _abbreviates_the_surnames(whole: str, given: str, surnames: str) -> bool:
    """Return whether a full name and its halves agree, with words such as «Hdez.» in either.

    A short word fits many surnames, as «Sanz» fits «Sánchez». So a given name has to agree too,
    and so has the next surname, where both have one.
    """
    ours, known, theirs = _divide(whole), spell(given), _divide(surnames)
    if not (ours and known) or _names_an_owner(whole, known):
        return False
    if _is_abbreviation(ours[0], known[:1]):  # «Fco. Hdez.»
        known += ours[0]
    others = [part for part in ours if part[-1] not in known]
    if others == ours:
        return False
    # The full name may have more given names, or only the second surname.
    alignments = [(others[start:], theirs) for start in range(len(others))]
    alignments += [(others, theirs[start:]) for start in range(len(theirs))]
    return any(all(pair) and all(map(_is_abbreviation, *pair)) for pair in alignments)


def _divide(name: str) -> list[list[str]]:
    """Return the words of each given name, and then those of each surname."""
    surnames, _, given = name.partition(",")
    return [words for part in NAME_PART.findall(f"{given} {surnames}") if (words := spell(part))]


def _is_abbreviation(one: list[str], other: list[str]) -> bool:
    """Return whether either has the other's initial, and later letters of it in their order.

    They come from one word: «de la Fuente» may be «D.» or «Fte.», but «Gómez-Villa» is not «Gil».
    """
    for short, full in (one, other), (other, one):
        for letters, word in product(("".join(short), short[-1]), (full[0], full[-1])):
            rest = iter(word)
            if letters[0] == word[0] and all(letter in rest for letter in letters):
                return True
    return False


def _is_same_surname(one: str, other: str) -> bool:
    """One may have another spelling, or the second surname joined to it, as «GilMora» has."""
    shorter, longer = sorted((one, other), key=len)
    is_start = len(shorter) > 2 and longer.startswith(shorter)
    return is_start or SequenceMatcher(None, one, other).ratio() >= MIN_LIKENESS
