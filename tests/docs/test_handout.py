"""The kit as the teacher's guide says to hand it out: without the folders of the solutions."""

import os
import re
import shutil
import sys

import pytest

from tests.support.environments import run
from tests.support.kit import succeeded
from tests.support.pages import read
from tests.support.paths import ROOT, SOLUTION_FOLDERS

pytestmark = pytest.mark.slow
NOT_OF_THE_KIT = shutil.ignore_patterns(
    ".git", ".venv*", ".state", ".env", "build", "node_modules", "__pycache__", ".*_cache"
)


@pytest.fixture(scope="module")
def handout(tmp_path_factory):
    folder = tmp_path_factory.mktemp("handout") / "kit"
    shutil.copytree(ROOT, folder, ignore=NOT_OF_THE_KIT)
    for name in SOLUTION_FOLDERS:
        shutil.rmtree(folder / name, ignore_errors=True)
    return folder


def test_the_folder_that_is_handed_out_is_a_new_one_and_not_the_teachers_own():
    guide = " ".join(read(ROOT / "docs" / "docentes" / "broker-de-clase.md").split())
    assert "No arranques en ella ningún broker ni ninguna clase" in guide
    assert "sin `.state`" not in guide


def test_the_guide_names_the_folders_that_the_tests_can_do_without():
    guide = " ".join(read(ROOT / "docs" / "docentes" / "guia-docente.md").split())
    assert re.search(r"las carpetas `(\S+)` y `(\S+)`", guide).groups() == SOLUTION_FOLDERS


@pytest.mark.heavy(reason="it loads all tests again, in a copy without the solutions")
def test_every_test_file_loads_and_the_checks_of_the_pages_pass_without_the_solutions(handout):
    checks = "test_readme.py or test_structure.py"
    command = sys.executable, "-m", "pytest", "-q", "-m", "quick and not broker", "-k", checks
    # The caller's stage and shard do not apply to this run.
    environment = {name: value for name, value in os.environ.items() if not name.startswith("KIT_")}
    assert " passed" in succeeded(run(*command, folder=handout, env=environment)).stdout
