"""Find the programs that a class has handed in, and choose how each is judged.

The source says only whether a file is worth running. What the program then does decides whether it
is marked (batch.py), and whether it has a row of its own (rows.py).
"""

import hashlib
import os
import re
import zipfile
from collections.abc import Iterator, Sequence
from functools import cache
from pathlib import Path, PurePath, PureWindowsPath
from typing import NamedTuple

from ecomarket.scripts import SCRIPTS
from terminal.config import ROOT
from terminal.namesakes import PACKAGES
from tools.judge.hand_in import known_problems, launches, source_code
from tools.judge.hand_in.modules import find_imports

CHALLENGE_IN_NAME = re.compile(r"(?<![^\W\d_])reto[ _-]*0?([1-7])(?![0-9])", re.IGNORECASE)
WORKSHOP_TEMPLATE = "docs/coupon_consumer.py"
KIT_CODE = {*PACKAGES, "tools", "tests", "benchmarks"}  # in a copy of any version of the kit
SOLVED_PROJECT = "soluciones/proyecto"
# What any version of the kit puts into that folder. The teacher's own kit may lack it.
SOLUTION_FILES = {"soluciones/README.md", "soluciones/README.en.md"}
SOLUTION_FILES |= {f"{SOLVED_PROJECT}/{name}" for name in ("README.md", "rabbit.py", *SCRIPTS)}
OTHER_LANGUAGES = ".go", ".cs", ".ts", ".rb", ".php", ".kt", ".rs", ".c", ".cpp"
ENVIRONMENT_LINKS = "venv", "env", "lib64"  # «venv .» creates the last one.
# Files that accompany a program, and the tables of earlier runs. They get no row.
SUPPORT_FILE = re.compile(
    r".*\.(csv|csv\.orig\d*|class|pyc|db|db-wal|db-shm)"
    r"|desktop\.ini|requirements\.txt|package(-lock)?\.json|pyvenv\.cfg",
    re.IGNORECASE,
)
# Hidden folders that are no student's, although they may hold copies of the scripts.
HIDDEN_BY_TOOLS = re.compile(
    r"\.(git|venv|state|cache|history|ipynb_checkpoints|trash(es|-\d+)?)", re.IGNORECASE
)
OTHER_REASON = "el juez no ve ahí un consumidor ni un reto"
OTHER_LANGUAGE_REASON = "no es un programa de Python, Node o Java: califícalo solo, con --command"
NO_CHALLENGE_REASON = (
    "su nombre no dice qué reto es: llámalo reto1_… o elige el reto con --challenge"
)
PROJECT_REASON = "es un script del proyecto del curso: comprueba su carpeta con --checklist"
CLOSED_FOLDER_REASON = (
    "es un enlace, o una carpeta que no se puede leer: pon en su lugar una copia de la entrega"
)
UNCHANGED_REASON = "es el programa de partida, sin cambios"
# The hash_source() of retos/reto1_muerte.py to reto7_todo.py. The digests are stored because a
# student may have edited those files, or added others to retos/.
STARTER_DIGESTS = {
    "f419522ce16d8c59",
    "c263c07df4a9904d",
    "f60a373109b1415d",
    "024dedaa222e4207",
    "9b400aa2c4608841",
    "5065a65703a9a9e2",
    "bd8ac98228d6be8d",
}


class GradingJob(NamedTuple):
    """One program to grade in one challenge, or a file or a folder that is not run."""

    file: Path
    number: int  # 0 if the challenge is unknown, or if the program is checked by stages
    skip_reason: str  # why the program is not run; empty if it is
    course: bool = False  # whether it is judged as a consumer of the course
    hand_in: Path | None = None  # the student's folder, or None for a loose file
    shared_row: Path | None = None  # the folder whose row names it, unless it gets its own
    has_classmates: bool = False  # whether it is loose, beside other loose programs
    importers: frozenset[Path] = frozenset()  # the files that import it, also through others
    calls_consume: bool = False  # whether its own source, without its modules, is a consumer's

    @property
    def is_imported(self) -> bool:
        return bool(self.importers)

    @property
    def is_named_document(self) -> bool:
        """Whether it is a notebook, a document or an archive that has a challenge's name."""
        is_document = self.file.suffix.lower() in (".ipynb", *launches.DOCUMENT_SUFFIXES)
        return is_document and bool(parse_challenge_number(self.file.name))

    @property
    def is_named_challenge(self) -> bool:
        return bool(parse_challenge_number(self.file.name)) and _is_code(self.file)


