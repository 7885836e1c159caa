"""Run the job of a hand-in, and mark only a program that tries to do the task."""

import re
import sys
from dataclasses import replace
from pathlib import Path

from tools.judge.challenges.grading import grade
from tools.judge.gradebook.jobs import GradingJob
from tools.judge.hand_in import (
    address,
    guard,
    launches,
    run_command,
    source_code,
)
from tools.judge.hand_in.launches import Launch
from tools.judge.harness.program import find_last_words
from tools.judge.results import (
    ALL_CHECKED_PASSED,
    BuildResult,
    ChallengeResult,
    Conduct,
    FailureEvidence,
    StageFailure,
    StageResult,
    Verdict,
    ungraded_result,
)
from tools.judge.stages.grading import StageJudge
from tools.judge.vhost.sandbox import QUEUE, DisposableBroker

PUBLISHER_REASON = "publica y no consume, así que no se califica como consumidor"
READER_REASON = "lee mensajes fallidos, y el juez solo califica consumidores de user_events"
RECONNECTION_UNTRIED = (
    "el juez no probó si reconecta cuando se corta la conexión, porque solo lo prueba con quien"
    " pasa la última etapa"
)
MAX_NAMED = 5  # of the files that did not fit into the copy


def run_job(
    broker: DisposableBroker | str, job: GradingJob, seed: int, page_file: Path | None = None
) -> ChallengeResult:
    """Grade one program. Any error becomes its result, so that the other programs are graded.

    With `page_file`, the progress of a challenge is printed, and that page shows its failure.
    """
    try:
        command = [] if job.skip_reason else build_command(job.file)
    except ValueError as error:
        job = job._replace(skip_reason=str(error))
    try:
        if job.skip_reason:
            result = ungraded_result(job.number, seed, job.skip_reason)
        else:
            result = _try_each_launch(broker, job, command, seed, page_file)
    except Exception as error:
        reason = f"el juez falló con él ({type(error).__name__}: {error})"
        result = ChallengeResult(job.number, seed, "unknown", "judge failed", reason)
    return replace(result, course=job.course)


def build_command(file: Path) -> list[str]:
    """Return the command for a file, which is Python unless its name says otherwise."""
    if file.name.lower().endswith(source_code.SOURCE_SUFFIXES):
        return run_command.build_run_command(file)
    return [sys.executable, str(file.resolve())]


def reads_queue_of_challenges(broker: DisposableBroker | str, file: Path) -> bool:
    url = broker if isinstance(broker, str) else broker.url
    judge = StageJudge(url, build_command(file), file, launch=launches.list_launches(file)[0])
    return QUEUE in judge.observe_start().work_queues


def _try_each_launch(
    broker: DisposableBroker | str,
    job: GradingJob,
    command: list[str],
    seed: int,
    page_file: Path | None,
) -> ChallengeResult:
    """Start the program in other ways while it is stuck. The run that came farthest counts."""
    runs: list[tuple[ChallengeResult, Launch]] = []
    for launch in launches.list_launches(job.file, job.hand_in, job.has_classmates):
        if not isinstance(broker, str) and not broker.running:  # an earlier program killed it
            broker.start()
        if job.number:
            result = grade(broker, command, job.number, seed, launch, bool(page_file), page_file)
        else:
            result = _grade_by_stages(broker, job, command, seed, launch)
        runs.append((result, launch))
        if not result.conduct.is_stuck:
            break
    result, launch = max(runs, key=lambda run: run[0].conduct.progress)
    notes = [result.reason]
    if result.verdict != "valid" and not result.reason.startswith(ALL_CHECKED_PASSED):
        notes += _explain_what_was_left_out(launch, find_last_words(result.evidence.output))
    ended_unconnected = not result.conduct.connected and result.conduct.exit_code is not None
    if command[0] == "java" and ended_unconnected:
        result = replace(result, verdict="ungraded")
        notes.append(address.JAVA_URL_ADVICE)
    warnings = result.warnings
    if theirs := {*launch.list_unwanted_paths()} - {*runs[0][1].list_unwanted_paths()}:
        names = ", ".join(sorted(path.name for path in theirs))
        warning = f"solo funciona sin {names}, que el juez tomó por parte de otra entrega"
        warnings = [*warnings, warning] if job.has_classmates else warnings
    return replace(result, reason="; ".join(filter(None, notes)), warnings=warnings)


