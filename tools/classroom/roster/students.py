"""Find the rows that name a student, in a list with a header or without one."""

import re
from collections.abc import Iterable, Iterator

from tools.classroom.roster.columns import (
    FULL_NAME,
    GIVEN,
    STUDENT_WORD,
    SURNAME_HINT,
    SURNAMES,
    UNKNOWN_COLUMNS,
    column_kind,
    column_kinds,
    count_name_headers,
    is_attendance,
    is_meeting,
    may_hide_a_name,
)
from tools.classroom.roster.joining import extract_full_name, name_parts
from tools.classroom.roster.names import (
    LIST_MARK,
    REMARK,
    Person,
    is_valid_person_name,
    is_written_name,
    normalize,
    parse_person,
    spell_half,
    words_of,
)
from tools.classroom.roster.repeats import Entry, words_after
from tools.classroom.roster.rows import (
    PLAIN_LIST_ADVICE,
    CsvRow,
    build_line_error,
    print_skipped_line,
)
from tools.classroom.roster.titles import MAY_BE_TITLE, is_label, is_statistic_label, is_title

TITLE_OR_PERSON = (
    "puede ser un título o un estudiante: si es un título, borra la línea; si no, escribe"
    f" «Nombre» en la primera línea y, debajo, {PLAIN_LIST_ADVICE}"
)


def parse_entries_below_header(
    best: CsvRow, sample: list[CsvRow], lines: Iterable[CsvRow]
) -> Iterator[Entry]:
    """Yield the rows that name a student, and print the lines that are skipped."""
    attendance = is_attendance(best)

    def is_header(line: CsvRow) -> bool:  # A Teams report has several tables.
        is_alike = line.cells[0] == best.cells[0] and attendance and len(line.filled) > 2
        same_count = is_alike and count_name_headers(line) == count_name_headers(best)
        return same_count or line.cells == best.cells

    header = first = next(filter(is_header, sample))
    at = sample.index(first)
    if sample[at + 1 :] and may_hide_a_name(first):
        raise build_line_error(first, "", UNKNOWN_COLUMNS)
    _require_nobody_above(first, [] if attendance else sample[:at])  # a report has a summary
    # A given name may be the surname too, as in «Juan Martín;Martín», but not in most rows.
    rows = [name_parts(line, first) for line in sample[at + 1 :]]
    shared = [words_of(*row[GIVEN]) & words_of(*row[SURNAMES]) for row in rows if row[SURNAMES]]
    given_is_whole = sum(map(bool, shared)) * 2 > len(shared)
    started = False
    for line in (line for line in lines if line.number > first.number):
        if is_header(line):  # of the next page or table
            header = line
            continue
        written = extract_full_name(line, header, given_is_whole)
        name = REMARK.sub("", written) if attendance or is_meeting(best) else written
        address = next((cell.lower() for cell in line.cells if "@" in cell), "")
        is_alone = len(line.filled) == 1 < len(header.cells)
        in_report = attendance and len(header.cells) > 3
        is_heading = is_alone and (in_report or not (name or address) or is_title(name))
        about_columns = not (name or started or address or line.cells[0].isdecimal())
        if is_heading or about_columns or is_label(name or line.filled[0]):
            print_skipped_line(line, name, "no es un estudiante")
        elif not name:
            raise build_line_error(line, "", "no tiene nombre: escríbelo o borra la línea")
        elif not attendance and column_kind(name) and len(name.split()[-1]) > 1:  # not «Alumno A»
            # In a column of roles, a student's «Estudiante» may have been taken for the header.
            advice = f"si es un título, borra la línea; si no, {PLAIN_LIST_ADVICE}"
            raise build_line_error(line, name, f"no es un nombre: {advice}")
        elif is_alone and MAY_BE_TITLE.search(normalize(name)):
            raise build_line_error(line, name, TITLE_OR_PERSON)
        elif attendance and not is_written_name(name):
            print_skipped_line(line, name, "no parece un nombre")  # guests name themselves
        else:
            started = True
            parts = name_parts(line, header)
            given, surnames = (spell_half(" ".join(parts[kind])) for kind in (GIVEN, SURNAMES))
            is_replaced = bool(given and parts[FULL_NAME]) and written not in parts[FULL_NAME]
            person = parse_person(line, name)
            further = words_after(surnames, spell_half(" ".join(parts[FULL_NAME][:1])))
            is_device = attendance and is_replaced
            yield Entry(line, person, address, (given, surnames), is_device, further)


def _require_nobody_above(header: CsvRow, above: list[CsvRow]) -> None:
    """Refuse a row above the header that may be a student. A lone cell over a table is a title."""
    in_table = len(header.filled) == 1
    for line in above:
        text = LIST_MARK.sub("", "".join(line.texts[:1])).replace(",", "", 1)
        if count_name_headers(line):
            in_table = True
        elif (
            (in_table or _fits_below(header, line))
            and is_valid_person_name(text)
            and not is_title(text)
        ):
            raise build_line_error(line, "", TITLE_OR_PERSON)


def _fits_below(header: CsvRow, line: CsvRow) -> bool:
    """Return whether the line has several cells, and one for each half of a name."""
    parts = name_parts(line, header)
    halves = {GIVEN, SURNAMES}.intersection(column_kinds(header))
    return bool(line.filled[1:]) and all(parts[kind] or parts[FULL_NAME] for kind in halves)


def has_given_names(sample: list[CsvRow], delimiter: str, text: str) -> bool:
    """Return whether the second column may hold given names, and not a group or a degree.

    Those are single letters, or have few values. A spreadsheet writes no space after a comma, so
    with that space the names may be repeated more often.
    """
    seconds = [line.texts[1] for line in sample if len(line.texts) == 2]
    values = set(seconds)
    repeats = 2 if len(values) < 2 or re.search(r",\S", text) else 3
    are_letters = all(len(value) == 1 for value in values)
    return delimiter == "," and not are_letters and len(seconds) <= repeats * len(values)


def parse_people_without_header(
    lines: Iterable[CsvRow], sample: list[CsvRow], may_join: bool
) -> Iterator[Person]:
    """Yield one person per line. Only a plain «Apellidos, Nombre» may have two cells of text."""
    last, started = sample[-1], False
    for line in lines:
        texts, text = line.texts, ", ".join(line.texts)
        # In «N;Datos del alumno;Nota», the cell above the only column of text is its header.
        above = [cell for cell, below in zip(line.cells, last.cells) if [below] == last.texts]
        is_header = not started and texts[1:] and any(map(STUDENT_WORD.search, above))
        is_heading = all(map(is_title, texts)) and (texts or not (started or line.filled[1:]))
        if is_header or is_heading or is_statistic_label(text or line.cells[0]):
            print_skipped_line(line, text, "no es un estudiante")
            continue
        without_mail = (cell for cell in line.cells if "@" not in cell)
        has_labels = SURNAME_HINT.search(normalize(" ".join(without_mail)))
        if has_labels or (texts[1:] and not (may_join and len(line.filled) == 2)):
            raise build_line_error(line, "", UNKNOWN_COLUMNS)
        if not started and MAY_BE_TITLE.search(normalize(text)):
            raise build_line_error(line, "", TITLE_OR_PERSON)
        started = True
        yield parse_person(line, text or " ".join(line.cells))
