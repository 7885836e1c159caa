"""Print a failure's evidence: the event's history, body and page, and the program's output."""

import textwrap

from terminal import console
from tools.judge.results import FailureEvidence, HistoryItem

# How many entries of a long history are shown
SHOWN_FIRST = 7
SHOWN_LAST = 4
ELLIPSIS_LINE = "     …"
WIDTH = 78
JUDGED_AS_COURSE_NOTICE = (
    "El juez lo trata como un consumidor del curso: le envía eventos planos, y solo mira qué hace"
    " con los mensajes."
)


def print_evidence(evidence: FailureEvidence) -> None:
    if evidence.history:
        event = evidence.event
        title = f"Qué pasó con el evento {console.short(event)}:" if event else "Qué pasó:"
        _print_block(title, _format_history(evidence.history))
    print_message_body(evidence.body)
    if evidence.page:
        console.print_line(f"\nPara verlo paso a paso, abre en el navegador: {evidence.page}")
    if evidence.output:
        _print_block(
            "Lo último que imprimió el programa (palabras suyas, no del juez):",
            [
                f"│ {part}"
                for line in evidence.output
                for part in textwrap.wrap(console.clean(line), WIDTH - 4) or [""]
            ],
        )


def print_message_body(body: str) -> None:
    """Print what the judge sent, if anything. It is one line, so that it can be copied."""
    if body:
        console.print_line(f"\nEl cuerpo del mensaje que envió el juez:\n  {console.clean(body)}")


def _print_block(title: str, lines: list[str]) -> None:
    console.print_line(f"\n{title}")
    for line in lines:
        console.print_line(f"  {line[: WIDTH - 2]}")


def _format_history(history: list[HistoryItem]) -> list[str]:
    """Format the first entries, the last entries, and those around an effect."""
    shown = {*range(SHOWN_FIRST), *range(len(history) - SHOWN_LAST, len(history))}
    for index, item in enumerate(history):
        if item["kind"] == "effect":
            shown |= {index - 1, index, index + 1, index + 2}
    lines: list[str] = []
    for index, item in enumerate(history):
        if index in shown:
            lines.append(f"{item['at']:6.2f} s  {console.clean(item['what'])}")
        elif lines[-1] != ELLIPSIS_LINE:
            lines.append(ELLIPSIS_LINE)
    return lines