def _explain_what_was_left_out(launch: Launch, last_words: str) -> list[str]:
    def is_not_mentioned(path: Path) -> bool:
        return path.name not in last_words and f"'{path.stem}'" not in last_words

    notes = [
        f"{path.name} se llama como un módulo de Python o del kit: cámbiale el nombre"
        for path in launch.list_unwanted_paths()
        if re.search(rf"(from|module|named) '{path.stem}\b", last_words)
    ]
    if too_large := sorted(launch.too_large, key=is_not_mentioned):
        names = ", ".join(
            path.relative_to(launch.root).as_posix() for path in too_large[:MAX_NAMED]
        )
        more = f" y {len(too_large) - MAX_NAMED} más" if too_large[MAX_NAMED:] else ""
        notes.append(
            f"su carpeta pasa de {launches.MAX_FILES} archivos o de"
            f" {launches.MAX_BYTES // 1_000_000} MB, y en la copia faltaba {names}{more}"
        )
    return notes


def _grade_by_stages(
    broker: DisposableBroker | str, job: GradingJob, command: list[str], seed: int, launch: Launch
) -> ChallengeResult:
    url = broker if isinstance(broker, str) else broker.url
    runs: list[StageResult] = []
    judge = StageJudge(url, command, job.file, course=job.course, launch=launch)
    stages = judge.check_all_stages(lambda _, run: runs.append(run))
    failure = stages.failure
    conduct = runs[-1].conduct if failure else Conduct(connected=True, has_worked=True)
    evidence = FailureEvidence()
    if failure and failure.evidence:
        has_stopped = conduct.exit_code is not None or not conduct.connected
        output = failure.evidence.output if has_stopped else []
        evidence = FailureEvidence(body=failure.evidence.body, output=output)
    result = ChallengeResult(
        0, seed, "ungraded", evidence=evidence, warnings=stages.warnings, conduct=conduct
    )
    if stages.undecided:
        reason = stages.undecided_reason
        return replace(result, verdict="unknown", cause="timeout", reason=reason, stages=stages)
    if failure and not _has_tried(job, failure, conduct, guard.is_guarded(command, job.file)):
        reason = READER_REASON if conduct.reads_dead_letters else PUBLISHER_REASON
        return replace(result, reason=reason if conduct.is_other_program else failure.reason)
    verdict: Verdict = "invalid" if failure else "unknown" if stages.unchecked else "valid"
    reason = _describe_stages(stages)
    if runs[-1].unchecked:  # The last stage has run, and the judge has seen why it cannot tell.
        reason += f"; en la {len(runs)}, {runs[-1].unchecked}"
    warnings = [*stages.warnings]
    if failure or runs[-1].unchecked:
        warnings.append(RECONNECTION_UNTRIED)
    return replace(result, verdict=verdict, reason=reason, warnings=warnings, stages=stages)


def _has_tried(job: GradingJob, failure: StageFailure, conduct: Conduct, is_guarded: bool) -> bool:
    """Return whether a program that has failed a stage was trying to be the consumer."""
    if conduct.consumes:
        return True
    if conduct.is_other_program:
        return False
    if not source_code.is_for_build_command(job.file):
        return job.calls_consume and conduct.failed_to_declare and failure.why != "cannot run"
    if job.is_imported:
        return conduct.connected and conduct.exit_code != 0
    # Without a guard, it may have looked for another broker.
    return conduct.connected or (is_guarded and conduct.exit_code != 0)


def _describe_stages(stages: BuildResult) -> str:
    reason = f"pasa {stages.passed} de {stages.total} etapas"
    if stages.failure:
        reason += f"; en la {stages.failure.stage}, {stages.failure.reason}"
    elif stages.unchecked:
        reason = ALL_CHECKED_PASSED
    if stages.unchecked:
        reason += f"; sin comprobar: {', '.join(map(str, stages.unchecked))}"
    return reason
