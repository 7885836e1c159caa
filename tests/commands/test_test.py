"""`kit.py test` on small test files: what is selected, what is repeated, and what counts."""

import os
import re
import subprocess
import sys
from contextlib import nullcontext
from types import SimpleNamespace

import pytest

import kit as kit_py
from terminal.windows import as_typed_here
from tests.support.paths import ROOT, is_withheld
from tools.brokers import for_tests
from tools.commands import test as command
from tools.system import dev_tools

HEADER = """
import os, random, pytest
from pathlib import Path

def first_time(what):
    seen = Path(__file__).with_name(what)
    return not seen.exists() and not seen.touch()

flaky = pytest.mark.flaky(reason="a busy machine")
"""
FAILS_ONCE = 'def test_once(): assert not first_time("once")\n'


def pytest_in(folder, *options: str) -> subprocess.CompletedProcess:
    return subprocess.run(
        [sys.executable, "-m", "pytest", *options],
        cwd=folder,
        env=os.environ | {"PYTHONPATH": str(ROOT), "PYTHONUTF8": "1", "KIT_SEED": ""},
        capture_output=True,
        encoding="utf-8",
        timeout=120,
    )


@pytest.fixture
def run(tmp_path, monkeypatch):
    """Return a function that runs test files, and returns the exit code and the totals."""
    if missing := dev_tools.missing_python_packages(dev_tools.XDIST | dev_tools.RERUNS):
        (pytest.fail if os.environ.get("CI") else pytest.skip)(f"no {missing[0]}")

    def run_files(files: dict[str, str], flags=("--rerun-failed",)) -> tuple[int, str]:
        for name, text in files.items():
            (tmp_path / name).parent.mkdir(exist_ok=True)
            (tmp_path / name).with_name("__init__.py").touch()
            (tmp_path / name).write_text(HEADER + text, encoding="utf-8")
        result = pytest_in(
            tmp_path,
            *("-c", str(ROOT / "pyproject.toml"), "--rootdir=.", "-p", "tests.conftest", "."),
            *command.parallel_options(workers=2),
            *command.pytest_options(kit_py.parse(["test", *flags])),
        )
        totals = re.search(r"=+ (.+) in [\d.]+s.* =+\n\Z", result.stdout)
        return result.returncode, totals[1] if totals else result.stdout + result.stderr

    return run_files


@pytest.mark.slow
def test_a_flaky_test_that_fails_once_is_repeated_and_passes(run):
    accidents = r"""
ODD = ["a::b c", "[x] y]", "año ñ", "-k x", "", "tab\tand\nline", "quote'\"", "a/b\\c", "€→"]

@flaky
@pytest.mark.parametrize("odd", ODD)
def test_parametrized(odd):
    assert not first_time(f"parameter {ODD.index(odd)}")

@pytest.fixture
def fixture():
    assert not first_time("before")

@flaky
def test_that_does_not_begin(fixture): pass
"""
    assert run({"test_accidents.py": accidents}) == (0, "10 passed, 10 rerun")


@pytest.mark.slow
def test_a_test_that_is_repeated_draws_the_same_random_numbers(run, tmp_path):
    draws = """
@flaky
def test_draw():
    with Path(__file__).with_name("drawn").open("a") as file:
        print(random.random(), file=file)
    assert not first_time("draw")
"""
    assert run({"test_draws.py": draws}) == (0, "1 passed, 1 rerun")
    first, second = (tmp_path / "drawn").read_text().split()
    assert first == second


@pytest.mark.heavy(reason="its cases take many seconds together")
@pytest.mark.slow
@pytest.mark.parametrize(
    "text, flags, totals",
    [
        (FAILS_ONCE, ["--rerun-failed"], "1 failed"),
        ("@flaky\n" + FAILS_ONCE, [], "1 failed"),
        ("@flaky\ndef test_bad(): assert 1 == 2", ["--rerun-failed"], "1 failed, 1 rerun"),
        ("def test_crash(): os._exit(1)", ["--rerun-failed"], "1 failed"),
        ("import nothing_like_this", ["--rerun-failed"], "1 error"),
    ],
    ids=["not flaky", "not asked for", "fails twice", "crash", "import"],
)
def test_no_repetition_hides_what_is_not_an_accident_of_a_flaky_test(run, text, flags, totals):
    code, found = run({"test_one.py": text}, flags)
    assert code != 0 and found == totals


@pytest.mark.slow
def test_two_files_with_one_name_both_run(run):
    files = {"a/test_same.py": "def test(): pass", "b/test_same.py": "def test(): assert 0"}
    assert run(files) == (1, "1 failed, 1 passed")


@pytest.mark.slow
@pytest.mark.parametrize(
    "name, marker, words",
    [
        ("test_one.py", "pytest.mark.flaky", 'write @pytest.mark.flaky(reason="…")'),
        ("test_one.py", 'pytest.mark.flaky(reason="x", reruns=20)', "write @pytest.mark.flaky("),
        ("test_guarantees.py", "flaky", "cannot be flaky"),
    ],
    ids=["no reason", "more repetitions", "a guarantee"],
)
def test_a_flaky_marker_that_could_hide_a_loss_is_refused(tmp_path, name, marker, words):
    (tmp_path / name).write_text(f"{HEADER}@{marker}\ndef test(): pass", encoding="utf-8")
    result = pytest_in(tmp_path, "-c", str(ROOT / "pyproject.toml"), "-p", "tests.conftest", ".")
    assert result.returncode == pytest.ExitCode.USAGE_ERROR and words in result.stderr


