"""Gather the findings of a row's cells by their cause, so that each is said once."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from tools.judge.checklist.cells import NO, UNCHECKED, Cell, Finding, join
from tools.judge.checklist.projects import SCRIPTS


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
        worst = min(self.findings, key=lambda each: each.mark != NO)
        queues = dict.fromkeys(f"'{each.queue}'" for each in self.findings)
        what = worst.what.replace(f"'{worst.queue}'", join(queues))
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


def list_causes(cells: Mapping[str, Cell]) -> list[Cause]:
    causes: dict[str, Cause] = {}
    for item, cell in cells.items():
        for finding in cell.findings:
            # Three consumers with one mistake get the same refusal, each for its own queue.
            refusal = finding.refusal.replace(f"'{finding.queue}'", "''")
            cause = causes.setdefault(refusal or finding.what, Cause())
            cause.marks[item] = cell.mark
            cause.findings.append(finding)
    return [*causes.values()]
