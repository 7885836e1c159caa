"""Store the class between commands, below .state and readable by its owner only."""

import json
import os
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from urllib.parse import urlsplit

from terminal import console
from terminal.config import CLASS_FOLDER, CLASS_VHOST, KitError
from terminal.config.class_login import FILE as FILE
from terminal.urls import BrokerUrl
from tools.classroom.accounts import Student
from tools.system import own_files
from tools.system.files import write_private_file

FOLDER = CLASS_FOLDER
SHEET = "hoja.html"
SHEET_MARK = b"<title>Clase de RabbitMQ</title>"  # in the sheets of all releases


@dataclass(frozen=True)
class Classroom:
    """A class and its broker. The field names are the keys of the stored file."""

    where: str  # the broker's Broker.kind
    reached: str  # its host and port, as this computer reaches it
    address: str  # its AMQP URL for the students, without a login
    pages: str  # the address of its management UI for the students
    started: bool  # whether it was started for the class, and so stops with it
    teacher: Student
    students: list[Student]

    def student_url(self, student: Student, vhost: str = "") -> str:
        """Return a student's URL, by default for their own virtual host."""
        return student.build_login_url(self.address, vhost)

    @property
    def host(self) -> str:
        return BrokerUrl(self.address).host

    @property
    def host_and_port(self) -> str:
        return urlsplit(self.address).netloc

    @property
    def vhosts(self) -> list[str]:
        return [CLASS_VHOST, self.teacher.user, *(student.user for student in self.students)]

    @property
    def users(self) -> list[str]:
        """All user names. The teacher's is last, because that account may delete the others."""
        return [*(student.user for student in self.students), self.teacher.user]

    @property
    def ports(self) -> list[int]:
        """The ports to which the students' computers connect."""
        return [port for address in (self.address, self.pages) if (port := urlsplit(address).port)]


def load() -> Classroom | None:
    """Return the stored class, or None if there is none. Raises KitError."""
    file = FOLDER / FILE
    try:
        fields = json.loads(file.read_text(encoding="utf-8"))
        fields["teacher"] = Student(**fields["teacher"])
        fields["students"] = [Student(**student) for student in fields["students"]]
        return Classroom(**fields)
    except FileNotFoundError:
        return None
    except OSError as error:
        raise KitError(f"No se puede leer {file}: {console.reason(error)}.") from None
    except ValueError, TypeError, KeyError:
        raise KitError(
            f"{file}, con las contraseñas de la clase, está dañado: recupera una copia,"
            " o bórralo y quita los vhosts de la clase en la página de gestión."
        ) from None


def save(classroom: Classroom) -> None:
    write_private_file(FOLDER / FILE, json.dumps(asdict(classroom), ensure_ascii=False, indent=1))


def save_credentials_sheet(html: str) -> None:
    """Write the sheet. One that a person has changed is set aside. Raises KitError."""
    file = FOLDER / SHEET
    try:
        own_files.move_to_backup_if_changed(file, FOLDER.parent, _is_credentials_sheet)
    except OSError as error:
        raise KitError(f"No se puede escribir {file}: {console.reason(error)}.") from None
    write_private_file(file, html)
    own_files.record_digest(file, FOLDER.parent)


def _is_credentials_sheet(content: bytes) -> bool:
    return SHEET_MARK in content


def delete() -> None:
    """Delete the stored class, and its sheet unless a person has changed it."""
    (FOLDER / FILE).unlink(missing_ok=True)
    with suppress(OSError):
        if own_files.is_safe_to_overwrite(FOLDER / SHEET, FOLDER.parent, _is_credentials_sheet):
            (FOLDER / SHEET).unlink()
    with suppress(OSError):
        FOLDER.rmdir()
    if FOLDER.exists():
        console.print_line(
            f"En {FOLDER} quedan archivos que el kit no escribió o que has cambiado."
        )


def describe_password_exposure() -> str:
    """Return a warning if other users of this computer can read the passwords, or else ""."""
    if os.name != "nt" or Path.home() in FOLDER.parents:
        return ""
    return (
        f"En Windows también leen {FOLDER} los demás usuarios de este equipo: pon la carpeta"
        " del kit dentro de la tuya de usuario."
    )
