"""The last release's own quick tests of the scripts and their packages pass on today's code."""

import os
import shutil
import subprocess
import sys

import pytest

from tests.support import paths
from tests.support.releases import VERSIONS, unpack, unpack_today
from tests.support.selection import CORE_FOLDERS
from tools.commands.test import SHARED_NODE

# Each test that does not run, and why. Nor do the folders outside CORE_FOLDERS: they test the
# pages, the layout, or tools/, which is offered through its commands only.
LEFT_OUT: dict[str, str] = {}


@pytest.mark.slow
@pytest.mark.any_broker
@pytest.mark.parametrize("folder", sorted(CORE_FOLDERS))
def test_the_quick_tests_of_the_last_release_pass(shared_node, tmp_path, folder):
    kit = unpack_today(tmp_path / "kit")
    shutil.move(unpack(VERSIONS[-1], tmp_path / "release") / "tests", kit)
    shutil.copy(paths.__file__, kit / "tests" / "support")  # It lists the packages to copy.
    environment = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith(("KIT_", "PYTEST_"))
    }
    environment[SHARED_NODE] = str(shared_node.folder)
    command = [sys.executable, "-m", "pytest", "-q", "--tb=short", "-m", "quick", f"tests/{folder}"]
    command += [f"--basetemp={tmp_path / 'tmp'}", *(f"--deselect={test}" for test in LEFT_OUT)]
    result = subprocess.run(command, cwd=kit, env=environment, capture_output=True, text=True)
    assert result.returncode == 0, result.stdout[-20_000:] + result.stderr
