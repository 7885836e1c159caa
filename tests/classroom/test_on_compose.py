"""A class on the broker of docker-compose.yml, on a real Docker engine."""

import re
import shlex

import pytest
from pika.exceptions import AMQPError

from terminal import config
from tests.support.docker import new_project_name, require_docker
from tests.support.kit import Kit, succeeded
from tests.support.logins import COURSE, EVERYWHERE, accepting, accepting_the_course, log_in
from tests.support.paths import ROOT
from tests.support.settings import replace_folder
from tests.support.teacher import ROOM, channel, classroom, up
from tests.support.waiting import wait_until
from tools import environment
from tools.brokers.control.management import AdminClient
from tools.brokers.control.probes import answers_amqp
from tools.brokers.kinds import compose
from tools.brokers.private import node
from tools.classroom import access, network, store
from tools.system import shell
from tools.system.ports import can_connect, free_port

pytestmark = pytest.mark.docker
CLOSED = "La clase está cerrada"
TIMEOUT_S = 300  # Docker starts the broker twice
# bash reads this first. Each subcommand fails once, as it does if the node does not answer.
FAILING_ONCE = """
rabbitmqctl() {
  if [ "$1" != await_startup ] && mkdir "/tmp/failed-$1" 2>/dev/null; then return 69; fi
  command rabbitmqctl "$@"
}
"""
WITH_FAILING_CTL = """
services:
  rabbitmq:
    environment: {BASH_ENV: /failing.sh}
    volumes: ["./failing.sh:/failing.sh:ro"]
"""


@pytest.fixture
def docker(tmp_path, monkeypatch):
    """Return the Kit of a teacher who has Docker and no running broker.

    The kit's folder has a copy of docker-compose.yml with other ports."""
    require_docker()
    port, management_port = free_port(), free_port()
    ports = {"5672": port, "15672": management_port}
    for file in ROOT.glob("docker-compose*.yml"):
        (tmp_path / file.name).write_text(
            re.sub(r":(1?5672):", lambda found: f":{ports[found[1]]}:", file.read_text("utf-8")),
            "utf-8",
        )
    replace_folder(monkeypatch, "ROOT", tmp_path)
    monkeypatch.setattr(shell, "ROOT", tmp_path)
    monkeypatch.setattr(node, "LOCAL_NODE", tmp_path / "node")
    monkeypatch.setattr(compose, "STATE", tmp_path)
    monkeypatch.setattr(compose, "AMQP_PORT", port)
    monkeypatch.setattr(compose, "MANAGEMENT_PORT", management_port)
    monkeypatch.setattr(store, "FOLDER", tmp_path / "classroom")
    monkeypatch.setattr(network, "list_local_ip_addresses", lambda: [ROOM])
    monkeypatch.setattr(environment, "enter", lambda yes: None)
    monkeypatch.delenv("RABBITMQ_URL", raising=False)
    monkeypatch.setenv("COMPOSE_PROJECT_NAME", new_project_name())
    url = f"amqp://guest:guest@127.0.0.1:{port}/%2F"
    monkeypatch.setitem(config.DEFAULTS, "RABBITMQ_URL", url)
    monkeypatch.setenv("KIT_BROKER_PORT", str(port))  # for the commands that a person types
    management = f"http://127.0.0.1:{management_port}"
    monkeypatch.setenv("RABBITMQ_MANAGEMENT_URL", management)
    yield Kit("", tmp_path / "state", management=management)  # it has the settings of .env
    assert compose.run("down", "--volumes") is None


def course_login_at(host: str) -> set:
    """Return which ports of the container accept the course's logins at this address."""
    url = f"amqp://{host}:{compose.AMQP_PORT}/%2F"
    return accepting_the_course(url, f"http://{host}:{compose.MANAGEMENT_PORT}")


def is_open() -> bool:
    """Return whether Docker publishes either port at the address of the class."""
    return can_connect(ROOM, compose.AMQP_PORT) or can_connect(ROOM, compose.MANAGEMENT_PORT)


def type_in_terminal(command: str) -> None:
    assert shell.failure_of(shlex.split(command), TIMEOUT_S) is None


