"""How the tests of a pytest ended: tools/commands/test.py starts it, and reads it here.

This module is also the plugin of that pytest which writes into a file what the closing line counts.
A pytest that crashes writes none.
"""

import json
import subprocess
from collections import Counter
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from terminal.config import ROOT

FAILURES = ("failed", "error")  # pytest's words for a failed test, and for a failed fixture
REASON_CHARACTERS = 300
Result = tuple[str, str, str]  # outcome, test, reason of a failure


@dataclass(frozen=True)
class Run:
    """What one pytest came to, or several together."""

    exit_code: int
    results: list[Result]

    @property
    def failures(self) -> dict[str, str]:
        """The tests that failed, and why."""
        return {test: why for outcome, test, why in self.results if outcome in FAILURES}

    @property
    def only_tests_failed(self) -> bool:
        """Whether there are failures, and none of pytest itself or on import of a test file."""
        return bool(self.failures) and self.exit_code == pytest.ExitCode.TESTS_FAILED

    def passed(self, test: str) -> bool:
        return ("passed", test, "") in self.results and test not in self.failures

    def corrected(self, second: "Run") -> "Run":
        """Return this run with the results of the tests that have run a second time."""
        repeated = {test for _, test, _ in second.results}
        kept = [result for result in self.results if result[1] not in repeated]
        return Run(second.exit_code, kept + second.results)

    def closing_line(self, seconds: float) -> str:
        """Return the closing line that one pytest would print."""
        counts = sorted(Counter(outcome for outcome, _, _ in self.results).items())
        total = ", ".join(f"{count} {in_words(outcome, count)}" for outcome, count in counts)
        return f" {total} in {seconds:.1f}s ".center(80, "=")


def together(runs: list[Run]) -> Run:
    return Run(max(run.exit_code for run in runs), [one for run in runs for one in run.results])


def in_words(outcome: str, count: int) -> str:
    """Return pytest's name of an outcome; errors and warnings have a plural."""
    name = outcome.removesuffix("s")
    return name + "s" * (count != 1) if name in ("error", "warning") else outcome


def run_pytest(command: list[str], environment: dict[str, str], file: Path) -> tuple[str, Run]:
    """Run a pytest to its end and return what it printed, too. file: for its results."""
    ended = subprocess.run(
        [*command, "-p", __name__, f"--results={file}"],
        cwd=ROOT,
        env=environment,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        encoding="utf-8",
        errors="replace",
    )
    if file.exists():
        results = [
            (outcome, test, why)
            for outcome, test, why in json.loads(file.read_text(encoding="utf-8"))
        ]
        return ended.stdout.rstrip(), Run(abs(ended.returncode), results)
    crash = f"pytest se cerró con código {ended.returncode} antes de terminar sus pruebas."
    return (
        f"{ended.stdout.rstrip()}\n{crash}",
        Run(pytest.ExitCode.INTERNAL_ERROR, [("error", "pytest", crash)]),
    )


# ---------------------------------------------------------------- the plugin


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--results", type=Path, help="write how the tests ended into this file")


def pytest_terminal_summary(terminalreporter: Any, config: pytest.Config) -> None:
    results = [
        (outcome, report.nodeid, reason(report) if outcome in FAILURES else "")
        for outcome, reports in terminalreporter.stats.items()
        if outcome
        for report in reports
    ]
    config.getoption("--results").write_text(json.dumps(results), encoding="utf-8")


def reason(report: pytest.TestReport | pytest.CollectReport) -> str:
    """Return the message of the exception, in one line."""
    crash = getattr(report.longrepr, "reprcrash", None)
    text = crash.message if crash else report.longreprtext
    return " ".join(text.split())[:REASON_CHARACTERS]
