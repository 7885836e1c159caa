"""Who is in the class: a user and a password for each student, which stay as long as the class."""

import re
import unicodedata
from collections.abc import Collection, Iterable
from dataclasses import dataclass

from terminal.config import CLASS_VHOST
from tools.classroom.passwords import new_password
from tools.classroom.roster import Person

TEACHER = "profe"
RESERVED = {TEACHER, CLASS_VHOST, "guest"}


@dataclass(frozen=True)
class Student:
    """user: also the name of the student's vhost; a-z, 0-9 and hyphens, as permissions go by it."""

    name: str
    user: str
    password: str


def enrol(
    people: Iterable[Person], known: Iterable[Student], taken: Collection[str]
) -> tuple[list[Student], list[Student]]:
    """The students of a list, the known ones as they were, and those who are no longer in it.

    taken: users and vhosts of the broker that are somebody else's.
    """
    people, left = list(people), list(known)
    found: dict[int, Student] = {}  # by the place in the list
    used = {*RESERVED, *taken, *(student.user for student in left)}
    for form in str, _without_accents:  # of Ana Pena and Ana Peña, each is herself first
        for place, person in enumerate(people):
            same = [student for student in left if form(student.name) == form(person.name)]
            if same and place not in found:
                found[place] = same[0]
                left.remove(same[0])
    for place, person in enumerate(people):
        if place not in found:
            found[place] = new_student(person, used)
            used.add(found[place].user)
    return [found[place] for place in range(len(people))], left


def _without_accents(name: str) -> str:
    """Lists differ in accents, capitals and signs. Each alphabet keeps its letters."""
    plain = unicodedata.normalize("NFKD", name.lower()).replace("-", " ")
    return " ".join(re.sub("[\u0300-\u036f'\u2019.·]", "", plain).split())


def new_student(person: Person, used: Collection[str]) -> Student:
    """«Ana López» is ana-lopez, and the next one ana-lopez-2."""
    user = first = _letters(person.short).replace(" ", "-") or "alumno"
    number = 1
    while user in used:
        number += 1
        user = f"{first}-{number}"
    return Student(person.name, user, new_password())


def _letters(text: str) -> str:
    """«Íñigo O'Brien» -> «inigo obrien»; of a name in another alphabet, nothing is left."""
    plain = unicodedata.normalize("NFKD", text.lower()).encode("ascii", "ignore").decode()
    return " ".join(re.sub(r"[^a-z0-9 -]", "", plain).replace("-", " ").split())
