"""A class on the broker of docker-compose.yml, on a real Docker engine."""

import re

import pytest
from pika.exceptions import AMQPError

from terminal import config
from terminal.urls import BrokerUrl
from tests.support.docker import require_docker
from tests.support.kit import Kit, succeeded
from tests.support.logins import COURSE, EVERYWHERE, accepting_the_course, log_in
from tests.support.paths import ROOT
from tests.support.teacher import ROOM, channel, classroom, up
from tools import environment
from tools.brokers import compose, node
from tools.classroom import network, store
from tools.system import shell
from tools.system.ports import accepts, free_port


@pytest.fixture
def docker(tmp_path, monkeypatch):
    """Return the Kit of a teacher who has Docker and no running broker.

    The kit's folder has a copy of docker-compose.yml with other ports."""
    require_docker()
    port = next(port for port in iter(free_port, None) if free_port(port + 10_000) == port + 10_000)
    ports = {"5672": port, "15672": port + 10_000}
    for file in ROOT.glob("docker-compose*.yml"):
        (tmp_path / file.name).write_text(
            re.sub(r":(1?5672):", lambda found: f":{ports[found[1]]}:", file.read_text("utf-8")),
            "utf-8",
        )
    for module in (shell, config):
        monkeypatch.setattr(module, "ROOT", tmp_path)
    monkeypatch.setattr(node, "LOCAL_NODE", tmp_path / "node")
    monkeypatch.setattr(compose, "STATE", tmp_path)
    monkeypatch.setattr(compose, "AMQP_PORT", port)
    monkeypatch.setattr(compose, "MANAGEMENT_PORT", port + 10_000)
    monkeypatch.setattr(store, "FOLDER", tmp_path / "classroom")
    monkeypatch.setattr(network, "own_addresses", lambda: [ROOM])
    monkeypatch.setattr(environment, "enter", lambda yes: None)
    monkeypatch.delenv("RABBITMQ_URL", raising=False)
    monkeypatch.setenv("COMPOSE_PROJECT_NAME", f"kit-test-{port}")
    url = f"amqp://guest:guest@127.0.0.1:{port}/%2F"
    monkeypatch.setitem(config.DEFAULTS, "RABBITMQ_URL", url)
    yield Kit("", tmp_path / "state", management="")  # it has the settings of .env
    assert compose.run("down", "--volumes") is None


def course_login_at(host: str) -> set:
    """Return which ports of the container accept the course's logins at this address."""
    url = f"amqp://{host}:{compose.AMQP_PORT}/%2F"
    return accepting_the_course(url, f"http://{host}:{compose.MANAGEMENT_PORT}")


@pytest.mark.heavy(reason="it creates its container several times")
@pytest.mark.docker
def test_a_class_on_docker_compose_leaves_guest_on_this_computer(docker):
    students = up(docker, "--students", "2", timeout=300)  # Docker starts the broker twice
    assert course_login_at("127.0.0.1") == course_login_at(ROOM) == set()
    port = BrokerUrl(students["alumno-01"]).port
    channel(students["alumno-01"]).close()
    with pytest.raises(AMQPError, match="403"):
        channel(f"amqp://guest:guest@{ROOM}:{port}/%2F")
    assert config.load().urls[0].startswith("amqp://guest:")
    succeeded(docker.call("setup_queues.py"))
    assert up(docker, timeout=300) == students
    succeeded(classroom(docker, "down", "--yes", timeout=300))
    assert not accepts(ROOM, port)
    assert compose.run("up", "-d", "--wait") is None
    assert course_login_at("127.0.0.1") == EVERYWHERE


@pytest.mark.heavy(reason="it creates its container several times")
@pytest.mark.docker
def test_one_volume_has_the_courses_login_only_without_the_file_of_the_class(docker, tmp_path):
    """No class is created here, and guest keeps its password: the file alone must be enough."""
    assert compose.run("up", "-d", "--wait") is None
    assert course_login_at("127.0.0.1") == EVERYWHERE
    with log_in(config.load().urls[0]) as earlier:
        compose.ComposeBroker().listen_for_class(ROOM)
        assert earlier.is_closed
    assert course_login_at("127.0.0.1") == course_login_at(ROOM) == set()
    compose.ComposeBroker().listen_for_class("")
    assert course_login_at("127.0.0.1") == EVERYWHERE
    (tmp_path / compose.CLASS_FILE).write_text(ROOM)  # Now only the container can delete them.
    assert compose.run("up", "-d", "--wait") is None
    assert course_login_at(ROOM) == set()


@pytest.mark.heavy(reason="it creates its container several times")
@pytest.mark.docker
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
    assert "transient_nonexcl_queues => true" in compose.ctl("environment")
    assert "docker compose down" in docker.call("kit.py", "broker", "down").stdout

    compose.ctl("set_user_tags", "user", "management")  # It is no longer the kit's.
    compose.ctl("change_password", "guest", "mine")
    assert compose.run("up", "-d", "--wait", "--force-recreate") is None
    users = [line.split()[0] for line in compose.ctl("list_users", "--silent").splitlines()]
    assert sorted(users) == ["ana", "guest", "user"]
