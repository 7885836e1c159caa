"""Divide a download into projects, and choose the scripts of each.

Nothing tells ana/ and leo/informe.pdf from src/ and docs/informe.pdf. So the rules err toward a
needless row, and a row names what it does not run.
"""

import re
import unicodedata
from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from pathlib import PurePosixPath

from terminal.config import ROOT
from tools.judge.checklist.download import Entry, list_resembled_scripts
from tools.judge.checklist.originals import ORIGINALS, SOLUTION, is_copy
from tools.judge.checklist.projects import SCRIPTS, Project, Script, name_scripts
from tools.judge.gradebook import jobs
from tools.judge.hand_in.launches import has_kit
from tools.lessons.spelling import normalize

NO_SCRIPTS = "no tiene ninguno de los siete scripts"
USE_PLAIN_GRADE = ": si entregó otros programas, califícalos con grade, sin --checklist"


def find_projects(top: Entry, title: str) -> list[Project]:
    """Each project is named by its path. If `top` itself is the only one, its name is `title`."""
    folder = top
    while len(folder.entries) == 1 and folder.entries[0].is_folder:
        folder = folder.entries[0]
    if folder.entries and (_repeats_most_scripts(folder) or _may_be_a_class(folder)):
        return sorted(_divide(folder), key=lambda project: _spanish_order(project.name))
    classmates = [each for each in folder.entries if each.is_folder and not has_kit(folder.path)]
    project = describe(folder, folder.entries, classmates)
    if folder is top:
        project.name = title
    return [project] if top.entries else []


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


def _divide(folder: Entry) -> Iterator[Project]:
    loose = _list_loose_scripts(folder)
    rest = []  # the entries of the folder's own row
    for entry in folder.entries:
        names = _list_scripts(entry)
        is_part = 0 < len(names) < len(loose) and not names & loose  # such as scripts/
        if _repeats_most_scripts(entry):
            yield from _divide(entry)
        elif is_part or not (entry.is_folder or entry.problem or entry.is_document):
            rest.append(entry)
        else:
            yield describe(entry, entry.entries if entry.is_folder else [entry])
    if rest:
        yield describe(folder, rest, classmates=rest)


def describe(folder: Entry, entries: list[Entry], classmates: Collection[Entry] = ()) -> Project:
    """Return the project that these entries of the folder make.

    `classmates` are those that may be somebody else's, even beside a whole project."""

    def show(names: Iterable[PurePosixPath]) -> str:
        start = folder.name if folder.is_folder else folder.name.parent
        return ", ".join(str(name.relative_to(start, walk_up=True)) for name in names)

    files = [file for entry in entries for file in entry.walk()]
    chosen = _choose_scripts(files)
    project = Project(str(folder.name))
    for name, file in chosen.items():
        root = folder.path if file.base == folder.base else file.base
        project.scripts[name] = Script(file.path, root)
    unused = [file for file in files if file not in chosen.values() and _may_be_a_script(file)]
    for name in (name for name in SCRIPTS if name not in chosen):
        if similar := [file.name for file in unused if name in list_resembled_scripts(file.name)]:
            project.renamed[name] = show(similar)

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
    if others := [*_list_without_scripts(entries, classmates)]:
        remarks.append(f"sin scripts: {show(entry.name for entry in others)}")
    if archives := [name for file in files for name in file.also_in]:
        remarks.append(f"tiene los mismos scripts, y no se califica aparte: {show(archives)}")
    unread = [f"{show([file.name])} {file.problem}" for file in files if file.problem]
    if chosen:
        remarks += unread
    else:
        advice = " con su nombre exacto" if unused else USE_PLAIN_GRADE
        project.problem = "; ".join(unread) or NO_SCRIPTS + advice
    return project


def _choose_scripts(files: list[Entry]) -> dict[str, Entry]:
    """Of namesakes, the student's own runs, then that of the fuller folder, then the higher one."""
    scripts = [*filter(_script_of, files)]
    sizes = Counter(file.name.parent for file in scripts)
    scripts.sort(key=lambda f: (not _is_own_script(f), -sizes[f.name.parent], len(f.name.parts)))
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
