"""`kit.py classroom up|show|down`: one broker for a whole class."""

from argparse import Namespace
from collections import Counter
from dataclasses import asdict
from pathlib import Path

from terminal import config, console, questions
from terminal.broker.greeting import read_greeting, require_quorum_queues
from terminal.config import KitError, ScriptSettings
from terminal.exit_codes import EXIT_CHECK_FAILED, EXIT_OK
from terminal.urls import BrokerUrl
from terminal.usage import wrong_usage
from tools.brokers import discovery, lifecycle
from tools.brokers.control.management import AdminClient
from tools.brokers.control.probes import known_faults
from tools.brokers.kinds.base import Broker, NoBroker, warn_if_classroom_closed
from tools.brokers.kinds.local import LocalBroker
from tools.classroom import access, network, provisioning, roster, status, store
from tools.classroom.access import ClassroomBroker
from tools.classroom.accounts import Student, distinct_names
from tools.classroom.contents import count_messages
from tools.classroom.provisioning import ClassroomResources
from tools.classroom.roster.names import Person
from tools.classroom.status import StudentStatus
from tools.classroom.store import Classroom

MAX_NAME_COLUMNS = 28


def run(arguments: Namespace) -> int:
    urls = arguments.url, arguments.management_url
    if arguments.action == "up":
        return run_up(arguments.names, arguments.students, arguments.host, arguments.yes, *urls)
    if arguments.action == "down":
        return run_down(arguments.yes, *urls)
    return run_show(*urls)


def _load_settings(url: str | None, management_url: str | None) -> ScriptSettings:
    return config.load({"RABBITMQ_URL": url, "RABBITMQ_MANAGEMENT_URL": management_url})


def _create_admin_client(target: ClassroomBroker, settings: ScriptSettings) -> AdminClient:
    return AdminClient(target.broker.url, target.broker.management_url, settings)


# ---------------------------------------------------------------- up


def run_up(
    names: Path | None,
    students: int | None,
    host: str | None,
    yes: bool,
    url: str | None = None,
    management_url: str | None = None,
) -> int:
    """Create the class, or add the new students to it. Without a list, reopen the existing one."""
    config.require_course_exchange("Los estudiantes de una clase")
    existing = store.load()
    people = _people_to_enrol(names, students, existing)
    settings = _load_settings(url, management_url)
    target, is_for_class = access.prepare_broker(existing, settings, url is not None, host, yes)
    administrator = _create_admin_client(target, settings)
    if target.broker.is_managed:
        administrator.wait_until_ready()
    administrator.require_administrator()
    require_quorum_queues(target.broker.url, "una clase", settings.ca_file)
    faults = known_faults(read_greeting(target.broker.url, settings.ca_file).rabbitmq_version)
    classroom, listed = provisioning.plan_classroom(
        target, administrator, people, existing, is_for_class
    )
    if not target.broker.is_managed:
        new_users = set(classroom.users) - administrator.list_resource_names("users")
        if new_users and not _confirm_account_creation(
            target.broker, len(new_users), url is not None, yes
        ):
            return EXIT_CHECK_FAILED
    provisioning.create_classroom(target, administrator, classroom, listed, existing)
    if console.is_json_mode():
        console.print_json(
            *(
                {"name": student.name, "user": student.user, "url": classroom.student_url(student)}
                for student in listed
            )
        )
    _print_enrolment_summary(classroom, existing, listed)
    _print_next_steps(classroom, existing)
    if faults:
        console.print_line(faults, "warn")
    return EXIT_OK


def _confirm_account_creation(broker: Broker, accounts: int, has_url_flag: bool, yes: bool) -> bool:
    """Ask before creating accounts on a broker that the kit did not start. Raises KitError.

    If nobody is there to answer, go on only with a broker that the user has named."""
    consequence = f"Cuentas de la clase que se crearían en él, con sus vhosts: {accounts}."
    answer = discovery.ask_to_use(broker, consequence, yes)
    if answer is None and discovery.came_across(broker) and not has_url_flag:
        raise KitError("No se crea ninguna cuenta en él sin un sí. Para no preguntar: --yes.")
    return answer is not False


