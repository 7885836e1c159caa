"""Where .ci/run runs each test. Only markers decide, so every machine runs the same.

A place is `quick`, `docker`, `windows` or a version of RabbitMQ. KIT_STAGE chooses the tests of one
place: `4.3` those of CI, `heavy-4.3` those that stay outside it, and `long-4.3` all that can run on
that version. docs/dev/testing.md has the table.
"""

import pytest

from tests.support.selection import VERSION_MARKERS, markers_of

NEWEST = "4.3"  # as in docker-compose.yml
OF_THE_COURSE = "3.13"  # the image rabbitmq:3-management
OF_DEBIAN = "3.10"  # the quick tests run on it
BETWEEN = "4.2"  # CI has time only for the versions before and after it.
WITHOUT_RETRIES = "3.9"  # the kit's quorum queues need 3.10, so only tests written for 3.9 run
LONG_VERSIONS = {NEWEST, BETWEEN, OF_DEBIAN}
IN_CI = {"quick", "docker", "windows", NEWEST, OF_THE_COURSE, OF_DEBIAN, WITHOUT_RETRIES}
STAGES = {
    *IN_CI,
    *(f"heavy-{place}" for place in ("docker", "windows", OF_THE_COURSE, *LONG_VERSIONS)),
    *(f"long-{version}" for version in LONG_VERSIONS),
}


def stages_of(item) -> set[str]:
    stages = {f"heavy-{place}" if is_heavy(item, place) else place for place in places_of(item)}
    return stages | {f"long-{version}" for version in long_versions_of(item)}


def places_of(item) -> set[str]:
    markers = markers_of(item)
    places = set() if "only_on_windows" in markers else places_on_linux(item)
    # Neither Wine nor the workflow's Windows has a RabbitMQ to start.
    if markers & {"windows", "only_on_windows"} and not markers & {"not_on_windows", "own_node"}:
        places.add("windows")
    return places


def places_on_linux(item) -> set[str]:
    markers = markers_of(item)
    if "docker" in markers:
        return {"docker"}
    if only := versions_in(item, "only_on_rabbitmq"):
        return only
    also = versions_in(item, "also_on_rabbitmq")
    fits_any_version = "any_broker" in markers and not also
    if "quick" in markers:
        is_repeated = "broker" in markers and not fits_any_version
        return {"quick", BETWEEN, *also} - {OF_DEBIAN} if is_repeated else {"quick"}
    # A node of 3.13 needs more than twice the CPU of one of 4.3 to start.
    if fits_any_version and not markers & {"own_node", "faults", "heavy"}:
        return {OF_THE_COURSE}
    return {NEWEST, *also}


def is_heavy(item, place: str) -> bool:
    markers = markers_of(item)
    if any(not mark.args or place in mark.args for mark in item.iter_markers("heavy")):
        return True
    if place == "windows":  # Under Wine, a script starts several times more slowly.
        return bool(markers & {"slow", "broker"}) and runs_on_linux(item)
    return place == BETWEEN


def long_versions_of(item) -> set[str]:
    markers = markers_of(item)
    if markers & {"docker", "only_on_windows"} or ("quick" in markers and "broker" not in markers):
        return set()
    if only := versions_in(item, "only_on_rabbitmq"):
        return only & LONG_VERSIONS
    return LONG_VERSIONS if "broker" in markers else {NEWEST}


def versions_in(item, marker_name: str) -> set[str]:
    return {version for marker in item.iter_markers(marker_name) for version in marker.args}


def check_has_stage(item) -> None:
    """Refuse a test that no stage would run, or not on a version that it names."""
    stages = stages_of(item)
    named = {version for name in (*VERSION_MARKERS, "heavy") for version in versions_in(item, name)}
    without_stage = {stage.removeprefix("heavy-") for stage in stages - STAGES}
    if unknown := without_stage | (named - IN_CI - LONG_VERSIONS):
        raise pytest.UsageError(f"{item.nodeid}: no stage has RabbitMQ {min(unknown)} for it")
    if not stages:
        raise pytest.UsageError(f"{item.nodeid} is in no stage of CI: its markers exclude them all")


def runs_on_linux(item) -> bool:
    return "only_on_windows" not in markers_of(item)


def fail_if_skipped(report, stage: str) -> None:
    """A stage that skipped a test would be green without having run it."""
    if report.skipped:
        reason = report.longrepr[-1] if isinstance(report.longrepr, tuple) else report.longrepr
        report.outcome = "failed"
        report.longrepr = (
            f"The stage {stage} has to run this test. {reason}\n"
            "Install what it needs, or give it a marker that moves it to another stage."
        )
