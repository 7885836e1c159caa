"""`kit.py grade FOLDER --checklist`: one row for each student's project of the course."""

import math
import os
import textwrap
import time
from argparse import Namespace
from pathlib import Path

from terminal import console
from terminal.broker.greeting import read_greeting
from terminal.exit_codes import EXIT_OK
from terminal.usage import wrong_usage
from tools.brokers import discovery
from tools.judge import brokers
from tools.judge.checklist import batch
from tools.judge.checklist.cells import UNCHECKED
from tools.judge.checklist.division import find_projects
from tools.judge.checklist.download import open_download
from tools.judge.checklist.grading import COLUMNS, ITEMS, Row, is_unedited_row
from tools.judge.checklist.projects import Project
from tools.judge.checklist.twins import remark_on_twins
from tools.judge.display import WIDTH
from tools.judge.gradebook.table import ResultsCsvWriter
from tools.judge.hand_in import guard

SCREEN_WIDTH = 100
CELL_WIDTH = 4
MAX_NAME_WIDTH = SCREEN_WIDTH - len("  síes") - CELL_WIDTH * len(ITEMS)
USUAL_PROJECT_S = 35


def run(arguments: Namespace, state: Path) -> int:
    """`state` is the folder in which the kit records the tables that it has written."""
    if arguments.program or arguments.challenge or arguments.course is not None:
        wrong_usage("--checklist no va con --command, --challenge, --course ni --no-course")
    if not arguments.file:
        wrong_usage("--checklist va con una carpeta o un ZIP: un proyecto, o toda la clase")
    if not arguments.file.exists():
        wrong_usage(f"no se encuentra {arguments.file}: revisa el nombre de la carpeta o del ZIP")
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
        _check_projects(projects, table, arguments.yes)
    if arguments.csv:
        console.print_line(f"\nLa tabla está en {arguments.csv}.")
    return EXIT_OK


def _check_projects(projects: list[Project], table: ResultsCsvWriter, yes: bool) -> None:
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
    """Each column's name has a line of its own, and the reasons go below the table."""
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
    for name, row in zip(names, rows, strict=True):
        if reasons := row.list_reasons():
            console.print_line("\n" + textwrap.fill(f"{COLUMNS[-1]} de {name}:", SCREEN_WIDTH))
        for reason in map(console.clean, reasons):
            console.print_line(
                textwrap.fill(reason, WIDTH, initial_indent="  - ", subsequent_indent="    ")
            )
