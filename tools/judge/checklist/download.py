"""Read what a teacher has downloaded as a tree, in which a ZIP is a folder.

Each ZIP is unpacked into a temporary folder, so the teacher's files never change.
"""

import filecmp
import tempfile
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path, PurePath, PurePosixPath
from typing import NamedTuple

from terminal.config import ROOT
from tools.judge.checklist.projects import SCRIPTS
from tools.judge.checklist.room import Steps, take_turns
from tools.judge.checklist.unpacking import (
    MAX_NESTED_FOLDERS,
    REPEATED,
    TOO_LARGE,
    Unpacker,
    Unreadable,
)
from tools.judge.gradebook import jobs
from tools.judge.hand_in import launches
from tools.judge.hand_in.known_problems import NOT_PROGRAMS

MAX_NESTED_ZIPS = 3  # a class's, a student's, and one in that
# These have scripts of the kit: in the tests of older kits, and where the kit is installed.
NOT_A_STUDENTS = {"released", *launches.MADE_BY_TOOLS}


class Note(NamedTuple):
    """What a row says of a path. The text follows it in a sentence."""

    name: PurePosixPath
    text: str


@dataclass(eq=False)
class Entry:
    """A file, a folder or a ZIP."""

    name: PurePosixPath  # its path in the download
    path: Path  # where it can be read
    base: Path  # the folder that has it: the teacher's, or that of an unpacked ZIP
    is_folder: bool = False
    entries: list[Entry] = field(default_factory=list)
    problem: str = ""  # why it could not be read, if it is a folder or an archive
    why_packed: str = ""  # why it is not at its path, if it is another file of a ZIP
    notes: list[Note] = field(default_factory=list)  # also on members that have no entry
    hidden: list[Entry] = field(default_factory=list)  # They are unread until read_hidden().
    read_hidden: Callable[[], list[Entry]] = list
    also_in: list[PurePosixPath] = field(default_factory=list)  # the ZIPs that were left out for it

    def walk(self) -> Iterator[Entry]:
        """Yield each file in or below it, and what could not be read."""
        if not self.is_folder:
            yield self
        for entry in self.entries:
            yield from entry.walk()

    def walk_with_folders(self) -> Iterator[Entry]:
        yield self
        for entry in self.entries:
            yield from entry.walk_with_folders()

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
    with (
        tempfile.TemporaryDirectory(prefix="kit-zip-", ignore_cleanup_errors=True) as work,
        closing(Unpacker(Path(work).resolve())) as unpacker,
    ):
        yield _Reader(unpacker).read_top(top)


