"""A disposable broker in a Docker container, for a machine without `rabbitmq-server`.

It shares only the image with the broker of docker-compose.yml: it has its own name, ports and data.
"""

import re
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from http.client import HTTPException

from terminal import config, console
from terminal.management import ManagementClient
from tools.brokers.control.node_errors import NodeError
from tools.brokers.control.probes import answers_amqp
from tools.brokers.kinds.compose import CHECK_TIMEOUT_S, PULL_TIMEOUT_S
from tools.brokers.private.node import (
    HTTP_TIMEOUT_S,
    MAX_OPEN_FILES,
    START_TIMEOUT_S,
    STOP_TIMEOUT_S,
)
from tools.brokers.private.node_setup import MAX_COUNT_AGE_MS, TRANSIENT_QUEUES
from tools.brokers.reaping import start_reaper
from tools.system import processes
from tools.system.files import read_or_empty
from tools.system.ports import free_port
from tools.system.shell import TAIL_LINES, failure_of, output_of
from tools.system.wait import wait_until

COMPOSE_FILE = config.ROOT / "docker-compose.yml"
POLL_S = 0.25  # each check runs `docker inspect`
ERLANG_FLAGS = (
    "-rabbit loopback_users []"  # guest connects from outside the container
    f" -rabbit collect_statistics_interval {MAX_COUNT_AGE_MS}"
    f" -rabbit quorum_tick_interval {MAX_COUNT_AGE_MS}"
    f" -rabbit permit_deprecated_features {TRANSIENT_QUEUES}"
)


class Container:
    """A broker that can be stopped, killed and started like a Node. Its methods raise NodeError.

    It keeps its data and its two ports on 127.0.0.1 until it is removed. The arguments describe a
    container that another process has created."""

    def __init__(self, name: str = "", port: int = 0, management_port: int = 0) -> None:
        self.name = name or f"kit-broker-{secrets.token_hex(4)}"
        self.port = port or free_port()
        self.management_port = management_port or free_port()
        self.url = f"amqp://guest:guest@127.0.0.1:{self.port}/%2F"
        self.management_url = f"http://127.0.0.1:{self.management_port}"
        self.management = ManagementClient.for_url(
            self.url, self.management_url, timeout_s=HTTP_TIMEOUT_S
        )

    @property
    def running(self) -> bool:
        command = ["docker", "inspect", "--format", "{{.State.Running}}", self.name]
        return output_of(command, CHECK_TIMEOUT_S).strip() == "true"

    def create(self) -> None:
        """Create the container. Docker downloads the image if it is missing."""
        _run_docker(
            "create",
            f"--name={self.name}",
            "--hostname=rabbitmq",
            f"--ulimit=nofile={MAX_OPEN_FILES}",
            f"--publish=127.0.0.1:{self.port}:5672",
            f"--publish=127.0.0.1:{self.management_port}:15672",
            f"--env=RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS={ERLANG_FLAGS}",
            "--env=RABBITMQ_LOGS=-",  # The broker logs to its stdout, which log() reads.
            image_name(),
            timeout_s=PULL_TIMEOUT_S,
        )

    def start(self) -> None:
        """Start the broker, and return when AMQP and the management API answer."""
        _run_docker("start", self.name)
        wait_until(lambda: self._is_answering() or not self.running, START_TIMEOUT_S, POLL_S)
        if not self._is_answering():
            log = " ".join(self.log().splitlines()[-TAIL_LINES:])
            raise NodeError(
                f"El RabbitMQ de Docker no arrancó: {' '.join(log.split()) or 'sin log'}"
            )

    def stop(self) -> None:
        """Shut the broker down cleanly."""
        _run_docker("stop", "-t", str(STOP_TIMEOUT_S), self.name)

    def kill(self) -> None:
        """Kill the broker without a clean shutdown (SIGKILL)."""
        if self.running:
            _run_docker("kill", self.name)
            _run_docker("wait", self.name)

    def log(self) -> str:
        """Return the whole text of the broker's log."""
        return output_of(["docker", "logs", self.name], CHECK_TIMEOUT_S, with_stderr=True)

    def remove(self) -> None:
        """Delete the container and its anonymous volume. Print a notice if it is left behind."""
        command = ["docker", "rm", "--force", "--volumes", self.name]
        failure = failure_of(command, STOP_TIMEOUT_S)
        if failure is not None and "No such container" not in failure:
            console.print_notice(
                f"Quizá queda el contenedor {self.name}: bórralo con {' '.join(command)}"
            )

    def _is_answering(self) -> bool:
        try:
            return answers_amqp("127.0.0.1", self.port) and bool(
                self.management.request("GET", "whoami")
            )
        except OSError, HTTPException, ValueError:
            return False


@contextmanager
def temporary_container() -> Iterator[Container]:
    """Yield a started container, and remove it afterwards, or if this program dies.

    Raises NodeError."""
    container = Container()
    reaper = start_reaper("container", container.name)
    try:
        container.create()
        container.start()
        yield container
    finally:
        container.remove()
        with reaper:
            processes.kill(reaper.pid)


def image_name() -> str:
    """Return the image of RabbitMQ that docker-compose.yml names. Raises NodeError."""
    text = read_or_empty(COMPOSE_FILE)
    match = re.search(r"""^\s*image:\s*["']?([^\s"']*rabbitmq[^\s"']*)""", text, re.MULTILINE)
    if not match:
        raise NodeError(f"{COMPOSE_FILE} falta o no nombra ninguna imagen de RabbitMQ.")
    return match[1]


def _run_docker(*arguments: str, timeout_s: float = 2 * STOP_TIMEOUT_S) -> None:
    failure = failure_of(["docker", *arguments], timeout_s)
    if failure is not None:
        raise NodeError(f"docker {arguments[0]} no funcionó:\n{failure}")
