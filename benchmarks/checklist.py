"""The part of `kit.py bench` that grades a class, as Moodle downloads it."""

import json
import shutil
import time
from pathlib import Path

from benchmarks.rig import Bench, BenchError
from tools.judge.checklist.grading import ITEMS
from tools.judge.checklist.originals import SOLUTION

SHARE = 1000  # The class has a student for so many of a round's events.


def checklist(bench: Bench) -> dict:
    """Seconds that `grade --checklist` takes for one project and for a class, once each."""
    if not SOLUTION.is_dir():  # A teacher may have deleted it.
        return {}
    students = max(2, bench.events // SHARE)
    return {
        "students": students,
        "one_project_s": _grade(bench, 1),
        "class_s": _grade(bench, students),
    }


def _grade(bench: Bench, students: int) -> int:
    """Each student hands in the solution, in a ZIP. The time includes the judge's own broker."""
    folder = bench.folder / f"entregas-{students}"
    for number in range(students):
        own = folder / f"Estudiante {number}_{number}_assignsubmission_file"
        shutil.make_archive(str(own / "proyecto"), "zip", SOLUTION)
    download = Path(shutil.make_archive(str(folder), "zip", folder))
    started_at = time.monotonic()
    output = bench.output("grade", "kit.py", "grade", download, "--checklist", "--json", "--yes")
    seconds = round(time.monotonic() - started_at)
    if [json.loads(line)["síes"] for line in output.splitlines()] != [len(ITEMS)] * students:
        raise BenchError(
            "La solución no obtuvo todos los síes: repite con el equipo menos ocupado."
        )
    return seconds
