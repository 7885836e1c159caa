"""`kit.py grade`, `build` and `test` on a machine that has Docker and no RabbitMQ."""

import os
import signal
import subprocess
import sys

import pytest

from terminal.exit_codes import EXIT_CHECK_FAILED, EXIT_OK
from tests.support.docker import fake_docker, require_docker
from tests.support.student_programs import solution, stage_solution, starter
from tests.support.waiting import wait_until
from tests.support.without_rabbitmq import KIT_TEST, PYTEST, KitWithoutRabbitMQ
from tools.brokers import discovery
from tools.brokers.kinds.base import NoBroker
from tools.brokers.kinds.container import Container
from tools.commands import build, grade
from tools.judge import brokers
from tools.system import processes
from tools.system.files import read_or_empty
from tools.system.ports import free_port

# The stage `docker` divides a file among its workers, but each of these tests would take another's
# container for one that it has left behind.
pytestmark = pytest.mark.xdist_group("temporary_containers")


@pytest.fixture(autouse=True)
def without_rabbitmq(tmp_path, monkeypatch):
    for module in (brokers, discovery):
        monkeypatch.setattr(module, "find_server", lambda: None)
    for name in ("has_apt", "has_brew"):
        monkeypatch.setattr(discovery, name, lambda: False)
    monkeypatch.setattr(discovery, "stop_it_on_signals", lambda: None)  # keep pytest's handlers
    monkeypatch.setattr(grade, "RESULTS_FOLDER", tmp_path / "pages")
    monkeypatch.setenv("RABBITMQ_URL", f"amqp://guest:guest@127.0.0.1:{free_port()}/%2F")
    monkeypatch.setenv("STATE_DIR", str(tmp_path / "state"))


def listed(*command: str) -> set[str]:
    return set(subprocess.check_output(["docker", *command, "--quiet"], text=True).split())


@pytest.fixture
def docker():
    """Require Docker, and check that no container or volume is left behind."""
    require_docker()

    def leftovers() -> set[str]:
        containers = listed("ps", "--all", "--filter=name=kit-broker-")
        return containers | listed("volume", "ls", "--filter=label=com.docker.volume.anonymous")

    before = leftovers()
    yield
    assert leftovers() <= before


@pytest.mark.docker
@pytest.mark.heavy(reason="it repeats on a container what tests/judge checks on a node")
@pytest.mark.parametrize("number", [1, 5], ids=["plain", "kills the broker"])
def test_a_container_tells_a_solution_from_its_starter(number, docker, tmp_path, capsys):
    solved = tmp_path / f"reto{number}.py"
    solved.write_text(solution(number), encoding="utf-8")
    for file, code, verdict in (
        (solved, EXIT_OK, "VÁLIDO"),
        (starter(number), EXIT_CHECK_FAILED, "NO VÁLIDO"),
    ):
        exit_code = grade.main(file, None, None, 1, yes=False)
        shown = capsys.readouterr().out
        assert exit_code == code, shown
        assert "Arrancando con Docker" in shown and f"reto {number}: {verdict}" in shown


@pytest.mark.docker
@pytest.mark.heavy(reason="it repeats on a container what tests/judge checks on a node")
def test_the_solution_of_build_passes_every_stage_on_a_container(docker, tmp_path, capsys):
    file = tmp_path / "mi_consumidor.py"
    file.write_text(stage_solution(8), encoding="utf-8")
    exit_code = build.main(file, None, 0, yes=False)
    shown = capsys.readouterr().out
    assert exit_code == EXIT_OK, shown
    assert "Arrancando con Docker" in shown and build.ALL_PASSED in shown


@pytest.mark.docker
def test_a_container_keeps_its_ports_and_data_over_a_kill_and_a_stop(docker):
    with brokers.open_broker(False, [5]) as container:
        container.management.create_vhost("survivor")
        for end in (container.stop, container.kill):
            end()
            assert not container.running
            container.start()
            assert container.management.request("GET", "vhosts/survivor")["name"] == "survivor"
        published = subprocess.check_output(["docker", "port", container.name], text=True)
        assert {line.split()[-1] for line in published.splitlines()} == {
            f"127.0.0.1:{port}" for port in (container.port, container.management_port)
        }


@pytest.mark.heavy(reason="it repeats the student's run of CI with other commands")
@pytest.mark.docker
@pytest.mark.parametrize(
    "command, variables, code, words",
    [
        (PYTEST, {}, 0, "2 passed"),
        (KIT_TEST, {"FAIL": "1"}, 1, "1 failed, 1 passed"),
        ((*KIT_TEST, "--faults"), {}, 69, "it needs a native node"),
    ],
    ids=["pytest", "a test fails", "the faults cannot run"],
)
def test_the_quick_tests_run_on_a_container(docker, tmp_path, command, variables, code, words):
    exit_code, ran, printed = KitWithoutRabbitMQ(tmp_path / "kit").run(*command, **variables)
    assert (exit_code, ran) == (code, {"plain", "broker"}), printed
    assert "Arrancando con Docker" in printed and words in printed


@pytest.mark.heavy(reason="each case starts a test run with a container of its own")
@pytest.mark.docker
@pytest.mark.not_on_windows("it sends POSIX signals")
@pytest.mark.parametrize("signal_name, code", [("SIGINT", 130), ("SIGKILL", -9)])
def test_the_container_of_the_tests_is_removed_after_a_signal(docker, tmp_path, signal_name, code):
    copy = KitWithoutRabbitMQ(tmp_path / "kit")
    with subprocess.Popen(
        [sys.executable, *KIT_TEST],
        cwd=copy.folder,
        env=copy.environment(HANG="1"),
        **processes.new_process_group_options(),
    ) as process:
        wait_until(lambda: read_or_empty(copy.folder / "container"), "the test", timeout=240)
        its_name = f"--filter=name={read_or_empty(copy.folder / 'container')}"
        assert listed("ps", its_name)
        os.killpg(process.pid, getattr(signal, signal_name))
        assert process.wait(120) == code
    if signal_name == "SIGKILL":  # Another process removes it then.
        wait_until(lambda: not listed("ps", "--all", its_name), "the removal of the container")
    assert not listed("ps", "--all", its_name)


def test_a_container_that_does_not_start_is_reported_and_removed(tmp_path, monkeypatch, capsys):
    calls = tmp_path / "calls"
    script = f'echo "$*" >> {calls}; [ $1 = logs ] && echo no memory; exit 0'
    fake_docker(script, tmp_path, monkeypatch)
    monkeypatch.setattr(brokers, "_student_vhost_url", lambda: "")
    with pytest.raises(NoBroker), brokers.open_broker(False, [1]):
        pytest.fail("the judge was given a broker")
    assert "El RabbitMQ de Docker no arrancó: no memory" in capsys.readouterr().err
    assert calls.read_text().splitlines()[-1].startswith("rm --force --volumes kit-broker-")
    assert "compose" not in calls.read_text()


def test_a_warning_of_docker_is_not_read_as_its_answer(tmp_path, monkeypatch):
    fake_docker("echo WARNING: Error loading config file >&2; echo true", tmp_path, monkeypatch)
    assert Container().running
