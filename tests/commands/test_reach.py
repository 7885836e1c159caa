"""Which tests `kit.py test --changed` chooses, in a small kit and in the real one."""

import re
import shutil
import subprocess

import pytest

from terminal.config import KitError
from tests.support.paths import ROOT
from tools.commands import reach
from tools.commands.reach import changed_files, find_affected_tests, find_tests

UPPER_TESTS = {
    "tests/test_structure.py",
    "tests/board/test_board.py",
    "tests/common/test_patches.py",
    "tests/docs/test_lab.py",
    "tests/judge/test_grade.py",
}
TESTS = {*UPPER_TESTS, "tests/common/test_acks.py", "tests/wire/test_relay.py"}
OTHER_FILES = "common/retry.py", "tools/judge/rules.py", "tests/conftest.py", "tests/support/kit.py"


@pytest.fixture
def root(tmp_path):
    for name in (*TESTS, *OTHER_FILES):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text("def (")  # A file need not be valid Python.
    return tmp_path


def test_a_changed_test_reaches_itself_and_those_that_read_the_tests(root):
    reached = find_affected_tests("tests/wire/test_relay.py", find_tests(root))
    assert reached == {"tests/wire/test_relay.py", "tests/test_structure.py"}


@pytest.mark.parametrize(
    "changed",
    [
        "tools/judge/rules.py",
        "tools/judge/deleted.py",
        "tools/board/page/layout.js",
        "docs/estudiantes/taller.md",
        "README.md",
    ],
)
def test_a_change_to_a_page_or_an_upper_tool_leaves_out_the_lower_tests(root, changed):
    assert find_affected_tests(changed, find_tests(root)) == UPPER_TESTS


@pytest.mark.parametrize(
    "changed",
    [
        "common/retry.py",
        "pyproject.toml",
        "tools/system/ports.py",
        "tools/templates/service/README.md",
        "tests/conftest.py",
        "tests/support/kit.py",
        "tests/wire/test_deleted.py",
        "a_new_folder/file.py",
    ],
)
def test_any_other_change_reaches_all_tests(root, changed):
    assert find_affected_tests(changed, find_tests(root)) == TESTS


@pytest.mark.parametrize(
    "changed, reader",
    [
        ("docs/estudiantes/cambiar-el-kit.md", "tests/faults/test_follow_ups.py"),
        ("tools/board/page/time.js", "tests/board/test_page.py"),
    ],
)
def test_in_the_real_kit_a_change_to_a_page_does_not_reach_all_tests(changed, reader):
    reached = find_affected_tests(changed, find_tests(ROOT))
    assert reader in reached and "tests/common/test_retry.py" not in reached


def test_the_tests_that_the_rule_names_exist():
    assert {reach.READS_ALL_CODE, *reach.READERS_OF_TESTS} <= find_tests(ROOT)


def test_no_lower_test_imports_or_opens_an_upper_folder():
    names = "|".join(folder.rstrip("/").replace("/", r"\W+") for folder in reach.UPPER_FOLDERS)
    use = re.compile(rf'(from |import |")({names})\b|support\.pages')
    files = [file for folder in reach.LOWER_TESTS for file in (ROOT / folder).rglob("*.py")]
    assert files and [file for file in files if use.search(file.read_text("utf-8"))] == []


@pytest.mark.skipif(not shutil.which("git"), reason="no git on this machine")
def test_edited_moved_and_new_files_have_changed(root):
    def git(*arguments):
        author = "-c", "user.name=Ana", "-c", "user.email=ana@eco.com", "-c", "commit.gpgsign=false"
        subprocess.run(["git", *author, *arguments], cwd=root, check=True, capture_output=True)

    git("init")
    git("add", ".")
    git("commit", "-m", "Begin")
    assert changed_files(root, "HEAD") == []
    git("mv", "common/retry.py", "common/again.py")
    (root / "tools/judge/rules.py").write_text("check = 1")
    (root / "año.py").touch()
    expected = ["año.py", "common/again.py", "common/retry.py", "tools/judge/rules.py"]
    assert changed_files(root, "HEAD") == expected
    with pytest.raises(KitError, match="--changed"):
        changed_files(root, "no-such-commit")
