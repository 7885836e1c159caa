"""Create a class's users, virtual hosts and queues on its broker, and delete them again."""

from collections import Counter
from dataclasses import dataclass, replace

from common.exchange import DEAD_LETTER_QUEUE
from ecomarket import CONSUMERS
from terminal.config import CLASS_VHOST, KitError, endpoints
from terminal.management import segment
from tools.brokers.management import Administrator
from tools.classroom import store
from tools.classroom.access import ClassBroker
from tools.classroom.accounts import TEACHER, Student, enrol
from tools.classroom.definitions import MAX_QUEUES, class_definitions
from tools.classroom.passwords import new_password
from tools.classroom.roster import Person
from tools.classroom.sheet import sheet
from tools.classroom.store import Classroom
from tools.system.files import write_private


@dataclass(frozen=True)
class Inventory:
    """What the broker holds of a class."""

    vhosts: list[str]
    users: list[str]
    messages: int


def create(
    target: ClassBroker,
    administrator: Administrator,
    people: list[Person],
    existing: Classroom | None,
    is_for_class: bool,
) -> tuple[Classroom, list[Student]]:
    """Create the class or add to the existing one, open it, and write its sheet.

    Return the class and the accounts of `people`. Students who are no longer listed keep theirs.
    Raises KitError."""
    taken = _names_of_others(administrator, existing)
    listed, unlisted = enrol(people, existing.students if existing else [], taken)
    classroom = Classroom(
        where=target.broker.kind,
        reached=endpoints([target.broker.url]),
        address=target.address,
        pages=target.management_url,
        started=is_for_class,
        teacher=existing.teacher if existing else Student("Profesor", TEACHER, new_password()),
        students=[*listed, *unlisted],
    )
    # Save first, so that `classroom down` can clean up after a failure. Keep the old address until
    # the new sheet is written, so that the next attempt still announces the change.
    store.save(replace(classroom, address=existing.address) if existing else classroom)
    definitions = class_definitions(classroom, _full_vhosts(administrator))
    administrator.request("POST", "definitions", definitions)
    target.open(administrator)
    write_private(store.FOLDER / store.SHEET, sheet(classroom, listed))
    store.save(classroom)
    return classroom, listed


def inventory(administrator: Administrator, classroom: Classroom) -> Inventory:
    """Return what delete() would remove. Raises KitError."""
    all_vhosts, all_users = administrator.names("vhosts"), administrator.names("users")
    vhosts = [name for name in classroom.vhosts if name in all_vhosts]
    users = [name for name in classroom.users if name in all_users]
    queues = administrator.request("GET", "queues?columns=vhost,messages")
    messages = sum(queue.get("messages") or 0 for queue in queues if queue["vhost"] in vhosts)
    return Inventory(vhosts, users, messages)


def delete(target: ClassBroker, administrator: Administrator, found: Inventory) -> None:
    """Close the class, and delete it from the broker and from this computer. Raises KitError."""
    target.close()
    for resource, names in ("vhosts", found.vhosts), ("users", found.users):
        for name in names:
            administrator.request("DELETE", f"{resource}/{segment(name)}")
    store.delete()


def _names_of_others(administrator: Administrator, existing: Classroom | None) -> set[str]:
    """Return the virtual hosts and users that are not the class's. Raises KitError."""
    names = administrator.names("vhosts") | administrator.names("users")
    if existing:
        return names - {*existing.vhosts, *existing.users}
    for name in (CLASS_VHOST, TEACHER):
        if name in names:
            raise KitError(
                f"En el broker ya hay un vhost o un usuario {name}, de otra clase o de"
                " una carpeta del kit que ya no está: quítalo en la página de gestión,"
                f" {administrator.address}, si no es de nadie."
            )
    return names


def _full_vhosts(administrator: Administrator) -> set[str]:
    """Return the virtual hosts in which the kit's queues might exceed the limit.

    The broker rejects the whole import if one queue does."""
    queues = administrator.request("GET", "queues?columns=vhost")
    needed = len([DEAD_LETTER_QUEUE, *CONSUMERS])
    counts = Counter(queue["vhost"] for queue in queues)
    return {vhost for vhost, count in counts.items() if count + needed > MAX_QUEUES}
