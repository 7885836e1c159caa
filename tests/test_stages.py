"""The stages of CI on small test files: what each runs, what it refuses, and what it reports."""

import json
import os
import re
import subprocess
import sys

import pytest

from tests.support import scheduling, stage_report
from tests.support.kit import succeeded
from tests.support.paths import ROOT
from tests.support.stages import ON_WINDOWS, STAGES
from tools.commands.test import parallel_options
from tools.system import dev_tools

HEADER = "import os, pytest\nfrom pytest import mark\n"
EXAMPLES = """
def test_plain(): pass
@mark.quick
@mark.broker
def test_quick(): pass
@mark.faults
@mark.broker
def test_fault(): pass
@mark.slow
@mark.broker
@mark.also_on_rabbitmq("3.10", reason="it differs")
def test_differs(): pass
@mark.only_on_rabbitmq("3.9", reason="it is old")
def test_old(): pass
@mark.heavy(reason="it takes minutes")
def test_heavy(): pass
@mark.heavy(reason="it takes minutes")
@mark.broker
@mark.also_on_rabbitmq("3.10", reason="it differs")
def test_cluster(): pass
@mark.docker
def test_docker(): pass
@mark.docker
@mark.heavy(reason="it takes minutes")
def test_graded(): pass
@mark.heavy("3.10", reason="it takes minutes")
@mark.broker
@mark.also_on_rabbitmq("3.10", reason="it differs")
def test_partition(): pass
@mark.quick
@mark.broker
@mark.any_broker
def test_any(): pass
@mark.windows(reason="it has paths")
def test_paths(): pass
@mark.slow
@mark.windows(reason="it has signals")
def test_signals(): pass
"""
CHOSEN = {
    "quick": "plain quick any paths",
    "rest": "fault differs partition signals",
    "windows": "paths",
    "docker": "docker",
    "docker-alone": "plain quick any paths",
    "versions-3.9": "old",
    "versions-3.10": "differs",
    "versions-3.13": "plain quick paths",
    "heavy-4.3": "heavy cluster",
    "heavy-3.10": "cluster partition",
    "heavy-4.2": "quick",
    "heavy-docker": "graded",
    "heavy-windows": "signals",
    "long-4.3": "quick any fault differs signals heavy cluster partition",
    "long-3.10": "quick any fault differs cluster partition",
}
# CI runs these besides the tests with the marker `guarantee`.
OTHER_PROMISES = (
    "tests/brokers/test_class_listener.py",
    "tests/brokers/test_course_login.py",
    "tests/classroom/test_on_compose.py",
    "tests/guards/test_caught.py",
    "tests/released/test_last_release.py",
)
PRINT_STAGES = """
import json, sys, pytest

class Stages:
    def pytest_collection_finish(self, session):
        from tests.support.stages import stages_of
        self.found = {item.nodeid: sorted(stages_of(item)) for item in session.items}

stages = Stages()
code = pytest.main(sys.argv[1:], plugins=[stages])
print(json.dumps(stages.found))
sys.exit(code)
"""


@pytest.fixture
def run_stage(tmp_path):
    """Return a function that runs a stage on one test file."""

    def run(stage: str, text: str, *options: str, shard: str = "") -> subprocess.CompletedProcess:
        (tmp_path / "test_one.py").write_text(HEADER + text, encoding="utf-8")
        settings = "-c", str(ROOT / "pyproject.toml"), "--rootdir=.", "-p", "tests.conftest"
        variables = {"KIT_STAGE": stage, "KIT_SHARD": shard, "KIT_REPORT": str(tmp_path)}
        return subprocess.run(
            [sys.executable, "-m", "pytest", *settings, *options, "."],
            cwd=tmp_path,
            env=os.environ | {"PYTHONPATH": str(ROOT), "PYTHONUTF8": "1"} | variables,
            capture_output=True,
            encoding="utf-8",
            timeout=120,
        )

    return run


def passed_in(report) -> set[str]:
    return set(re.findall(r"::test_(\w+) passed$", report.read_text("utf-8"), re.MULTILINE))