@pytest.mark.heavy(reason="CI has quicker classes on docker compose")
def test_a_class_on_docker_compose_leaves_guest_on_this_computer(docker):
    students = up(docker, "--students", "2", timeout=TIMEOUT_S)
    assert course_login_at("127.0.0.1") == course_login_at(ROOM) == set()
    channel(students["alumno-01"]).close()
    with pytest.raises(AMQPError, match="403"):
        channel(f"amqp://guest:guest@{ROOM}:{compose.AMQP_PORT}/%2F")
    assert config.load().urls[0].startswith("amqp://guest:")
    succeeded(docker.call("setup_queues.py"))
    assert up(docker, timeout=TIMEOUT_S) == students

    broker = compose.ComposeBroker()  # as the board and its buttons do
    broker.release_port()
    compose.run_rabbitmqctl("eval", 'file:write_file("/tmp/same-container", "").')
    broker.kill()
    assert not broker.stop(), "a killed container has not stopped in order"
    broker.start()
    assert broker.stop()
    broker.start()
    channel(students["alumno-01"]).close()
    assert "true" in compose.run_rabbitmqctl("eval", 'filelib:is_file("/tmp/same-container").')
    broker.reclaim_port()
    wait_until(lambda: answers_amqp(ROOM, compose.AMQP_PORT), "the class", timeout=TIMEOUT_S)
    channel(students["alumno-01"]).close()

    succeeded(classroom(docker, "down", "--yes", timeout=TIMEOUT_S))
    assert not is_open()
    assert compose.run("up", "-d", "--wait") is None
    assert course_login_at("127.0.0.1") == EVERYWHERE


@pytest.mark.heavy(reason="CI has quicker classes on docker compose")
def test_a_container_started_by_hand_gets_the_class_and_show_says_when_it_is_closed(docker):
    type_in_terminal("docker compose up -d --wait")
    students = up(docker, "--students", "1", timeout=TIMEOUT_S)
    channel(students["alumno-01"]).close()
    assert course_login_at(ROOM) == set()
    assert CLOSED not in succeeded(classroom(docker, "show")).stdout

    type_in_terminal("docker compose up -d --wait")
    assert not is_open() and CLOSED in succeeded(classroom(docker, "show")).stdout
    assert up(docker, timeout=TIMEOUT_S) == students
    channel(students["alumno-01"]).close()


def test_an_administrator_with_the_courses_login_keeps_the_class_closed_until_it_is_mended(
    docker, tmp_path
):
    (tmp_path / ".env").write_text("RABBITMQ_USER=user\nRABBITMQ_PASSWORD=pass\n")
    port = {"RABBITMQ_PORT": str(compose.AMQP_PORT)}
    refused = classroom(docker, "up", "--students", "1", timeout=TIMEOUT_S, **port)
    assert refused.returncode == 1 and "Clase lista" not in refused.stdout and not is_open()
    [command] = re.findall("docker compose exec .*", refused.stderr)
    type_in_terminal(command.replace("CONTRASEÑA", "luna"))
    (tmp_path / ".env").write_text("RABBITMQ_USER=user\nRABBITMQ_PASSWORD=luna\n")
    channel(up(docker, timeout=TIMEOUT_S, **port)["alumno-01"]).close()
    assert course_login_at(ROOM) == set()

    # The new user may use no vhost yet.
    compose.run_rabbitmqctl("add_user", "ecomarket_user", "ecomarket_password")
    said = docker.call_ok("kit.py", "broker", "up", timeout=TIMEOUT_S, **port).stdout
    assert "change_password ecomarket_user" in said and CLOSED in said and not is_open()


def test_a_new_volume_is_not_published_to_a_class_that_was_left_open(docker, tmp_path, monkeypatch):
    students = up(docker, "--students", "1", timeout=TIMEOUT_S)
    type_in_terminal("docker compose down -v")
    (tmp_path / ".env").unlink()
    commands, run = [], compose.docker_compose
    monkeypatch.setattr(
        compose, "docker_compose", lambda words, *more: commands.append(words) or run(words, *more)
    )
    assert CLOSED in docker.call_ok("kit.py", "broker", "up", timeout=TIMEOUT_S).stdout
    assert not is_open() and not any("docker-compose.classroom.yml" in one for one in commands)

    assert up(docker, timeout=TIMEOUT_S) == students
    urls = students["alumno-01"], f"http://{ROOM}:{compose.MANAGEMENT_PORT}"
    assert accepting(*urls, "guest", "guest") == course_login_at(ROOM) == set()


