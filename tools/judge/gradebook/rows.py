"""The rows of a folder's table: one for each consumer or challenge, and one for all else."""

from collections import defaultdict
from dataclasses import replace
from pathlib import Path
from typing import Literal

from terminal import console
from terminal.urls import masked
from tools.judge.challenges.scenarios import CHALLENGES
from tools.judge.gradebook.jobs import CLOSED_FOLDER_REASON, GradingJob
from tools.judge.harness.program import find_last_words
from tools.judge.results import ChallengeResult, ungraded_result

type Place = Literal["own", "shared", "none"]


class RowChooser:
    """Decides whether a result has a row of its own, is named in its folder's, or has none.

    A file counts as a module only if a graded program imports it. So give this the result of each
    program before those of the files that it imports."""

    def __init__(self, jobs: list[GradingJob]) -> None:
        self._may_be_graded = {job.file for job in jobs if not job.skip_reason}
        self._put_to_the_test: set[Path] = set()

    def choose(self, job: GradingJob, result: ChallengeResult) -> Place:
        # The test of a consumer may get a row, and does not stand for the consumer.
        is_consumer = _may_be_consumer(job._replace(importers=frozenset()), result)
        graded = self._put_to_the_test if is_consumer else self._may_be_graded
        job = job._replace(importers=job.importers & graded)
        place = _choose_row(job, result)
        if _was_put_to_the_test(job, result):
            self._put_to_the_test.add(job.file)
        if place != "own":
            self._may_be_graded.discard(job.file)
        return "own" if place == "shared" and not job.shared_row else place


def _choose_row(job: GradingJob, result: ChallengeResult) -> Place:
    if _was_put_to_the_test(job, result) or job.skip_reason == CLOSED_FOLDER_REASON:
        return "own"
    if _is_only_a_module(job, result):
        return "none"
    if job.is_named_challenge or job.is_named_document or _may_be_consumer(job, result):
        return "own"
    return "shared"


def _was_put_to_the_test(job: GradingJob, result: ChallengeResult) -> bool:
    conduct = result.conduct
    has_tried = conduct.has_worked if _is_for_publisher(job) else conduct.consumes
    return has_tried or result.verdict in ("valid", "invalid") or result.cause == "judge failed"


def _is_only_a_module(job: GradingJob, result: ChallengeResult) -> bool:
    """An imported file that ends with an error may be a program that could not start."""
    if job.is_named_challenge:
        return job.is_imported and result.conduct.exit_code == 0 and not job.calls_consume
    return job.is_imported and not (job.calls_consume and result.conduct.exit_code)


def _may_be_consumer(job: GradingJob, result: ChallengeResult) -> bool:
    """Return whether its source is a consumer's, and its run has not shown otherwise."""
    did_nothing = result.conduct.exit_code == 0 and not result.evidence.output
    is_other = did_nothing or job.is_imported or result.conduct.is_other_program
    return job.calls_consume and not (is_other or _is_for_publisher(job))


def _is_for_publisher(job: GradingJob) -> bool:
    return bool(job.number) and CHALLENGES[job.number].is_for_publisher


def is_announced(job: GradingJob) -> bool:
    """Return whether the job gets a title on the screen, because it is run or has its own row."""
    skipped = ungraded_result(job.number, 0, job.skip_reason)
    return not job.skip_reason or RowChooser([]).choose(job, skipped) == "own"


def merge_rows(
    folder: Path, rest: list[tuple[Path, ChallengeResult]], files: list[Path]
) -> tuple[Path, ChallengeResult]:
    """Return the name and the result of one row that explains all of `rest`.

    `files` are those of all the folder's jobs. A subfolder stands for its files if they have the
    same reason.
    """
    if len(rest) == 1:
        file, result = rest[0]
        if result.conduct.is_other_program:
            result = replace(result, verdict="ungraded")
        return file, result
    reasons = {file: summarize_result(result) for file, result in rest}
    below = defaultdict(list)  # by subfolder, the reason of each of its files
    for file in files:
        for parent in file.relative_to(folder).parents[:-1]:
            below[parent].append(reasons.get(file))
    uniform = {parent for parent, each in below.items() if len(each) > 1 and len(set(each)) == 1}
    names: dict[str, dict[str, None]] = defaultdict(dict)  # by reason
    for file, reason in reasons.items():
        relative = file.relative_to(folder)
        highest = next((parent for parent in relative.parents[::-1] if parent in uniform), None)
        names[reason][f"{highest.as_posix()}/" if highest else relative.as_posix()] = None
    sentence = " | ".join(f"{', '.join(each)}: {reason}" for reason, each in names.items())
    return folder, ungraded_result(0, rest[0][1].seed, sentence)


def summarize_result(result: ChallengeResult) -> str:
    """Explain the verdict in one sentence, with the program's last words if they help."""
    first = next(iter(result.broken.values()), None)
    sentence = "; ".join(filter(None, (first.detail if first else "", result.reason)))
    if last_words := find_last_words(result.evidence.output):
        sentence += f" (lo último que imprimió: «{console.clean(masked(last_words))}»)"
    return sentence
