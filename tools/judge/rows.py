"""The rows of a folder's table: one for each consumer or challenge, and one for all else."""

from collections import defaultdict
from pathlib import Path
from typing import Literal

from terminal import console
from tools.judge.challenges import CHALLENGES
from tools.judge.jobs import CLOSED_FOLDER_REASON, UNCHANGED_REASON, GradingJob
from tools.judge.program import find_last_words
from tools.judge.results import ChallengeResult, ungraded_result


def choose_row(job: GradingJob, result: ChallengeResult) -> Literal["own", "shared", "none"]:
    """Return whether a result has a row of its own, is named in its folder's, or has none."""
    conduct = result.conduct
    is_for_publisher = job.number and CHALLENGES[job.number].is_for_publisher
    has_tried = conduct.published if is_for_publisher else conduct.consumes
    if has_tried or result.verdict in ("valid", "invalid") or result.cause == "judge failed":
        return "own"
    if job.is_named_challenge or job.skip_reason == CLOSED_FOLDER_REASON:
        return "own"
    if job.is_imported and not (job.calls_consume and conduct.exit_code):
        return "none"  # With an error, it may be a consumer that could not start.
    is_module = job.is_imported or (conduct.exit_code == 0 and not result.evidence.output)
    is_other = is_module or is_for_publisher or conduct.is_other_program
    may_be_consumer = job.calls_consume and not is_other and job.skip_reason != UNCHANGED_REASON
    return "own" if may_be_consumer or not job.shared_row else "shared"


def is_announced(job: GradingJob) -> bool:
    """Return whether the job gets a title on the screen, because it is run or has its own row."""
    skipped = ungraded_result(job.number, 0, job.skip_reason)
    return not job.skip_reason or choose_row(job, skipped) == "own"


def merge_rows(
    folder: Path, rest: list[tuple[Path, ChallengeResult]], files: list[Path]
) -> tuple[Path, ChallengeResult]:
    """Return the name and the result of one row that explains all of `rest`.

    `files` are those of all the folder's jobs. A subfolder stands for its files if they have the
    same reason.
    """
    if len(rest) == 1:
        return rest[0]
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
        sentence += f" (lo último que imprimió: «{console.clean(last_words)}»)"
    return sentence
