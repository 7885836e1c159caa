"""Find the projects in a folder, and the scripts of the README's demos in each."""

from collections import Counter
from collections.abc import Iterator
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
SCRIPTS = PUBLISHER, EMAIL, LOYALTY, ANALYTICS, SETUP, SIMULATOR, READER
ORIGINALS = {"del kit": ROOT, "de la solución": ROOT / jobs.SOLUTIONS / "proyecto"}


def find_projects(top: Path) -> list[Path]:
    """Return `top` if it is a project. Otherwise return its folders, links and archives.

    A class's folder may hold a stray script, but then its students have the other ones."""
    entries = jobs.list_entries(top)
    own = {entry.name.lower() for entry in entries}.intersection(SCRIPTS)
    below = Counter(name for entry in entries for name in find_scripts(entry).keys() - own)
    if own and max(below.values(), default=0) < 2:
        return [top]
    return [
        entry
        for entry in entries
        if not entry.is_file() or entry.suffix.lower() in known_problems.ARCHIVE_SUFFIXES
        if not launches.is_virtual_environment(entry)
    ]


def find_scripts(folder: Path) -> dict[str, Path]:
    """Return the project's scripts by name. Of two namesakes, the one nearer the top counts."""
    files = jobs.walk(folder) if jobs.can_enter(folder) else ()
    deepest_first = sorted(files, key=lambda file: (len(file.parts), file), reverse=True)
    found = {file.name.lower(): file for file in deepest_first if file.is_file()}
    return {name: found[name] for name in SCRIPTS if name in found}


def explain_no_scripts(folder: Path) -> str:
    if not jobs.can_enter(folder):
        return known_problems.explain_why_cannot_run(folder) or jobs.CLOSED_FOLDER_REASON
    return (
        "no tiene ninguno de los siete scripts: califica sus programas con grade, sin --checklist"
    )


def list_remarks(folder: Path, scripts: dict[str, Path]) -> Iterator[str]:
    """Yield what a teacher should know of the files, although it changes no cell."""
    for whose, originals in ORIGINALS.items():
        copies = [
            name
            for name, file in scripts.items()
            if (originals / name).is_file()
            and jobs.hash_source(file) == jobs.hash_source(originals / name)
        ]
        if copies:
            yield f"copia sin cambios {whose}: {', '.join(copies)}"
    paths = (file.relative_to(folder) for file in scripts.values())
    if nested := [path.as_posix() for path in paths if path.parent.name]:
        yield f"en una subcarpeta: {', '.join(nested)}"
