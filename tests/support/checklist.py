"""Edit a copy of the course's project, and get its row of `grade --checklist`."""

import shutil
from collections.abc import Iterable
from pathlib import Path

import pytest

from tests.support import repetitions
from tests.support.paths import ROOT
from tools.judge.checklist import grading
from tools.judge.checklist.cells import YES, Cell

SOLUTION = ROOT / "soluciones" / "proyecto"
SHARED = "rabbit.py"


def checked(url: str, folder: Path) -> grading.Row:
    """If the machine is too busy, try again, as the judge advises."""
    row = grading.check_project(url, folder)
    if "muy ocupado" in row.as_json()["motivos"]:
        repetitions.note("the checklist found the machine too busy")
        row = grading.check_project(url, folder)
    return row


def failing(row: grading.Row) -> dict[str, str]:
    return {item: cell.mark for item, cell in row.cells.items() if cell.mark != YES}


def reason_of(cell: Cell) -> str:
    return "; ".join(finding.what for finding in cell.findings)


def edit(file: Path, old: str, new: str) -> None:
    text = file.read_text("utf-8")
    assert text.count(old) == 1, old
    file.write_text(text.replace(old, new), "utf-8")


def check_mistake(
    url: str, tmp_path: Path, cells: dict, words: str, file: str, *change: str
) -> None:
    """Change one line, and assert the cells that are no «sí», and words of their reason."""
    project = shutil.copytree(SOLUTION, tmp_path / "ana")
    edit(project / file, *change)
    row = checked(url, project)
    assert failing(row) == cells and words in row.as_json()["motivos"], row.list_reasons()


def with_heavy_marks(mistakes: Iterable[str], in_ci: set[str]) -> list:
    heavy = pytest.mark.heavy(reason="CI has other hand-ins of its kind")
    return [pytest.param(name, marks=() if name in in_ci else heavy) for name in mistakes]
