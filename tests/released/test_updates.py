"""From a released version to today's. tests/commands/test_package.py updates with pip."""

import json
import re

import pytest

from tests.support.pages import read
from tests.support.releases import (
    RELEASED,
    VERSION,
    VERSIONS,
    assert_runs_only_todays_files,
    unpack,
    unpack_today,
)


def numbers(version: str) -> list[int]:
    """Return them as pip compares them: 3.0 equals 3.0.0."""
    return [int(number) for number in re.sub(r"(\.0)+$", "", version).split(".")]


def test_the_version_is_above_that_of_every_recorded_release():
    """Otherwise `pip install -U` installs nothing."""
    assert {folder.name for folder in RELEASED.glob("[0-9a-f]" * 7 + "*")} == set(VERSIONS)
    for release in VERSIONS:
        recorded = json.loads(read(RELEASED / release / "release.json"))["version"]
        assert numbers(VERSION) > numbers(recorded or "0"), release


@pytest.mark.slow
@pytest.mark.parametrize("release", VERSIONS)
def test_a_kit_unpacked_over_a_released_one_reads_none_of_the_old_files(release, tmp_path):
    assert_runs_only_todays_files(unpack_today(unpack(release, tmp_path / "kit")))
