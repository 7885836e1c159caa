"""Read what a teacher has downloaded as a tree, in which a ZIP is a folder.

Each ZIP is unpacked into a temporary folder, so the teacher's files never change.
"""

import filecmp
import tempfile
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from itertools import takewhile
from pathlib import Path, PurePath, PurePosixPath

from terminal import console
from terminal.config import ROOT
from tools.judge.checklist.projects import SCRIPTS
from tools.judge.gradebook import jobs
from tools.judge.hand_in import launches
from tools.judge.hand_in.known_problems import ARCHIVE_SUFFIXES, NOT_PROGRAMS

# For all the ZIP files of one command. Each run later gets only what fits one hand-in.
MAX_UNPACKED_FILES = 80_000
MAX_UNPACKED_GB = 2
MAX_NESTED_ZIPS = 3  # a class's, a student's, and one in that
MAX_NESTED_FOLDERS = 50
IS_ENCRYPTED = 0x1  # a flag of a ZIP's member
# These have scripts of the kit: in the tests of older kits, and where the kit is installed.
NOT_A_STUDENTS = {"released", *launches.MADE_BY_TOOLS}


@dataclass(eq=False)
class Entry:
    """A file, a folder or a ZIP."""

    name: PurePosixPath  # its path in the download
    path: Path  # where it can be read
    base: Path  # the folder that has it: the teacher's, or that of an unpacked ZIP
    is_folder: bool = False
    entries: list[Entry] = field(default_factory=list)
    problem: str = ""  # why it could not be read
    also_in: list[PurePosixPath] = field(default_factory=list)  # the ZIPs that were left out for it

    def walk(self) -> Iterator[Entry]:
        """Yield each file in or below it, and what could not be read."""
        if not self.is_folder:
            yield self
        for entry in self.entries:
            yield from entry.walk()

    @property
    def is_zip(self) -> bool:
        return self.is_folder and self.path == self.base

    @property
    def is_document(self) -> bool:
        return any(self.name.suffix.lower() in suffixes for suffixes in NOT_PROGRAMS)


def list_resembled_scripts(file: PurePath) -> list[str]:
    """Return the scripts whose whole stem is in the file's name."""
    return [name for name in SCRIPTS if name.removesuffix(".py") in file.name.lower()]


@contextmanager
def open_download(top: Path) -> Iterator[Entry]:
    """Yield the tree of a folder or a ZIP. Its unpacked files are there until the block ends."""
    with tempfile.TemporaryDirectory(prefix="kit-zip-", ignore_cleanup_errors=True) as work:
        yield _Reader(Path(work).resolve()).read(PurePosixPath(), top, top, MAX_NESTED_ZIPS)


class _Unreadable(Exception):
    """Its text follows the entry's name in a sentence for the teacher."""