class _Source(NamedTuple):
    """What a file's own source shows."""

    imports: set[Path]
    consumes: bool
    names_effects: bool
    is_for_judge: bool


def find_jobs(
    folder: Path, challenges: list[int] | None, course: bool | None = None
) -> list[GradingJob]:
    """Return the jobs for all that the folder has. Those that may share a row are adjacent.

    `challenges` and `course` are the user's choices.
    """
    jobs = _JobFinder(folder, challenges, course).find_in_class(folder)
    return sorted(jobs, key=lambda job: job.shared_row or job.file)


class _JobFinder:
    def __init__(self, top: Path, challenges: list[int] | None, course: bool | None) -> None:
        self._top = top
        self._challenges = challenges
        self._course = course
        self._read = cache(_read_source)
        self._importers: dict[Path, frozenset[Path]] = {}

    def find_in_class(self, folder: Path) -> Iterator[GradingJob]:
        """Yield the jobs of the loose files, and then those of each student's folder."""
        hidden = [
            path
            for path in list_hidden(folder)
            if _is_code(path) or _may_hold_a_hand_in(path, self._top)
        ]
        entries = [*hidden, *list_entries(folder)]
        subfolders = [*filter(can_enter, entries)]
        loose = [*self._find_in_files(sorted({*entries} - {*subfolders}), folder, student=None)]
        programs = {job.file for job in loose if _is_code(job.file) and not job.is_imported}
        for job in loose:
            # Each loose file may be all that somebody has handed in, except what seems to be data.
            shared_row = folder if job.skip_reason == OTHER_REASON else None
            yield job._replace(shared_row=shared_row, has_classmates=len(programs) > 1)
        for subfolder in subfolders:
            if CHALLENGE_IN_NAME.fullmatch(subfolder.name):
                yield from self.find_in_class(subfolder)
            elif not is_kit_code(subfolder):
                yield from self._find_for_student(subfolder)

    def _find_for_student(self, folder: Path) -> list[GradingJob]:
        files = [*walk(folder)]
        # It may be a package of a loose program, or a folder of the kit that the class's folder is.
        is_nobodys = self._importers.keys() & files or launches.has_kit(folder.parent)
        jobs = [*self._find_in_files(files, folder, student=folder)]
        if launches.is_virtual_environment(folder):
            return jobs if any(job.skip_reason != OTHER_REASON for job in jobs) else []
        if jobs or is_nobodys:
            return jobs
        return [GradingJob(folder, 0, OTHER_REASON)]  # Nobody vanishes from the table.

    def _find_in_files(
        self, files: list[Path], root: Path, student: Path | None
    ) -> Iterator[GradingJob]:
        files = [file for file in files if not _is_kits_own(file, self._top)]
        modules = {file: self._list_modules(file, root, student) for file in files}
        for file in files:
            for module in modules[file]:
                # Of two that import each other, either may run.
                if file not in modules.get(module, ()):
                    self._importers[module] = self._importers.get(module, frozenset()) | {file}
        programs = set()
        others = []
        for file in files:
            own = self._read(file, root)
            importers = self._importers.get(file, frozenset())
            job = GradingJob(file, 0, "", hand_in=student, shared_row=student)._replace(
                importers=importers,
                calls_consume=own.consumes or (own.names_effects and not importers),
            )
            sources = [own, *(self._read(module, root) for module in modules[file] - {file})]
            may_consume = any(source.consumes or source.names_effects for source in sources)
            if may_consume or job.is_named_challenge or not importers:
                programs.add(file)
                yield from self._choose_judging(job, sources)
            elif _is_code(file) and file.name != "__init__.py":
                others.append(_skip(job, OTHER_REASON))
        # Such a file may be a program too, as a publisher is. rows.py decides whether to name it.
        yield from (job for job in others if job.importers & programs)

    def _list_modules(self, file: Path, root: Path, student: Path | None) -> set[Path]:
        """Return the file and all that it imports."""
        never_imported = () if student else [root / name for name in launches.NEVER_HIDE_THE_KIT]
        modules = [file]
        for module in modules:
            modules += self._read(module, root).imports.difference(modules, never_imported)
        return set(modules)

    def _choose_judging(self, job: GradingJob, sources: list[_Source]) -> list[GradingJob]:
        """Return a job for each challenge, one for the stages, or one that says why not.

        The first of `sources` is the file's own.
        """
        file = job.file
        number = parse_challenge_number(str(file.relative_to(self._top))) or 0
        if not os.path.isfile(file):
            return [_skip(job._replace(number=number), CLOSED_FOLDER_REASON)]
        job = job._replace(skip_reason=known_problems.explain_why_cannot_run(file))
        if not file.name.lower().endswith(source_code.SOURCE_SUFFIXES):
            return [_skip(job._replace(number=number), _explain_other_file(job))]
        if sources[0].names_effects:
            return [job]
        if hash_source(file) in STARTER_DIGESTS:
            job = _skip(job, UNCHANGED_REASON)
        is_script_of_kit = file.name in SCRIPTS and os.path.isfile(file.with_name("kit.py"))
        if (self._challenges or number) and not is_script_of_kit:
            return [job._replace(number=each) for each in self._challenges or [number]]
        if job.skip_reason == UNCHANGED_REASON or any(source.names_effects for source in sources):
            return [job]
        return [self._choose_course_judging(job, sources)]

    def _choose_course_judging(self, job: GradingJob, sources: list[_Source]) -> GradingJob:
        is_python = job.file.name.lower().endswith(source_code.PYTHON_SUFFIXES)
        if not (any(source.consumes for source in sources) or (self._course and is_python)):
            reason = OTHER_REASON if job.hand_in else NO_CHALLENGE_REASON
            return _skip(job, job.skip_reason or reason)
        course = self._course
        if course is None:
            is_for_judge = any(source.is_for_judge for source in sources)
            course = not is_for_judge or source_code.is_workshop_consumer(job.file)
        if course:
            return job._replace(course=True)
        return _skip(job, PROJECT_REASON if job.file.name in SCRIPTS else NO_CHALLENGE_REASON)


