"""Parse a person's name, and divide a name into words that can be compared."""

import re
import unicodedata
from dataclasses import dataclass

from terminal.text_files import is_readable
from tools.classroom.roster.rows import LETTER, PLAIN_LIST_ADVICE, CsvRow, build_line_error

MAX_NAME_LETTERS = 100  # of a name
# What people type in a form that insists on a surname. «Na» is a real one.
FILLER = re.compile(r"NA|(?i:sin apellidos?|no (tiene|aplica)|ningun[oa])")
REMARK = re.compile(r"\s*[(\[][^)\]]*[)\]]")  # «Leo Ruiz (Invitado)»
LIST_MARK = re.compile(r"^(\d+\s*[.):ºª-]*|[-*•])\s+")  # «1. Ana», «- Ana»
NAME_PUNCTUATION = " -'\u2019\u00b4.·"  # allowed in a name besides letters
PARTICLES = {"de", "del", "la", "las", "los", "el", "y", "i", "e", "da", "do", "dos", "van", "von"}


@dataclass(frozen=True)
class Person:
    """A full name, such as Ana María López García, and its short form, Ana López."""

    name: str
    short: str


def spell_half(text: str) -> list[str]:
    """Return the words of a given name or a surname, and none for a filler such as «N/A»."""
    text = REMARK.sub("", text)
    return spell(text) if is_valid_person_name(text) and not FILLER.fullmatch(text) else []


def spell(name: str) -> list[str]:
    """Return the words of a name in any alphabet, without accents or signs, given names first."""
    surnames, _, given = REMARK.sub("", name).casefold().partition(",")
    words = f"{given} {surnames}".replace("-", " ").split()
    return [normalize(word).replace(" ", "") or word for word in words if LETTER.search(word)]


def words_of(*texts: str) -> set[str]:
    return {word for text in texts for word in (normalize(text) or text).split()} - PARTICLES


def parse_person(line: CsvRow, written: str) -> Person:
    """Parse «López García, Ana María» or «Ana María López García»."""
    surnames, _, given = (part.strip() for part in LIST_MARK.sub("", written).partition(","))
    name = f"{given} {surnames}".strip()
    if not is_readable(written):
        raise UnicodeError(line.number)
    if not is_valid_person_name(name):
        advice = f"corrígelo, borra la línea o {PLAIN_LIST_ADVICE}"
        accents = "si le faltan las tildes, guarda el archivo en UTF-8"
        raise build_line_error(line, written, f"no parece un nombre: {advice}; {accents}")
    return Person(name, _first_name_and_surname(given, surnames))


def is_written_name(text: str) -> bool:
    """Return whether the text is a name, which may have a comma after its surnames."""
    return is_valid_person_name(text.replace(",", "", 1))


def is_valid_person_name(name: str) -> bool:
    signs = (sign for sign in name if sign not in NAME_PUNCTUATION and is_readable(sign))
    are_letters = all(unicodedata.category(sign)[0] in "LM" for sign in signs)
    return bool(LETTER.search(name)) and len(name) <= MAX_NAME_LETTERS and are_letters


def _first_name_and_surname(given: str, surnames: str) -> str:
    """Return the first given name and the first surname.

    Without a comma in the name, the first surname is taken to be the last word but one."""
    words = [word for word in surnames.split() if word.lower() not in PARTICLES] or [surnames]
    if given:
        return f"{given.split()[0]} {words[0]}"
    return f"{words[0]} {words[-2 if len(words) > 2 else -1]}" if len(words) > 1 else words[0]


def normalize(text: str) -> str:
    """«Apellido(s)» -> «apellido s»."""
    letters = unicodedata.normalize("NFKD", text.lower())
    return " ".join(re.sub(r"[^a-z0-9]+", " ", re.sub(r"[\u0300-\u036f]", "", letters)).split())
