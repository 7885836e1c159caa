"""Starting the broker of docker-compose.yml, with a script in place of Docker."""

import os
import re
import shutil
import socket
import subprocess

import pytest

from terminal import config
from tests.support.docker import fake_docker
from tests.support.paths import ROOT
from tests.support.settings import replace_folder
from tests.support.waiting import wait_until
from tools.brokers.control import accounts
from tools.brokers.kinds import compose
from tools.brokers.private.node import MAX_OPEN_FILES, Node, new_node
from tools.commands import doctor
from tools.system.ports import free_port

FILES = "docker-compose.yml", "docker-compose.cluster.yml"


@pytest.fixture
def failing_docker(tmp_path, monkeypatch):
    """Its `compose up` fails with two lines."""
    fake_docker('case "$*" in *" up "*) echo one; echo two; exit 1;; esac', tmp_path, monkeypatch)
    monkeypatch.setattr(compose, "AMQP_PORT", free_port())
    monkeypatch.setattr(compose, "MANAGEMENT_PORT", free_port())


def test_what_docker_compose_says_is_shown_line_by_line(failing_docker, capsys):
    assert compose.up() is False
    assert "no funcionó:\n  one\n  two\n" in capsys.readouterr().err


def test_ctrl_c_while_docker_starts_the_broker_stops_it_again(tmp_path, monkeypatch):
    fake_docker(f'echo "$*" >> {tmp_path / "calls"}', tmp_path, monkeypatch)
    monkeypatch.setattr(compose, "AMQP_PORT", free_port())
    replace_folder(monkeypatch, "ROOT", tmp_path)  # a .env in the kit would add a flag
    run = compose.docker_compose

    def interrupted(words, *more):
        if "up" in words:
            raise KeyboardInterrupt
        return run(words, *more)

    monkeypatch.setattr(compose, "docker_compose", interrupted)
    with pytest.raises(KeyboardInterrupt):
        compose.up()
    assert (tmp_path / "calls").read_text().splitlines()[-1] == "compose down"


@pytest.mark.parametrize(
    "host, published, stays_open",
    [
        ("127.0.0.1", {"127.0.0.1"}, True),
        ("127.0.0.1", set(), False),
        ("192.0.2.1", {"192.0.2.1"}, False),
    ],
    ids=["open", "closed or gone", "in another network"],
)
def test_a_restart_opens_no_class_and_keeps_an_open_one_if_the_address_is_still_there(
    host, published, stays_open, tmp_path, monkeypatch
):
    commands = []
    monkeypatch.setattr(compose, "docker_compose", lambda words, *_: commands.append(words))
    monkeypatch.setattr(compose, "_published_addresses", lambda: published)
    monkeypatch.setattr(compose, "answers_amqp", lambda *_: True)
    monkeypatch.setattr(compose, "STATE", tmp_path)
    (tmp_path / compose.CLASSROOM_HOST_FILE).write_text(host)
    compose.ComposeBroker().reclaim_port()
    [command] = commands
    assert ("docker-compose.classroom.yml" in command) == stays_open


def test_a_class_at_an_address_that_this_computer_has_lost_is_said_to_be_closed(
    tmp_path, monkeypatch, capsys
):
    monkeypatch.setattr(compose, "STATE", tmp_path)
    (tmp_path / compose.CLASSROOM_HOST_FILE).write_text("192.0.2.1")
    compose.ComposeBroker().restore_classroom_access()
    assert "La clase está cerrada" in capsys.readouterr().out


def test_a_broker_whose_logins_cannot_be_tried_is_not_published_to_a_class(tmp_path, monkeypatch):
    commands = []
    monkeypatch.setattr(compose, "docker_compose", lambda words, *_: commands.append(words))
    monkeypatch.setattr(accounts, "update_course_accounts", lambda *_, **__: None)
    monkeypatch.setattr(compose, "AMQP_PORT", free_port())
    monkeypatch.setattr(compose, "STATE", tmp_path)
    with pytest.raises(config.KitError, match="no se pueden comprobar sus cuentas"):
        compose.ComposeBroker().listen_for_classroom("127.0.0.1")
    assert not any("docker-compose.classroom.yml" in command for command in commands)