class _Reader:
    def __init__(self, work: Path) -> None:
        self._work = work
        self._files_left = MAX_UNPACKED_FILES
        self._bytes_left = MAX_UNPACKED_GB * 10**9
        self._by_name: dict[PurePosixPath, Entry] = {}

    def read(self, name: PurePosixPath, path: Path, base: Path, zips_left: int) -> Entry:
        entry = self._by_name[name] = Entry(name, path, base)
        try:
            if path.is_file():
                if path.suffix.lower() not in ARCHIVE_SUFFIXES:
                    return entry
                entry.path = entry.base = self._unpack(path, zips_left)
                zips_left -= 1
            entries = [
                self.read(name / each.relative_to(entry.path), each, entry.base, zips_left)
                for each in _list_folder(entry)
            ]
            entry.entries = [e for e in entries if not (e.is_zip and self._is_extracted_beside(e))]
            entry.is_folder = True
        except _Unreadable as error:
            entry.problem = str(error)
        return entry

    def _unpack(self, file: Path, zips_left: int) -> Path:
        if file.suffix.lower() != ".zip":
            raise _Unreadable("no es un ZIP, y el juez no lo abre: extráelo")
        if not zips_left:
            raise _Unreadable(f"está dentro de {MAX_NESTED_ZIPS} ZIP, que es el límite: extráelo")
        folder = Path(tempfile.mkdtemp(dir=self._work))
        try:
            with zipfile.ZipFile(file, metadata_encoding="cp850") as archive:
                members = _choose_members(archive)
                self._reserve_space(members)
                archive.extractall(folder, members)  # It drops «..», and makes no link.
        except _Unreadable:
            raise
        except NotImplementedError:
            raise _Unreadable("es un ZIP que Python no sabe abrir: extráelo") from None
        except OSError as error:
            raise _Unreadable(f"no se pudo abrir ({console.reason(error)}): extráelo") from None
        except Exception:  # Each method of compression has errors of its own.
            raise _Unreadable("es un ZIP dañado: descárgalo o pídelo otra vez") from None
        return folder

    def _reserve_space(self, members: list[zipfile.ZipInfo]) -> None:
        size = sum(member.file_size for member in members)
        if len(members) > self._files_left or size > self._bytes_left:
            raise _Unreadable(
                f"es demasiado grande: el juez saca de los ZIP hasta {MAX_UNPACKED_GB} GB y"
                f" {MAX_UNPACKED_FILES} archivos en total, así que extráelo tú"
            )
        self._files_left -= len(members)
        self._bytes_left -= size

    def _is_extracted_beside(self, archive: Entry) -> bool:
        """Return whether its code stands beside it, and all that could be a student's row.

        The code then remembers its name.
        """
        files = [*archive.walk()]
        code = [
            file for file in files if list_resembled_scripts(file.name) or file.name.suffix == ".py"
        ]
        for target in (archive.name.parent, archive.name.with_suffix("")) if code else ():
            places = {file: target / file.name.relative_to(archive.name) for file in files}
            beside = [self._by_name.get(places[file]) for file in code]
            has_rows = all(
                (place if file.problem or file.is_document else place.parent) in self._by_name
                for file, place in places.items()
            )
            if has_rows and beside[0] and all(map(_has_same_bytes, code, beside)):
                beside[0].also_in.append(archive.name)
                return True
        return False


def _has_same_bytes(file: Entry, other: Entry | None) -> bool:
    with suppress(OSError):
        return other is not None and filecmp.cmp(file.path, other.path, shallow=False)
    return False


def _list_folder(folder: Entry) -> list[Path]:
    if len(folder.name.parts) > MAX_NESTED_FOLDERS:
        raise _Unreadable(f"está dentro de {MAX_NESTED_FOLDERS} carpetas, que es el límite: sácala")
    if not jobs.can_enter(folder.path):
        raise _Unreadable(jobs.CLOSED_FOLDER_REASON)
    paths: list[Path] = []
    for path in jobs.list_entries(folder.path):
        is_foreign = jobs.is_kit_code(path) or launches.is_virtual_environment(path)
        paths += _find_stray_scripts(path) if is_foreign else [path]
    return paths


def _find_stray_scripts(folder: Path) -> Iterator[Path]:
    """Yield what may be a student's script, in a folder of the kit's code or an environment."""
    for file in sorted(folder.rglob("*")):
        if list_resembled_scripts(file) or file.suffix.lower() == ".zip":
            place = file.relative_to(folder.parent)
            if NOT_A_STUDENTS.isdisjoint(place.parts) and not (ROOT / place).exists():
                yield file


def _choose_members(archive: zipfile.ZipFile) -> list[zipfile.ZipInfo]:
    """What a tool has made, such as a .venv, stays packed. The folder that has it is created."""
    members = {}
    for member in archive.infolist():
        member.filename = member.filename.replace("\\", "/")  # PowerShell 5 writes backslashes.
        *folders, _ = member.filename.split("/")
        wanted = [*takewhile(_is_wanted_folder, folders)]
        kept = member if wanted == folders else zipfile.ZipInfo("/".join([".", *wanted, ""]))
        members[kept.filename] = kept
    if any(member.flag_bits & IS_ENCRYPTED for member in members.values()):
        raise _Unreadable("es un ZIP con contraseña: extráelo, o pídelo sin ella")
    return [*members.values()]


def _is_wanted_folder(name: str) -> bool:
    is_hidden = name.startswith(".") and name not in (".", "..")
    return not (is_hidden or name in launches.MADE_BY_TOOLS)
