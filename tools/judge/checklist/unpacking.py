"""Unpack ZIP files member by member, and remember why a member is not on the disk."""

import os
import re
import shutil
import tempfile
from collections import defaultdict
from collections.abc import Generator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple
from zipfile import ZipFile, ZipInfo

from terminal import console
from tools.judge.checklist.room import MAX_UNPACKED_FILES, MAX_UNPACKED_GB, Room, Size
from tools.judge.gradebook import jobs
from tools.judge.hand_in import launches

MAX_NESTED_FOLDERS = 50
MAX_OPEN_ZIPS = 2  # the download, and one in it
IS_ENCRYPTED = 0x1  # a flag of a ZIP's member
BAD_ON_WINDOWS = re.compile(r'[:<>|"?*]|[. ]$')

# Each of these follows a path in a sentence for the teacher.
NO_ROOM = (
    f"es demasiado grande: el juez saca de los ZIP hasta {MAX_UNPACKED_GB} GB y"
    f" {MAX_UNPACKED_FILES} archivos en total, así que extráelo tú"
)
TOO_LARGE = (
    f"pasa de {launches.MAX_BYTES // 1_000_000} MB, así que el juez no lo saca del ZIP"
    " y ningún script lo recibe"
)
REPEATED = "está varias veces en su ZIP, con distinto contenido, y el juez lee solo uno: revísalo"
HAS_PASSWORD = "tiene contraseña: extráelo, o pídelo sin ella"
DAMAGED_ZIP = "no es un ZIP, o está dañado: extráelo tú, o pídelo otra vez"
DAMAGED_MEMBER = "está dañado dentro de su ZIP: descárgalo o pídelo otra vez"

type Parts = tuple[str, ...]  # a member's path
type Troubles = list[tuple[Path, str]]  # paths, each with one of those sentences


class Unreadable(Exception):
    """Its text follows the entry's name in a sentence for the teacher."""


class Absent(NamedTuple):
    """A member that is not on the disk."""

    cause: str
    is_folder: bool = False


class _Postponed(NamedTuple):
    """A large ZIP or a hidden folder in a ZIP. It takes room only if it is read, and by itself."""

    archive: Path
    base: Path  # the folder of that archive
    depth: int  # the length of its own path there
    members: list[ZipInfo]


@dataclass
class _Plan:
    """What becomes of each member."""

    folders: set[Parts] = field(default_factory=set)
    files: dict[Parts, ZipInfo] = field(default_factory=dict)
    large: dict[Parts, ZipInfo] = field(default_factory=dict)
    hidden: dict[Parts, list[ZipInfo]] = field(default_factory=dict)  # by their hidden folder
    repeated: set[Parts] = field(default_factory=set)

    @property
    def size(self) -> Size:
        sizes = [member.file_size for member in self.files.values()]
        return Size(len(self.folders) + len(sizes), sum(sizes))


class Unpacker:
    """Its generators are the Steps of room.py."""

    def __init__(self, work: Path) -> None:
        self._work = work
        self._room = Room()
        self._absent: dict[Path, dict[str, Absent]] = defaultdict(dict)  # by folder, and by name
        self._postponed: dict[Path, _Postponed] = {}
        self._archives: dict[Path, ZipFile] = {}  # the open ones, the last used at the end

    def close(self) -> None:
        for archive in self._archives.values():
            archive.close()

    def list_absent(self, folder: Path) -> dict[str, Absent]:
        return self._absent.get(folder, {})

    def unpack(self, file: Path) -> Generator[float, None, tuple[Path, Troubles]]:
        """Unpack a ZIP into a new folder. Raise Unreadable only for what concerns all of it."""
        # The plan is made twice, so that no ZIP holds its list of members while it waits.
        size = _make_plan(self._open(file).infolist()).size
        yield size.share
        self._take(size)
        base = Path(tempfile.mkdtemp(dir=self._work))
        return base, self._carry_out(_make_plan(self._open(file).infolist()), file, base)

    def fetch(self, path: Path) -> Generator[float, None, Troubles]:
        """Unpack the path if it was postponed."""
        if not (postponed := self._postponed.pop(path, None)):
            return []
        plan = _make_plan(postponed.members, postponed.depth)
        yield plan.size.share
        self._take(plan.size)
        del self._absent[path.parent][path.name]
        return self._carry_out(plan, postponed.archive, postponed.base)

    def _take(self, size: Size) -> None:
        if not self._room.take(size):
            raise Unreadable(NO_ROOM)

    def _open(self, file: Path) -> ZipFile:
        """A download may have more ZIP files than the system lets a process keep open."""
        if len(self._archives) == MAX_OPEN_ZIPS and file not in self._archives:
            self._archives.pop(next(iter(self._archives))).close()
        try:
            archive = self._archives.pop(file, None) or ZipFile(file, metadata_encoding="cp850")
        except Exception as error:
            raise Unreadable(_explain(error, DAMAGED_ZIP)) from None
        self._archives[file] = archive
        return archive

    def _carry_out(self, plan: _Plan, file: Path, base: Path) -> Troubles:
        archive = self._open(file)
        troubles = [(base.joinpath(*parts), REPEATED) for parts in sorted(plan.repeated)]

        def leave_out(path: Path, absent: Absent) -> None:
            self._absent[path.parent][path.name] = absent
            troubles.append((path, absent.cause))

        for parts in sorted(plan.folders):  # They come first, so that no file takes their place.
            path = base.joinpath(*parts)
            try:
                path.mkdir(exist_ok=True)
            except OSError as error:
                leave_out(path, Absent(_explain(error, DAMAGED_MEMBER), is_folder=True))
        # A disk may take Setup_queues.py and setup_queues.py for one name. The exact one stays.
        for parts in sorted(plan.files, key=lambda parts: not parts[-1].islower()):
            path = base.joinpath(*parts)
            if os.path.lexists(path):
                troubles.append((path, REPEATED))
            elif cause := _extract(archive, plan.files[parts], path):
                leave_out(path, Absent(cause))
        for parts, member in plan.large.items():
            leave_out(path := base.joinpath(*parts), Absent(TOO_LARGE))
            if path.suffix.lower() == ".zip":
                self._postponed[path] = _Postponed(file, base, len(parts), [member])
        for parts, members in plan.hidden.items():
            if any(jobs.may_be_handed_in(_split(each)[0], len(parts)) for each in members):
                path = base.joinpath(*parts)
                self._absent[path.parent][path.name] = Absent("", is_folder=True)
                self._postponed[path] = _Postponed(file, base, len(parts), members)
        return troubles


