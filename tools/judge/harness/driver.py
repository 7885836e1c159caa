"""The course of one run, which is the same for a challenge of `grade` and a stage of `build`.

open_harness() sets the run up. The caller plays its scenario and checks its rules. Then
end_program_and_explain_error() and collect_evidence() give what explains a failure.
"""

import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from common.exchange import EXCHANGE
from tools.judge.hand_in import known_problems
from tools.judge.hand_in.launches import Launch
from tools.judge.harness import report
from tools.judge.harness.effects import EffectsReader
from tools.judge.harness.harness import Harness
from tools.judge.harness.history import HistoryItem
from tools.judge.results import Conduct, FailureEvidence, Violation
from tools.judge.vhost.sandbox import Sandbox


@contextmanager
def open_harness(
    sandbox: Sandbox,
    effects_in: Callable[[Path], EffectsReader],
    command: list[str] | str,
    file: Path | None,
    launch: Launch | None,
    seed: int | None = None,
    is_guarded: bool = False,
) -> Iterator[Harness]:
    """Yield a harness whose program and effects are in a temporary folder."""
    with tempfile.TemporaryDirectory(prefix="kit-judge-", ignore_cleanup_errors=True) as name:
        folder = Path(name)
        effects = effects_in(folder)
        with Harness(sandbox, effects, command, file, folder, seed, launch, is_guarded) as harness:
            yield harness


def observe_conduct(harness: Harness, has_worked: bool) -> Conduct:
    history = harness.history
    declared = history.declared

    def without_dead_letters(queues: set[str]) -> frozenset[str]:
        dead = set(filter(declared.is_dead_letter_queue, queues)) - declared.subscribed_queues
        return frozenset(queues - dead)

    requested = history.requested_queues | history.consumed_queues
    work_queues = without_dead_letters(requested)
    has_begun = EXCHANGE in history.exchanges or without_dead_letters(set(declared.queues.copy()))
    return Conduct(
        connected=bool(harness.proxy.accepted),
        published=bool(harness.proxy.published),
        work_queues=work_queues,
        reads_dead_letters=bool(requested) and not work_queues,
        was_given_events=bool(history.consumed_queues),
        has_worked=has_worked,
        failed_to_declare=bool(has_begun and (history.exit_code or harness.proxy.refusal)),
        exit_code=history.exit_code,
    )


def end_program_and_explain_error(harness: Harness) -> str:
    """End the program and read its last lines. Explain a known error in them, or return ""."""
    harness.program.kill_and_wait()
    harness.program.drain_output()
    return known_problems.explain_error(harness.program.output_tail)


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
