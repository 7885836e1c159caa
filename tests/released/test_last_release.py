"""The last release's own quick tests of the scripts and their packages pass on today's code.

A test that is still the same has run in the stage `quick`, so only the others run here."""

import os
import shutil
import subprocess
import sys

import pytest

from tests.released.changed import changed_tests
from tests.support import paths
from tests.support.releases import VERSIONS, unpack, unpack_today
from tests.support.selection import CORE_FOLDERS
from tools.commands.test import SHARED_NODE

# Each test or file that does not run, and why. Nor do the folders outside CORE_FOLDERS: they test
# the pages, the layout, or tools/, which is offered through its commands only.
LEFT_OUT: dict[str, str] = {}


@pytest.mark.heavy(reason="it repeats tests of which CI runs today's version")
@pytest.mark.slow
@pytest.mark.any_broker
@pytest.mark.parametrize("folder", sorted(CORE_FOLDERS))
def test_the_quick_tests_of_the_last_release_pass(shared_node, tmp_path, folder):
    release = unpack(VERSIONS[-1], tmp_path / "release", "tests", "pyproject.toml")
    files = [f"tests/{folder}/{file.name}" for file in release.glob(f"tests/{folder}/test_*.py")]
    files = [file for file in files if file not in LEFT_OUT]  # --deselect would still import it
    assert files
    tests = [test for file in sorted(files) for test in changed_tests(release, paths.ROOT, file)]
    if not tests:
        return
    kit = unpack_today(tmp_path / "kit")
    shutil.move(release / "tests", kit)
    settings = shutil.copy(release / "pyproject.toml", kit / "released.toml")  # for its markers
    shutil.copy(paths.__file__, kit / "tests" / "support")  # It lists the packages to copy.
    environment = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith(("KIT_", "PYTEST_"))
    }
    environment[SHARED_NODE] = str(shared_node.folder)
    command = [sys.executable, "-m", "pytest", "-c", settings, "-q", "--tb=short", "-m", "quick"]
    command += [f"--basetemp={tmp_path / 'tmp'}", *(f"--deselect={test}" for test in LEFT_OUT)]
    command += tests
    result = subprocess.run(command, cwd=kit, env=environment, capture_output=True, text=True)
    accepted = pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED  # All of them may be slow.
    assert result.returncode in accepted, result.stdout[-20_000:] + result.stderr


SAMPLE = {
    "tests/conftest.py": "def pytest_configure(): 1\n@pytest.fixture\ndef kit(): return 'shared'\n",
    "tests/part/conftest.py": "@pytest.fixture\ndef records(): return 'logged'\n",
    "tests/support/kit.py": "from tests.support import waiting\nclass Kit:\n    depth = 0\n",
    "tests/support/waiting.py": "WAIT_S = 60\n",
    "tests/support/program.py": "print('started')\n",
    "tests/support/other.py": "UNUSED = 1\n",
    "tests/part/test_one.py": (
        "from common import ACK\n"
        "PROGRAM = 'tests/support/program.py'\n"
        "@mark.parametrize('number', [1, 2])\n"
        "def test_a(number, kit): assert number\n"
        "def test_b(): assert ACK\n"
    ),
}


@pytest.mark.parametrize(
    "old, new, expected",
    [
        ("assert ACK", "assert ACK  # why", ""),
        ("import ACK", "import ACK, RETRY\ndef test_c(): assert RETRY", ""),
        ("depth = 0", "depth = 0\n    consumers = 0", ""),
        ("UNUSED = 1", "UNUSED = 2", ""),
        ("pytest_configure(): 1", "pytest_configure(): 2", ""),
        ("assert ACK", "assert True", "b"),
        ("def test_b(): assert ACK", "", "b"),
        ("[1, 2]", "[1]", "a"),
        ("import ACK", "import DONE as ACK", "ab"),
        ("import ACK", "import ACK\n@fixture(autouse=True)\ndef patched(): pass", "ab"),
        ("depth = 0", "depth = 1", "ab"),
        ("WAIT_S = 60", "WAIT_S = 600", "ab"),
        ("started", "ready", "ab"),
        ("shared", "own", "ab"),
        ("logged", "printed", "ab"),
        ("import ACK", "import ACK\n@fixture\ndef kit(): pass", "ab"),
        ("import ACK", "import ACK\npytestmark = mark.heavy", "ab"),
        ("import ACK", "import ACK\nACK.clear()", "ab"),
    ],
    ids=[
        "a comment",
        "a new test",
        "a new helper",
        "support of other tests",
        "a hook",
        "an assertion",
        "a test is gone",
        "a case is gone",
        "an import",
        "a fixture for all",
        "the class of a fixture",
        "support of the support",
        "a program that it starts",
        "a shared fixture",
        "a fixture of its folder",
        "a fixture is overridden",
        "the file leaves CI",
        "a new call",
    ],
)
def test_a_released_test_runs_if_it_or_its_support_has_changed(tmp_path, old, new, expected):
    release, today = tmp_path / "release", tmp_path / "today"
    for name, text in SAMPLE.items():
        for file, content in (release / name, text), (today / name, text.replace(old, new)):
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(content, encoding="utf-8")
    found = changed_tests(release, today, "tests/part/test_one.py")
    assert found == [f"tests/part/test_one.py::test_{name}" for name in expected]
