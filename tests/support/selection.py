"""The markers that choose the tests of a run. pyproject.toml describes them."""

import os

import pytest

from tests.support.paths import ROOT

# A test that uses one of these fixtures gets the marker.
MARKER_FIXTURES = {
    "broker": {"server", "shared_node"},
    "own_node": {"server"},
    "slow": {"server", "browser", "smtp_python", "class_path", "postgres"},  # each starts a program
}
# The scripts and what they import. Their tests are quick ones also if they need a broker.
CORE_FOLDERS = {"scripts", "common", "ecomarket", "terminal"}
NOT_QUICK = {"slow", "faults", "heavy", "docker"}
VERSION_MARKERS = {"only_on_rabbitmq", "also_on_rabbitmq"}
CHOOSING_OPTIONS = "-k", "-m", "--last-failed", "--faults", "--only-broker", "--record"
# These decide where a test runs, so each says why.
NEED_A_REASON = {*VERSION_MARKERS, "windows", "only_on_windows", "heavy"}


def markers_of(item) -> set[str]:
    """Return the names of a test's markers, except a `heavy` that is only for some places."""
    return {mark.name for mark in item.iter_markers() if not (mark.name == "heavy" and mark.args)}


def folder_of(item) -> str:
    return item.path.parent.name if item.path.is_relative_to(ROOT / "tests") else ""


def add_markers(item) -> None:
    """Add the markers that follow from a test's fixtures and from its folder."""
    for marker, fixtures in MARKER_FIXTURES.items():
        if fixtures & set(item.fixturenames):
            item.add_marker(marker)
    if folder_of(item) == "faults":
        item.add_marker("faults")
        item.add_marker("guarantee")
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


def check_reasons(item) -> None:
    for marker in item.iter_markers():
        if marker.name in NEED_A_REASON and not marker.kwargs.get("reason"):
            raise pytest.UsageError(f'{item.nodeid}: give the marker {marker.name} a reason="…"')
        if marker.name in VERSION_MARKERS and not marker.args:
            raise pytest.UsageError(f"{item.nodeid}: give the marker {marker.name} a version")


def is_bare_run(config) -> bool:
    """Return whether pytest was given neither a path nor an option that chooses tests."""
    if os.environ.get("KIT_REQUIRE_BROKER"):  # `kit.py test` sets it, and chooses by its own flags.
        return False
    has_option = any(config.getoption(name, None) for name in CHOOSING_OPTIONS)
    return config.args_source is pytest.Config.ArgsSource.TESTPATHS and not has_option


def is_wanted(item, config) -> bool:
    """Choose the tests of a run that is no stage of CI."""
    markers = markers_of(item)
    if is_bare_run(config):
        return "quick" in markers
    if "faults" in markers and not config.getoption("--faults"):
        return False
    if config.getoption("--only-broker"):
        return bool(markers & VERSION_MARKERS) or (
            "broker" in markers and "any_broker" not in markers
        )
    return True