def test_a_taken_port_of_docker_compose_is_named_and_docker_no_longer_advised(
    failing_docker, monkeypatch, capsys
):
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        monkeypatch.setattr(compose, "MANAGEMENT_PORT", port)
        assert compose.up() is False
        assert f"otro programa usa el puerto {port} (página de" in capsys.readouterr().err
        advice = doctor.how_to_start_a_broker.__wrapped__()
    assert f"otro programa usa el puerto {port} (página de gestión)" in advice
    assert doctor.how_to_start_a_broker.__wrapped__().startswith("hay Docker: arráncalo")


def test_every_broker_of_the_kit_has_the_user_of_env_example_which_is_the_default():
    from dotenv import dotenv_values

    example = dotenv_values(ROOT / ".env.example")
    user, password = example["RABBITMQ_USER"], example["RABBITMQ_PASSWORD"]
    assert config.DEFAULTS["RABBITMQ_URL"].startswith(f"amqp://{user}:{password}@")
    for name in ("docker-compose.yml", "docker-compose.cluster.yml"):
        text = (ROOT / name).read_text(encoding="utf-8")
        assert f"${{RABBITMQ_USER:-{user}}}" in text
        assert f"${{RABBITMQ_PASSWORD:-{password}}}" in text


def test_the_user_of_docker_compose_is_read_as_the_other_settings_are(tmp_path, monkeypatch):
    replace_folder(monkeypatch, "ROOT", tmp_path)
    (tmp_path / ".env").write_text("RABBITMQ_USER=ana\nRABBITMQ_PASSWORD=x y\n", "utf-16")
    assert compose.ComposeBroker().url.startswith("amqp://ana:x%20y@127.0.0.1:")


def test_the_environment_changes_the_user_of_docker_compose_and_of_the_scripts(
    tmp_path, monkeypatch
):
    replace_folder(monkeypatch, "ROOT", tmp_path)
    shutil.copy(ROOT / ".env.example", tmp_path / ".env")
    monkeypatch.delenv("RABBITMQ_URL", raising=False)
    monkeypatch.setenv("RABBITMQ_USER", "ana")
    monkeypatch.setenv("RABBITMQ_PASSWORD", "luna7")
    assert config.load().urls == (compose.ComposeBroker().url,)


def value_in(name: str, key: str) -> str:
    return re.findall(f"{key}: (.+)", (ROOT / name).read_text(encoding="utf-8"))[0]


def test_a_container_may_open_as_many_files_as_a_private_node():
    assert {int(value_in(name, "nofile")) for name in FILES} == {MAX_OPEN_FILES}


@pytest.mark.not_on_windows("the health check runs in a container of Linux")
@pytest.mark.parametrize("name", FILES)
def test_a_health_check_that_runs_before_the_server_creates_no_cookie(server, tmp_path, name):
    """https://github.com/docker-library/rabbitmq/issues/695"""
    environment = Node(tmp_path)._setup.environment() | {
        "PATH": f"{server.parent}:{os.environ['PATH']}"
    }
    done = subprocess.run(value_in(name, "test"), shell=True, env=environment, timeout=120)
    assert done.returncode != 0 and not (tmp_path / ".erlang.cookie").exists()


@pytest.fixture
def fresh_node(server, tmp_path):
    """The board's tests leave a suspended listener on the node that tests may kill."""
    with new_node(tmp_path / "node") as node:
        yield node


@pytest.mark.heavy(reason="it starts a node, and runs its command line tools many times")
@pytest.mark.slow
@pytest.mark.not_on_windows("the health check runs in a container of Linux")
def test_the_health_check_of_the_compose_files_fails_during_an_alarm(fresh_node, server):
    # Each file first tests in its own way that the server has started.
    [check] = {value_in(name, "test").partition(" && ")[2] for name in FILES}
    node = fresh_node
    environment = node._setup.environment() | {"PATH": f"{server.parent}:{os.environ['PATH']}"}

    def is_healthy() -> bool:
        return subprocess.run(check, shell=True, env=environment, timeout=120).returncode == 0

    assert is_healthy()
    node.ctl("set_disk_free_limit", "100000GB")
    try:
        wait_until(lambda: not is_healthy(), "a health check that fails", timeout=60)
    finally:
        node.ctl("set_disk_free_limit", "50MB")


def test_the_kits_services_get_the_time_zone_if_there_is_one():
    assert value_in("docker-compose.yml", "TZ") == "${TZ:-}"