def test_a_container_whose_ports_a_person_has_opened_keeps_them_and_loses_the_known_logins(
    docker, tmp_path, monkeypatch
):
    """The class's address stands for 0.0.0.0 here, so that the test opens no port to a network."""
    file = tmp_path / "docker-compose.yml"
    ports = f'ports: ["127.0.0.1:{compose.AMQP_PORT}:5672", "{ROOM}:{compose.AMQP_PORT}:5672",'
    ports += f' "127.0.0.1:{compose.MANAGEMENT_PORT}:15672"]\n'
    edited = re.sub(r"ports:\n(      .*\n)+", ports, file.read_text("utf-8"), count=1)
    file.write_text(edited, "utf-8")
    monkeypatch.setattr(compose, "WILDCARD_ADDRESSES", {ROOM})
    type_in_terminal("docker compose up -d --wait")
    url = up(docker, "--students", "1", timeout=TIMEOUT_S)["alumno-01"]
    channel(url).close()
    for login in *COURSE, ("guest", "guest"):
        with pytest.raises(AMQPError, match="403"):
            log_in(url, *login)
    assert not can_connect(ROOM, compose.MANAGEMENT_PORT)


@pytest.mark.heavy(reason="CI has quicker classes on docker compose")
def test_one_volume_has_the_courses_login_only_without_the_file_of_the_class(docker, tmp_path):
    """No class is created here: the file alone must be enough, even if rabbitmqctl fails."""
    (tmp_path / "failing.sh").write_text(FAILING_ONCE)
    (tmp_path / "failing.yml").write_text(WITH_FAILING_CTL)
    failing = "docker compose -f docker-compose.yml -f failing.yml"
    type_in_terminal(f"{failing} up -d --wait")
    assert course_login_at("127.0.0.1") == EVERYWHERE
    broker = compose.ComposeBroker()
    access.change_guest_password(AdminClient(broker.url, broker.management_url, config.load()))
    with log_in(config.load().urls[0]) as earlier:
        broker.listen_for_classroom(ROOM)
        assert earlier.is_closed
    assert course_login_at("127.0.0.1") == course_login_at(ROOM) == set()
    broker.listen_for_classroom("")
    assert course_login_at("127.0.0.1") == EVERYWHERE
    # Now only the container can delete them.
    type_in_terminal(
        f"env CLASSROOM_HOST={ROOM} {failing} -f docker-compose.classroom.yml up -d --wait"
    )
    assert course_login_at(ROOM) == set()


def test_the_compose_file_alone_serves_the_courses_programs_until_a_password_is_chosen(
    docker, tmp_path
):
    url = config.load().urls[0]
    assert compose.run("up", "-d", "--wait") is None
    (tmp_path / ".env").write_text("RABBITMQ_USER=ana\nRABBITMQ_PASSWORD=luna\n")
    third = docker.call("kit.py", "broker", "up", "--yes", RABBITMQ_PORT=str(compose.AMQP_PORT))
    assert "ya acepta al usuario ana" in third.stdout
    for login in *COURSE, ("ana", "luna"):
        with log_in(url, *login) as program:
            program.queue_declare("x")
            program.basic_publish("", "x", b"hola")
            assert program.basic_get("x", auto_ack=True)[2] == b"hola"
    # Debian's build permits that queue anyway, so the setting is checked too.
    assert "transient_nonexcl_queues => true" in compose.run_rabbitmqctl("environment")
    assert "docker compose down" in docker.call("kit.py", "broker", "down").stdout

    compose.run_rabbitmqctl("set_user_tags", "user", "management")  # It is no longer the kit's.
    compose.run_rabbitmqctl("change_password", "guest", "mine")
    assert compose.run("up", "-d", "--wait", "--force-recreate") is None
    users = [
        line.split()[0] for line in compose.run_rabbitmqctl("list_users", "--silent").splitlines()
    ]
    assert sorted(users) == ["ana", "guest", "user"]
