"""`kit.py classroom show`: who is connected, what runs, and who needs help."""

from collections import Counter
from collections.abc import Iterable
from dataclasses import asdict, dataclass
from typing import Any

from terminal import cli, config, console
from common import exchange
from tools.brokers.management import Administrator
from tools.classroom import store
from tools.classroom.access import running
from tools.classroom.accounts import Student

MANY_UNACKED = 200  # all that a consumer of the kit takes at once
LONGEST_NAME = 28
QUEUES = "queues?columns=vhost,name,messages_ready,messages_unacknowledged,consumers"
CONNECTIONS = "connections?columns=user,client_properties"


@dataclass(frozen=True)
class State:
    """What a student has in the own vhost: events, and the queues where too many have no ack, or
    where some wait while no consumer runs at all. programs: by the names of their connections, also
    in `clase`."""

    name: str
    user: str
    programs: list[str]
    waiting: int
    unacked: int
    dead: int
    without_consumer: list[str]
    many_unacked: list[str]

    @property
    def problems(self) -> str:
        """For the teacher, in a few words; "" if all is well."""
        found = {"sin consumidor": self.without_consumer, "muchos sin ack": self.many_unacked}
        words = [f"{problem}: {', '.join(queues)}" for problem, queues in found.items() if queues]
        return "; ".join(words + ["mensajes fallidos"] * bool(self.dead)).replace("_queue", "")


def main_show(url: str | None = None, management_url: str | None = None) -> int:
    """url: of the administrator, if the class is on another broker than the kit's own."""
    classroom = store.load()
    if not classroom:
        console.print_line(
            "No hay ninguna clase: python kit.py classroom up --names alumnos.csv la crea."
        )
        return cli.EXIT_OK
    settings = config.load({"RABBITMQ_URL": url, "RABBITMQ_MANAGEMENT_URL": management_url})
    room = running(classroom, settings)
    administrator = Administrator(room.url, room.management_url, settings)
    states = look(administrator, classroom.students)
    if console.json_mode:
        console.print_json(*map(asdict, states))
        return cli.EXIT_OK
    _draw(states)
    return cli.EXIT_OK


def look(administrator: Administrator, students: Iterable[Student]) -> list[State]:
    """Each student's state, some seconds old. Raises KitError."""
    queues, connections = administrator.ask("GET", QUEUES), administrator.ask("GET", CONNECTIONS)
    return [
        _state(
            student,
            [queue for queue in queues if queue["vhost"] == student.user],
            [each for each in connections if each.get("user") == student.user],
        )
        for student in students
    ]


def _state(student: Student, queues: list[dict[str, Any]], connections: list[dict]) -> State:
    waiting = unacked = dead = 0
    without_consumer, many_unacked = [], []
    consumes = any(queue.get("consumers") for queue in queues)
    for queue in queues:
        ready, taken = (queue.get(f"messages_{kind}") or 0 for kind in ("ready", "unacknowledged"))
        if queue["name"] == exchange.DEAD_LETTER_QUEUE:
            dead = ready + taken
            continue
        unacked += taken
        if exchange.retry_delay_s(queue["name"]):
            continue  # they go back by themselves
        waiting += ready
        if ready and not consumes:
            without_consumer.append(queue["name"])
        elif taken >= MANY_UNACKED:
            many_unacked.append(queue["name"])
    return State(
        student.name,
        student.user,
        _programs(connections),
        waiting,
        unacked,
        dead,
        without_consumer,
        many_unacked,
    )


def _programs(connections: list[dict]) -> list[str]:
    """Each program once, however many connections it has; two of one kind as `email (2)`."""
    running = {
        (str(properties.get("connection_name") or "sin nombre"), str(properties.get("pid")))
        for properties in (each.get("client_properties") or {} for each in connections)
    }
    counts = Counter(name for name, _ in running)
    return [name if count == 1 else f"{name} ({count})" for name, count in sorted(counts.items())]


# ---------------------------------------------------------------- the table


def _draw(states: list[State]) -> None:
    rows: list[tuple] = [("Alumno", "En marcha", "Listos", "Sin ack", "Fallidos", "")]
    for state in states:
        name = state.name
        if len(name) > LONGEST_NAME:
            name = name[: LONGEST_NAME - 1] + "…"
        rows.append(
            (
                name,
                ", ".join(map(short, state.programs)) or "-",
                state.waiting,
                state.unacked,
                state.dead,
                state.problems,
            )
        )
    colours = ["bold", *("warn" if state.problems else None for state in states)]
    for line, colour in zip(console.table(rows, right={2, 3, 4}), colours):
        console.print_line(line, colour)
    connected = sum(bool(state.programs) for state in states)
    stuck = sum(bool(state.problems) for state in states)
    console.print_line(
        f"Conectados: {connected} de {len(states)}. Con algo que mirar: {stuck}."
        " Las cifras llegan con unos segundos de retraso."
    )


def short(program: str) -> str:
    """`email_consumer_simple.py` -> `email`."""
    for ending in (".py", "_simple", "_consumer"):
        program = program.replace(ending, "")
    return program