def _people_to_enrol(
    names: Path | None, students: int | None, existing: Classroom | None
) -> list[Person]:
    if names and students:
        wrong_usage(
            "--names trae los estudiantes de una lista y --students los numera: da solo"
            " uno de los dos"
        )
    if names:
        return roster.read_names(names)
    if students:
        return roster.generate_numbered_students(students)
    if not existing:
        wrong_usage("falta quién está en la clase: --names alumnos.csv, o --students 30")
    return [Person(student.name, student.user) for student in existing.students]


def _print_enrolment_summary(
    classroom: Classroom, existing: Classroom | None, listed: list[Student]
) -> None:
    known = existing.students if existing else []
    new = [student for student in classroom.students if student not in known]
    for line in console.table([("  " + student.name, student.user) for student in new]):
        console.print_line(line)
    total = len(classroom.students)
    summary = "1 estudiante" if total == 1 else f"{total} estudiantes"
    if existing:
        summary += f", {len(new) or 'ninguno'} de ellos {'nuevos' if len(new) > 1 else 'nuevo'}"
    console.print_line(f"Clase lista en {classroom.host_and_port}: {summary}.", "ok")
    names = distinct_names(classroom.students)
    if unlisted := [names[student.user] for student in classroom.students if student not in listed]:
        console.print_line(f"Ya no están en la lista y siguen en la clase: {', '.join(unlisted)}.")


def _print_next_steps(classroom: Classroom, existing: Classroom | None) -> None:
    if existing and existing.address != classroom.address:
        console.print_line(
            f"El broker estaba antes en {existing.host_and_port}: reparte la hoja nueva.", "warn"
        )
    console.print_line(
        "Hoja para imprimir y recortar, con las contraseñas; la primera ficha es la"
        f" tuya, con el comando que publica para toda la clase: {store.FOLDER / store.SHEET}"
    )
    if warning := store.describe_password_exposure():
        console.print_line(warning)
    if classroom.where == LocalBroker.kind:
        port, management_port = classroom.ports
        console.print_line(
            f"Los equipos del aula entran por los puertos {port} y {management_port} de este. Si"
            " su cortafuegos está activo, ábrelos:"
        )
        for command in network.commands_to_open_firewall(classroom.ports):
            console.print_line(f"  {command}")
    if BrokerUrl(classroom.address).scheme == "amqp":
        console.print_line(
            "Las contraseñas viajan sin cifrar por la red, pues este broker no tiene"
            " certificado: que nadie use aquí una suya."
        )
    console.print_line(
        "Quién está conectado: python kit.py classroom show. Para quitarlo todo:"
        " python kit.py classroom down."
    )


# ---------------------------------------------------------------- show


def run_show(url: str | None = None, management_url: str | None = None) -> int:
    """Print who is connected, what they run, and who needs help."""
    classroom = store.load()
    if not classroom:
        console.print_line(
            "No hay ninguna clase: python kit.py classroom up --names alumnos.csv la crea."
        )
        return EXIT_OK
    settings = _load_settings(url, management_url)
    target = access.require_running_broker(classroom, settings)
    administrator = _create_admin_client(target, settings)
    students = status.fetch_student_statuses(administrator, classroom.students)
    if console.is_json_mode():
        console.print_json(*map(asdict, students))
    else:
        _print_status_table(students, distinct_names(classroom.students, MAX_NAME_COLUMNS))
    if provisioning.find_policies_that_drop_messages(administrator, classroom):
        console.print_line(
            "En esta clase, una cola llena todavía borra sus mensajes más antiguos. Para que"
            " rechace los nuevos y no pierda ninguno: python kit.py classroom up.",
            "warn",
        )
    if target.broker.is_managed:
        warn_if_classroom_closed(*BrokerUrl(classroom.address).address)
    return EXIT_OK


