"""Grade programs in a test."""

import csv
import sys
from pathlib import Path

from tools.commands import grade
from tools.judge import grading
from tools.judge.results import ChallengeResult


def judged(node, text: str, number: int, folder: Path, seed: int = 1) -> ChallengeResult:
    """Grade a program, given as text."""
    file = folder / "program.py"
    file.write_text(text, encoding="utf-8")
    return judged_file(node, file, number, seed)


def judged_file(node, file: Path, number: int, seed: int = 1) -> ChallengeResult:
    """Grade a file. After a timeout on a busy machine, try again, as the judge advises."""
    for _ in range(3):
        result = grading.grade(node, [sys.executable, str(file)], number, seed)
        if result.cause != "timeout":
            break
    return result


def grade_all(where, path) -> int:
    return grade.main(where, None, None, 1, yes=False, csv_file=path)


def rows(path) -> dict[str, dict]:
    """Return the rows by file name, as a spreadsheet reads them."""
    with path.open(encoding="utf-8-sig", newline="") as stream:
        found = list(csv.DictReader(stream, delimiter=";"))
    by_file = {row["archivo"]: row for row in found}
    assert len(by_file) == len(found)
    return by_file
