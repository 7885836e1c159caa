"""The checklist knows the scripts of the last release, which a student's kit may still have."""

import re

from tests.support.pages import read
from tests.support.paths import ROOT
from tests.support.releases import VERSION
from tools.judge.checklist.originals import DIGESTS_BY_RELEASE


def test_the_last_release_has_the_digests_of_its_scripts_and_of_the_solutions():
    changelog = read(ROOT / "docs/en/services/upgrading.md")
    heading = re.search(rf"^## From (\S+) to {re.escape(VERSION)}$", changelog, re.MULTILINE)
    assert heading, f"begin the section «From … to {VERSION}» in the changelog"
    counts = [len(digests.split()) for digests in DIGESTS_BY_RELEASE.get(heading[1], {}).values()]
    assert counts == [7, 7], f"run tests/released/record.py with the commit of {heading[1]}"
