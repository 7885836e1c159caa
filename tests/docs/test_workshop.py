"""docs/estudiantes/taller.md in PowerShell and in containers. test_lab.py follows it in bash."""

import json
import os
import re
import shlex
import shutil

import pytest

from tests.support.docker import new_project_name, require_docker
from tests.support.logins import accepting
from tests.support.pages import blocks, parts, read
from tests.support.paths import ROOT, copy_packages
from tests.support.powershell import run_powershell
from tests.support.running import Running
from tests.support.signups import column, curl, request, start_service
from tests.support.waiting import wait_until
from tools.system.ports import free_port

PAGE = read(ROOT / "docs" / "estudiantes" / "taller.md")
CURLS = [body for _, body in blocks(PAGE) if body.startswith("curl ")]
[CONTAINERS] = [part for part in parts(PAGE) if "--profile services" in part]
SCRIPTS = "users", "email", "loyalty", "analytics"
BUILD_S = 600


@pytest.mark.any_broker
@pytest.mark.slow
def test_the_requests_for_powershell_register_the_same_users_as_those_for_bash(kit):
    service = start_service(kit)
    commands = "".join(body for language, body in blocks(PAGE) if language == "powershell")
    assert "event_id" in run_powershell(commands.replace(":8000", f":{service.port}"), kit.state)
    users = [json.loads(shlex.split(command)[-1]) for command in CURLS]
    stored = column(kit, "users.db", "SELECT nombre || ' ' || email FROM users ORDER BY rowid")
    assert stored == [f"{user['nombre']} {user['email']}" for user in users] and len(users) == 4


class Compose:
    """A copy of the kit, as a compose project of its own on free ports."""

    def __init__(self, folder):
        self.folder, self.port, self.started = folder, free_port(), []
        copy_packages(folder, "docs", "tools")
        for pattern in ("*.py", "requirements.txt", "Dockerfile", ".dockerignore"):
            for file in ROOT.glob(pattern):
                shutil.copy(file, folder)
        amqp_port, management_port = free_port(), free_port()
        self.url = f"amqp://127.0.0.1:{amqp_port}/%2F"
        self.management_url = f"http://127.0.0.1:{management_port}"
        ports = iter([amqp_port, management_port, self.port, free_port(), free_port()])
        (folder / "docker-compose.yml").write_text(
            re.sub(
                r'(?<="127\.0\.0\.1:).*(?=:\d+")',
                lambda _: str(next(ports)),
                read(ROOT / "docker-compose.yml"),
            ),
            encoding="utf-8",
        )
        (folder / ".env").write_text("RABBITMQ_USER=ana\nRABBITMQ_PASSWORD='s3 cr@t/0'\n")
        own = {name: value for name, value in os.environ.items() if "RABBITMQ_" not in name}
        self.project = new_project_name()
        self.environment = own | {"COMPOSE_PROJECT_NAME": self.project}

    def start(self, command: str) -> Running:
        self.started.append(Running(shlex.split(command), self.environment, self.folder))
        return self.started[-1]

    def run(self, command: str) -> str:
        running = self.start(command)
        assert running.end(BUILD_S) == 0, running.text()
        return "\n".join(running.out)

    def register(self, command: str) -> str:
        """Run a curl of the page, and return the end of the event's id."""
        return curl(shlex.split(command.replace(":8000", f":{self.port}")))["event_id"][-8:]

    def wait_for(self, service: str, words: str) -> None:
        def logs() -> str:
            return self.run(f"docker compose logs {service}")

        wait_until(lambda: words in logs(), f"{words} in {service}", logs, timeout=180)

    def inspect(self, service: str) -> dict:
        container = self.run(f"docker compose ps --all --quiet {service}").split()[0]
        return json.loads(self.run(f"docker inspect {container}"))[0]

    def close(self) -> None:
        for running in self.started:
            running.kill()

        def remove_volumes() -> bool:
            """A container of `run --rm` holds its volume for a moment after `down` removes it."""
            self.run("docker compose --profile services down --volumes --remove-orphans")
            return self.project not in self.run("docker volume ls --quiet")

        wait_until(remove_volumes, "the volumes to be removed")
        images = " ".join(f"{self.project}-{service}" for service in SCRIPTS)
        self.start(f"docker image rm --force {images}").end()