def _make_plan(members: list[ZipInfo], depth: int = 0) -> _Plan:
    """What is hidden or made by a tool, such as a .venv, stays packed. Its folder is created.

    The first `depth` parts of a path are unpacked even if they are hidden or large.
    """
    plan = _Plan()
    for member in members:
        parts, is_folder = _split(member)
        folders = parts if is_folder else parts[:-1]
        end = _count_wanted_folders(folders, depth)
        plan.folders.update(folders[:length] for length in range(1, end + 1))
        if end < len(folders):
            if jobs.is_hidden_name_of_student(folders[end], is_folder=True):
                plan.hidden.setdefault(folders[: end + 1], []).append(member)
        elif parts and not is_folder:
            earlier = plan.files.pop(parts, None) or plan.large.pop(parts, None)
            if earlier and (earlier.CRC, earlier.file_size) != (member.CRC, member.file_size):
                plan.repeated.add(parts)
            is_large = member.file_size > launches.MAX_BYTES and len(parts) > depth
            (plan.large if is_large else plan.files)[parts] = member
        if len(plan.folders) + len(plan.files) > MAX_UNPACKED_FILES:
            raise Unreadable(NO_ROOM)
    files = [*plan.files.values(), *plan.large.values()]
    if files and all(member.flag_bits & IS_ENCRYPTED for member in files):
        raise Unreadable(HAS_PASSWORD)
    return plan


def _split(member: ZipInfo) -> tuple[Parts, bool]:
    """Return its path, which cannot lead out of a folder, and whether it is a folder."""
    names = member.filename.replace("\\", "/").split("/")  # PowerShell 5 writes backslashes.
    parts = [name for name in names if name not in ("", ".", "..")]
    if os.name == "nt":
        parts = [BAD_ON_WINDOWS.sub("_", name) for name in parts]
    return tuple(parts), not names[-1]


def _count_wanted_folders(folders: Parts, depth: int) -> int:
    """One folder beyond the limit is created, so that its row says why it is not read."""
    for position, name in enumerate(folders):
        if position > MAX_NESTED_FOLDERS or (position >= depth and jobs.is_ignored(name)):
            return position
    return len(folders)


def _extract(archive: ZipFile, member: ZipInfo, path: Path) -> str:
    """Return why it failed, or "". It makes no link, and leaves no part of a file."""
    if member.flag_bits & IS_ENCRYPTED:
        return HAS_PASSWORD
    try:
        with archive.open(member) as source, path.open("wb") as target:
            shutil.copyfileobj(source, target)
    except Exception as error:
        with suppress(OSError):
            path.unlink()
        return _explain(error, DAMAGED_MEMBER)
    return ""


def _explain(error: Exception, damaged: str) -> str:
    """Each method of compression has errors of its own, so any other error means damage."""
    if isinstance(error, NotImplementedError):
        return "está comprimido de un modo que Python no sabe abrir: extráelo"
    if isinstance(error, MemoryError):
        return "es demasiado grande para la memoria de este equipo: extráelo"
    if isinstance(error, OSError) and error.errno:  # That of bzip2 has no number.
        return f"no se pudo abrir ({console.reason(error)}): extráelo"
    return damaged
