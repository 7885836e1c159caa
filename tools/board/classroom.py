"""The class on the board: a tile for each student, one student's vhost in the diagram, and a cut
that hits nobody else."""

import threading
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import Any
from urllib.parse import urlsplit

from terminal import config
from terminal.config import KitError, Settings, endpoints
from tools.board.interception import Interception
from tools.board.log import Log
from tools.brokers.health import NAME
from tools.brokers.management import Administrator, NotThere
from tools.classroom import store
from tools.classroom.accounts import Student
from tools.classroom.status import State, look, short
from tools.classroom.store import Classroom

FRESH_S = 1.5  # several pages share one look
UNSEEN = (
    " Los programas de la clase no pasan por el tablero: de sus mensajes se ve cuántos hay,"
    " no cada uno."
)
STOPPED = "El broker no contesta: lo que se ve de la clase es de antes."


class Students:
    """place(): where the board stands, None without a broker. show(settings, programs_url): lets
    the diagram show the vhost of settings.url."""

    def __init__(
        self,
        log: Log,
        place: Callable[[], Interception | None],
        show: Callable[[Settings, str], None],
    ) -> None:
        self.actions = {"watch": self._watch, "cut student": self._cut}
        self._log, self._place, self._show = log, place, show
        self._looking = threading.Lock()
        self._states: list[State] = []
        self._looked_at = 0.0
        self.watched = ""  # a student's user; "" for the teacher's own vhost

    def _find(self) -> tuple[Classroom, Interception] | None:
        """The class, if it is on the broker that the board stands in front of. Raises KitError."""
        classroom, place = store.load(), self._place()
        if not classroom or not place:
            return None
        is_there = endpoints([place.programs_url if place.own else place.url]) == classroom.reached
        return (classroom, place) if is_there else None

    # ------------------------------------------------------------ what the page is told

    def tell(self, with_tiles: bool) -> dict[str, Any] | None:
        """None without a class: then the broker is asked nothing."""
        try:
            found = self._find()
            names = _titles(found[0]) if found else {}
            if self.watched and self.watched not in names:  # the class is gone, and its vhosts
                self._watch({})
            if not found:
                return None
            told: dict[str, Any] = {"watched": names.get(self.watched, "")}
            return told | self._tiles(*found) if with_tiles else told
        except KitError as error:
            return {"watched": "", "problem": str(error)}

    def _tiles(self, classroom: Classroom, place: Interception) -> dict[str, Any]:
        scene = self._log.scene
        problem = STOPPED if scene and scene.broker != "up" else ""
        with self._looking:
            if not problem and time.monotonic() > self._looked_at + FRESH_S:
                self._states = look(_administrator(place), classroom.students)
                self._looked_at = time.monotonic()
            titles = _titles(classroom)
            return {
                "problem": problem,
                "students": [
                    _tile(state, titles.get(state.user, state.name)) for state in self._states
                ],
            }

    # ------------------------------------------------------------ what its buttons do

    def _watch(self, request: dict[str, Any]) -> str:
        """With the student's own account: it has all rights there, and no others."""
        student, place = self._student(request) if request.get("user") else (None, self._place())
        if not place:
            raise KitError("No hay ningún broker.")
        url, programs_url = place.url, place.programs_url
        if student:
            url, programs_url = _as(student, url), _as(student, programs_url)
        self._show(
            replace(config.load(), urls=(url,), management_url=place.management_url), programs_url
        )
        self.watched = student.user if student else ""
        if not student:
            return "Se ve otra vez el vhost del profesor, y los botones actúan en él."
        return f"Se ve el vhost de {student.name}, y los botones actúan en él." + UNSEEN * (
            not place.sees_class
        )

    def _cut(self, request: dict[str, Any]) -> str:
        """The broker does it: it knows all of them, also those that do not pass through the board.
        Its list of connections would be some seconds old."""
        student, place = self._student(request)
        with suppress(NotThere):
            _administrator(place).ask("DELETE", f"connections/username/{student.user}")
        return (
            f"{student.name} ya no tiene ninguna conexión: lo que estaba sin ack vuelve a su"
            " cola. Sus programas pueden conectarse otra vez."
        )

    def _student(self, request: dict[str, Any]) -> tuple[Student, Interception]:
        found = self._find()
        for student in found[0].students if found else ():
            if student.user == request.get("user"):
                return student, found[1]  # type: ignore[index]
        raise KitError("Ese alumno no está en la clase.")


def _titles(classroom: Classroom) -> dict[str, str]:
    """By user. Students of one name go by the user of their card."""
    names = [each.name for each in classroom.students]
    return {
        each.user: each.name if names.count(each.name) == 1 else each.user
        for each in classroom.students
    }


def _tile(state: State, title: str) -> dict[str, Any]:
    return {
        "name": title,
        "user": state.user,
        "ready": state.waiting,
        "unacked": state.unacked,
        "dead": state.dead,
        "problems": state.problems,
        "programs": [short(name) for name in state.programs if name != NAME],
    }


def _administrator(place: Interception) -> Administrator:
    return Administrator(place.url, place.management_url, config.load())


def _as(student: Student, url: str) -> str:
    """The same broker for this student's programs."""
    parts = urlsplit(url)
    server = parts.netloc.rpartition("@")[2]
    return parts._replace(
        netloc=f"{student.user}:{student.password}@{server}", path=f"/{student.user}"
    ).geturl()
