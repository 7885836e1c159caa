"""Recognize a title, or a row of totals, where a student's name could stand."""

import re

from tools.classroom.roster.names import normalize

TITLE_WORD = (
    r"\d[oa]|(19|20)\d\d|relacion|curso|grupo|clase|asignatura|materia|modulo|profesora?|docente"
    r"|tutora?|fecha|instituto|alumn\w*|estudiantes?"
)
PLACE = r"centro|escuela|colegio|aula"  # also surnames, so they count only at the start of a line
# A line that matches cannot be a person.
TITLE = re.compile(
    r"(listas?|clase|curso|grupo|modulo|relacion)( del? .*)?"
    r"|(listado|alumn([oa]s|ado)|estudiantes|asignatura|\d[oa] (da[mw]|asir|smr|eso))\b.*"
    rf"|({TITLE_WORD}|{PLACE})( [a-z]|( de)? \d.*)?"
)
MAY_BE_TITLE = re.compile(rf"^({PLACE})\b|\b({TITLE_WORD}|listado|ies|nombres?|integrantes?)\b")
# Rows of a gradebook that are not students
NOT_A_STUDENT = re.compile(
    r"points( possible)?|puntos( posibles)?|date|fecha|(class|overall) average"
    r"|(media|promedio) (de la clase|general)|student test|test student"
    r"|(estudiante|alumno) (de )?prueba|(de )?prueba (estudiante|alumno)( de)?"
)
# The label of a row of totals or averages has only words of these two kinds. «Ana Media» has not.
STATISTIC = re.compile(
    r"(sub)?total(es|s)?|sumas?|sum|promedios?|medias?|mediana|moda|averages?|avg|mean|median"
    r"|mitjana|desviacion|recuento|count|(des)?aprobad[oa]s|reprobad[oa]s|suspensos"
    r"|maxima|minim[oa]|max|min|maximum|minimum|porcentaje|maximo"
)
STATISTIC_QUALIFIER = re.compile(
    r"de|del|la|el|los|las|por|y|of|the|general(es)?|global|final|grand|overall|clase|class|grupo"
    r"|grupal|group|curso|course|notas?|calificacion(es)?|puntos|alumn[oa]s|estudiantes|students"
    r"|aritmetica|ponderad[oa]|estandar|tipica|\d+"
)
STATISTIC_LIKE_NAMES = {"max", "maximo", "maxima", "min"}  # alone, they may be a student


def is_title(text: str) -> bool:
    label = text.partition(":")[0]  # «Profesora: Marta Rey»
    is_school = label.startswith("IES ") and not label.isupper()  # Ies is also a given name.
    return bool(is_school or TITLE.fullmatch(normalize(label))) and "," not in label


def is_label(text: str) -> bool:
    """Return whether a row with this text in place of a name is no student's."""
    return bool(NOT_A_STUDENT.fullmatch(normalize(text))) or is_statistic_label(text)


def is_statistic_label(name: str) -> bool:
    """Return whether this is the label of a row of totals or averages, such as «Nota media»."""
    plain = normalize(name)
    words = [word for word in plain.split() if not STATISTIC_QUALIFIER.fullmatch(word)]
    is_name = not words or plain in STATISTIC_LIKE_NAMES
    return not is_name and all(map(STATISTIC.fullmatch, words))
