"""Make one project's row of the checklist."""

from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path

from tools.judge.checklist import columns, demos, division, projects
from tools.judge.checklist.causes import list_causes
from tools.judge.checklist.cells import NO, UNCHECKED, YES, Cell, Finding
from tools.judge.checklist.download import open_download
from tools.judge.checklist.projects import Project
from tools.judge.checklist.runs import TIMEOUT_S, Run, Watcher
from tools.judge.checklist.transcripts import Transcript

ITEMS = tuple(column.name for column in columns.COLUMNS)
COLUMNS = "estudiante", *ITEMS, "síes", UNCHECKED, "motivos"


@dataclass
class Row:
    student: str
    cells: dict[str, Cell] = field(default_factory=dict)
    remarks: list[str] = field(default_factory=list)  # for the teacher
    own_remarks: list[str] = field(default_factory=list)  # for the student
    transcripts: list[Transcript] = field(default_factory=list)  # Without any, it has no report.

    def list_reasons(self) -> list[str]:
        """Return a sentence for each cause of a cell that is no «sí», and the remarks."""
        return [*(cause.describe() for cause in list_causes(self.cells)), *self.remarks]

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
            runs = [run for record in observed for run in record.runs]
            of_runs = dict.fromkeys(_list_remarks(runs))
            remarks = [*project.remarks, *of_runs], [*project.own_remarks, *of_runs]
            return Row(project.name, cells, *remarks, [run.transcript for run in runs])
    except Exception as error:
        reason = f"el juez falló con él ({type(error).__name__}: {error}): repite el comando"
    cell = Cell(UNCHECKED, (Finding(UNCHECKED, "", reason),))
    return Row(project.name, dict.fromkeys(ITEMS, cell), project.remarks)


def _list_remarks(runs: list[Run]) -> Iterator[str]:
    """Yield what is worth knowing of the runs, although it changes no cell."""
    for run in runs:
        if run.was_stopped:
            yield f"{run.name} no terminó en {TIMEOUT_S} s, y el juez lo detuvo"
    for warning in (warning for run in runs for warning in run.warnings):
        names = dict.fromkeys(run.name for run in runs if warning in run.warnings)
        yield f"en {projects.name_scripts(names)}, {warning}"
