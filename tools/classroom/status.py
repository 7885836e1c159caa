"""Query the broker for each student's programs and queues."""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from admin.queues import transit
from common import exchange
from tools.brokers.control.management import AdminClient
from tools.classroom.accounts import Student

MANY_UNACKED = 200  # the default prefetch of the kit's consumers
QUEUES_API_PATH = (
    "queues?columns=vhost,name,messages,messages_ready,messages_unacknowledged,consumers"
)
CONNECTIONS_API_PATH = "connections?columns=user,client_properties"


@dataclass(frozen=True)
class StudentStatus:
    """One student's activity. The field names are the keys of `classroom show --json`."""

    name: str
    user: str
    programs: list[str]  # connection names, in any virtual host
    waiting: int  # this and the following fields describe the student's own virtual host
    unacked: int
    dead: int
    without_consumer: list[str]  # queues with ready messages, if no consumer runs at all
    many_unacked: list[str]  # queues with at least MANY_UNACKED unacknowledged messages

    @property
    def problem_summary(self) -> str:
        """A short summary for the teacher, or "" if there is nothing to look at."""
        by_label = {"sin consumidor": self.without_consumer, "muchos sin ack": self.many_unacked}
        parts = [
            f"{problem}: {', '.join(queues)}" for problem, queues in by_label.items() if queues
        ]
        if self.dead:
            parts.append("mensajes fallidos")
        return "; ".join(parts).replace("_queue", "")


def fetch_student_statuses(
    administrator: AdminClient, students: Iterable[Student]
) -> list[StudentStatus]:
    """Return each student's status. The figures are a few seconds old. Raises KitError."""
    queues = administrator.request("GET", QUEUES_API_PATH)
    connections = administrator.request("GET", CONNECTIONS_API_PATH)
    return [
        _build_student_status(
            student,
            [queue for queue in queues if queue["vhost"] == student.user],
            [connection for connection in connections if connection.get("user") == student.user],
        )
        for student in students
    ]


def shorten_program_name(program: str) -> str:
    """Shorten a program's name: `email_consumer_simple.py` -> `email`."""
    for ending in (".py", "_simple", "_consumer"):
        program = program.replace(ending, "")
    return program


def _build_student_status(
    student: Student, queues: list[dict[str, Any]], connections: list[dict]
) -> StudentStatus:
    waiting = 0
    unacked = 0
    dead = 0
    without_consumer = []
    many_unacked = []
    has_consumer = any(queue.get("consumers") for queue in queues)
    for queue in queues:
        ready = queue.get("messages_ready") or 0
        delivered = queue.get("messages_unacknowledged") or 0
        if queue["name"] == exchange.DEAD_LETTER_QUEUE:
            dead = ready + delivered
            continue
        unacked += delivered
        waiting += transit.count(queue)
        if exchange.retry_delay_s(queue["name"]):
            continue  # a retry queue needs no consumer
        waiting += ready
        if ready and not has_consumer:
            without_consumer.append(queue["name"])
        elif delivered >= MANY_UNACKED:
            many_unacked.append(queue["name"])
    return StudentStatus(
        student.name,
        student.user,
        _list_connected_programs(connections),
        waiting,
        unacked,
        dead,
        without_consumer,
        many_unacked,
    )


def _list_connected_programs(connections: list[dict]) -> list[str]:
    """List each program once. Two processes of one program appear as `email (2)`."""
    processes = {
        (str(properties.get("connection_name") or "sin nombre"), str(properties.get("pid")))
        for properties in (connection.get("client_properties") or {} for connection in connections)
    }
    counts = Counter(name for name, _ in processes)
    return [name if count == 1 else f"{name} ({count})" for name, count in sorted(counts.items())]
