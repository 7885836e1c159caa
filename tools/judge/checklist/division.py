"""Divide a download into projects, and choose the scripts of each.

Nothing tells ana/ and leo/informe.pdf from src/ and docs/informe.pdf. So the rules err toward a
needless row, and a row names what it does not run.
"""

import os
import re
import unicodedata
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator
from pathlib import PurePosixPath

from terminal.config import ROOT
from tools.judge.checklist.download import Entry, Note, list_resembled_scripts
from tools.judge.checklist.originals import ORIGINALS, SOLUTION, is_copy
from tools.judge.checklist.projects import SCRIPTS, Project, Script, name_scripts
from tools.judge.gradebook import jobs
from tools.judge.hand_in.launches import has_kit
from tools.lessons.spelling import normalize

NO_SCRIPTS = "no tiene ninguno de los siete scripts"
USE_PLAIN_GRADE = ": si entregó otros programas, califícalos con grade, sin --checklist"
MAX_NAMED = 20  # of the paths in one row that have the same trouble


def find_projects(top: Entry, title: str) -> list[Project]:
    """Each project is named by its path. If `top` itself is the only one, its name is `title`."""
    folder = top
    projects: list[Project] = []
    while len(folder.entries) == 1 and folder.entries[0].is_folder:
        folder.entries[0].notes += folder.notes  # The outer folder has no row to show them.
        folder.notes = []
        projects += _divide(folder, [])  # The only visible folder may have hidden classmates.
        folder = folder.entries[0]
    if not folder.entries:
        projects += _divide(folder, []) or ([] if folder is top else [describe(folder, [])])
    elif _repeats_most_scripts(folder) or _may_be_a_class(folder):
        projects += _divide(folder, folder.entries)
    else:
        others = [each for each in folder.entries if each.is_folder and not has_kit(folder.path)]
        projects.append(describe(folder, folder.entries, classmates=others))
        if folder is top:
            projects[-1].name = title
    return sorted(projects, key=lambda project: _spanish_order(project.name))


def _may_be_a_class(folder: Entry) -> bool:
    """A project may divide its scripts among folders, whereas two students have the same ones."""
    loose = _list_loose_scripts(folder)
    parts = [names for entry in folder.entries if (names := _list_scripts(entry) - loose)]
    counts = Counter(name for names in parts for name in names)
    return any(count > 1 for count in counts.values()) or (not loose and len(parts) < 2)


def _repeats_most_scripts(folder: Entry) -> bool:
    """Unchanged scripts of the kit do not count, but two copies of the kit do."""
    counts = Counter(_script_of(file) for file in folder.walk() if _is_own_script(file))
    kits = sum(file.name.name == "kit.py" for file in folder.walk())
    repeated = sum(count > 1 for count in counts.values())
    return kits > 1 or repeated > len(counts) / 2


def _divide(folder: Entry, entries: list[Entry]) -> list[Project]:
    """Return the rows of these entries of a class's folder, and those of its hidden hand-ins."""
    hidden = [*filter(_may_be_a_hand_in, folder.read_hidden())]
    loose = _list_loose_scripts(folder)
    projects = []
    rest = []  # the entries of the folder's own row
    for entry in *entries, *hidden:
        names = set() if entry.name.name.startswith(".") else _list_scripts(entry)
        is_part = 0 < len(names) < len(loose) and not names & loose  # such as scripts/
        if _repeats_most_scripts(entry):
            projects += _divide(entry, entry.entries)
        elif is_part or not (entry.is_folder or entry.problem or entry.is_document):
            rest.append(entry)
        else:
            projects.append(describe(entry, entry.entries if entry.is_folder else [entry]))
    if rest or folder.notes:
        projects.append(describe(folder, rest, classmates=rest))
    return projects


def _may_be_a_hand_in(hidden: Entry) -> bool:
    """What cannot be read may be one too. A loose file was already chosen by its name."""
    return not hidden.is_folder or any(
        jobs.names_a_hand_in(file.name) or (file.problem and not os.path.islink(file.path))
        for file in hidden.walk()
    )


