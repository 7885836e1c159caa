"""Give each student a user name and a password, which do not change while the class exists."""

import re
import unicodedata
from collections import Counter
from collections.abc import Collection, Iterable
from dataclasses import dataclass

from terminal.config import CLASS_VHOST
from terminal.config import TEACHER as TEACHER
from terminal.urls import BrokerUrl
from tools.classroom.passwords import generate_password
from tools.classroom.roster.names import Person

RESERVED_USER_NAMES = {TEACHER, CLASS_VHOST, "guest", "user"}  # user is the course's login


@dataclass(frozen=True)
class Student:
    """The broker account of a student or the teacher.

    `user` also names the account's virtual host. It has only a-z, 0-9 and hyphens,
    because it is used in permission patterns.
    """

    name: str
    user: str
    password: str

    def build_login_url(self, broker_url: str, vhost: str = "") -> str:
        """Return this student's URL on a broker, by default for their own virtual host."""
        with_login = BrokerUrl(broker_url).with_login(self.user, self.password)
        return BrokerUrl(with_login).with_vhost(vhost or self.user)


def assign_accounts(
    people: Iterable[Person], known: Iterable[Student], taken: Collection[str]
) -> tuple[list[Student], list[Student]]:
    """Return the accounts of `people`, and the known accounts that are no longer listed.

    A known student keeps the same account. A new one gets no user name that is in `taken`.
    """
    people = list(people)
    unlisted = list(known)
    enrolled: dict[int, Student] = {}  # by position in the list
    used = {*RESERVED_USER_NAMES, *taken, *(student.user for student in unlisted)}
    # Match exact names first, so that Ana Pena and Ana Peña do not swap accounts.
    for form in str, _normalize_name:
        for index, person in enumerate(people):
            same = [student for student in unlisted if form(student.name) == form(person.name)]
            if same and index not in enrolled:
                enrolled[index] = same[0]
                unlisted.remove(same[0])
    for index, person in enumerate(people):
        if index not in enrolled:
            enrolled[index] = create_student_account(person, used)
            used.add(enrolled[index].user)
    return [enrolled[index] for index in range(len(people))], unlisted


def distinct_names(students: Iterable[Student], columns: int | None = None) -> dict[str, str]:
    """Map each user to the name to show, cut to `columns`. Names that look alike get the user."""
    names = {student.user: _shorten(student.name, columns) for student in students}
    counts = Counter(map(_normalize_name, names.values()))
    return {
        user: name if counts[_normalize_name(name)] == 1 else f"{name} ({user})"
        for user, name in names.items()
    }


def _shorten(name: str, columns: int | None) -> str:
    return name[: columns - 1] + "…" if columns and len(name) > columns else name


def _normalize_name(name: str) -> str:
    """Normalise accents, case and punctuation. Letters of other alphabets are kept."""
    plain = unicodedata.normalize("NFKD", name.lower()).replace("-", " ")
    return " ".join(re.sub("[\u0300-\u036f'\u2019.·]", "", plain).split())


def create_student_account(person: Person, used: Collection[str]) -> Student:
    """Create an account: «Ana López» becomes ana-lopez or, if that is used, ana-lopez-2."""
    first = _to_ascii_words(person.short).replace(" ", "-") or "alumno"
    user = first
    number = 1
    while user in used:
        number += 1
        user = f"{first}-{number}"
    return Student(person.name, user, generate_password())


def _to_ascii_words(text: str) -> str:
    """Reduce a name to ASCII: «Íñigo O'Brien» -> «inigo obrien». Other alphabets are dropped."""
    plain = unicodedata.normalize("NFKD", text.lower()).encode("ascii", "ignore").decode()
    return " ".join(re.sub(r"[^a-z0-9 -]", "", plain).replace("-", " ").split())
