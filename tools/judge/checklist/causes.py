"""Gather the findings of a row's cells by their cause, so that each is said once."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from tools.judge.checklist.cells import NO, UNCHECKED, Cell, Finding, join
from tools.judge.checklist.projects import SCRIPTS
from tools.judge.checklist.transcripts import shape_of


@dataclass
class Cause:
    marks: dict[str, str] = field(default_factory=dict)  # by column
    findings: list[Finding] = field(default_factory=list)

    def describe(self) -> str:
        """Say which cells it costs, which scripts have it, and which points they break."""
        groups = (
            f"{', '.join(items)} ({mark})"
            for mark in (NO, UNCHECKED)
            if (items := [item for item in self.marks if self.marks[item] == mark])
        )
        what = self._choose_sentence()
        scripts = [name for name in SCRIPTS if any(each.script == name for each in self.findings)]
        if scripts[1:]:
            who = "los siete scripts" if len(scripts) == len(SCRIPTS) else join(scripts)
            of_each = (
                f"ninguno {what.removeprefix('no ')}"
                if what.startswith("no ")
                else f"cada uno {what}"
            )
            what = f"{who}: {of_each}"
        elif scripts:
            what = f"{scripts[0]} {what}"
        if points := sorted({str(each.point) for each in self.findings if each.point}):
            what += f" ({'puntos' if points[1:] else 'punto'} {join(points)})"
        return f"{'; '.join(groups)}: {what}"

    def _choose_sentence(self) -> str:
        """One refusal may keep each script from something else. Then only the refusal is said."""
        findings = sorted(self.findings, key=lambda each: each.mark != NO)
        worst = findings[0]
        by_script = {each.script: _without_queue(each.what, each) for each in findings[::-1]}
        is_common = len({*by_script.values()}) == 1
        what = worst.what if is_common else f"recibió del broker el error {worst.refusal}"
        queues = sorted({f"'{each.queue}'" for each in findings})
        return what.replace(f"'{worst.queue}'", ", ".join(queues))


def list_causes(cells: Mapping[str, Cell]) -> list[Cause]:
    causes: dict[str, Cause] = {}
    crashes: dict[tuple[str, str], Finding] = {}
    for item, cell in cells.items():
        for finding in cell.findings:
            if finding.is_crash:  # The same crash may quote another id in each run.
                first = crashes.setdefault((finding.script, shape_of(finding.what)), finding)
                finding = finding._replace(what=first.what)
            key = _without_queue(finding.refusal, finding) or finding.what
            cause = causes.setdefault(key, Cause())
            cause.marks[item] = cell.mark
            cause.findings.append(finding)
    return [*causes.values()]


def _without_queue(text: str, finding: Finding) -> str:
    """Three consumers with one mistake get the same refusal, each for its own queue."""
    return text.replace(f"'{finding.queue}'", "''")