def describe(folder: Entry, entries: list[Entry], classmates: Collection[Entry] = ()) -> Project:
    """Return the project that these entries of the folder make.

    `classmates` are those that may be somebody else's, even beside a whole project."""

    def show(names: Iterable[PurePosixPath]) -> str:
        start = folder.name if folder.is_folder else folder.name.parent
        paths = (name.relative_to(start, walk_up=True) for name in names)
        return ", ".join(str(path) if path.parts else folder.name.name for path in paths)

    files = [file for entry in entries for file in entry.walk()]
    best = _choose_scripts(files)
    chosen = {name: file for name, file in best.items() if not file.why_packed}
    project = Project(str(folder.name))
    for name, file in chosen.items():
        root = folder.path if file.base == folder.base else file.base
        project.scripts[name] = Script(file.path, root)
    unused = [file for file in files if file not in best.values() and _may_be_a_script(file)]
    for name in (name for name in SCRIPTS if name not in chosen):
        if name in best:  # It is there, so no cell may say that it is missing.
            project.not_run[name] = (
                f"{show([best[name].name])} {_drop_advice(best[name].why_packed)}"
            )
        elif similar := [file.name for file in unused if name in list_resembled_scripts(file.name)]:
            project.not_run[name] = f"{name} no está con ese nombre: {show(similar)}"

    remarks = project.remarks
    for whose, originals in ORIGINALS.items():
        if copies := [name for name, file in chosen.items() if is_copy(file.path, originals)]:
            remarks.append(f"copia sin cambios {whose}: {', '.join(copies)}")
    for parent in dict.fromkeys(file.name.parent for file in chosen.values()):
        if parent != folder.name:
            names = [name for name, file in chosen.items() if file.name.parent == parent]
            remarks.append(f"en la subcarpeta {show([parent])}: {name_scripts(names)}")
    if unused:
        remarks.append(f"no se ejecutó: {show(file.name for file in unused)}")
    project.own_remarks += remarks
    # The remarks from here on may name a classmate, so they are only for the teacher.
    if others := [*_list_without_scripts(entries, classmates)]:
        remarks.append(f"sin scripts: {show(entry.name for entry in others)}")
    if archives := [name for file in files for name in file.also_in]:
        remarks.append(f"tiene los mismos scripts, y no se califica aparte: {show(archives)}")
    unread = [Note(file.name, file.problem) for file in files if file.problem]
    below = (each for entry in entries if entry is not folder for each in entry.walk_with_folders())
    notes = [note for each in (folder, *below) for note in each.notes]
    if not chosen and (unread or best):
        project.problem = "; ".join(_tell([*unread, *notes], show))
        return project
    remarks += _tell([*unread, *notes], show)
    if not chosen:
        project.problem = NO_SCRIPTS + (" con su nombre exacto" if unused else USE_PLAIN_GRADE)
    homes = {file.name.parent for file in chosen.values()}
    own = [note for note in (*unread, *notes) if homes.intersection(note.name.parents)]
    project.own_remarks += _tell([Note(name, _drop_advice(text)) for name, text in own], show)
    return project


def _drop_advice(trouble: str) -> str:
    """What follows its colon is for the teacher."""
    return trouble.partition(": ")[0]


def _tell(notes: list[Note], show: Callable[[Iterable[PurePosixPath]], str]) -> Iterator[str]:
    names = defaultdict(list)  # by text
    for note in dict.fromkeys(notes):
        names[note.text].append(note.name)
    for text, paths in names.items():
        yield from (f"{show([path])} {text}" for path in paths[:MAX_NAMED])
        if others := paths[MAX_NAMED:]:
            yield f"pasa lo mismo con {len(others)} más"


def _choose_scripts(files: list[Entry]) -> dict[str, Entry]:
    """Of namesakes, the student's own runs, then that of the fuller folder, then the higher one.

    In one folder, the hand-out's spelling comes before one with capitals."""
    scripts = [*filter(_script_of, files)]
    sizes = Counter(file.name.parent for file in scripts)

    def rank(file: Entry) -> tuple[bool, int, int, bool]:
        name = file.name
        return (
            not _is_own_script(file),
            -sizes[name.parent],
            len(name.parts),
            name.name not in SCRIPTS,
        )

    scripts.sort(key=rank)
    best = {_script_of(file): file for file in reversed(scripts)}
    return {name: best[name] for name in SCRIPTS if name in best}


def _list_without_scripts(entries: list[Entry], classmates: Collection[Entry]) -> Iterator[Entry]:
    """Any entry may be a classmate's, unless most of the seven scripts stand beside it."""
    has_most = len([*filter(_script_of, entries)]) > len(SCRIPTS) / 2
    for entry in classmates if has_most else entries:
        if _list_scripts(entry):
            yield from _list_without_scripts(entry.entries, ())
        elif not (entry.problem or _may_be_a_script(entry)):  # Other remarks name those.
            yield entry


def _script_of(file: Entry) -> str:
    """Return which of the seven scripts the file is, or ""."""
    name = file.name.name.lower()
    is_script = name in SCRIPTS and not (file.is_folder or file.problem)
    return name if is_script and not jobs.is_kits_solution(file.path, file.base) else ""


def _is_own_script(file: Entry) -> bool:
    return bool(_script_of(file)) and not is_copy(file.path, ROOT)


def _may_be_a_script(file: Entry) -> bool:
    """Return whether it has a script's stem in its name, and is not as the kit brings it."""
    if file.is_folder or not list_resembled_scripts(file.name):
        return False
    return not is_copy(file.path, SOLUTION if jobs.is_kits_solution(file.path, file.base) else ROOT)


def _list_scripts(entry: Entry) -> set[str]:
    return {*map(_script_of, entry.walk())} - {""}


def _list_loose_scripts(folder: Entry) -> set[str]:
    return {*map(_script_of, folder.entries)} - {""}


def _spanish_order(name: str) -> list[str]:
    """Capitals, accents and signs do not count, and «ñ» follows «n»."""
    words = re.findall(r"[^\W_]+", unicodedata.normalize("NFC", name.lower()))
    return [normalize(word.replace("ñ", "n~")) for word in words]
