"""What a stage has run: STAGE.txt lists its tests and their outcomes, STAGE.json their seconds.

    python -m tests.support.stage_report FOLDER

records the seconds of the stages `rest` and `heavy` in .ci/durations.json.
"""

import json
import re
import sys
from collections import defaultdict
from pathlib import Path
from statistics import mean

from tests.support import scheduling

GROUP = re.compile(r"@[\w.]+$")  # pytest-xdist appends it to the id of a test


class StageReport:
    """A plugin for the process that hears of all tests."""

    def __init__(self, folder: Path, name: str):
        self.folder = folder
        self.name = name
        self.outcomes: dict[str, str] = {}
        self.seconds: dict[str, float] = {}

    def pytest_runtest_logreport(self, report) -> None:
        test = GROUP.sub("", report.nodeid)
        if report.when == "call":  # whichever test comes first pays for a shared fixture
            self.seconds[test] = round(report.duration, 2)
        if report.when == "call" or not report.passed:
            self.outcomes[test] = report.outcome

    def pytest_sessionfinish(self) -> None:
        self.folder.mkdir(parents=True, exist_ok=True)
        lines = [f"{test} {outcome}\n" for test, outcome in sorted(self.outcomes.items())]
        (self.folder / f"{self.name}.txt").write_text("".join(lines), encoding="utf-8")
        (self.folder / f"{self.name}.json").write_text(as_json(self.seconds), encoding="utf-8")


def as_json(seconds: dict[str, float]) -> str:
    return json.dumps(seconds, indent=0, sort_keys=True) + "\n"


def record_durations(folder: Path) -> None:
    reports = []
    for stage in "rest", "heavy-4.3":
        of_its_shards = sorted(folder.glob(f"{stage}*.json"))
        if not of_its_shards:
            sys.exit(f"{folder} has no report of `{stage}`: run .ci/run rest heavy first.")
        reports += of_its_shards
    cases = defaultdict(list)
    for report in reports:
        for test, seconds in json.loads(report.read_text(encoding="utf-8")).items():
            cases[scheduling.function_of(test)].append(seconds)
    durations = {function: max(0.1, round(mean(seconds), 1)) for function, seconds in cases.items()}
    scheduling.DURATIONS.write_text(as_json(durations), encoding="utf-8")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    record_durations(Path(sys.argv[1]))
