"""Which tests a run has, and in which order. pyproject.toml describes the markers."""

from collections import Counter

import pytest

from tests.support.paths import ROOT

# A test that uses one of these fixtures gets the marker.
MARKER_FIXTURES = {
    "broker": {"server", "shared_node"},
    "own_node": {"server"},
    "browser": {"browser"},
    "extras": {"smtp_python", "class_path", "postgres"},
}
# The scripts and what they import. Their tests are quick ones also if they need a broker.
CORE_FOLDERS = {"scripts", "common", "ecomarket", "terminal"}
WEIGHTS = {"broker": 1, "slow": 8, "faults": 30}  # about the seconds of a test
# About the seconds of the files whose few tests take much longer than their markers suggest
LONG_FILES = {
    "board/test_lessons_played.py": 800,
    "board/test_losses.py": 150,
    "board/test_own_programs.py": 150,
    "board/test_questions.py": 250,
    "commands/test_bench.py": 150,
    "commands/test_environment.py": 150,
    "commands/test_package.py": 200,
    "docs/test_lab.py": 200,
    "faults/test_broker_faults.py": 300,
    "faults/test_cluster_faults.py": 400,
    "judge/test_hints.py": 200,
    "released/test_released.py": 300,
    "smoke/test_nodes.py": 150,
}
NOT_QUICK = {"slow", "faults"}


def markers_of(item) -> set[str]:
    return {marker.name for marker in item.iter_markers()}


def folder_of(item) -> str:
    return item.path.parent.name if item.path.is_relative_to(ROOT / "tests") else ""


def add_markers(item) -> None:
    """Add the markers that follow from a test's fixtures and from its folder."""
    for marker, fixtures in MARKER_FIXTURES.items():
        if fixtures & set(item.fixturenames):
            item.add_marker(marker)
    if folder_of(item) == "faults":
        item.add_marker("faults")
    if markers_of(item) & {"own_node", "browser", "extras", "docker"}:  # each starts a program
        item.add_marker("slow")
    markers = markers_of(item)
    if not markers & NOT_QUICK and ("broker" not in markers or folder_of(item) in CORE_FOLDERS):
        item.add_marker("quick")


def check_flaky(item) -> None:
    """Refuse a `flaky` marker that has no reason, or that could hide a lost or doubled event."""
    flaky = item.get_closest_marker("flaky")
    if flaky and (flaky.args or set(flaky.kwargs) != {"reason"} or not flaky.kwargs["reason"]):
        raise pytest.UsageError(f'{item.nodeid}: write @pytest.mark.flaky(reason="…")')
    if flaky and (folder_of(item) == "faults" or item.path.name == "test_guarantees.py"):
        raise pytest.UsageError(f"{item.nodeid} accounts for events, so it cannot be flaky")


def is_wanted(item, config) -> bool:
    markers = markers_of(item)
    if "faults" in markers and not config.getoption("--faults"):
        return False
    if config.getoption("--only-broker"):
        return "newest_broker" in markers or ("broker" in markers and "any_broker" not in markers)
    return True


def longest_files_first(items: list) -> None:
    """Sort the files by how long they take, roughly, so that no worker starts a long one last."""
    weights = Counter()
    for item in items:
        markers = markers_of(item)
        weights[item.path] += max(WEIGHTS.get(marker, 0) for marker in {"", *markers})
    for name, seconds in LONG_FILES.items():
        weights[ROOT / "tests" / name] = seconds
    items.sort(key=lambda item: (-weights[item.path], item.path))
