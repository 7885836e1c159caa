"""`kit.py grade FOLDER --checklist`: one row for each student's project of the course."""

import os
import textwrap
from argparse import Namespace
from pathlib import Path

from terminal import console
from terminal.broker.greeting import read_greeting
from terminal.exit_codes import EXIT_OK
from terminal.usage import wrong_usage
from tools.judge import brokers
from tools.judge.checklist import projects
from tools.judge.checklist.cells import UNCHECKED
from tools.judge.checklist.grading import COLUMNS, ITEMS, Row, check_project, is_unedited_row
from tools.judge.display import WIDTH
from tools.judge.gradebook.table import ResultsCsvWriter
from tools.judge.hand_in import guard


def run(arguments: Namespace, state: Path) -> int:
    """`state` is the folder in which the kit records the tables that it has written."""
    if arguments.program or arguments.challenge or arguments.course is not None:
        wrong_usage("--checklist no va con --command, --challenge, --course ni --no-course")
    if not (arguments.file and arguments.file.is_dir()):
        wrong_usage("--checklist va con una carpeta: la de un proyecto, o la de toda la clase")
    guard.list_teachers_urls()  # A wrong setting ends the command here, and not in each row.
    top = Path(os.path.abspath(arguments.file))
    if not (folders := projects.find_projects(top)):
        wrong_usage(f"en la carpeta {top} no hay ningún proyecto")
    table = ResultsCsvWriter(arguments.csv, state, COLUMNS, is_unedited_row)
    rows: list[Row] = []
    # The demos need the same broker as challenge 1, which does not kill it.
    with brokers.open_broker(arguments.yes, [1]) as broker, table:
        url = broker if isinstance(broker, str) else broker.url
        # A count of attempts in x-death works on RabbitMQ 3, and not on 4.
        console.print_line(f"El juez usa {read_greeting(url).name or 'un broker desconocido'}.")
        try:
            for position, folder in enumerate(folders, 1):
                title = f"{position} de {len(folders)}: {console.clean(folder.name)}"
                console.print_line(f"\n{console.paint(title, 'bold')}")
                if not isinstance(broker, str) and not broker.running:
                    broker.start()
                rows.append(check_project(url, folder, _print_step))
                _report_row(rows[-1], table)
        finally:  # Ctrl-C leaves the rows so far on the screen too.
            _print_table(rows)
    if arguments.csv:
        console.print_line(f"\nLa tabla está en {arguments.csv}.")
    return EXIT_OK


def _print_step(step: str) -> None:
    console.print_line(f"  {console.clock()} {step}…")


def _report_row(row: Row, table: ResultsCsvWriter) -> None:
    fields = row.as_json()
    table.write_row(tuple(fields.values()))
    if console.is_json_mode():
        console.print_json(fields)
    console.print_line(
        f"  síes: {fields['síes']} de {len(ITEMS)}; {UNCHECKED}: {fields[UNCHECKED]}"
    )


def _print_table(rows: list[Row]) -> None:
    """The last column is too wide for a screen, so it goes below the others."""
    if not rows:
        return
    cells = [tuple(row.as_json().values())[:-1] for row in rows]
    console.print_line("\n".join(["", *console.table([COLUMNS[:-1], *cells])]))
    for row in filter(Row.list_reasons, rows):
        console.print_line(f"\n{COLUMNS[-1]} de {console.clean(row.student)}:")
        for reason in map(console.clean, row.list_reasons()):
            console.print_line(
                textwrap.fill(reason, WIDTH, initial_indent="  - ", subsequent_indent="    ")
            )
