"""Split the text of a lesson file into sections and keys, and remember the number of each line.

The syntax is that of configparser, with one difference: a line that begins with a known key is that
key even if it is indented.
"""

import difflib
import re
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from tools.lessons.spelling import Mistake, find, fold, not_understood, quoted

SECTION = re.compile(r"\[(.+)\]")
MAX_KEY_LENGTH = 20
TYPO_SIMILARITY = 0.75


class MistakeInLine(Exception):
    """The message is a Spanish clause that names the line and says what is wrong with it."""


@dataclass
class Line:
    number: int
    text: str


@dataclass
class Value:
    """What follows a key: the rest of its line, and the indented lines below it."""

    lines: list[Line] = field(default_factory=list)

    @property
    def text(self) -> str:
        return "\n".join(line.text for line in self.lines).strip()

    @property
    def filled_lines(self) -> list[Line]:
        return [line for line in self.lines if line.text]


Section = dict[str, Value]


@contextmanager
def reading(line: Line) -> Iterator[str]:
    """Yield the text of the line, and add its number to a Mistake that the block raises."""
    try:
        yield line.text
    except Mistake as mistake:
        raise MistakeInLine(f"línea {line.number}, {mistake}") from None


def split(text: str, keys: Collection[str]) -> dict[str, Section]:
    """Return the sections by title. Raises MistakeInLine."""
    sections: dict[str, Section] = {}
    section: Section | None = None
    value: Value | None = None
    key_indent = 0
    for number, raw in enumerate(text.split("\n"), 1):
        line, indent = Line(number, raw.strip()), len(raw) - len(raw.lstrip())
        if line.text.startswith(("#", ";")) or not (line.text or value):
            continue
        with reading(line):
            is_indented = not line.text or indent > key_indent
            if value and is_indented and not _begins_something(line.text, keys):
                value.lines.append(line)
            elif match := SECTION.match(line.text):
                if match[1] in sections:
                    raise Mistake(f"el título {quoted(match[1])} está repetido")
                section, value = sections.setdefault(match[1], {}), None
            elif section is None:
                raise Mistake("falta antes el título de un paso, entre corchetes")
            else:
                value = _add_key(section, line, keys)
                key_indent = min(indent, key_indent) if len(section) > 1 else indent
    return sections


def _begins_something(text: str, keys: Collection[str]) -> bool:
    """Return whether an indented line is a title or a key, even a mistyped one."""
    name, equals, _ = text.partition("=")
    if equals and len(name) <= MAX_KEY_LENGTH:
        return bool(difflib.get_close_matches(fold(name), map(fold, keys), 1, TYPO_SIMILARITY))
    return bool(SECTION.fullmatch(text))


def _add_key(section: Section, line: Line, keys: Collection[str]) -> Value:
    name, equals, rest = line.text.partition("=")
    key = find(name, keys)
    if not (equals and key):
        raise not_understood(name.strip())
    if key in section:
        raise Mistake(f"la clave «{key}» está repetida")
    section[key] = Value([Line(line.number, rest.strip())])
    return section[key]
