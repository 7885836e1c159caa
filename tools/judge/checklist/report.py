"""A row as its student reads it. It has nothing that is for the teacher."""

import textwrap
from collections.abc import Iterable, Iterator
from itertools import groupby

from terminal import console
from tools.judge.checklist.causes import Cause, list_causes
from tools.judge.checklist.cells import join
from tools.judge.checklist.grading import Row
from tools.judge.checklist.transcripts import shape_of

WIDTH = 100
ABOUT_THE_RUNS = (
    "El juez ejecutó cada script en una copia del proyecto, con pika y python-dotenv. Nadie"
    " contesta a un input(). Lo que un script imprime no decide ninguna casilla."
)


def write_report(row: Row) -> str:
    lines = [f"Informe de {console.clean(row.student)}", ""]
    lines += (f"  {item:12}{cell.mark}" for item, cell in row.cells.items())
    if causes := [*explain_causes(row)]:
        lines += "", "Motivos, con los puntos del enunciado", *causes
    if row.own_remarks:
        lines += "", "Observaciones, que no cambian ninguna casilla", *itemize(row.own_remarks)
    lines += "", textwrap.fill(ABOUT_THE_RUNS, WIDTH)
    for demo, transcripts in groupby(row.transcripts, lambda each: each.demo):
        lines += "", f"── {demo} ──"
        for each in transcripts:
            printed = [f"│ {line}" for line in each.list_lines()] or ["[no imprimió nada]"]
            lines += "", f"$ {each.command}", *printed, f"[{each.ending}]"
    return "\n".join(lines) + "\n"


def itemize(sentences: Iterable[str]) -> Iterator[str]:
    for sentence in map(console.clean, sentences):
        yield textwrap.fill(
            sentence, WIDTH, initial_indent="  - ", subsequent_indent="    ", break_on_hyphens=False
        )


def explain_causes(row: Row) -> Iterator[str]:
    """Yield each cause, and below it the output that may explain it."""
    shown: set[tuple[str, str]] = set()
    for cause in list_causes(row.cells):
        yield from itemize([cause.describe()])
        for scripts, lines in _list_outputs(cause, shown):
            yield f"    Últimas líneas nuevas de {join(scripts)}:"
            yield from (f"    │ {line}" for line in lines)


def _list_outputs(
    cause: Cause, shown: set[tuple[str, str]]
) -> Iterable[tuple[list[str], list[str]]]:
    """Return each group of scripts that printed the same lines, with those lines.

    `shown` collects the script and the shape of each line, so that no output is shown twice."""
    outputs: dict[tuple[str, ...], tuple[list[str], list[str]]] = {}
    told = set()
    for finding in cause.findings:
        if finding.transcript and finding.script not in told:
            told.add(finding.script)
            lines = finding.transcript.list_new_lines()
            shapes = tuple(map(shape_of, lines))
            if new := {(finding.script, shape) for shape in shapes} - shown:
                shown |= new
                outputs.setdefault(shapes, ([], lines))[0].append(finding.script)
    return outputs.values()
