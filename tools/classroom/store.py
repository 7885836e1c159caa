"""What the commands keep of a class from one call to the next: below .state, for its owner only."""

import json
import os
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from urllib.parse import urlsplit

from terminal import console
from terminal.config import CLASS_VHOST, ROOT, KitError
from tools.classroom.accounts import Student
from tools.system.files import write_private

FOLDER = ROOT / ".state" / "classroom"
FILE, SHEET = "class.json", "hoja.html"


@dataclass(frozen=True)
class Classroom:
    """A class and its broker. where: of what kind (room.py); reached: its host and port, for this
    computer; address and pages: AMQP and the management pages, for the students' computers;
    started: it runs for the class alone."""

    where: str
    reached: str
    address: str
    pages: str
    started: bool
    teacher: Student
    students: list[Student]

    def url(self, student: Student, vhost: str = "") -> str:
        """With which a program connects as this student; to the own vhost, if to no other."""
        scheme, _, server = self.address.partition("://")
        return f"{scheme}://{student.user}:{student.password}@{server}/{vhost or student.user}"

    @property
    def host(self) -> str:
        return str(urlsplit(self.address).hostname)

    @property
    def server(self) -> str:
        return urlsplit(self.address).netloc

    @property
    def vhosts(self) -> list[str]:
        return [CLASS_VHOST, self.teacher.user, *(student.user for student in self.students)]

    @property
    def users(self) -> list[str]:
        """The teacher's last: it may be the one that deletes the others."""
        return [*(student.user for student in self.students), self.teacher.user]

    @property
    def ports(self) -> list[int]:
        """Which the students' computers use."""
        return [port for address in (self.address, self.pages) if (port := urlsplit(address).port)]


def load() -> Classroom | None:
    """None: there is no class. Raises KitError."""
    file = FOLDER / FILE
    try:
        kept = json.loads(file.read_text(encoding="utf-8"))
        return Classroom(
            **kept
            | {
                "teacher": Student(**kept["teacher"]),
                "students": [Student(**each) for each in kept["students"]],
            }
        )
    except FileNotFoundError:
        return None
    except OSError as error:
        raise KitError(f"No se puede leer {file}: {console.reason(error)}.") from None
    except (ValueError, TypeError, KeyError):
        raise KitError(
            f"{file}, con las contraseñas de la clase, está dañado: recupera una copia,"
            " o bórralo y quita los vhosts de la clase en la página de gestión."
        ) from None


def save(classroom: Classroom) -> None:
    write_private(FOLDER / FILE, json.dumps(asdict(classroom), ensure_ascii=False, indent=1))


def forget() -> None:
    """All that was written of the class."""
    for name in (FILE, SHEET):
        (FOLDER / name).unlink(missing_ok=True)
    with suppress(OSError):
        FOLDER.rmdir()


def who_else_reads() -> str:
    """Where no file mode keeps others out, a sentence for the teacher; else ""."""
    if os.name != "nt" or Path.home() in FOLDER.parents:
        return ""
    return (
        f"En Windows también leen {FOLDER} los demás usuarios de este equipo: pon la carpeta"
        " del kit dentro de la tuya de usuario."
    )
