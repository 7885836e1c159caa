"""How the tests of a run are divided among workers and shards. It never changes which tests run."""

import json
from collections import defaultdict

import pytest

from tests.support.paths import ROOT
from tests.support.selection import markers_of

DURATIONS = ROOT / ".ci" / "durations.json"  # test function -> seconds of one of its cases
DEFAULTS_S = {"faults": 30, "slow": 8, "broker": 1}  # for a test without a record
SHORTEST_S = 0.05
# Like the fault tests, the slow tests of these long files may run beside each other: they use no
# fixed port, path or user. The tests of any other file run one after the other.
DIVIDED_FILES = {
    ROOT / "tests" / name
    for name in (
        "classroom/test_on_compose.py",
        "docs/test_lab.py",
        "guards/test_caught.py",
        "judge/test_hints.py",
        "released/test_last_release.py",
        "released/test_released.py",
        "smoke/test_nodes.py",
    )
}
# The nodes and browsers of these files keep a core busy also while a test waits. Beside each other
# they wait longer, and so use more CPU in all. One worker runs both.
BUSY_FILES = {
    ROOT / "tests" / name for name in ("board/test_questions.py", "faults/test_cluster_faults.py")
}


def function_of(test_id: str) -> str:
    return test_id.partition("[")[0].partition("@")[0]  # pytest-xdist appends @ and the group


def recorded_durations() -> dict[str, float]:
    return json.loads(DURATIONS.read_text(encoding="utf-8"))


def seconds_of(item, durations: dict[str, float]) -> float:
    default = max(DEFAULTS_S.get(marker, SHORTEST_S) for marker in {"", *markers_of(item)})
    return durations.get(function_of(item.nodeid), default)


def has_fixture_of_its_file(item) -> bool:
    """Whether the test shares something with others of its file, such as a node or a browser."""
    file = item.nodeid.partition("::")[0]
    # pytest has no public way to ask for the scope of a test's fixtures.
    fixtures = [overrides[-1] for overrides in item._fixtureinfo.name2fixturedefs.values()]
    return any(
        fixture.scope in ("class", "module")
        or (fixture.scope == "session" and fixture.baseid == file)
        for fixture in fixtures
    )


def group_of(item) -> str | None:
    """Return the name of the tests that stay together, or None if any worker may take this one."""
    if item.path in BUSY_FILES:
        return "busy"
    markers = markers_of(item)
    is_divided = "faults" in markers or ("slow" in markers and item.path in DIVIDED_FILES)
    if is_divided and not has_fixture_of_its_file(item):
        return None
    return f"{item.path.parent.name}.{item.path.stem}"


def mark_groups(items: list) -> None:
    """Prepare the tests for --dist=loadgroup."""
    for item in items:
        if group := group_of(item):
            item.add_marker(pytest.mark.xdist_group(group))


def batches(items: list, by_file: bool = False) -> list[tuple[float, list]]:
    """Return the tests that stay together, with their seconds. The longest come first, so that no
    worker starts a long one last."""
    durations = recorded_durations()
    together = defaultdict(list)
    for item in items:
        together[item.path if by_file else group_of(item) or item.nodeid].append(item)
    timed = [
        (sum(seconds_of(item, durations) for item in batch), batch) for batch in together.values()
    ]
    return sorted(timed, key=lambda pair: -pair[0])


def longest_first(items: list, by_file: bool) -> list:
    return [item for _, batch in batches(items, by_file) for item in batch]


def shard(items: list, which: str) -> list:
    """Return one of several parts that take about equally long: "2/4" is the second of four."""
    number, _, count = which.partition("/")
    if not (number.isdecimal() and count.isdecimal() and 1 <= int(number) <= int(count)):
        raise pytest.UsageError(f"KIT_SHARD is {which!r}: write 2/4 for the second shard of four")
    totals = [0.0] * int(count)
    chosen = set()
    for seconds, batch in batches(items):
        emptiest = totals.index(min(totals))
        totals[emptiest] += seconds
        if emptiest == int(number) - 1:
            chosen.update(batch)
    return [item for item in items if item in chosen]
