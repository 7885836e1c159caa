"""Check a program against the stages of `kit.py build`."""

import tempfile
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from terminal import console
from tools.board.export import saved_page
from tools.judge import report, submission
from tools.judge.hints import REASONS
from tools.judge.results import BuildResult, Evidence, StageFailure
from tools.judge.sandbox import DisposableBroker
from tools.judge.stage_harness import StageFailed, StageHarness
from tools.judge.stages import STAGES
from tools.judge.tracking import replay
from tools.trace.entries import EFFECT, Step
from tools.wire.events import Closed

MAX_HISTORY_ENTRIES = 100


def check_stages(
    broker: DisposableBroker | str,
    command: list[str] | str,
    file: Path | None,
    on_passed: Callable[[int], None] = lambda _: None,
    page_file: Path | None = None,
) -> BuildResult:
    """Check the stages up to the first failure. Raises AMQPError or OSError if the broker fails."""
    if file and (reason := submission.why_cannot_run(file)):
        return BuildResult(0, len(STAGES), StageFailure(1, "cannot run", reason))
    url = broker if isinstance(broker, str) else broker.url
    for number in range(1, len(STAGES) + 1):
        if failure := check_stage(number, url, command, file, page_file):
            return BuildResult(number - 1, len(STAGES), failure)
        on_passed(number)
    return BuildResult(len(STAGES), len(STAGES))


def check_stage(
    number: int,
    url: str,
    command: list[str] | str,
    file: Path | None,
    page_file: Path | None = None,
) -> StageFailure | None:
    """Return why the program fails this stage, or None if it passes.

    The command runs in a copy of the file's folder, or without a file in the current folder.
    """
    with (
        tempfile.TemporaryDirectory(prefix="kit-build-", ignore_cleanup_errors=True) as work,
        StageHarness(
            url,
            command,
            submission.copy_folder(file, Path(work)) if file else Path.cwd(),
            Path(work),
        ) as harness,
    ):
        try:
            STAGES[number - 1].run(harness)
        except StageFailed as failed:
            return _explain(harness, number, failed, page_file)
    return None


def _explain(
    harness: StageHarness, number: int, failed: StageFailed, page_file: Path | None
) -> StageFailure:
    harness.program.end()
    harness.program.drain_output()
    if reason := submission.explain_error(harness.program.tail):
        return StageFailure(number, "cannot run", reason)
    reason = REASONS[failed.why].sentence.format(**failed.details)
    history = [
        entry.as_json()
        for entry in harness.journal[1:]  # the first entry is the program's start
        if failed.event and entry.event in (failed.event, None)
    ]
    page = ""
    if page_file and history:
        page = report.save(page_file, lambda: _page(harness, failed.event, reason))
    output = harness.program.last_lines()
    evidence = Evidence(failed.event, history[:MAX_HISTORY_ENTRIES], output, page)
    return StageFailure(number, failed.why, console.clean(reason), evidence)


def _page(harness: StageHarness, event: str, reason: str) -> str:
    """Render the event's page, adding its effects, which the AMQP traffic does not show."""
    wire_events, topology = harness.recording.events.copy(), harness.proxy.topology()
    while isinstance(wire_events[-1], Closed):  # the judge closed it after the failure
        wire_events.pop()
    entries = replay(wire_events, topology, topology)
    steps = [entry for entry in entries if isinstance(entry, Step) and entry.message == event]
    for at in (wire_events[0].at + since for since in harness.times(event, "effect")):
        if earlier := [step for step in steps if step.at <= at]:
            why = "Escribe su id en EFFECTS_FILE."
            entries.append(replace(earlier[-1], at=at, word="efecto", why=why, reason=EFFECT))
    entries.sort(key=lambda entry: entry.at)
    return saved_page(
        [replace(entry, n=n) for n, entry in enumerate(entries, start=1)],
        message=event,
        title=f"No pasa la etapa: {reason}.",
    )
