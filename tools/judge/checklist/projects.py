"""Find the projects in a folder, and the scripts of the README's demos in each."""

from collections import Counter
from collections.abc import Collection, Iterator
from pathlib import Path

from terminal.config import ROOT
from tools.judge.gradebook import jobs
from tools.judge.hand_in import known_problems, launches

PUBLISHER = "events_publisher_levels.py"
EMAIL = "email_consumer_simple.py"
LOYALTY = "loyalty_consumer_simple.py"
ANALYTICS = "analytics_consumer.py"
SETUP = "setup_queues.py"
SIMULATOR = "simulate_fail_publisher.py"
READER = "dead_letter_consumer.py"
CONSUMERS = EMAIL, LOYALTY, ANALYTICS
SCRIPTS = PUBLISHER, *CONSUMERS, SETUP, SIMULATOR, READER
ORIGINALS = {"del kit": ROOT, "de la solución": ROOT / jobs.SOLVED_PROJECT}


def find_projects(top: Path) -> list[Path]:
    """Return `top` if it is a project. Otherwise return its folders, links and archives.

    A project may divide its scripts among folders, whereas two students have the same ones."""
    entries = jobs.list_entries(top)
    own = {entry.name.lower() for entry in entries}.intersection(SCRIPTS)
    parts = [names for entry in entries if (names := find_scripts(entry).keys() - own)]
    below = Counter(name for names in parts for name in names)
    if (own or parts[1:]) and max(below.values(), default=0) < 2:
        return [top]
    return [
        entry
        for entry in entries
        if not entry.is_file() or entry.suffix.lower() in known_problems.ARCHIVE_SUFFIXES
        if not launches.is_virtual_environment(entry)
    ]


def find_scripts(folder: Path) -> dict[str, Path]:
    """Return the project's scripts by name.

    Of two namesakes, the one that is not the kit's counts, and else the one nearer the top."""
    files = jobs.walk(folder) if jobs.can_enter(folder) else ()
    scripts = [file for file in files if file.name.lower() in SCRIPTS and file.is_file()]
    scripts.sort(key=lambda file: (_is_copy(file, ROOT), len(file.parts), file), reverse=True)
    found = {file.name.lower(): file for file in scripts}
    return {name: found[name] for name in SCRIPTS if name in found}


def _is_copy(script: Path, originals: Path) -> bool:
    original = originals / script.name.lower()
    return original.is_file() and jobs.hash_source(script) == jobs.hash_source(original)


def explain_no_scripts(folder: Path) -> str:
    if not jobs.can_enter(folder):
        return known_problems.explain_why_cannot_run(folder) or jobs.CLOSED_FOLDER_REASON
    return (
        "no tiene ninguno de los siete scripts: califica sus programas con grade, sin --checklist"
    )


def list_remarks(folder: Path, scripts: dict[str, Path]) -> Iterator[str]:
    """Yield what a teacher should know of the files, although it changes no cell."""
    for whose, originals in ORIGINALS.items():
        if copies := [name for name, file in scripts.items() if _is_copy(file, originals)]:
            yield f"copia sin cambios {whose}: {', '.join(copies)}"
    for parent in dict.fromkeys(file.parent for file in scripts.values() if file.parent != folder):
        names = [name for name, file in scripts.items() if file.parent == parent]
        yield f"en la subcarpeta {parent.relative_to(folder).as_posix()}: {name_scripts(names)}"


def name_scripts(names: Collection[str]) -> str:
    return "los siete scripts" if len(names) == len(SCRIPTS) else ", ".join(names)
