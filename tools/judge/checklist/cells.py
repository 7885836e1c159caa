"""What a check may find of a script, and the cell that those findings make.

«sí» needs something that the judge has seen of each script. «no» needs a missing file, or a point
of the hand-out that was seen broken. Anything else is «sin comprobar».
"""

from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

from tools.judge.checklist.runs import Run

YES, NO, UNCHECKED = "sí", "no", "sin comprobar"


class Cell(NamedTuple):
    mark: str
    reason: str = ""


class Finding(NamedTuple):
    mark: str
    script: str
    what: str = ""  # The rest of a sentence that begins with the script's name


type Findings = Iterator[Finding]


def seen(run: Run) -> Finding:
    """The script was seen doing what the column asks of it."""
    return Finding(YES, run.name)


def fault(run: Run, what: str, point: int) -> Finding:
    """The script has done something that this point of the hand-out forbids."""
    return Finding(NO, run.name, f"{what} (punto {point})")


def omission(run: Run, what: str, point: int) -> Finding:
    """The script has not done something that this point asks for, perhaps for another cause."""
    finding = doubt(run, what)
    return finding if run.doubt else fault(run, finding.what, point)


def doubt(run: Run, what: str) -> Finding:
    """The judge could not see what the column asks for."""
    answer = run.refusal and f", y el broker le contestó {run.refusal}"
    return Finding(UNCHECKED, run.name, run.doubt or what + answer)


def make_cell(scripts: Iterable[str], findings: Iterable[Finding]) -> Cell:
    """Return the worst mark, with the first reason of each script that has it."""
    found = [*findings]
    if all(each.mark == YES for each in found):  # Any other finding explains more than this.
        approved = {each.script for each in found}
        found += [
            Finding(UNCHECKED, name, "no llegó a hacer lo que esta columna comprueba")
            for name in scripts
            if name not in approved
        ]
    for mark in NO, UNCHECKED:
        reasons: dict[str, str] = {}
        for finding in found:
            if finding.mark == mark:
                reasons.setdefault(finding.script, finding.what)
        if reasons:
            return Cell(mark, "; ".join(_group_by_reason(reasons)))
    return Cell(YES)


def _group_by_reason(reasons: dict[str, str]) -> Iterator[str]:
    for what in dict.fromkeys(reasons.values()):
        names = [name for name in reasons if reasons[name] == what]
        yield f"{join(names)}: cada uno {what}" if names[1:] else f"{names[0]} {what}"


def join(words: Collection[str]) -> str:
    *first, last = words
    return f"{', '.join(first)} y {last}" if first else last
