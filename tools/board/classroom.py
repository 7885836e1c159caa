"""Show a class on the board: a tile for each student, and one student's vhost in the diagram."""

import threading
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import Any, TypedDict

from terminal import config
from terminal.config import KitError, ScriptSettings
from terminal.management import segment
from terminal.urls import endpoints
from tools.board.interception import BrokerInterceptor
from tools.board.log import Log
from tools.brokers.control import health
from tools.brokers.control.management import AdminClient, NotFound
from tools.classroom import status, store
from tools.classroom.accounts import Student
from tools.classroom.status import StudentStatus
from tools.classroom.store import Classroom

CACHE_TTL_S = 1.5  # several open pages share one query
NOT_INTERCEPTED_MESSAGE = (
    " Los programas de la clase no pasan por el tablero: de sus mensajes se ve cuántos hay,"
    " no cada uno."
)
BROKER_DOWN_MESSAGE = "El broker no contesta: lo que se ve de la clase es de antes."


class StudentTile(TypedDict):
    """One student, as the page receives it."""

    name: str
    user: str
    ready: int
    unacked: int
    dead: int
    problems: str
    programs: list[str]


class ClassroomController:
    """Answers the page's requests about the class.

    get_interception() returns None while there is no broker. show_vhost(settings, programs_url)
    switches the diagram to the virtual host of those settings."""

    def __init__(
        self,
        log: Log,
        get_interception: Callable[[], BrokerInterceptor | None],
        show_vhost: Callable[[ScriptSettings, str], None],
    ) -> None:
        self.actions = {
            "watch": self._watch_requested_vhost,
            "cut student": self._disconnect_student,
        }
        self.watched = ""  # the user whose virtual host is shown; "" for the teacher's
        self._log = log
        self._get_interception = get_interception
        self._show_vhost = show_vhost
        self._cache_lock = threading.Lock()
        self._cached: list[StudentStatus] = []
        self._cached_at = 0.0

    def _find_classroom(self) -> tuple[Classroom, BrokerInterceptor] | None:
        """Return the classroom and the interceptor, or None if this broker has no classroom.

        Raises KitError.
        """
        classroom = store.load()
        interception = self._get_interception()
        if not classroom or not interception:
            return None
        url = interception.programs_url if interception.is_managed else interception.url
        return (classroom, interception) if endpoints([url]) == classroom.reached else None

    # ------------------------------------------------------------ what the page shows

    def status_json(self, with_tiles: bool) -> dict[str, Any] | None:
        """Return the classroom's state for the page.

        Without a classroom, return None and query nothing.
        """
        try:
            running_class = self._find_classroom()
            titles = _display_names_by_user(running_class[0]) if running_class else {}
            if self.watched and self.watched not in titles:  # the class has been deleted
                self._watch_requested_vhost({})
            if not running_class:
                return None
            view: dict[str, Any] = {"watched": titles.get(self.watched, "")}
            return view | self._student_tiles_json(*running_class) if with_tiles else view
        except KitError as error:
            return {"watched": "", "problem": str(error)}

    def _student_tiles_json(
        self, classroom: Classroom, interception: BrokerInterceptor
    ) -> dict[str, Any]:
        snapshot = self._log.snapshot
        is_down = snapshot is not None and snapshot.broker != "up"
        with self._cache_lock:
            if not is_down and time.monotonic() > self._cached_at + CACHE_TTL_S:
                self._cached = status.fetch_student_statuses(
                    _admin_client(interception), classroom.students
                )
                self._cached_at = time.monotonic()
            titles = _display_names_by_user(classroom)
            tiles = [
                _build_student_tile(student, titles.get(student.user, student.name))
                for student in self._cached
            ]
        return {"problem": BROKER_DOWN_MESSAGE if is_down else "", "students": tiles}

    # ------------------------------------------------------------ the buttons

    def _watch_requested_vhost(self, request: dict[str, Any]) -> str:
        """Show a student's virtual host, or the teacher's if the request names no user.

        The board logs in as the student, so its buttons cannot affect anybody else."""
        if request.get("user"):
            student, interception = self._get_requested_student(request)
            self._switch_vhost(interception, student)
            answer = f"Se ve el vhost de {student.name}, y los botones actúan en él."
            return (
                answer
                if interception.relays_classroom_traffic
                else answer + NOT_INTERCEPTED_MESSAGE
            )
        if not (current := self._get_interception()):
            raise KitError("No hay ningún broker.")
        self._switch_vhost(current, None)
        return "Se ve otra vez el vhost del profesor, y los botones actúan en él."

    def _switch_vhost(self, interception: BrokerInterceptor, student: Student | None) -> None:
        url = interception.url
        programs_url = interception.programs_url
        if student:
            url = student.build_login_url(url)
            programs_url = student.build_login_url(programs_url)
        settings = replace(config.load(), urls=(url,), management_url=interception.management_url)
        self._show_vhost(settings, programs_url)
        self.watched = student.user if student else ""

    def _disconnect_student(self, request: dict[str, Any]) -> str:
        """Close all of a student's connections, including those that bypass the relay."""
        student, interception = self._get_requested_student(request)
        # Close them by user name, because the broker's list of connections lags by seconds.
        path = f"connections/username/{segment(student.user)}"
        with suppress(NotFound):
            _admin_client(interception).request("DELETE", path)
        return (
            f"{student.name} ya no tiene ninguna conexión: lo que estaba sin ack vuelve a su"
            " cola. Sus programas pueden conectarse otra vez."
        )

    def _get_requested_student(self, request: dict[str, Any]) -> tuple[Student, BrokerInterceptor]:
        if running_class := self._find_classroom():
            classroom, interception = running_class
            for student in classroom.students:
                if student.user == request.get("user"):
                    return student, interception
        raise KitError("Ese estudiante no está en la clase.")


def _display_names_by_user(classroom: Classroom) -> dict[str, str]:
    """Map each user to the student's name, or to itself if two students share that name."""
    names = [student.name for student in classroom.students]
    return {
        student.user: student.name if names.count(student.name) == 1 else student.user
        for student in classroom.students
    }


def _build_student_tile(student: StudentStatus, title: str) -> StudentTile:
    return StudentTile(
        name=title,
        user=student.user,
        ready=student.waiting,
        unacked=student.unacked,
        dead=student.dead,
        problems=student.problem_summary,
        programs=[
            status.shorten_program_name(name)
            for name in student.programs
            if name != health.BOARD_CONNECTION_NAME
        ],
    )


def _admin_client(interception: BrokerInterceptor) -> AdminClient:
    return AdminClient(interception.url, interception.management_url, config.load())
