"""Grade programs in a test."""

import csv
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.support import repetitions
from tools.commands import grade
from tools.judge.challenges import grading
from tools.judge.hand_in import guard
from tools.judge.hand_in.isolation import IsolatedCopy
from tools.judge.hand_in.launches import list_launches
from tools.judge.hand_in.run_command import build_run_command
from tools.judge.results import ChallengeResult, StageResult
from tools.judge.stages.grading import StageJudge

MAX_REPETITIONS = 2


def judged(node, text: str, number: int, folder: Path, seed: int = 1) -> ChallengeResult:
    """Grade a program, given as text."""
    file = folder / "program.py"
    file.write_text(text, encoding="utf-8")
    return judged_file(node, file, number, seed)


def judged_file(node, file: Path, number: int, seed: int = 1) -> ChallengeResult:
    """Grade a file. After a timeout on a busy machine, try again, as the judge advises."""
    arguments = node, [sys.executable, str(file)], number, seed, list_launches(file)[0]
    result = grading.grade(*arguments)
    for _ in range(MAX_REPETITIONS):
        if result.cause != "timeout":
            break
        repetitions.note(f"the judge timed out on challenge {number}")
        result = grading.grade(*arguments)
    return result


def judge_of(url: str, file: Path, text: str) -> StageJudge:
    """Write a program for `kit.py build`, and return its judge."""
    file.write_text(text, encoding="utf-8")
    return StageJudge(url, build_run_command(file), file)


def checked(judge: StageJudge, stage: int) -> StageResult:
    """Check a stage. If the machine is too busy, try again, as the judge advises."""
    result = judge.check_stage(stage)
    for _ in range(MAX_REPETITIONS):
        if not result.undecided:
            break
        repetitions.note(f"the judge left stage {stage} undecided")
        result = judge.check_stage(stage)
    assert not result.undecided, f"the machine is too busy to judge stage {stage}"
    return result


def outcome(judge: StageJudge, stages=range(1, 9)) -> tuple[str | None, list[str]]:
    """Return the first failure, as "6 twice", and the warnings up to there."""
    warnings = {}
    for stage in stages:
        result = checked(judge, stage)
        warnings |= dict.fromkeys(result.warnings)
        if result.failure:
            return f"{stage} {result.failure.why}", [*warnings]
    return None, [*warnings]


def write(folder: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text, encoding="utf-8")


def run_in_copy(file: Path, work: Path, root: Path | None = None, judge_port: int = 1):
    """Run a hand-in to its end, in the usual way. Return its copy, its guard and its output."""
    work = Path(tempfile.mkdtemp(dir=work))
    variables = {
        "RABBITMQ_URL": f"amqp://127.0.0.1:{judge_port}",
        "SERVICE_URL": "http://127.0.0.1:2",
    }
    its_guard = guard.Guard(work, variables)
    launch = list_launches(file, root)[0]
    copy = IsolatedCopy(build_run_command(file), launch, work, variables, its_guard)
    done = subprocess.run(
        copy.command, cwd=copy.folder, env=copy.environment, capture_output=True, timeout=120
    )
    return copy, its_guard, (done.stdout + done.stderr).decode(errors="replace").strip()


def grade_all(where, path) -> int:
    return grade.main(where, None, None, 1, yes=False, csv_file=path)


def rows(path) -> dict[str, dict]:
    """Return the rows by file name, as a spreadsheet reads them."""
    with path.open(encoding="utf-8-sig", newline="") as stream:
        found = list(csv.DictReader(stream, delimiter=";"))
    by_file = {row["archivo"]: row for row in found}
    assert len(by_file) == len(found)
    return by_file
