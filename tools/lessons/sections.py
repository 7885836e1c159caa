"""Split the text of a lesson file into sections and keys, and remember the number of each line.

The syntax is that of configparser, in which an indented line continues the value above it. The
caller may ask for indented keys or titles to be recognised too. A misspelt key for the teacher's
notes, behind one stray space, begins a note: as text, it would be projected.
"""

import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import cached_property

from tools.lessons.spelling import (
    LessonSyntaxError,
    describe_ignored,
    find_misspelt_word,
    normalize,
    quote,
    unrecognized_text_error,
)

SECTION = re.compile(r"\[(.+)\]")
COMMENT_SIGNS = ("#", ";")
# In files that are older than these keys, an indented line that begins with one of them is text.
NEVER_INDENTED = {"suscriptores"}
HEADER_SECTION = "lección"
NOTES = "notas"
DEFAULT_SECTION = "DEFAULT"  # as in configparser, it may be repeated, and steps inherit its keys


class LocatedSyntaxError(Exception):
    """An error in a lesson file. Its message gives the line and the cause, in Spanish."""


@dataclass
class SourceLine:
    number: int
    text: str
    warnings: list[str] = field(default_factory=list)  # Spanish clauses that name the line
    indent: str = ""

    def add_warning(self, clause: str) -> None:
        """Record that the line is valid, but may not work as its author meant."""
        self.warnings.append(f"línea {self.number}, {clause}")


@dataclass(eq=False)
class MultilineValue:
    """What follows a key: the rest of its line, and the indented lines below it."""

    lines: list[SourceLine] = field(default_factory=list)

    @cached_property
    def text(self) -> str:
        return "\n".join(line.text for line in self.lines).strip()

    @cached_property
    def non_empty_lines(self) -> list[SourceLine]:
        return [line for line in self.lines if line.text]


class Section(dict[str, MultilineValue]):
    """The values by key."""

    def __init__(self) -> None:
        super().__init__()
        self.title_lines: list[SourceLine] = []  # only DEFAULT_SECTION may have several


@contextmanager
def add_line_number_to_errors(line: SourceLine) -> Iterator[str]:
    """Yield the line's text, and add its number to a LessonSyntaxError raised in the block."""
    try:
        yield line.text
    except LessonSyntaxError as mistake:
        raise LocatedSyntaxError(f"línea {line.number}, {mistake}") from None


def parse(
    text: str,
    keys: Mapping[str, str],
    *,
    indented_keys: bool = True,
    indented_titles: bool = False,
    misspelt_keys: bool = False,
    misspelt_notes: bool = True,
) -> dict[str, Section]:
    """Return the sections by title. Raises LocatedSyntaxError.

    `keys` has the known keys by their folded spelling."""
    sections: dict[str, Section] = {}
    section: Section | None = None
    value: MultilineValue | None = None
    title = ""
    key_indent = 0
    stray_notes: list[tuple[Section, MultilineValue]] = []
    lines = [
        SourceLine(number, raw.strip(), indent=raw[: len(raw) - len(raw.lstrip())])
        for number, raw in enumerate(text.split("\n"), 1)
        if not raw.strip().startswith(COMMENT_SIGNS)
    ]
    for position, line in enumerate(lines):
        if not (line.text or value):
            continue
        indent = len(line.indent)
        name, equals, rest = line.text.partition("=")
        key = keys.get(normalize(name)) if equals else None
        is_indented = value is not None and indent > key_indent
        may_be_key = equals and is_indented and not key
        if value and may_be_key and (meant := find_misspelt_word(name, keys.values())):
            written = quote(name.strip())
            is_stray = line.indent == " " * (key_indent + 1)
            is_in_step = normalize(title) != normalize(HEADER_SECTION)
            below = next((lines[i] for i in range(position + 1, len(lines)) if lines[i].text), None)
            may_be_note = meant == NOTES and misspelt_notes and is_stray and is_in_step
            if may_be_note and _stands_apart(line, value, below, keys if indented_keys else {}):
                line.add_warning(f"{written} se lee como «{NOTES}», y no se proyecta")
                value = MultilineValue([replace(line, text=rest.strip())])
                stray_notes.append((sections[title], value))
                continue
            if meant != NOTES and is_stray and misspelt_keys:
                key = meant
                line.add_warning(f"{written} se lee como la clave «{meant}»")
            else:
                line.add_warning(f"{written} es texto; si es una clave, escribe «{meant}»")
        is_title = not equals and SECTION.fullmatch(line.text)
        is_key = indented_keys and key and key not in NEVER_INDENTED
        ends_value = is_key or (indented_titles and is_title)
        with add_line_number_to_errors(line):
            if value and (not line.text or is_indented) and not ends_value:
                value.lines.append(line)
            elif match := SECTION.match(line.text):
                if match[1] in sections and match[1] != DEFAULT_SECTION:
                    raise LessonSyntaxError(f"el título {quote(match[1])} está repetido")
                title = match[1]
                section = sections.setdefault(title, Section())
                section.title_lines.append(line)
                after = line.text[match.end() :].strip()
                if after and not after.startswith(COMMENT_SIGNS):
                    line.add_warning(describe_ignored(after, "está fuera de los corchetes"))
                value = None
            elif section is None:
                raise LessonSyntaxError("falta antes el título de un paso, entre corchetes")
            elif not key:
                raise unrecognized_text_error(name.strip())
            elif key in section:
                raise LessonSyntaxError(f"la clave «{key}» está repetida")
            else:
                if value:
                    _warn_of_indented_title(value)
                key_indent = min(indent, key_indent) if value else indent
                value = MultilineValue([replace(line, text=rest.strip())])
                section[key] = value
    for section, notes in stray_notes:
        section.setdefault(NOTES, MultilineValue()).lines += notes.lines
    return sections


def _stands_apart(
    line: SourceLine, above: MultilineValue, below: SourceLine | None, keys: Mapping[str, str]
) -> bool:
    """Return whether an indented line is no part of a longer text or list, by its neighbours."""
    indents = {other.indent for other in above.lines[1:] if other.text}
    if line.indent in indents:
        return False
    if not below or len(below.indent) < len(line.indent):
        return True
    name, equals, _ = below.text.partition("=")
    is_key = equals and (normalize(name) in keys or find_misspelt_word(name, keys.values()))
    return bool(is_key) or not (indents or below.indent == line.indent)


def collect_warnings(sections: Mapping[str, Section]) -> list[str]:
    """Return the warnings that the lines have got while they were read, each once."""
    values = [value for section in sections.values() for value in section.values()]
    lines = [line for value in values for line in value.lines]
    lines += [line for section in sections.values() for line in section.title_lines]
    lines.sort(key=lambda line: line.number)
    return list(dict.fromkeys(warning for line in lines for warning in line.warnings))


def _warn_of_indented_title(value: MultilineValue) -> None:
    """Warn if a value that another key follows ends with what may be meant as a step's title."""
    for line in value.non_empty_lines[-1:]:
        if line is not value.lines[0] and SECTION.fullmatch(line.text):
            line.add_warning(
                f"{quote(line.text)} lleva sangría, así que es texto; si es el título de un paso,"
                " quítale la sangría"
            )
