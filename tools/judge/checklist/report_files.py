"""Save reports: one project's in a text file, or those of a class in a ZIP that Moodle accepts."""

import unicodedata
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path, PurePosixPath
from zipfile import ZIP_DEFLATED, ZipFile

from terminal import console
from terminal.usage import wrong_usage
from tools.judge.checklist.grading import Row
from tools.judge.checklist.report import write_report
from tools.judge.gradebook.table import translate_os_errors
from tools.system import own_files

ENCODING = "utf-8-sig"  # Without the mark, some editors of Windows garble the accents.
OWN_FILE = "informe.txt"
MOODLES_MARK = "_assignsubmission_"  # It follows the name and the number of a student or a group.
MAX_NAME_BYTES = 255
MIN_KEPT_AFTER_MARK = len("onlinetext_")


def save_report(row: Row, state: Path) -> Path:
    file = state / OWN_FILE
    with translate_os_errors(file):
        state.mkdir(parents=True, exist_ok=True)
        own_files.move_to_backup_if_changed(file, state, has_kit_format=lambda _: False)
        file.write_text(write_report(row), ENCODING)
    own_files.record_digest(file, state)
    return file


@contextmanager
def reserve(path: Path) -> Iterator[None]:
    """Create an empty file for the reports, and delete it unless the block reaches its end."""
    with translate_os_errors(path):
        try:
            path.touch(exist_ok=False)
        except FileExistsError:
            wrong_usage(f"{path} ya existe, y se queda como está: da otro nombre a --reports")
    try:
        yield
    except BaseException:
        path.unlink(missing_ok=True)
        raise


def save_reports(rows: list[Row], path: Path) -> list[str]:
    """Write them into the reserved file, and return the names of the rows without one.

    If no row has one, the file is deleted."""
    # If a row's folder holds other rows, its scripts run beside their files, and may list them.
    shared = {str(folder) for row in rows for folder in PurePosixPath(row.student).parents}
    taken: set[str] = set()
    without = []
    with translate_os_errors(path), ZipFile(path, "w", ZIP_DEFLATED) as archive:
        for row in rows:
            if row.transcripts and (row.student not in shared or MOODLES_MARK in row.student):
                archive.writestr(_take_name(row.student, taken), write_report(row).encode(ENCODING))
            else:
                without.append(row.student)
    if not taken:
        path.unlink()
    return without


def _take_name(row: str, taken: set[str]) -> str:
    """Return a name that differs from those taken, also on a disk that ignores capitals."""
    row = unicodedata.normalize("NFC", console.clean(row)).replace("\\", "_")
    suffixes = (f"_{number}_informe.txt" if number > 1 else "_informe.txt" for number in count(1))
    names = (_name_file(row, suffix) for suffix in suffixes)
    name = next(name for name in names if name.casefold() not in taken)
    taken.add(name.casefold())
    return name


def _name_file(row: str, suffix: str) -> str:
    """Moodle finds the student by the number before its mark, so a long name keeps that part."""
    head, mark, tail = row.partition(MOODLES_MARK)
    tail = tail.replace("/", "_")
    while len(f"{head}{mark}{tail}{suffix}".encode()) > MAX_NAME_BYTES:
        if not mark:
            head = head[:-1]
        elif len(tail) > MIN_KEPT_AFTER_MARK:
            tail = tail[:-1]
        else:
            head = head[1:].lstrip("/")
    return f"{head}{mark}{tail}{suffix}"