def _skip(job: GradingJob, reason: str) -> GradingJob:
    return job._replace(skip_reason=reason)


def _read_source(file: Path, root: Path) -> _Source:
    text = source_code.read_source(file, OTHER_LANGUAGES)
    return _Source(
        find_imports(file, text, root),
        bool(source_code.CONSUMES.search(text)),
        "EFFECTS_FILE" in text,
        bool(source_code.WRITTEN_FOR_JUDGE.search(text)),
    )


def _explain_other_file(job: GradingJob) -> str:
    """Say why a file that is no source in Python, Node or Java is not run."""
    if job.hand_in and not job.is_named_document:
        # There, a document is the report, and an archive may be the program.
        if job.calls_consume or job.is_named_challenge:
            return OTHER_LANGUAGE_REASON
        is_document = job.skip_reason == known_problems.DOCUMENT_MESSAGE
        return OTHER_REASON if is_document else job.skip_reason or OTHER_REASON
    is_program = _is_code(job.file) or parse_challenge_number(job.file.name)
    return job.skip_reason or (OTHER_LANGUAGE_REASON if is_program else OTHER_REASON)


def _is_code(file: PurePath) -> bool:
    return file.name.lower().endswith((*source_code.SOURCE_SUFFIXES, *OTHER_LANGUAGES))


# ---------------------------------------------------------------- the folders


def walk(folder: Path) -> Iterator[Path]:
    """Yield the files in and below a student's folder, and each folder that cannot be entered."""
    for entry in list_entries(folder):
        if not can_enter(entry):
            yield entry
        elif is_kit_code(entry):
            yield from (file for file in walk(entry) if parse_challenge_number(file.name))
        elif not launches.is_virtual_environment(entry):
            yield from walk(entry)


def list_entries(folder: Path) -> list[Path]:
    """Leave out what a tool has created, such as .venv, __pycache__ and ._reto1.py."""
    paths = (folder / name for name in sorted(os.listdir(folder)) if not is_ignored(name))
    return [path for path in paths if not _is_support(path)]


def is_ignored(name: str) -> bool:
    return name.startswith(".") or name in launches.MADE_BY_TOOLS


def _is_support(path: Path) -> bool:
    if os.path.isfile(path):
        return bool(SUPPORT_FILE.fullmatch(path.name))
    is_environment = path.name in ENVIRONMENT_LINKS or launches.is_virtual_environment(path)
    return is_environment and os.path.islink(path)


