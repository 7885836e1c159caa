"""What a check may find of a script, and the cell that those findings make.

«sí» needs something that the judge has seen of each script. «no» needs a missing file, or a point
of the hand-out that was seen broken. Anything else is «sin comprobar».
"""

from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

from tools.judge.checklist.runs import Run
from tools.judge.checklist.transcripts import Transcript

YES, NO, UNCHECKED = "sí", "no", "sin comprobar"


class Finding(NamedTuple):
    mark: str
    script: str  # "" if `what` is a whole sentence
    what: str = ""  # The rest of a sentence that begins with the script's name
    point: int = 0  # of the hand-out, if the script has broken one
    refusal: str = ""  # the broker's reply that has stopped the script
    queue: str = ""  # the queue that this reply is about
    is_crash: bool = False  # Then `what` quotes the script's last words.
    transcript: Transcript | None = None  # only if the wire does not show why it happened


class Cell(NamedTuple):
    mark: str
    findings: tuple[Finding, ...] = ()  # its reasons


type Findings = Iterator[Finding]


def seen(run: Run) -> Finding:
    """The script was seen doing what the column asks of it."""
    return Finding(YES, run.name)


def fault(run: Run, what: str, point: int) -> Finding:
    """The script has done something that this point of the hand-out forbids."""
    return Finding(NO, run.name, what, point)


def unexplained_fault(run: Run, what: str, point: int) -> Finding:
    """The script has broken this point, and only its output may say why."""
    return fault(run, what, point)._replace(transcript=run.transcript)


def omission(run: Run, what: str, point: int) -> Finding:
    """The script has not done something that this point asks for, perhaps for another cause."""
    finding = doubt(run, what)
    return finding if run.doubt else finding._replace(mark=NO, point=point)


def doubt(run: Run, what: str) -> Finding:
    """The judge could not see what the column asks for."""
    answer = run.refusal and f", y el broker le contestó {run.refusal}"
    finding = Finding(UNCHECKED, run.name, run.doubt or what + answer)
    if run.is_stopped_by_refusal and not run.doubt:
        return finding._replace(refusal=run.refusal, queue=run.refused_queue)
    if run.has_crashed:
        return finding._replace(is_crash=True)
    return finding._replace(transcript=run.transcript)


def make_cell(scripts: Iterable[str], findings: Iterable[Finding]) -> Cell:
    """Return the worst mark, with the first finding of each script that has it."""
    found = [*findings]
    # A script that was not seen is named only if the cell has no better reason.
    if all(each.mark == YES for each in found):
        approved = {each.script for each in found}
        found += [
            Finding(UNCHECKED, name, "no llegó a hacer lo que esta columna comprueba")
            for name in scripts
            if name not in approved
        ]
    for mark in NO, UNCHECKED:
        first: dict[str, Finding] = {}
        for finding in found:
            if finding.mark == mark:
                first.setdefault(finding.script, finding)
        if first:
            return Cell(mark, tuple(first.values()))
    return Cell(YES)


def join(words: Collection[str]) -> str:
    *first, last = words
    return f"{', '.join(first)} y {last}" if first else last
