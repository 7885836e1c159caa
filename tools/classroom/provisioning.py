"""Create a class's users, virtual hosts and queues on its broker, and delete them again."""

from collections import Counter
from dataclasses import dataclass, replace

from terminal import console
from common.exchange import DEAD_LETTER_QUEUE
from ecomarket import CONSUMERS
from terminal.broker.safe_deletion import POLICY_NAME
from terminal.config import CLASS_VHOST, KitError
from terminal.management import segment
from terminal.urls import endpoints
from tools.brokers.control.management import AdminClient
from tools.classroom import store
from tools.classroom.access import ClassroomBroker
from tools.classroom.accounts import TEACHER, Student, assign_accounts
from tools.classroom.definitions import (
    MAX_QUEUES,
    SIZE_POLICY,
    build_classroom_definitions,
    shared_vhost_permissions,
)
from tools.classroom.passwords import generate_password
from tools.classroom.progress import with_progress
from tools.classroom.roster.names import Person
from tools.classroom.sheet import render_credentials_sheet
from tools.classroom.store import Classroom


@dataclass(frozen=True)
class ClassroomResources:
    """The virtual hosts and users of a classroom that exist on the broker.

    `namesakes` are those that have one of the classroom's names but do not belong to it.
    """

    vhosts: list[str]
    users: list[str]
    namesakes: list[str]


def plan_classroom(
    target: ClassroomBroker,
    administrator: AdminClient,
    people: list[Person],
    existing: Classroom | None,
    is_for_class: bool,
) -> tuple[Classroom, list[Student]]:
    """Return the class as it will be, and the accounts of `people`. Change nothing.

    Students who are no longer listed keep their accounts. Raises KitError."""
    taken = _find_names_taken_by_others(administrator, existing)
    listed, unlisted = assign_accounts(people, existing.students if existing else [], taken)
    classroom = Classroom(
        where=target.broker.kind,
        reached=endpoints([target.broker.url]),
        address=target.amqp_url,
        pages=target.management_url,
        started=is_for_class,
        teacher=existing.teacher if existing else Student("Profesor", TEACHER, generate_password()),
        students=[*listed, *unlisted],
    )
    return classroom, listed


def create_classroom(
    target: ClassroomBroker,
    administrator: AdminClient,
    classroom: Classroom,
    listed: list[Student],
    existing: Classroom | None,
) -> None:
    """Create the planned class or add to the existing one, open it, and write its sheet.

    Raises KitError."""
    # Save first, so that `classroom down` can clean up after a failure. Keep the old address until
    # the new sheet is written, so that the next attempt still announces the change.
    store.save(replace(classroom, address=existing.address) if existing else classroom)
    definitions = build_classroom_definitions(
        classroom, _find_vhosts_near_queue_limit(administrator)
    )
    administrator.request("POST", "definitions", definitions)
    for path in find_policies_that_drop_messages(administrator, classroom):
        administrator.request("DELETE", path)
    target.open_to_students(administrator)
    store.save_credentials_sheet(render_credentials_sheet(classroom, listed))
    store.save(classroom)


def find_policies_that_drop_messages(administrator: AdminClient, classroom: Classroom) -> list[str]:
    """Return the API's paths of a killed deletion's policy, and of size limits without an overflow.

    A class that an earlier release created has that limit as an operator policy."""
    return [
        f"{kind}/{segment(policy['vhost'])}/{name}"
        for kind, name in (("policies", POLICY_NAME), ("operator-policies", SIZE_POLICY))
        for policy in administrator.request("GET", kind)
        if policy["name"] == name and policy["vhost"] in classroom.vhosts
    ]


def find_classroom_resources(
    administrator: AdminClient, classroom: Classroom
) -> ClassroomResources:
    """Return what delete_classroom() would remove. Raises KitError."""
    all_vhosts = administrator.list_resource_names("vhosts")
    all_users = administrator.list_resource_names("users")
    users = _find_classroom_users(administrator, classroom, all_users)
    own_vhosts = {*users, *([CLASS_VHOST, classroom.teacher.user] if users else [])}
    own_vhosts.update(  # of a student whose user was deleted by hand
        policy["vhost"]
        for kind in ("policies", "operator-policies")
        for policy in administrator.request("GET", kind)
        if policy["name"] == SIZE_POLICY and policy["vhost"] not in all_users
    )
    vhosts = [name for name in classroom.vhosts if name in all_vhosts & own_vhosts]
    namesakes = (all_vhosts & {*classroom.vhosts} - {*vhosts}) | (
        all_users & {*classroom.users} - {*users}
    )
    return ClassroomResources(vhosts, users, sorted(namesakes))


def _find_classroom_users(
    administrator: AdminClient, classroom: Classroom, names: set[str]
) -> list[str]:
    """Return the users that have a student's permissions in `clase`, or the stored password.

    A name proves nothing: the broker may have been emptied, and others may use it by now."""
    permissions = administrator.request("GET", "permissions")

    def belongs_to_classroom(account: Student) -> bool:
        given = {
            "user": account.user,
            "vhost": CLASS_VHOST,
            **shared_vhost_permissions(account.user),
        }
        return account.user in names and (
            given in permissions or administrator.accepts_login(account.user, account.password)
        )

    users = [student.user for student in classroom.students if belongs_to_classroom(student)]
    teacher = classroom.teacher
    # No class is created beside another `profe`, so its students prove the teacher's account.
    if teacher.user in names and (users or belongs_to_classroom(teacher)):
        users.append(teacher.user)
    return users


def delete_classroom(
    target: ClassroomBroker, administrator: AdminClient, contents: ClassroomResources
) -> None:
    """Close the class, and delete it from the broker and from this computer. Raises KitError."""
    console.print_notice("Cerrando y borrando la clase…")
    target.close_to_students()
    # One at a time: a deletion may restart a queue that is writing (docs/facts.md, broker 38).
    for vhost in with_progress(contents.vhosts, "Vhosts borrados"):
        administrator.delete_vhost(vhost)
    for user in with_progress(contents.users, "Usuarios borrados"):
        administrator.request("DELETE", f"users/{segment(user)}")
    store.delete()
    target.broker.update_course_accounts()


def _find_names_taken_by_others(administrator: AdminClient, existing: Classroom | None) -> set[str]:
    """Return the virtual hosts and users that are not the class's. Raises KitError."""
    names = administrator.list_resource_names("vhosts") | administrator.list_resource_names("users")
    if existing:
        if namesakes := find_classroom_resources(administrator, existing).namesakes:
            raise KitError(
                "En el broker hay vhosts o usuarios que esta clase no creó, con sus mismos"
                f" nombres: {', '.join(namesakes)}. No se cambia nada: python kit.py classroom down"
                " quita la clase sin tocarlos, y después puedes crearla de nuevo."
            )
        return names - {*existing.vhosts, *existing.users}
    for name in (CLASS_VHOST, TEACHER):
        if name in names:
            raise KitError(
                f"En el broker ya hay un vhost o un usuario {name}, de otra clase o de"
                " una carpeta del kit que ya no está: quítalo en la página de gestión,"
                f" {administrator.address}, si no es de nadie."
            )
    return names


def _find_vhosts_near_queue_limit(administrator: AdminClient) -> set[str]:
    """Return the virtual hosts in which the kit's queues might exceed the limit.

    The broker rejects the whole import if one queue does."""
    queues = administrator.request("GET", "queues?columns=vhost")
    needed = len([DEAD_LETTER_QUEUE, *CONSUMERS])
    counts = Counter(queue["vhost"] for queue in queues)
    return {vhost for vhost, count in counts.items() if count + needed > MAX_QUEUES}
