"""Read a class list as schools export it: CSV or text, with names in one or more columns.

rows.py        reads the file as rows, and names a row in a message
names.py       parses a name, and divides it into words
titles.py      recognizes titles and rows of totals
columns.py     says which columns of a header hold a name
likeness.py    decides whether two ways to write a name are about one person
joining.py     makes one name of the name columns of a row
repeats.py     counts once a student who has several rows
students.py    finds the rows that name a student

Standard library only.
"""

import re
from itertools import islice
from pathlib import Path

from terminal.text_files import UnreadableText
from tools.classroom.roster.columns import column_kind, count_name_headers, is_attendance
from tools.classroom.roster.names import Person
from tools.classroom.roster.repeats import MAX_STUDENTS, each_person_once
from tools.classroom.roster.rows import (
    HOW_TO_SAVE,
    PLAIN_LIST_ADVICE,
    SAMPLE_LINES,
    InvalidRoster,
    build_line_error,
    guess_delimiter,
    parse_csv_rows,
    read_roster_text,
)
from tools.classroom.roster.students import (
    has_given_names,
    parse_entries_below_header,
    parse_people_without_header,
)

ANY_DELIMITER = re.compile(r"[;|]|,(?! )")  # A comma before a space is part of a name.
ONLY_A_HEADER = (
    "parece la cabecera, y debajo no hay ningún nombre: exporta la lista cuando tenga estudiantes,"
    f" o {PLAIN_LIST_ADVICE}"
)


def read_names(file: Path) -> list[Person]:
    """Return the students of a list, in its order. Raises InvalidRoster."""
    text = read_roster_text(file)
    delimiter = guess_delimiter(text)
    sample = list(islice(parse_csv_rows(text, delimiter), SAMPLE_LINES))
    no_names = InvalidRoster(f"En {file} no hay ningún nombre: escribe uno en cada línea.")
    if not sample:
        raise no_names
    # The number of filled cells breaks ties, because a title such as «Alumnos» also matches.
    header = max(sample, key=lambda line: (count_name_headers(line), len(line.filled)))
    if count_name_headers(header):
        if len(header.cells) == 1 and delimiter == ",":
            # Spanish Excel saves one column without quotes, so the commas belong to the names.
            delimiter = "\t"
        entries = parse_entries_below_header(header, sample, parse_csv_rows(text, delimiter))
        names = each_person_once(entries, is_attendance(header))
    elif any(map(column_kind, ANY_DELIMITER.split(";".join(sample[-1].cells)))):
        # With no rows below the header, the titles above it have decided the delimiter.
        raise build_line_error(sample[-1], "", ONLY_A_HEADER)
    else:
        names = parse_people_without_header(
            parse_csv_rows(text, delimiter), sample, has_given_names(sample, delimiter, text)
        )
    try:
        people = list(islice(names, MAX_STUDENTS + 1))  # the rest of a longer list is not parsed
    except UnicodeError as error:  # its argument is the number of the line
        raise InvalidRoster(UnreadableText(file.name, *error.args).sentence(HOW_TO_SAVE)) from None
    if not people:
        has_header = count_name_headers(header)
        raise build_line_error(header, "", ONLY_A_HEADER) if has_header else no_names
    if len(people) > MAX_STUDENTS:
        raise InvalidRoster(
            f"En {file} hay {len(people)} nombres o más, y una clase tiene {MAX_STUDENTS}"
            " como mucho: ¿es la lista de otra cosa?"
        )
    return people


def generate_numbered_students(count: int) -> list[Person]:
    """Return numbered students, for a class without a list."""
    return [Person(f"Alumno {number:02}", f"alumno {number:02}") for number in range(1, count + 1)]
