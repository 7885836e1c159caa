"""`kit.py test` and a bare `pytest` where no broker can be started.

tests/brokers/test_docker.py has both on a real Docker."""

from contextlib import nullcontext

import pytest

from tests.support.docker import fake_docker
from tests.support.without_rabbitmq import KIT_TEST, PYTEST, KitWithoutRabbitMQ
from tools.brokers import discovery, for_tests
from tools.brokers.kinds.base import NoBroker
from tools.commands.test import ensure_server
from tools.system.packages import InstallError

pytestmark = pytest.mark.slow
STOPPED = "exit 1"
WITHOUT_IMAGE = "[ $1 != create ] || { echo no such image >&2; exit 1; }"
HOW_TO_RUN_ALL = "Para todas: python3 kit.py test --yes --all"


@pytest.fixture
def copy(tmp_path):
    return KitWithoutRabbitMQ(tmp_path / "kit")


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.parametrize(
    "docker, advice, wrong_advice",
    [
        (STOPPED, "abre Docker Desktop", "docker create"),
        (WITHOUT_IMAGE, "no such image", "Desktop"),
    ],
    ids=["stopped", "without the image"],
)
def test_without_a_broker_the_other_tests_run_and_the_exit_code_is_69(
    copy, tmp_path, monkeypatch, docker, advice, wrong_advice
):
    fake_docker(docker, tmp_path, monkeypatch)
    code, ran, printed = copy.run(*KIT_TEST)
    assert (code, ran) == (69, {"plain"}), printed
    assert advice in printed and wrong_advice not in printed and "RABBITMQ_URL" not in printed


@pytest.mark.parametrize("options", [[], ["-x", "-q"]], ids=["alone", "with other options"])
def test_a_bare_pytest_runs_the_quick_tests_and_says_what_it_left_out(
    copy, tmp_path, monkeypatch, options
):
    fake_docker(STOPPED, tmp_path, monkeypatch)
    code, ran, printed = copy.run(*PYTEST, *options)
    assert (code, ran) == (0, {"plain"}), printed
    assert HOW_TO_RUN_ALL in printed and "abre Docker Desktop" in printed and "1 skipped" in printed


def test_in_ci_a_bare_pytest_fails_without_a_broker(copy, tmp_path, monkeypatch):
    fake_docker(STOPPED, tmp_path, monkeypatch)
    code, _, printed = copy.run(*PYTEST, CI="true")
    assert code == 1 and "abre Docker Desktop" in printed


@pytest.mark.heavy(reason="its cases take many seconds together")
@pytest.mark.parametrize("choice", ["tests", "-k sample", "-m slow", "--faults"])
def test_a_path_or_a_choosing_option_also_reaches_the_slow_tests(
    copy, tmp_path, monkeypatch, choice
):
    fake_docker(STOPPED, tmp_path, monkeypatch)
    _, ran, printed = copy.run(*PYTEST, *choice.split())
    assert "slow" in ran and HOW_TO_RUN_ALL not in printed


def test_any_option_that_kit_py_passes_on_also_reaches_the_slow_tests(copy):
    with (copy.folder / "tools/brokers/private/install.py").open("a", encoding="utf-8") as file:
        print("def find_server(): return Path('installed')", file=file)
    code, _, printed = copy.run(*KIT_TEST, "--", "--collect-only")
    assert code == 0 and "test_slow" in printed, printed


def test_rabbitmq_is_installed_if_docker_fails_unless_the_user_says_no(tmp_path, monkeypatch):
    fake_docker(WITHOUT_IMAGE, tmp_path, monkeypatch)
    monkeypatch.setattr(for_tests, "find_server", lambda: None)
    monkeypatch.setattr(for_tests, "create_shared_node_folder", lambda: tmp_path)
    monkeypatch.setattr(for_tests, "new_node", lambda folder, stock: nullcontext("a node"))
    with for_tests.new_shared_broker(install=lambda: True) as broker:
        assert broker == "a node"
    with pytest.raises(NoBroker), for_tests.new_shared_broker(install=lambda: False):
        pytest.fail("a node was started")


def test_an_installation_that_fails_is_shown_and_does_not_end_the_run(monkeypatch, capsys):
    def refuse(yes):
        raise InstallError("ana is not in the sudoers file")

    monkeypatch.setattr(discovery, "require_server", refuse)
    assert not ensure_server(yes=True) and "sudoers" in capsys.readouterr().err