def can_enter(folder: Path) -> bool:
    """Return whether the folder can be read and is no link, which may lead anywhere."""
    try:
        os.listdir(os.path.join(folder, "."))  # With the dot, this also needs the permission x.
    except OSError:
        return False
    return not folder.is_symlink()


# ---------------------------------------------------------------- names that begin with a dot


def list_hidden(folder: Path) -> list[Path]:
    """Return the hidden entries that may be a student's, if the folder is that of a class."""
    paths = (folder / name for name in sorted(os.listdir(folder)) if name.startswith("."))
    return [
        path
        for path in paths
        if is_hidden_name_of_student(path.name, os.path.isdir(path))
        if not (os.path.islink(path) or launches.is_virtual_environment(path))
    ]


def is_hidden_name_of_student(name: str, is_folder: bool) -> bool:
    """A platform writes a dot for the missing name of a student who has only one."""
    if is_folder:
        return name.startswith(".") and not HIDDEN_BY_TOOLS.fullmatch(name)
    file = PurePath(name)
    # A flat download puts the student's name before that of her file.
    is_handed_in = is_archive(file) or names_a_hand_in(file) or name.lower().endswith((*SCRIPTS,))
    is_of_macos = name.startswith("._")
    return name.startswith(".") and is_handed_in and not is_of_macos


def names_a_hand_in(path: PurePath) -> bool:
    """Return whether the path is that of a script of the course, or of a challenge's program."""
    is_challenge = _is_code(path) and bool(parse_challenge_number(str(path)))
    return is_challenge or path.name.lower() in SCRIPTS


def is_archive(path: PurePath) -> bool:
    return path.suffix.lower() in known_problems.ARCHIVE_SUFFIXES


def may_be_handed_in(member: Sequence[str], depth: int = 0) -> bool:
    """Tell it from the parts of a member's path. The first `depth` of them may be hidden."""
    path = PurePath(*member)
    return not any(map(is_ignored, member[depth:])) and (names_a_hand_in(path) or is_archive(path))


def _may_hold_a_hand_in(path: Path, top: Path) -> bool:
    """What cannot be read may hold one too. Of a ZIP, only the names are read."""
    if can_enter(path):
        files = (file for file in walk(path) if not os.path.islink(file))
        return any(_may_hold_a_hand_in(file, top) for file in files)
    if not (os.path.isfile(path) and is_archive(path)):
        return os.path.isdir(path) or names_a_hand_in(path.relative_to(top))
    try:
        with zipfile.ZipFile(path) as archive:
            names = archive.namelist()
    except Exception:  # A damaged ZIP raises errors of many kinds.
        return True
    return any(may_be_handed_in(PureWindowsPath(name).parts) for name in names)


# ---------------------------------------------------------------- what the kit has brought


def is_kit_code(folder: Path) -> bool:
    return folder.name in KIT_CODE and launches.has_kit(folder.parent)


def is_kits_solution(file: Path, top: Path) -> bool:
    """The kit has to be in `top`, so whoever names the solution's own folder gets it graded."""
    return any(
        file.relative_to(folder).as_posix() in SOLUTION_FILES and launches.has_kit(folder)
        for folder in launches.list_folders(file, top)
    )


def _is_kits_own(file: Path, top: Path) -> bool:
    """Return whether the file came with a copy of the kit. A challenge is always the student's."""
    if is_kits_solution(file, top):
        return True
    for folder in launches.list_folders(file, top):
        relative = file.relative_to(folder)
        if os.path.isfile(folder / "kit.py") and os.path.isfile(ROOT / relative):
            if relative.as_posix() in (*SCRIPTS, WORKSHOP_TEMPLATE):
                return hash_source(file) == hash_source(ROOT / relative)
            return relative.parts[0] in ("kit.py", "docs", "lecciones") or not _is_code(file)
    return False


def hash_source(file: Path) -> str:
    """Return a digest that ignores whitespace, and so the line ends of Windows."""
    words = source_code.read_source(file).split()
    return hashlib.sha256(" ".join(words).encode(errors="replace")).hexdigest()[:16]


def parse_challenge_number(path: str) -> int | None:
    """Return the last challenge that the path names.

    For example, reto1_ana.py, «Reto 1 - Ana.py» and reto-01/ana.py all name challenge 1.
    """
    numbers = CHALLENGE_IN_NAME.findall(path)
    return int(numbers[-1]) if numbers else None
