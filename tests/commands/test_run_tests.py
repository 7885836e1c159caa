"""kit.py test on small test files: what runs a second time, what is printed, and what counts."""

import os
import re
import subprocess
import sys
from contextlib import nullcontext

import pytest

import kit as kit_py
from tests.support.paths import ROOT
from tools import sharing
from tools.commands import test as run_tests

FIRST_TIME = """
import os, time, pytest
from pathlib import Path

def first_time(what):
    seen = Path(__file__).with_name(what)
    return not seen.exists() and not seen.touch()

"""
FAILS_ONCE = (
    FIRST_TIME
    + """
def test_once():
    assert not first_time("once"), "an accident"

"""
)


@pytest.fixture
def run(tmp_path, monkeypatch, capfd):
    """Return a function that runs test files, given by name, and returns exit code and lines."""

    def run_files(rerun_failed: bool = True, **files: str) -> tuple[int, list[str]]:
        for name, text in files.items():
            (tmp_path / f"{name}.py").write_text(text, encoding="utf-8")
        code = run_tests.at_once(
            [sys.executable, "-m", "pytest"],
            os.environ | {"PYTHONPATH": str(ROOT), "PYTHONUTF8": "1"},
            rerun_failed,
        )
        return code, capfd.readouterr().out.splitlines()

    monkeypatch.setattr("tools.results.ROOT", tmp_path)
    monkeypatch.setattr(run_tests, "new_node", nullcontext)  # these tests need no broker
    return run_files


def counts(lines: list[str]) -> str:
    return re.fullmatch(r"=+ (.+) in [\d.]+s =+", lines[-1])[1]


def test_what_fails_once_runs_again_after_all_others_and_counts_as_passed(run):
    code, lines = run(
        test_accidents=FIRST_TIME
        + r"""
ODD = ["a::b c", "[x] y]", "año ñ", "-k x", "", "tab\tand\nline", "quote'\"", "a/b\\c", "€→"]

@pytest.mark.parametrize("odd", ODD)
def test_parametrized(odd):
    if not first_time(f"parameter {ODD.index(odd)}"):
        assert Path(__file__).with_name("others ended").exists()
        return
    pytest.fail("an accident")

def test_año():
    assert not first_time("name")

@pytest.fixture
def fixture():
    assert not first_time("before")
    yield
    assert not first_time("after")

def test_that_does_not_begin(fixture): pass

def test_that_does_not_end(fixture): pass
""",
        test_others=FIRST_TIME
        + """
def test_other():
    while not Path(__file__).with_name("after").exists():
        time.sleep(0.01)
    time.sleep(0.2)
    assert first_time("others ended")
""",
    )
    assert (code, counts(lines)) == (0, "13 passed"), "\n".join(lines)
    reason = lines.index("  test_accidents.py::test_parametrized[a::b c]") + 1
    assert lines[reason] == "    Failed: an accident"
    assert len([line for line in lines if line.startswith("  pasó: ")]) == 12


def test_what_fails_twice_fails_the_run(run):
    code, lines = run(test_bad=FAILS_ONCE + "def test_bad(): assert 1 == 2")
    assert (code, counts(lines)) == (1, "1 failed, 1 passed")
    assert lines[-3:-1] == ["  pasó: test_bad.py::test_once", "  falló: test_bad.py::test_bad"]


@pytest.mark.parametrize(
    "files, rerun_failed, code, counted",
    [
        ({}, False, 1, "1 failed"),
        ({"test_crash": "import os\ndef test_crash(): os._exit(1)"}, True, 3, "1 error, 1 failed"),
        ({"test_import": "import nothing_like_this"}, True, 2, f"{run_tests.PROCESSES} errors"),
        (
            {
                "test_many": "import pytest\n@pytest.mark.parametrize('n', range(20))\n"
                "def test_many(n): assert 0"
            },
            True,
            1,
            "21 failed",
        ),
    ],
    ids=["not asked for", "crash", "import", "many"],
)
def test_no_second_run_heals_what_is_no_accident_of_a_test(run, files, rerun_failed, code, counted):
    found, lines = run(rerun_failed, test_once=FAILS_ONCE, **files)
    assert (found, counts(lines)) == (code, counted), "\n".join(lines)


def test_a_second_run_is_for_the_whole_suite(capsys):
    with pytest.raises(SystemExit) as end:
        kit_py.parse(["test", "--rerun-failed", "--", "-k", "retry"])
    assert end.value.code == 2
    assert "--rerun-failed no admite opciones detrás de --" in capsys.readouterr().err


def test_what_another_pytest_has_between_two_folders_is_left_out(tmp_path):
    (tmp_path / "taken" / "test_of_another.py").mkdir(parents=True)
    for name in ("folder/test_first", "folder/test_of_another", "test_last"):
        file = tmp_path / f"{name}.py"
        file.parent.mkdir(exist_ok=True)
        file.write_text("def test(): pass", encoding="utf-8")
    result = subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "tools.sharing", f"--taken={tmp_path / 'taken'}"],
        cwd=tmp_path,
        env=os.environ | {"PYTHONPATH": str(ROOT)},
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert "= 2 passed in " in result.stdout, result.stdout


def test_a_run_for_another_broker_leaves_out_what_it_cannot_change():
    needs_none, any_does = "tests/common/test_retry.py", "tests/faults/test_every_line.py"
    result = subprocess.run(
        [
            sys.executable,
            "-m",
            "pytest",
            "--only-broker",
            "--faults",
            needs_none,
            any_does,
            "-k",
            "test_retry or test_signals",
        ],
        cwd=ROOT,
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert result.returncode == pytest.ExitCode.NO_TESTS_COLLECTED, result.stdout


def test_the_files_that_run_first_exist():
    """A test file with a new name would begin late, and all would wait for it."""
    assert set(sharing.LONGEST) <= {path.name for path in (ROOT / "tests").rglob("test_*.py")}