class _Reader:
    def __init__(self, unpacker: Unpacker) -> None:
        self._unpacker = unpacker
        self._by_name: dict[PurePosixPath, Entry] = {}

    def read_top(self, path: Path) -> Entry:
        top = self._by_name[PurePosixPath()] = Entry(PurePosixPath(), path, path)
        self._read_now([top], MAX_NESTED_ZIPS)
        return top

    def _read_now(self, entries: list[Entry], zips_left: int) -> None:
        for _ in take_turns(self._read(entry, zips_left) for entry in entries):
            pass

    def _read_hidden(self, folder: Entry, zips_left: int) -> list[Entry]:
        self._read_now(folder.hidden, zips_left)
        return self._drop_extracted(folder.hidden)

    def _read(self, entry: Entry, zips_left: int) -> Steps:
        try:
            troubles = yield from self._unpacker.fetch(entry.path)
            if absent := self._unpacker.list_absent(entry.path.parent).get(entry.path.name):
                if is_archive := jobs.is_archive(entry.path) and not absent.is_folder:
                    _check_archive(entry.path, zips_left)
                if absent.is_folder or is_archive:
                    raise Unreadable(absent.cause)
                entry.why_packed = absent.cause
                entry.notes.append(Note(entry.name, absent.cause))
                return
            if entry.path.is_file():
                if not jobs.is_archive(entry.path):
                    return
                _check_archive(entry.path, zips_left)
                entry.base, troubles = yield from self._unpacker.unpack(entry.path)
                entry.path = entry.base
                zips_left -= 1
            self._list(entry)
        except Unreadable as error:
            entry.problem = str(error)
            return
        yield from take_turns(self._read(each, zips_left) for each in entry.entries)
        entry.entries = self._drop_extracted(entry.entries)
        entry.read_hidden = partial(self._read_hidden, entry, zips_left)
        entry.is_folder = True
        for path, text in troubles:
            name = entry.name / path.relative_to(entry.path)
            nearest = self._find_nearest(name)
            is_told = name in self._by_name or nearest.problem  # An entry has its own cause.
            if text == REPEATED or not is_told:
                nearest.notes.append(Note(name, text))

    def _list(self, folder: Entry) -> None:
        """A member that is not on the disk is an entry all the same, so it moves no row."""
        paths, hidden = _list_folder(folder), jobs.list_hidden(folder.path)
        for name, absent in self._unpacker.list_absent(folder.path).items():
            if jobs.is_hidden_name_of_student(name, absent.is_folder):
                hidden.append(folder.path / name)
            elif not (jobs.is_ignored(name) or jobs.SUPPORT_FILE.fullmatch(name)):
                paths.append(folder.path / name)
        for entries, listed in (folder.entries, paths), (folder.hidden, hidden):
            for path in sorted({*listed}):
                entry = Entry(folder.name / path.relative_to(folder.path), path, folder.base)
                entries.append(self._by_name.setdefault(entry.name, entry))

    def _find_nearest(self, name: PurePosixPath) -> Entry:
        """Return the entry of this name, or else the folder that has it."""
        return next(self._by_name[each] for each in (name, *name.parents) if each in self._by_name)

    def _drop_extracted(self, entries: list[Entry]) -> list[Entry]:
        return [each for each in entries if not (each.is_zip and self._is_extracted_beside(each))]

    def _is_extracted_beside(self, archive: Entry) -> bool:
        """Return whether the ZIP's code, and each of its possible rows, also stand beside it.

        If so, the extracted code gets the ZIP's name in `also_in`.
        """
        files = [*archive.walk()]
        code = [
            file
            for file in files
            if list_resembled_scripts(file.name) or file.name.suffix == ".py"
            if file.why_packed != TOO_LARGE
        ]
        below = [*archive.walk_with_folders()]
        may_be_rows = [file for file in files if file.problem or file.is_document]
        may_be_rows += [each for folder in below for each in folder.hidden]
        rows = {*(each.name for each in may_be_rows), *(file.name.parent for file in files)}
        for target in (archive.name.parent, archive.name.with_suffix("")) if code else ():
            move = partial(_move, archive.name, target)
            beside = [self._by_name.get(move(file.name)) for file in code]
            has_rows = all(move(name) in self._by_name for name in rows)
            if has_rows and beside[0] and all(map(_has_same_bytes, code, beside)):
                beside[0].also_in.append(archive.name)
                for note in (note for each in below for note in each.notes):
                    if note.text == REPEATED:  # The extracted copy lacks one of them too.
                        self._find_nearest(move(note.name)).notes.append(note)
                self._by_name[archive.name] = beside[0]  # for the notes on the ZIP itself
                return True
        return False


def _move(source: PurePosixPath, target: PurePosixPath, name: PurePosixPath) -> PurePosixPath:
    return target / name.relative_to(source)


def _check_archive(file: Path, zips_left: int) -> None:
    if file.suffix.lower() != ".zip":
        raise Unreadable("no es un ZIP, y el juez no lo abre: extráelo")
    if not zips_left:
        raise Unreadable(f"está dentro de {MAX_NESTED_ZIPS} ZIP, que es el límite: extráelo")


def _has_same_bytes(file: Entry, other: Entry | None) -> bool:
    with suppress(OSError):
        return other is not None and filecmp.cmp(file.path, other.path, shallow=False)
    return False


def _list_folder(folder: Entry) -> list[Path]:
    if len(folder.name.parts) > MAX_NESTED_FOLDERS:
        raise Unreadable(f"está dentro de {MAX_NESTED_FOLDERS} carpetas, que es el límite: sácala")
    if not jobs.can_enter(folder.path):
        raise Unreadable(jobs.CLOSED_FOLDER_REASON)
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
