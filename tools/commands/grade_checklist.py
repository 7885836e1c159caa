"""`kit.py grade FOLDER --checklist`: one row for each student's project of the course."""

import math
import os
import textwrap
import time
from argparse import Namespace
from contextlib import nullcontext
from pathlib import Path

from terminal import console
from terminal.broker.greeting import read_greeting
from terminal.exit_codes import EXIT_OK
from terminal.usage import wrong_usage
from tools.brokers import discovery
from tools.judge import brokers
from tools.judge.checklist import batch, report, report_files
from tools.judge.checklist.cells import UNCHECKED
from tools.judge.checklist.division import find_projects
from tools.judge.checklist.download import open_download
from tools.judge.checklist.grading import COLUMNS, ITEMS, Row, is_unedited_row
from tools.judge.checklist.projects import Project
from tools.judge.checklist.twins import remark_on_twins
from tools.judge.gradebook.table import ResultsCsvWriter
from tools.judge.hand_in import guard

SCREEN_WIDTH = report.WIDTH
CELL_WIDTH = 4
MAX_NAME_WIDTH = SCREEN_WIDTH - len("  síes") - CELL_WIDTH * len(ITEMS)
USUAL_PROJECT_S = 35
HOW_TO_GET_A_REPORT = (
    "Para leer el informe de un proyecto, con lo que imprimió cada script, comprueba solo su"
    " carpeta, sin copias antiguas ni ZIP dentro. --reports informes.zip guarda los de todos."
)


def run(arguments: Namespace, state: Path) -> int:
    """`state` is the folder in which the kit records its tables, and saves a project's report."""
    if arguments.program or arguments.challenge or arguments.course is not None:
        wrong_usage("--checklist no va con --command, --challenge, --course ni --no-course")
    if not arguments.file:
        wrong_usage("--checklist va con una carpeta o un ZIP: un proyecto, o toda la clase")
    if not arguments.file.exists():
        wrong_usage(f"no se encuentra {arguments.file}: revisa el nombre de la carpeta o del ZIP")
    reports = arguments.reports
    if reports and arguments.csv and reports.resolve() == arguments.csv.resolve():
        wrong_usage("--csv y --reports nombran el mismo archivo: da otro nombre a uno")
    guard.list_teachers_urls()  # A wrong setting ends the command here, and not in each row.
    discovery.stop_it_on_signals()  # The unpacked files are then deleted too.
    path = Path(os.path.abspath(arguments.file))
    with open_download(path.resolve()) as top:
        if not top.is_folder:
            wrong_usage(f"{path} {top.problem or 'no es una carpeta ni un ZIP: da su carpeta'}")
        if not (projects := find_projects(top, path.name)):
            wrong_usage(f"en {path} no hay ningún proyecto")
        remark_on_twins(projects)
        table = ResultsCsvWriter(arguments.csv, state, COLUMNS, is_unedited_row)
        with report_files.reserve(reports) if reports else nullcontext():
            rows = _check_projects(projects, table, arguments.yes)
            if arguments.csv:
                console.print_line(f"\nLa tabla está en {arguments.csv}.")
            _hand_back(rows, reports, state)
    return EXIT_OK


def _hand_back(rows: list[Row], reports: Path | None, state: Path) -> None:
    if reports:
        without = report_files.save_reports(rows, reports)
        count = len(rows) - len(without)
        console.print_line(f"\nInformes en {reports}: {count}." if count else "\nNo hay informes.")
        if without:
            console.print_line("Sin informe, porque no se ejecutaron o contienen otras filas:")
            console.print_line("\n".join(report.itemize(f"la fila «{row}»" for row in without)))
    elif rows[1:]:
        console.print_line("\n" + textwrap.fill(HOW_TO_GET_A_REPORT, SCREEN_WIDTH))
    elif rows[0].transcripts:
        file = report_files.save_report(rows[0], state)
        console.print_line(f"\nEl informe, con lo que imprimió cada script, está en {file}")


def _check_projects(projects: list[Project], table: ResultsCsvWriter, yes: bool) -> list[Row]:
    rows: list[Row] = []

    def on_row(row: Row) -> None:
        rows.append(row)
        table.write_row(tuple(row.as_json().values()))
        if console.is_json_mode():
            console.print_json(row.as_json())

    total = sum(bool(project.scripts) for project in projects)
    # The demos need the same broker as challenge 1, which does not kill it.
    with brokers.open_broker(yes, [1] if total else []) as broker, table:
        if broker:  # A count of attempts in x-death works on RabbitMQ 3, and not on 4.
            greeting = read_greeting(broker if isinstance(broker, str) else broker.url)
            console.print_line(f"El juez usa {greeting.name or 'un broker desconocido'}.")
        progress = _Progress(total)
        try:
            progress.print_count(0)
            batch.check_class(broker, projects, on_row, progress.print_count, progress.print_step)
        finally:  # Ctrl-C leaves the rows so far on the screen too.
            _print_table(rows)
            _print_reasons(rows, with_output=len(projects) == 1)
    return rows


class _Progress:
    """Says how many projects are done or, if there is only one, each of its steps."""

    def __init__(self, total: int) -> None:
        self._total = total
        self._started_at = time.monotonic()

    def print_step(self, step: str) -> None:
        if self._total == 1:
            console.print_line(f"  {console.clock()} {step}…")

    def print_count(self, done: int) -> None:
        if self._total < 2:
            return
        # The usual time counts as one more round, because the first ones to end are the quickest.
        elapsed_s = time.monotonic() - self._started_at
        each_s = (USUAL_PROJECT_S + elapsed_s) / (batch.AT_ONCE + done)
        rounds = math.ceil((self._total - done) / batch.AT_ONCE)
        minutes = math.ceil(rounds * batch.AT_ONCE * each_s / 60)
        line = f"  {console.clock()} {done} de {self._total} proyectos hechos"
        if minutes:
            line += f"; quedan unos {minutes} min" if minutes > 1 else "; queda 1 min o menos"
        console.print_line(line)


def _print_table(rows: list[Row]) -> None:
    """Each column's name has a line of its own."""
    if not rows:
        return
    names = [console.clean(row.student) for row in rows]
    width = max(len(name) for name in (COLUMNS[0], *names) if len(name) <= MAX_NAME_WIDTH)

    def print_cells(name: str, cells: list[str]) -> None:
        if len(name) > width:  # If it were cut, two rows could look alike.
            console.print_line(textwrap.fill(name, SCREEN_WIDTH))
            name = ""
        line = f"{name:{width}}  " + "".join(cell.ljust(CELL_WIDTH) for cell in cells)
        console.print_line(line.rstrip())

    console.print_line("")
    for position, item in enumerate(ITEMS):
        print_cells("", [*"|" * position, item])
    print_cells(COLUMNS[0], [*"|" * len(ITEMS), "síes"])
    for name, row in zip(names, rows, strict=True):
        marks = [row.cells[item].mark.replace(UNCHECKED, "?") for item in ITEMS]
        print_cells(name, [*marks, str(row.as_json()["síes"])])
    console.print_line(f"«?» es «{UNCHECKED}».")


def _print_reasons(rows: list[Row], with_output: bool) -> None:
    for row in rows:
        if with_output:
            lines = [*report.explain_causes(row), *report.itemize(row.remarks)]
        else:
            lines = [*report.itemize(row.list_reasons())]
        if lines:
            title = f"{COLUMNS[-1]} de {console.clean(row.student)}:"
            console.print_line("\n".join(["", textwrap.fill(title, SCREEN_WIDTH), *lines]))
