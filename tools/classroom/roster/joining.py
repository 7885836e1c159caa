"""Make one name of the name columns of a row, or refuse the row."""

import re

from tools.classroom.roster.columns import (
    ALL_SURNAMES,
    FULL_NAME,
    GIVEN,
    HEADERS,
    LABEL_NUMBER,
    SAYS_WHOLE,
    SURNAMES,
    UNKNOWN_COLUMNS,
    column_kind,
    column_kinds,
    columns_in_name_order,
    count_name_headers,
    has_all_surnames,
    has_first_surname,
    is_meeting,
    repeated_columns,
)
from tools.classroom.roster.likeness import (
    holds_the_other,
    names_somebody_else,
    yields_to_halves,
)
from tools.classroom.roster.names import is_written_name, normalize, spell, spell_half, words_of
from tools.classroom.roster.rows import LETTER, PLAIN_LIST_ADVICE, CsvRow, build_line_error

COLUMNS_DISAGREE = (
    "tiene columnas de nombre que no coinciden: corrige la línea, o borra las columnas que no"
    " tengan el nombre del estudiante"
)
REPEATED_LABEL = (
    "tiene nombres distintos en dos columnas tituladas «{}»: borra las columnas que no sean del"
    " estudiante o, si todos son estudiantes, pon a cada uno en su línea"
)


def name_parts(line: CsvRow, header: CsvRow) -> dict[str, list[str]]:
    """Return the filled cells of each kind. «Materno» may hold a telephone number instead."""
    parts: dict[str, list[str]] = {kind: [] for kind in HEADERS}
    cells = list(line.cells)
    for first, later in repeated_columns(header):
        if later < len(cells) and holds_the_other(cells[first], cells[later]):
            longer = max(cells[first], cells[later], key=lambda cell: len(spell(cell)))
            cells[first], cells[later] = longer, ""
    kinds = column_kinds(header)
    for column in columns_in_name_order(header):
        kind, cell = kinds[column], cells[column] if column < len(cells) else ""
        if kind and cell and (column_kind(header.cells[column]) or not re.search(r"\d", cell)):
            parts[kind].append(cell)
    return parts


def extract_full_name(line: CsvRow, header: CsvRow, given_is_whole: bool) -> str:
    """Return the name with each of its parts once. Refuse columns that do not agree."""
    if any(outside := line.cells[len(header.cells) :]):
        why = "sobra, porque la cabecera tiene menos columnas: si es parte de un nombre con coma,"
        advice = f"pon el nombre entre comillas; si no, {PLAIN_LIST_ADVICE}"
        raise build_line_error(line, " ".join(outside), f"{why} {advice}")
    parts = name_parts(line, header)
    whole = max(parts[FULL_NAME], key=lambda text: len(words_of(text)), default="")
    if header.cells[:2] == ("identifier", "github_username") and count_name_headers(header) == 1:
        # GitHub's «name» comes from the student's profile, so it may be empty or a nickname.
        identifier = line.cells[0]
        is_name = " " in identifier and is_written_name(identifier)
        return identifier if is_name else whole or identifier
    given, surnames = _join_once(parts[GIVEN]), " ".join(parts[SURNAMES])
    if not whole and _repeats_a_half_differently(line, header):
        raise build_line_error(line, "", COLUMNS_DISAGREE)
    if has_all_surnames(header) and parts[SURNAMES][1:]:
        labels = [column_kind(cell) for cell in header.cells]
        if labels.count(SURNAMES) != 2 or len(set(parts[SURNAMES])) > 1:  # «Gil;Gil» is two
            surnames = _join_once(parts[SURNAMES])
        if labels.count(SURNAMES) == 1 and surnames not in parts[SURNAMES]:
            raise build_line_error(line, "", UNKNOWN_COLUMNS)  # «Materno» may be the mother
    if not words_of(surnames) <= words_of(whole) and (
        "name" in map(normalize, header.cells)
        or not (given or words_of(whole) & words_of(surnames))
    ):
        given, whole = given or whole, ""  # «Name;Surname»: Name holds only the given name
    has_surname = has_first_surname(header)
    if whole and has_surname and is_meeting(header) and yields_to_halves(whole, given, surnames):
        whole, surnames = "", surnames if spell_half(surnames) else ""
    # A full name says which of the halves are the student's.
    _require_one_person(line, header, {FULL_NAME} if whole else {GIVEN, SURNAMES})
    if whole:
        if has_surname and names_somebody_else(whole, given, surnames):
            raise build_line_error(line, "", COLUMNS_DISAGREE)
        labels_of_whole = (cell for cell in header.cells if column_kind(cell) == FULL_NAME)
        says_whole = any(SAYS_WHOLE.search(cell.lower()) for cell in labels_of_whole)
        agrees = says_whole or surnames or not given or words_of(given) & words_of(whole)
        if agrees and all(words_of(text) <= words_of(whole) for text in parts[FULL_NAME]):
            return whole
    elif not (given and surnames):
        return given or surnames
    elif words_of(surnames) < words_of(given) and (given_is_whole or len(words_of(surnames)) > 1):
        return given
    elif not given_is_whole:
        return f"{surnames}, {given}"
    raise build_line_error(line, "", UNKNOWN_COLUMNS)


def _require_one_person(line: CsvRow, header: CsvRow, kinds: set[str]) -> None:
    """Refuse a row that has two people under a repeated label of one of these kinds."""
    for first, later in repeated_columns(header):
        counts = column_kinds(header)[first] in kinds and later < len(line.cells)
        if counts and not holds_the_other(line.cells[first], line.cells[later]):
            label = LABEL_NUMBER.sub("", header.cells[later])
            raise build_line_error(line, "", REPEATED_LABEL.format(label))


def _repeats_a_half_differently(line: CsvRow, header: CsvRow) -> bool:
    """Return whether two labels for one half, such as «Nombre» and «First name», share no word."""
    cells = {normalize(label): cell for label, cell in zip(header.cells, line.cells)}
    for form in HEADERS[GIVEN], ALL_SURNAMES:
        filled = [cell for label, cell in cells.items() if re.fullmatch(form, label)]
        halves = [words_of(cell) for cell in filled if LETTER.search(cell) and words_of(cell)]
        if halves[1:] and not set.intersection(*halves):
            return True
    return False


def _join_once(cells: list[str]) -> str:
    """Join the cells, unless one has the others, as «Apellidos» beside «Apellido 1» has."""
    longest = max(cells, key=len, default="")
    return longest if words_of(*cells) == words_of(longest) else " ".join(cells)
