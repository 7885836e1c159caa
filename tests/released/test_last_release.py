"""The last release's own quick tests of the scripts and their packages pass on today's code."""

import os
import shutil
import subprocess
import sys

import pytest

from tests.support import paths
from tests.support.releases import VERSIONS, unpack, unpack_today
from tests.support.selection import CORE_FOLDERS

INVALID = "tests/terminal/test_settings.py::test_an_invalid_setting_is_named_without_its_password"
PATCHES = "tests/common/test_patches.py::"
# Each test that does not run, and why. Nor do the folders outside CORE_FOLDERS: they test the
# pages, the layout, or tools/, which is offered through its commands only.
LEFT_OUT = {
    "tests/ecomarket/test_consuming.py::test_a_loop_that_forgets_the_verb": (
        "It quotes a sentence that has been reworded."
    ),
    "tests/ecomarket/test_foreign_events.py::test_one_moment_is_one_day_in_utc[2016-12-31": (
        "A leap second belongs to the day that it ends, in any zone."
    ),
    "tests/common/test_alone.py::test_in_the_kit_an_import_adds_no_other_module": (
        "The finder of the earlier names has moved from common/ to kit_compat/."
    ),
    f"{INVALID}_and_exits_with_78['RETRY_DELAYS'-'5;30']": "That spelling is accepted now.",
    f"{INVALID}_and_exits_with_78['QUEUE_TYPE'-'Quorum']": "That spelling is accepted now.",
    f"{PATCHES}test_patches_use_no_more_private_names": "It lists private names.",
    f"{PATCHES}test_the_check_of_the_queues_closes": "It passes the timeout as a reply code.",
    "tests/scripts/test_official_broker.py::test_a_queue_of_the_first_tutorial_is_refused": (
        "The private node permits that queue now. Today's test uses a stock node."
    ),
}


@pytest.mark.heavy(reason="it runs a whole test suite")
@pytest.mark.any_broker
@pytest.mark.parametrize("folder", sorted(CORE_FOLDERS))
def test_the_quick_tests_of_the_last_release_pass(server, tmp_path, folder):
    kit = unpack_today(tmp_path / "kit")
    shutil.move(unpack(VERSIONS[-1], tmp_path / "release") / "tests", kit)
    shutil.copy(paths.__file__, kit / "tests" / "support")  # It lists the packages to copy.
    environment = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith(("KIT_", "PYTEST_"))
    }
    command = [sys.executable, "-m", "pytest", "-q", "--tb=short", "-m", "quick", f"tests/{folder}"]
    command += [f"--basetemp={tmp_path / 'tmp'}", *(f"--deselect={test}" for test in LEFT_OUT)]
    result = subprocess.run(command, cwd=kit, env=environment, capture_output=True, text=True)
    assert result.returncode == 0, result.stdout[-20_000:] + result.stderr
