"""The brokers of the compose files accept whatever user and password `.env` has."""

import os
import re
import subprocess
import textwrap

import pytest

from tests.support.docker import new_project_name, require_docker
from tests.support.logins import EVERYWHERE, accepting
from tests.support.paths import ROOT
from tests.support.waiting import wait_until
from tools.brokers.control.probes import answers_amqp
from tools.brokers.private.node import START_TIMEOUT_S, Node
from tools.system import processes
from tools.system.ports import can_connect, free_port

FILES = "docker-compose.yml", "docker-compose.cluster.yml"
USER = "begoña€"
# The repeated letters would make od abbreviate its output.
PASSWORD = "-año 5€ secreta #$HOME %s \\n '\"` *" + "a" * 48 + " "


def start_script(name: str) -> str:
    """Return the script of the broker's `command`, as Compose passes it to bash."""
    found = re.search(r"^( +)- \|\n((?:\1 .*\n)+)", (ROOT / name).read_text("utf-8"), re.MULTILINE)
    return textwrap.dedent(found[2]).replace("$$", "$")


@pytest.mark.heavy(reason="each case starts a node")
@pytest.mark.slow
@pytest.mark.not_on_windows("the script runs in a container of Linux")
@pytest.mark.parametrize("name", FILES)
def test_the_start_script_gives_the_broker_any_login_and_shows_it_to_nobody(server, tmp_path, name):
    entry_point = tmp_path / "docker-entrypoint.sh"
    entry_point.write_text('#!/bin/sh\nexec "$@"\n')
    entry_point.chmod(0o755)
    script = start_script(name).replace("/tmp/", f"{tmp_path}/")
    with Node(tmp_path / "node", stock=True) as node:
        node._setup.write_configuration(node._ask_version)
        (node.folder / "advanced.config").unlink()  # It has the login of a private node.
        path = f"{tmp_path}:{server.parent}:{os.environ['PATH']}"
        variables = {"PATH": path, "KIT_USER": USER, "KIT_PASSWORD": PASSWORD}
        with subprocess.Popen(
            ["bash", "-c", script],
            env=node._setup.environment() | variables,
            **processes.new_process_group_options(),
        ) as broker:
            try:
                wait_until(
                    lambda: (
                        answers_amqp("127.0.0.1", node.port)
                        and can_connect("127.0.0.1", node.management_port)
                        and ((tmp_path / "cuentas-listas").exists() or "cluster" in name)
                    ),
                    "the broker",
                    timeout=START_TIMEOUT_S,
                )
                assert accepting(node.url, node.management_url, USER, PASSWORD) == EVERYWHERE
                assert accepting(node.url, node.management_url, "guest", "guest") == set()
            finally:
                processes.kill(broker.pid)
        assert "secreta" not in node.log()
        assert (node.folder / "cuenta.config").stat().st_mode & 0o077 == 0


@pytest.mark.heavy(reason="it starts a node")
@pytest.mark.slow
def test_a_private_node_accepts_any_login(server, tmp_path):
    with Node(tmp_path / "node", user=USER, password=PASSWORD) as node:
        node.start()
        assert accepting(node.url, node.management_url, USER, PASSWORD) == EVERYWHERE


@pytest.mark.heavy(reason="it starts a container twice")
@pytest.mark.docker
@pytest.mark.parametrize("name", FILES)
def test_a_container_accepts_any_login_also_after_a_restart(tmp_path, name):
    require_docker()
    ports = {port: free_port() for port in ("5672", "5673", "5674", "15672")}
    text = (ROOT / name).read_text("utf-8")
    text = re.sub(r":(1?567\d):", lambda found: f":{ports[found[1]]}:", text)
    # One node of the cluster is enough, and it must not wait for the others.
    text = re.sub(r".*classic_config\.nodes\.[23].*\n", "", text)
    (tmp_path / name).write_text(text, "utf-8")
    service = "rabbitmq1" if "cluster" in name else "rabbitmq"
    environment = os.environ | {
        "COMPOSE_PROJECT_NAME": new_project_name(),
        "KIT_BROKER_PORT": str(ports["5672"]),
        "RABBITMQ_USER": USER,
        "RABBITMQ_PASSWORD": PASSWORD,
    }
    urls = f"amqp://127.0.0.1:{ports['5672']}/%2F", f"http://127.0.0.1:{ports['15672']}"

    def compose(*words: str) -> bytes:
        command = ["docker", "compose", "-f", name, *words]
        return subprocess.check_output(command, cwd=tmp_path, env=environment, timeout=300)

    try:
        for _ in range(2):
            compose("up", "-d", "--wait", service)
            assert accepting(*urls, USER, PASSWORD) == EVERYWHERE
            compose("stop")
        assert b"secreta" not in compose("logs")
    finally:
        compose("down", "--volumes")
