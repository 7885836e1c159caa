"""`kit.py classroom up`: make the class, or add to it who is new."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from terminal import cli, config, console
from common.exchange import DEAD_LETTER_QUEUE
from ecomarket import CONSUMERS
from terminal.config import CLASS_VHOST, KitError, endpoints
from tools.brokers.management import Administrator
from tools.brokers.probes import known_faults
from tools.classroom import store
from tools.classroom.access import ExternalBroker, LocalBroker, prepare
from tools.classroom.accounts import TEACHER, Student, enrol
from tools.classroom.definitions import MAX_QUEUES, of_class
from tools.classroom.network import firewall_commands
from tools.classroom.passwords import new_password
from tools.classroom.roster import Person, numbered, read_names
from tools.classroom.sheet import sheet
from tools.classroom.store import Classroom
from tools.system.files import write_private


def main_up(
    names: Path | None,
    students: int | None,
    host: str | None,
    yes: bool,
    url: str | None = None,
    management_url: str | None = None,
) -> int:
    """names or students: who is in the class; neither: who was. url: of an administrator of another
    broker than the kit's own."""
    before = store.load()
    people = _people(names, students, before)
    settings = config.load({"RABBITMQ_URL": url, "RABBITMQ_MANAGEMENT_URL": management_url})
    room, started = prepare(before, settings, url is not None, host, yes)
    administrator = Administrator(room.url, room.management_url, settings)
    if room.where != ExternalBroker.where:
        administrator.wait()  # it may have just started
    administrator.check()
    faults = known_faults(administrator.ask("GET", "overview").get("rabbitmq_version", ""))
    taken = _taken(administrator, before)
    enrolled, left = enrol(people, before.students if before else [], taken)
    teacher = before.teacher if before else Student("Profesor", TEACHER, new_password())
    classroom = Classroom(
        where=room.where,
        reached=endpoints([room.url]),
        address=room.address,
        pages=room.pages,
        started=started,
        teacher=teacher,
        students=[*enrolled, *left],
    )
    # Before the broker has it: `down` deletes what is written here. With the address of the cards.
    store.save(replace(classroom, address=before.address) if before else classroom)
    administrator.ask("POST", "definitions", of_class(classroom, _full(administrator)))
    room.open(administrator)
    write_private(store.FOLDER / store.SHEET, sheet(classroom, enrolled))
    store.save(classroom)
    if console.json_mode:
        console.print_json(
            *(
                {"name": student.name, "user": student.user, "url": classroom.url(student)}
                for student in enrolled
            )
        )
    _tell(classroom, before, left)
    if faults:
        console.print_line(faults, "warn")
    return cli.EXIT_OK


def _people(names: Path | None, students: int | None, before: Classroom | None) -> list[Person]:
    if names and students:
        cli.wrong_usage(
            "--names trae los alumnos de una lista y --students los numera: da solo uno de los dos"
        )
    if names:
        return read_names(names)
    if students:
        return numbered(students)
    if not before:
        cli.wrong_usage("falta quién está en la clase: --names alumnos.csv, o --students 30")
    return [Person(student.name, student.user) for student in before.students]


def _taken(administrator: Administrator, before: Classroom | None) -> set[str]:
    """The vhosts and users that are somebody else's. Raises KitError."""
    there = {
        each["name"] for kind in ("vhosts", "users") for each in administrator.ask("GET", kind)
    }
    if before:
        return there - {*before.vhosts, *before.users}
    for name in (CLASS_VHOST, TEACHER):
        if name in there:
            raise KitError(
                f"En el broker ya hay un vhost o un usuario {name}, de otra clase o de"
                " una carpeta del kit que ya no está: quítalo en la página de gestión,"
                f" {administrator.address}, si no es de nadie."
            )
    return there


def _full(administrator: Administrator) -> set[str]:
    """The vhosts in which a student's program has made queues up to the limit. For one queue more
    the broker would refuse the whole class."""
    counts = Counter(queue["vhost"] for queue in administrator.ask("GET", "queues?columns=vhost"))
    needed = len([DEAD_LETTER_QUEUE, *CONSUMERS])
    return {vhost for vhost, count in counts.items() if count + needed > MAX_QUEUES}


def _tell(classroom: Classroom, before: Classroom | None, left: list[Student]) -> None:
    new = [student for student in classroom.students if not (before and student in before.students)]
    for line in console.table([("  " + student.name, student.user) for student in new]):
        console.print_line(line)
    added = f", {len(new) or 'ninguno'} de ellos nuevo{'s' * (len(new) > 1)}"
    console.print_line(
        f"Clase lista en {classroom.server}: {_count(len(classroom.students))}"
        f"{added * bool(before)}.",
        "ok",
    )
    if left:
        console.print_line(
            "Ya no están en la lista y siguen en la clase:"
            f" {', '.join(student.name for student in left)}."
        )
    if before and before.address != classroom.address:
        console.print_line(
            f"El broker estaba antes en {before.server}: reparte la hoja nueva.", "warn"
        )
    console.print_line(
        "Hoja para imprimir y recortar, con las contraseñas; la primera ficha es la"
        " tuya, con la orden que publica para toda la clase:"
        f" {store.FOLDER / store.SHEET}"
    )
    for line in filter(None, (store.who_else_reads(), *_about_the_network(classroom))):
        console.print_line(line)
    console.print_line(
        "Quién está conectado: python kit.py classroom show. Para quitarlo todo:"
        " python kit.py classroom down."
    )


def _count(students: int) -> str:
    return "1 alumno" if students == 1 else f"{students} alumnos"


def _about_the_network(classroom: Classroom) -> Iterator[str]:
    if classroom.where == LocalBroker.where:
        yield (
            "Los equipos del aula entran por los puertos {} y {} de este. Si su cortafuegos está"
            " activo, ábrelos:".format(*classroom.ports)
        )
        yield from (f"  {command}" for command in firewall_commands(classroom.ports))
    if classroom.address.startswith("amqp:"):
        yield (
            "Las contraseñas viajan sin cifrar por la red, pues este broker no tiene"
            " certificado: que nadie use aquí una suya."
        )
