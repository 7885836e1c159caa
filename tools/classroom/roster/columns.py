"""Work out from a header which columns hold a name, and which part of it."""

import re
from functools import lru_cache

from tools.classroom.roster.names import normalize
from tools.classroom.roster.rows import PLAIN_LIST_ADVICE, CsvRow

GIVEN, SURNAMES, FULL_NAME = "given", "surnames", "whole"
ALL_SURNAMES = r"apellido ?s|apellidos s|last ?name( required)?|surnames?|family name|cognoms"
ALL_SURNAMES += r"|llinatges|sobrenomes"
# Column headers as normalize() returns them, in the languages of Spanish schools.
HEADERS = {
    GIVEN: r"nombre( ?s| de pila)?|first ?name( required)?|given name|nome?|izena",
    # «Apellido 1», «1er apellido», «2.º apellido», «Segon cognom»
    SURNAMES: r"(\d ?(er|d?o|r|n)? |primer ?|primeiro |segundo ?|segon )?"
    rf"(apellido|cognom|apelido|abizena|llinatge|sobrenome)( ?\d| [pm]aterno)?"
    rf"|apelidos|abizenak|{ALL_SURNAMES}",
    FULL_NAME: r"alumn([oa]s?|ado|o a|a o|e|at)|estudiantes?|participantes?|student( name)?"
    r"|(full )?name|nombre completo|nombres? y apellidos?|apellidos? y nombres?|apellidos nombre"
    r"|cognoms i nom|nom i cognoms|nombre apellido s|nombre nombre original|nombrecompleto",
}
SECOND_GIVEN = r"(2 ?d?o? |segundo ?|otros )nombres?|middle ?name"
# These also have other meanings, so they count only where they complete a name.
AMBIGUOUS_HEADERS = {
    GIVEN: rf"(1 ?(er|o)? |primer ?)?nombre ?\d?|{SECOND_GIVEN}",
    SURNAMES: r"(ap?p?(ell?ido|e)? ?)?[pm]aterno|ap?p?(ell?ido|e)? ?[pm]at",  # «Ap. Pat.»
}
# An unknown header with one of these may hold a surname, unless it is about an adult.
# Beside «Prénom», «Nom» is the surname.
SURNAME_HINT = re.compile(
    r"\bapell?s?\b|apell?ido|\bape? ?\d|cognom|surname|last ?name|llinatge|sobrenome|\bprenoms?\b"
)
# The header of a full name that says so. Below «Alumno» there may be only the surnames.
SAYS_WHOLE = re.compile(r"completo|full|apellido|cognom")
ADULT = re.compile(r"tutor|[pm]adre|acudiente|apoderad|representante|profesor|docente|contacto")
# The end of a header such as «Nombre del alumno».
STUDENT_HEADER_SUFFIX = re.compile(r" (de |del |de la )?(alumn[oa]|estudiante)( [oa])?$")
LABEL_NUMBER = re.compile(r"[\W_]*\d\W*$")  # «Nombre 2», «NOMBRE_2», «Nombre (2)»
# Several columns of full names are taken for the parents' if their headers have no such word.
STUDENT_WORD = re.compile(r"alumn|estudiante|student|participante", re.IGNORECASE)
# Headers of a meeting's attendance report, which has a row for each time that somebody joined.
# A dot stands for «ó», which may be in an unknown code page.
ATTENDANCE = re.compile(r"\b(join|leave|duration|user action|uni.n|salida|duraci.n|acci.n del?)\b")
ZOOM_NAME = "nombre nombre original"  # Zoom's label for the name that each guest shows
# The whole label of a column that only a meeting has. «Autorización de salida» is none.
MEETING_COLUMN = re.compile(
    rf"{ZOOM_NAME}|name original name|user action|acci.n del? usuario|(first )?join( time)?"
    r"|(hora de( la)?|primera) uni.n|(total |in meeting )?duration( minutes)?"
    r"|duraci.n( total| de la reuni.n)?( minutos)?"
)
UNKNOWN_COLUMNS = (
    "no dice qué es el nombre y qué los apellidos: en la primera línea, titula las columnas"
    f" «Nombre» y «Apellidos», o «Nombre completo», o {PLAIN_LIST_ADVICE}"
)


@lru_cache(maxsize=1000)  # each row asks about the header's cells
def column_kind(cell: str, ambiguous: bool = False) -> str | None:
    forms = AMBIGUOUS_HEADERS if ambiguous else HEADERS
    return next((kind for kind, form in forms.items() if re.fullmatch(form, _label(cell))), None)


@lru_cache(maxsize=1000)
def _label(cell: str) -> str:
    """«Nombre del alumno» -> «nombre»."""
    return STUDENT_HEADER_SUFFIX.sub("", normalize(cell))


