"""Which tests `kit.py test --changed` chooses, in a small kit and in the real one."""

import shutil
import subprocess

import pytest

from terminal.config import KitError
from tests.support.paths import ROOT
from tools.commands.reach import DependencyGraph, changed_files

FILES = {
    "common/retry.py": "",
    "tools/board/server.py": "",
    "tools/commands/board.py": "from tools.board import server",
    "tools/commands/grade.py": "def run(): from tools.judge.rules import check",
    "tools/judge/rules.py": "",
    "tools/judge/unused.py": "",
    "tools/system/ports.py": "",
    "tests/conftest.py": "import tools.system.ports",
    "tests/support/server.py": "",
    "tests/test_structure.py": "",
    "tests/a/test_board.py": 'run("kit.py", "board")',
    "tests/a/test_broken.py": "def (",
    "tests/a/test_grade.py": 'shell("python kit.py grade mine.py")',
    "tests/a/test_page.py": 'read("docs/estudiantes/taller.md")',
    "tests/a/test_program.py": 'run("-c", "from tools.judge import x; tools.judge.rules.check()")',
    "tests/b/conftest.py": 'start(FOLDER / "server.py")',
    "tests/b/test_mail.py": '"""It has nothing to do with tools.judge.rules."""',
}


@pytest.fixture
def root(tmp_path):
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text, encoding="utf-8")
    return tmp_path


@pytest.mark.parametrize(
    "changed, expected",
    [
        ("tools/judge/rules.py", ["a/test_grade", "a/test_program"]),
        ("tools/board/page/layout.js", ["a/test_board", "b/test_mail"]),  # both name a server.py
        ("tests/support/server.py", ["b/test_mail"]),
        ("tests/a/test_broken.py", ["a/test_broken"]),
        ("docs/estudiantes/taller.md", ["a/test_page"]),
    ],
)
def test_a_change_reaches_the_tests_that_use_the_file(root, changed, expected):
    reached = DependencyGraph(root).find_affected_tests(changed)
    assert reached == {f"tests/{name}.py" for name in [*expected, "test_structure"]}


@pytest.mark.parametrize(
    "changed",
    [
        "common/retry.py",
        "pyproject.toml",
        "tools/system/ports.py",
        "tools/judge/unused.py",
        "tools/judge/deleted.py",
    ],
)
def test_a_change_that_all_share_or_that_cannot_be_traced_reaches_all_tests(root, changed):
    assert DependencyGraph(root).find_affected_tests(changed) == {
        name for name in FILES if "/test_" in name
    }


@pytest.mark.slow
@pytest.mark.parametrize(
    "changed, reader",
    [
        ("docs/estudiantes/cambiar-el-kit.md", "tests/faults/test_follow_ups.py"),
        ("tools/board/page/time.js", "tests/board/test_page.py"),
    ],
)
def test_in_the_real_kit_a_change_to_a_page_does_not_reach_all_tests(changed, reader):
    reached = DependencyGraph(ROOT).find_affected_tests(changed)
    assert reader in reached and "tests/scripts/test_retries.py" not in reached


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