def test_a_run_for_another_broker_leaves_out_what_it_cannot_change():
    needs_none, any_does = "tests/common/test_retry.py", "tests/faults/test_every_line.py"
    result = pytest_in(
        ROOT, "--only-broker", "--faults", needs_none, any_does, "-k", "test_retry or test_signals"
    )
    assert result.returncode == pytest.ExitCode.NO_TESTS_COLLECTED, result.stdout


def test_a_test_that_depends_on_the_version_is_repeated_although_its_file_is_for_any_broker(
    tmp_path,
):
    text = (
        "pytestmark = [pytest.mark.broker, pytest.mark.any_broker]\n"
        "def test_any(): pass\n"
        '@pytest.mark.only_on_rabbitmq("4.3", reason="it is new")\n'
        "def test_newest(): pass\n"
    )
    (tmp_path / "test_one.py").write_text(HEADER + text, encoding="utf-8")
    options = "-c", str(ROOT / "pyproject.toml"), "-p", "tests.conftest", "--collect-only"
    result = pytest_in(tmp_path, *options, "--only-broker", ".")
    assert "test_newest" in result.stdout and "test_any" not in result.stdout, result.stdout


@pytest.mark.parametrize(
    "name, needed_bytes, expected",
    [("memory", 0, "memory"), ("memory", 2**70, "disk"), ("missing", 0, "disk")],
    ids=["room", "no room", "no such folder"],
)
def test_the_shared_node_is_in_memory_only_if_there_is_room(
    name, needed_bytes, expected, tmp_path, monkeypatch
):
    for folder in ("memory", "disk"):
        (tmp_path / folder).mkdir()
    monkeypatch.setattr(for_tests, "RAM_DISK_FOLDER", tmp_path / name)
    monkeypatch.setattr(for_tests, "MIN_FREE_BYTES", needed_bytes)
    monkeypatch.setattr(for_tests.tempfile, "tempdir", str(tmp_path / "disk"))
    assert for_tests.create_shared_node_folder().parent == tmp_path / expected


@pytest.fixture
def planned(monkeypatch, capsys, tmp_path):
    """Return a function that says what the command would do on a machine that has nothing."""
    steps = []
    monkeypatch.setattr(dev_tools, "missing_apt_packages", lambda: ["chromium"])
    monkeypatch.setattr(dev_tools, "missing_python_packages", list)
    monkeypatch.setattr(
        dev_tools, "install", lambda *what: steps.append((capsys.readouterr().out, *what))
    )
    monkeypatch.setattr(command.discovery, "require_server", lambda yes: None)
    monkeypatch.setattr(command, "COMPILED", ())
    node = SimpleNamespace(folder=tmp_path, url="")
    monkeypatch.setattr(command, "new_shared_broker", lambda **_: nullcontext(node))
    monkeypatch.setattr(command, "require_quorum_queues", lambda url, purpose: None)
    monkeypatch.setattr(command, "run_pytest", lambda options, *_: steps.append(options) or 1)

    def plan(*flags: str) -> tuple[list, str]:
        assert command.run(kit_py.parse(["test", *flags])) == 1  # pytest's own exit code
        return steps, capsys.readouterr().out

    return plan


def test_the_quick_run_installs_no_program_and_ends_with_what_it_left_out(planned):
    [(_, programs, packages), options], printed = planned("--yes")
    assert (programs, packages, options) == ([], ["pytest-xdist"], ["-m", "quick or faults"])
    assert "van una tras otra" in printed and "No se han ejecutado" in printed
    assert printed.endswith(as_typed_here("python3 kit.py test --yes --all\n"))


def test_the_whole_run_first_says_what_it_installs(planned):
    [(said_before, programs, packages), options], printed = planned("--yes", "--all")
    assert programs == ["chromium"] and "playwright" in packages
    assert all(name in said_before for name in (*programs, *packages))
    assert options == ["--faults"] and "No se han ejecutado" not in printed


def test_without_yes_and_without_a_terminal_nothing_is_installed(planned):
    steps, printed = planned("--all")
    assert steps == [["--faults"]] and "No se instala nada" in printed


@pytest.fixture
def changes(monkeypatch):
    """Return the list of the files that git reports as changed."""
    files = []
    monkeypatch.setattr(command, "changed_files", lambda root, commit: files)
    return files


def test_a_run_of_what_changed_ends_with_what_it_left_out(planned, changes):
    changes.append("tools/judge/rules.py")
    [options], printed = planned("--changed")
    assert "tests/brokers/test_docker.py" in options and "-m" not in options
    assert "tests/judge/test_grade.py" in options or is_withheld(ROOT / "tests" / "judge")
    assert not [file for file in options if file.startswith("tests/wire/")]
    assert " de tests/wire/\n" in printed and "--faults" in printed


def test_a_change_that_reaches_all_tests_is_named(planned, changes):
    changes.append("common/retry.py")
    [options], printed = planned("--changed", "--faults")
    assert "tests/wire/test_relay.py" in options
    assert "common/retry.py" in printed and "No se han ejecutado" not in printed


def test_without_a_change_no_test_runs_and_that_is_no_success(planned, changes):
    steps, printed = planned("--changed")
    assert steps == [] and "--changed main" in printed
