"""Make one project's row of the checklist."""

from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path

from tools.judge.checklist import columns, demos, division, projects
from tools.judge.checklist.cells import NO, UNCHECKED, YES, Cell
from tools.judge.checklist.download import open_download
from tools.judge.checklist.projects import Project
from tools.judge.checklist.runs import TIMEOUT_S, Watcher

ITEMS = tuple(column.name for column in columns.COLUMNS)
COLUMNS = "estudiante", *ITEMS, "síes", UNCHECKED, "motivos"


@dataclass
class Row:
    student: str
    cells: dict[str, Cell] = field(default_factory=dict)
    remarks: list[str] = field(default_factory=list)

    def list_reasons(self) -> list[str]:
        """Return a sentence for each cell that is no «sí», and the remarks."""
        by_cell: dict[Cell, list[str]] = {}
        for item in ITEMS:
            by_cell.setdefault(self.cells[item], []).append(item)
        sentences = [
            f"{', '.join(named)} ({cell.mark}): {cell.reason}"
            for cell, named in by_cell.items()
            if cell.mark != YES
        ]
        return [*sentences, *dict.fromkeys(self.remarks)]

    def as_json(self) -> dict[str, str | int]:
        marks = [self.cells[item].mark for item in ITEMS]
        counts = marks.count(YES), marks.count(UNCHECKED)
        return dict(zip(COLUMNS, (self.student, *marks, *counts, " | ".join(self.list_reasons()))))


def is_unedited_row(row: list[str]) -> bool:
    """Return whether the cells agree with their counts. They do not after a teacher's change."""
    _, *marks, yeses, unchecked, _ = row
    counts = str(marks.count(YES)), str(marks.count(UNCHECKED))
    return set(marks) <= {YES, NO, UNCHECKED} and (yeses, unchecked) == counts


def check_project(url: str, folder: Path) -> Row:
    """Return the row of a folder or a ZIP, taken as one project."""
    with open_download(folder) as top:
        project = division.describe(top, top.entries)
        return make_row(url, replace(project, name=folder.name), Watcher())


def make_row(url: str, project: Project, watcher: Watcher) -> Row:
    """Any error becomes the row's reason, so that the other projects are checked."""
    reason = project.problem
    try:
        if project.scripts:
            observed = demos.play(url, project, watcher)
            cells = {column.name: column.judge(project, observed) for column in columns.COLUMNS}
            return Row(project.name, cells, [*project.remarks, *_list_remarks(observed)])
    except Exception as error:
        reason = f"el juez falló con él ({type(error).__name__}: {error}): repite el comando"
    return Row(project.name, dict.fromkeys(ITEMS, Cell(UNCHECKED, reason)), project.remarks)


def _list_remarks(observed: demos.Observed) -> Iterator[str]:
    """Yield what a teacher should know of the runs, although it changes no cell."""
    runs = [run for record in observed for run in record.runs]
    for run in runs:
        if run.was_stopped:
            yield f"{run.name} no terminó en {TIMEOUT_S} s, y el juez lo detuvo"
        if run.module_from_above:
            yield (
                f"{run.name} importa {run.module_from_above} de una carpeta superior: el juez se lo"
                " dio, pero Python no lo busca allí al ejecutar el script a mano"
            )
    for warning in filter(None, (run.fixed_address_warning for run in runs)):
        names = dict.fromkeys(run.name for run in runs if run.fixed_address_warning == warning)
        yield f"en {projects.name_scripts(names)}, {warning}"