def _print_status_table(students: list[StudentStatus], names: dict[str, str]) -> None:
    rows = [
        ("Estudiante", "En marcha", "Listos", "Sin ack", "Fallidos", ""),
        *(_build_status_row(student, names[student.user]) for student in students),
    ]
    colours = ["bold", *("warn" if student.problem_summary else None for student in students)]
    for line, colour in zip(console.table(rows, right={2, 3, 4}), colours):
        console.print_line(line, colour)
    connected = sum(bool(student.programs) for student in students)
    stuck = sum(bool(student.problem_summary) for student in students)
    console.print_line(
        f"Conectados: {connected} de {len(students)}. Con algo que mirar: {stuck}."
        " Las cifras llegan con unos segundos de retraso."
    )


def _build_status_row(student: StudentStatus, name: str) -> tuple:
    programs = ", ".join(map(status.shorten_program_name, student.programs)) or "-"
    return name, programs, student.waiting, student.unacked, student.dead, student.problem_summary


# ---------------------------------------------------------------- down


def run_down(yes: bool, url: str | None = None, management_url: str | None = None) -> int:
    """Delete the class after confirmation, and nothing else that the broker holds."""
    classroom = store.load()
    if not classroom:
        console.print_line("No hay ninguna clase que quitar.")
        return EXIT_OK
    settings = _load_settings(url, management_url)
    try:
        target = access.require_running_broker(classroom, settings)
    except NoBroker as error:
        raise NoBroker(f"{error} Si ese broker ya no existe, borra {store.FOLDER}.") from None
    administrator = _create_admin_client(target, settings)
    administrator.require_administrator()
    inventory, messages = _fetch_deletion_preview(target, administrator, classroom)
    _print_deletion_preview(classroom, inventory, messages)
    while not yes:
        if not questions.confirm("¿Borrarlo todo?"):
            raise KitError("No se borra nada. Para no preguntar: --yes.")
        # A yes covers only what was named, and the class may have gone on meanwhile.
        named = inventory
        named_messages = messages
        classroom = store.load() or classroom
        inventory, messages = _fetch_deletion_preview(target, administrator, classroom)
        if inventory == named and messages <= named_messages:
            break
        console.print_line("La clase ha cambiado desde la pregunta; aún no se borra nada.", "warn")
        _print_deletion_preview(classroom, inventory, messages)
    provisioning.delete_classroom(target, administrator, inventory)
    console.print_line("La clase está quitada.", "ok")
    if classroom.where == LocalBroker.kind:
        for command in network.commands_to_close_firewall(classroom.ports):
            console.print_line(f"Si abriste el cortafuegos, ciérralo: {command}")
    if classroom.started and not lifecycle.down():
        return EXIT_CHECK_FAILED
    return EXIT_OK


def _fetch_deletion_preview(
    target: ClassroomBroker, administrator: AdminClient, classroom: Classroom
) -> tuple[ClassroomResources, Counter]:
    inventory = provisioning.find_classroom_resources(administrator, classroom)
    return inventory, count_messages(administrator, target.broker.url, classroom, inventory.vhosts)


def _print_deletion_preview(
    classroom: Classroom, inventory: ClassroomResources, messages: Counter
) -> None:
    notice = (
        f"En {classroom.host_and_port} se borran {len(inventory.vhosts)} vhosts, con sus colas y"
        f" {messages.total()} eventos, y {len(inventory.users)} usuarios: los de la clase, y"
        " nada más. También la hoja y las contraseñas de este equipo."
    )
    if classroom.started:
        notice += " Y se para el broker, que se arrancó para la clase."
    console.print_line(notice)
    if inventory.namesakes:
        console.print_line(
            "Se quedan, porque no consta que los creara esta clase:"
            f" {', '.join(inventory.namesakes)}.",
            "warn",
        )