def test_the_script_of_ci_runs_every_stage():
    script = (ROOT / ".ci/run").read_text("utf-8")
    called = re.findall(r"(?:KIT_STAGE=|test_on [\d.]+ )([\w.-]+)", script)
    assert set(called) == set(STAGES)


def test_ci_has_the_oldest_and_the_newest_python_that_the_kit_admits():
    admitted = re.findall(r"Python :: (3\.\d+)", (ROOT / "pyproject.toml").read_text("utf-8"))
    script = (ROOT / ".ci/run").read_text("utf-8")
    assert f"OLDEST_PYTHON={admitted[0]}\n" in script
    assert f"NEWEST_PYTHON={admitted[-1]}\n" in script


def stages_by_test(folder, *arguments: str) -> dict[str, set[str]]:
    """Collect tests in a pytest of their own, and return the stages of each by its id."""
    options = "-c", str(ROOT / "pyproject.toml"), "--rootdir=.", "--faults", "--collect-only"
    result = subprocess.run(
        [sys.executable, "-c", PRINT_STAGES, *options, *arguments],
        cwd=folder,
        env=os.environ | {"PYTHONPATH": str(ROOT), "PYTHONUTF8": "1"},
        capture_output=True,
        encoding="utf-8",
        timeout=300,
    )
    found = json.loads(succeeded(result).stdout.splitlines()[-1])
    return {test: set(stages) for test, stages in found.items()}


@pytest.mark.slow
def test_each_stage_has_the_tests_that_its_markers_choose(tmp_path):
    (tmp_path / "test_one.py").write_text(HEADER + EXAMPLES, encoding="utf-8")
    found = stages_by_test(tmp_path, "-p", "tests.conftest", ".")
    for stage, expected in CHOSEN.items():
        tests = {test.partition("::test_")[2] for test, stages in found.items() if stage in stages}
        assert (stage, tests) == (stage, set(expected.split()))


@pytest.mark.slow
def test_a_stage_runs_and_lists_its_tests(run_stage, tmp_path):
    succeeded(run_stage("rest", EXAMPLES))
    assert passed_in(tmp_path / "rest.txt") == set(CHOSEN["rest"].split())


@pytest.mark.slow
@pytest.mark.parametrize("choice", [("-m", "guarantee"), OTHER_PROMISES], ids=["marked", "others"])
def test_ci_runs_every_case_of_every_test_of_a_promise(choice):
    found = stages_by_test(ROOT, *choice)
    assert len(found) > 30
    of_ci = default_stages()
    assert [test for test, stages in found.items() if not stages & of_ci] == []


def default_stages() -> set[str]:
    """Return the stages on Linux that .ci/run calls when it is given no argument."""
    script = (ROOT / ".ci/run").read_text("utf-8")
    default = re.search(r"^DEFAULT_STAGES=\((.+)\)", script, re.MULTILINE)[1].split()
    return {stage for stage in STAGES - ON_WINDOWS if stage.partition("-")[0] in default}


@pytest.mark.slow
@pytest.mark.parametrize(
    "markers, words",
    [
        ('only_on_rabbitmq("3.12", reason="x")', "no stage has RabbitMQ 3.12"),
        ('only_on_windows(reason="x")\n@mark.not_on_windows("x")', "is in no stage"),
        ('only_on_rabbitmq("3.9", reason="x")\n@mark.heavy(reason="x")', "RabbitMQ 3.9 for it"),
        ('also_on_rabbitmq("3.13", reason="x")\n@mark.heavy(reason="x")', "RabbitMQ 3.13 for it"),
        ("windows", "a reason"),
        ('also_on_rabbitmq(reason="x")', "a version"),
    ],
    ids=["unknown version", "no system", "heavy only", "heavy also", "no reason", "no version"],
)
def test_a_test_that_no_stage_would_run_as_it_asks_is_refused(run_stage, markers, words):
    result = run_stage("", f"@mark.{markers}\ndef test(): pass")
    assert result.returncode == pytest.ExitCode.USAGE_ERROR and words in result.stderr