@pytest.fixture
def compose(tmp_path):
    require_docker()
    require_docker(re.search(r"^FROM (\S+)", read(ROOT / "Dockerfile"), re.MULTILINE)[1])
    own = Compose(tmp_path / "kit")
    yield own
    own.close()


@pytest.mark.docker
def test_without_the_profile_only_the_broker_starts(compose):
    assert compose.run("docker compose config --services") == "rabbitmq"


@pytest.mark.heavy(reason="it repeats the workshop with a container for each script")
@pytest.mark.docker
def test_the_workshop_works_in_containers(compose):
    [(_, block)] = blocks(CONTAINERS)
    up, follow = block.splitlines()
    commands = re.findall(r"\| `(docker compose .*)` \|", CONTAINERS)
    slow, kill, start, crash, dead_letters, coupons = commands[:6]
    stop_broker, start_broker, report, diagram, stop, down = commands[6:]
    juan, inigo, eva, leo = CURLS
    compose.run(up)
    logs = compose.start(follow)
    for service in SCRIPTS:
        assert compose.inspect(service)["State"]["Health"]["Status"] == "healthy"
    assert compose.run("docker compose exec users id -u") != "0"
    assert ".env" not in compose.run("docker compose exec users ls -A").split()
    for service in ("users", "rabbitmq"):
        published = compose.inspect(service)["HostConfig"]["PortBindings"].values()
        assert {binding["HostIp"] for [binding] in published} == {"127.0.0.1"}
    assert accepting(compose.url, compose.management_url) == set()  # .env has a chosen password

    for command in (juan, inigo):
        logs.wait_for(f"id {compose.register(command)} · intento 1", count=3)
    logs.wait_for("lealtad activada para Íñigo")

    slow_id = re.search(r"id (\w+)", compose.run(slow))[1]
    logs.wait_for(f"id {slow_id}", count=2)
    compose.run(kill)
    assert slow_id not in compose.run("docker compose logs loyalty")
    compose.run(start)
    compose.wait_for("loyalty", f"id {slow_id}")

    crash_id = re.search(r"id (\w+)", compose.run(crash))[1]
    compose.wait_for("loyalty", f"dead_letter_queue · id {crash_id}")
    assert compose.run("docker compose logs loyalty").count("este proceso muere aquí") == 6
    assert re.search(r"^CrashLoop +loyalty +1$", compose.run(dead_letters), re.MULTILINE)

    shutil.copy(compose.folder / "docs" / "coupon_consumer.py", compose.folder)
    new = compose.start(coupons)
    new.wait_for("escucha", timeout=BUILD_S)
    new.wait_for(f"para Eva · id {compose.register(eva)}")
    assert new.interrupt() in (0, 130)

    compose.run(stop_broker)
    waiting_id = compose.register(leo)
    assert request(compose.port, "GET", "/health") == (200, {"users": 4, "waiting": 1})
    wait_until(
        lambda: compose.inspect("loyalty")["State"]["Health"]["Status"] == "unhealthy",
        "a consumer without its broker to be unhealthy",
    )
    compose.run(start_broker)
    for service in SCRIPTS[1:]:
        compose.wait_for(service, f"id {waiting_id}")
    compose.wait_for("users", f"confirmado por el broker · id {waiting_id}")
    assert "user_events" in compose.run(diagram)
    assert compose.run(report) == "usuarios: 4, eventos en espera: 0"

    compose.run(stop)
    assert [compose.inspect(service)["State"]["ExitCode"] for service in SCRIPTS] == [0] * 4
    abandoned = compose.start(coupons)  # as if its terminal were closed
    abandoned.wait_for("escucha", timeout=BUILD_S)
    abandoned.kill()
    compose.run(down)
    containers = f"docker ps --all --quiet --filter name={compose.project}"
    wait_until(lambda: not compose.run(containers), "every container to be removed")
    kept = "docker compose run --rm --no-deps loyalty python loyalty_consumer_simple.py --report"
    assert compose.run(kept).endswith("cuentas: 5, puntos: 500")