@lru_cache(maxsize=10)
def column_kinds(header: CsvRow) -> list[str | None]:
    """Return GIVEN, SURNAMES or FULL_NAME for each name column, and None for the others."""
    cells = header.cells
    kinds = [column_kind(cell) for cell in cells]
    full_names = [cell for cell, kind in zip(cells, kinds) if kind == FULL_NAME]
    of_parents = [cell for cell in full_names if not STUDENT_WORD.search(cell)]
    if GIVEN in kinds and SURNAMES in kinds and len(of_parents) > 1:
        return [None if cell in of_parents else kind for cell, kind in zip(cells, kinds)]
    completed: list[str | None] = []
    for cell, kind in zip(cells, kinds):
        extra = column_kind(cell, ambiguous=True)
        follows_given = completed[-1:] == [GIVEN] and cell.endswith("2")
        if extra == GIVEN and GIVEN in kinds and not follows_given:
            # Away from «Nombre», «Nombre 2» is somebody else's.
            extra = GIVEN if re.fullmatch(SECOND_GIVEN, normalize(cell)) else None
        completed.append(kind or extra)
    # «A. Mat» completes nothing by itself, because it may be a mark.
    found = {kind for cell, kind in zip(cells, completed) if not normalize(cell).endswith("mat")}
    return completed if found - {None} == {GIVEN, SURNAMES} else kinds


@lru_cache(maxsize=10)
def repeated_columns(header: CsvRow) -> list[tuple[int, int]]:
    """Return the pairs of columns that have one label, and may be about two people.

    A label may also stand twice for one person, as in «Nombre;Nombre;Apellido;Apellido».
    """
    kinds, labels = column_kinds(header), _labels_of_one_person(header)
    given_names = [
        label
        for label in labels
        if column_kind(label) == GIVEN or (label.startswith("nombre") and ADULT.search(label))
    ]
    pairs = []
    for later, kind in enumerate(kinds):
        first = labels.index(labels[later])
        if not kind or first == later:
            continue
        between = [label for label in labels[first:later] if label != labels[later]]
        if kind == SURNAMES:
            # A second surname may stand anywhere, unless the header names another person.
            is_other = bool(between) and (len(given_names) > 1 or any(map(ADULT.search, between)))
        else:
            is_other = kind == FULL_NAME or bool(between) or SURNAMES not in kinds
        if is_other:
            pairs.append((first, later))
    return pairs


def _labels_of_one_person(header: CsvRow) -> list[str]:
    """Return the labels, without their numbers if these count people.

    They do where given names and surnames alternate, as in «Nombre 1;Apellido 1;Nombre 2;Apellido
    2». In «Nombre 1;Nombre 2;Apellido 1;Apellido 2» they count the parts of one name.
    """
    kinds, labels = column_kinds(header), [_label(cell) for cell in header.cells]
    bare = [LABEL_NUMBER.sub("", label) for label in labels]
    for label, stem in zip(labels, bare):
        between = kinds[bare.index(stem) : labels.index(label)]
        if column_kind(stem) == GIVEN and 0 < between.count(SURNAMES) < kinds.count(SURNAMES):
            return bare
    return labels


def count_name_headers(line: CsvRow) -> int:
    return sum(kind is not None for kind in column_kinds(line))


def has_all_surnames(header: CsvRow) -> bool:
    return any(re.fullmatch(ALL_SURNAMES, normalize(cell)) for cell in header.cells)


def may_hide_a_name(header: CsvRow) -> bool:
    """Return whether an unknown column may hold a part of the name that no known one has."""
    kinds = column_kinds(header)
    labels = (normalize(cell) for cell, kind in zip(header.cells, kinds) if not kind)
    unknown = " ".join(label for label in labels if not ADULT.search(label))
    has_surnames = kinds.count(SURNAMES) > 1 or has_all_surnames(header)
    hides_surname = not has_surnames and bool(SURNAME_HINT.search(unknown))
    return FULL_NAME not in kinds and (hides_surname or (GIVEN not in kinds and "nom" in unknown))


@lru_cache(maxsize=10)
def is_attendance(header: CsvRow) -> bool:
    return bool(ATTENDANCE.search(normalize(" ".join(header.cells))))


def is_meeting(header: CsvRow) -> bool:
    """Return whether the full names are those that guests and their devices gave themselves."""
    return any(map(MEETING_COLUMN.fullmatch, map(_label, header.cells)))


@lru_cache(maxsize=10)
def columns_in_name_order(header: CsvRow) -> list[int]:
    """Return the positions of the columns, with the surnames in the order that their labels give.

    A Portuguese name usually has the mother's surname first, so those columns keep their order."""
    labels = [*map(_label, header.cells)]
    second = "seg" if any(re.search(r"nome\b", label) for label in labels) else "seg|mat"

    def place_in_name(column: int) -> int:
        if column_kinds(header)[column] != SURNAMES:
            return 0
        label = labels[column]
        number = None if "terno" in label else re.search(r"\d", label)  # A form numbers questions.
        return int(number[0]) if number else 1 + bool(re.search(second, label))

    return sorted(range(len(header.cells)), key=place_in_name)


def has_first_surname(header: CsvRow) -> bool:
    """Return False if the only surname is the second or maternal one, which a name may omit."""
    labels = (cell for cell, kind in zip(header.cells, column_kinds(header)) if kind == SURNAMES)
    return not all(re.search("2|seg|mat", normalize(label)) for label in labels)