@pytest.mark.slow
@pytest.mark.parametrize(
    "text",
    [
        'def test(): pytest.skip("no uv")',
        '@mark.skipif(True, reason="no uv")\ndef test(): pass',
        'pytest.skip("no uv", allow_module_level=True)',
    ],
    ids=["in the test", "by a marker", "the whole file"],
)
def test_a_skipped_test_fails_its_stage_but_no_other_run(run_stage, text):
    result = run_stage("quick", text)
    assert result.returncode != 0 and "has to run this test. Skipped: no uv" in result.stdout
    assert " 1 skipped in " in run_stage("", text).stdout


@pytest.mark.slow
def test_the_shards_have_each_test_once_and_take_equally_long(run_stage, tmp_path):
    text = "@mark.faults\ndef test_long(): pass\n"
    text += "".join(f"@mark.slow\ndef test_{name}(): pass\n" for name in "abcd")
    assert [run_stage("rest", text, shard=shard).returncode for shard in ("1/2", "2/2")] == [0, 0]
    assert passed_in(tmp_path / "rest-1-of-2.txt") == set("abcd")
    assert passed_in(tmp_path / "rest-2-of-2.txt") == {"long"}
    assert run_stage("rest", text, shard="3/2").returncode == pytest.ExitCode.USAGE_ERROR


@pytest.mark.extras
@pytest.mark.skipif(
    bool(dev_tools.missing_python_packages(dev_tools.XDIST)), reason="no pytest-xdist"
)
@pytest.mark.parametrize("scope, workers", [("function", 2), ("module", 1), ("session", 1)])
def test_the_fault_tests_of_a_file_are_divided_unless_they_share_a_fixture(
    run_stage, tmp_path, scope, workers
):
    text = f"""
@pytest.fixture(scope="{scope}")
def node(worker_id): open(worker_id + ".worker", "w").close()
"""
    text += "".join(f"@mark.faults\ndef test_{name}(node): pass\n" for name in "abcd")
    run_stage("rest", text, *parallel_options(2, by_test=True))
    assert passed_in(tmp_path / "rest.txt") == set("abcd")
    assert len(list(tmp_path.glob("*.worker"))) == workers


def test_the_durations_of_all_shards_are_recorded_for_each_function(tmp_path, monkeypatch):
    monkeypatch.setattr(scheduling, "DURATIONS", tmp_path / "durations.json")
    (tmp_path / "rest-1-of-2.json").write_text(json.dumps({"a.py::test[1]": 2, "b.py::test": 0}))
    (tmp_path / "rest-2-of-2.json").write_text(json.dumps({"a.py::test[2]": 5}))
    with pytest.raises(SystemExit, match="heavy"):  # its tests would lose their records
        stage_report.record_durations(tmp_path)
    (tmp_path / "heavy-4.3.json").write_text(json.dumps({"c.py::test": 90}))
    stage_report.record_durations(tmp_path)
    expected = {"a.py::test": 3.5, "b.py::test": 0.1, "c.py::test": 90}
    assert scheduling.recorded_durations() == expected


@pytest.mark.slow
@pytest.mark.parametrize(
    "call", ["exec(PROGRAM, {})", "subprocess.run([sys.executable, '-c', PROGRAM])"]
)
def test_a_deprecated_call_fails_its_test_only_if_the_kit_makes_it(run_stage, tmp_path, call):
    text = f"""
import subprocess, sys
@mark.parametrize("level", [2, 1], ids=["kit", "other"])
def test(level):
    PROGRAM = (
        "import warnings; from tools.system.wait import wait_until;"
        f"wait_until(lambda: not warnings.warn('old', DeprecationWarning, {{level}}), 1)"
    )
    {call}
"""
    result = run_stage("quick", text)
    assert result.returncode == 1 and re.search(r"wait\.py:\d+: old", result.stdout)
    outcomes = (tmp_path / "quick.txt").read_text("utf-8").splitlines()
    assert outcomes == ["test_one.py::test[kit] failed", "test_one.py::test[other] passed"]
