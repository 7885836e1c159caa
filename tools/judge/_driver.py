"""The course of one run, which is the same for a challenge of `grade` and a stage of `build`.

open_harness() sets the run up. The caller plays its scenario and checks its rules. Then
end_program_and_explain_error() and collect_evidence() give what explains a failure.
"""

import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from tools.judge import report, submission
from tools.judge.effects import EffectsReader
from tools.judge.harness import Harness
from tools.judge.history import HistoryItem
from tools.judge.results import FailureEvidence, Violation
from tools.judge.sandbox import Sandbox


@contextmanager
def open_harness(
    sandbox: Sandbox,
    effects_in: Callable[[Path], EffectsReader],
    command: list[str] | str,
    file: Path | None,
    origin: submission.Origin,
    seed: int | None = None,
) -> Iterator[Harness]:
    """Yield a harness whose program and effects are in a temporary folder."""
    with tempfile.TemporaryDirectory(prefix="kit-judge-", ignore_cleanup_errors=True) as name:
        folder = Path(name)
        with Harness(sandbox, effects_in(folder), command, file, folder, seed, origin) as harness:
            yield harness


def end_program_and_explain_error(harness: Harness) -> str:
    """End the program and read its last lines. Explain a known error in them, or return ""."""
    harness.program.kill_and_wait()
    harness.program.drain_output()
    return submission.explain_error(harness.program.output_tail)


def collect_evidence(
    harness: Harness,
    violation: Violation | None,
    history: list[HistoryItem],
    with_output: bool,
    with_body: bool,
    page_file: Path | None,
    page_title: str,
) -> FailureEvidence:
    """Return what shows the violation. With `page_file`, also replace the judge's HTML page."""
    event = violation.events[0] if violation and violation.events else ""
    return FailureEvidence(
        event=event,
        history=history,
        output=harness.program.last_output_lines() if with_output else [],
        page=report.write_page(harness, violation, page_title, page_file) if page_file else "",
        body=harness.history.published_body_text(event) if with_body else "",
    )
