"""The broker of docker-compose.yml, and the checks of Docker. Standard library only.

Docker cannot change the ports of a running container. To release its port or to open it to a class,
compose recreates the container; the data stays in its volume.

Only listen_for_classroom() opens the ports of a class, after it has checked the broker's logins.
The board keeps them open when it restarts the container, as Docker itself does after a reboot.
"""

import json
import os
import shutil
from enum import Enum
from functools import cached_property
from pathlib import Path

from terminal import config, console
from terminal.config import KitError
from terminal.config.url_parts import MANAGEMENT_PORT
from terminal.urls import AMQP_PORTS, BrokerUrl
from tools.brokers.control import accounts, known_logins
from tools.brokers.control.management import resolve_management_url
from tools.brokers.control.probes import answers_amqp
from tools.brokers.control.rabbitmqctl import run_ctl
from tools.brokers.kinds.base import Broker, default_guest_login
from tools.brokers.private.node import POLL_S, START_TIMEOUT_S
from tools.system.files import read_or_empty
from tools.system.ports import can_connect, free_port, is_local_address
from tools.system.shell import failure_of, output_of
from tools.system.wait import wait_until

SERVICE = "rabbitmq"  # its name in docker-compose.yml
AMQP_PORT = AMQP_PORTS["amqp"]
EXIT_CODE_FORMAT = "--format={{.State.ExitCode}}"
PORT_BINDINGS_FORMAT = '--format={{json (index .HostConfig.PortBindings "5672/tcp")}}'
WILDCARD_ADDRESSES = {"", "0.0.0.0"}  # as Docker lists a port that is published without an address
EMPTY_ENV = Path(__file__).with_name("empty.env")
CTL_WITH_FILE = 'file=$(mktemp); trap "rm $file" EXIT; cat >$file && rabbitmqctl "$@" $file'

STATE = config.ROOT / ".state"
UP_FILE = "compose-up"  # exists between `broker up` and `broker down`
PORT_FILE = "compose-port"  # the published port, while the board has AMQP_PORT
CLASSROOM_HOST_FILE = "compose-class"  # this computer's address for a class

CHECK_TIMEOUT_S = 20
PULL_TIMEOUT_S = 900  # the first start downloads the image
BOARD_TIMEOUT_S = 3  # for a running board to notice that the broker has started


class DockerProblem(Enum):
    """Why Docker cannot be used. Each value says what to do, as a clause of a sentence."""

    NOT_INSTALLED = "no hay Docker: instálalo (https://docs.docker.com/get-docker/)"
    NO_PERMISSION = (
        "Docker no admite a este usuario: sudo usermod -aG docker $USER, y vuelve a iniciar sesión"
    )
    STOPPED = (
        "Docker está instalado y su motor no responde: abre Docker Desktop (en Linux,"
        " sudo systemctl start docker) y espera a que arranque"
    )
    NO_COMPOSE = (
        "Docker está en marcha y le falta el plugin compose: instálalo"
        " (https://docs.docker.com/compose/install/)"
    )


class ComposeBroker(Broker):
    """The broker of the kit's docker-compose.yml.

    Its login is RABBITMQ_USER and RABBITMQ_PASSWORD, by default guest."""

    kind = "compose"
    is_managed = True

    def __init__(self) -> None:
        values = config.dotenv() | os.environ
        url = BrokerUrl(f"amqp://127.0.0.1:{AMQP_PORT}/%2F").with_login(
            values.get("RABBITMQ_USER") or "guest", values.get("RABBITMQ_PASSWORD") or "guest"
        )
        super().__init__(url, resolve_management_url(url, config.load()), "el de docker compose")
        self.public_port = AMQP_PORT

    @cached_property
    def inner_address(self) -> tuple[str, int]:  # type: ignore[override]
        port = published_port()  # still the inner port if the last board was killed
        return "127.0.0.1", free_port() if port == self.public_port else port

    @property
    def login_to_show(self) -> tuple[str, str] | None:
        return None if (STATE / CLASSROOM_HOST_FILE).exists() else default_guest_login(self.url)

    def holds_public_port(self) -> bool:
        return is_marked_as_up() and answers_amqp("127.0.0.1", self.public_port)

    def release_port(self) -> None:
        (STATE / PORT_FILE).write_text(str(self.inner_address[1]), encoding="utf-8")
        if not answers_amqp(*self.inner_address):
            console.print_line("Docker arranca el broker otra vez, detrás del tablero…")
            self.start()

    def reclaim_port(self) -> None:
        (STATE / PORT_FILE).unlink(missing_ok=True)
        if answers_amqp(*self.inner_address):
            console.print_line("Docker arranca el broker otra vez, en su puerto…")
            self._start_container()

    def start(self) -> None:
        self._start_container()
        if not wait_until(lambda: answers_amqp(*self.inner_address), START_TIMEOUT_S, POLL_S):
            raise KitError(
                f"El broker de Docker no ha contestado en {START_TIMEOUT_S} s:"
                " docker compose logs dice por qué."
            )
        self.restore_classroom_access()

    def _start_container(self) -> None:
        """Start the container on its published port, and keep an open classroom open."""
        host = self.classroom_host
        # Docker refuses to start a container that publishes at an address this computer has lost.
        is_open = host and is_local_address(host) and host in _published_addresses()
        self._run_service_command("up", "-d", class_host=host if is_open else "")

    def stop(self) -> bool:
        self._run_service_command("stop")  # It kills a container that takes too long.
        return _inspect_container(EXIT_CODE_FORMAT).strip() == "0"

    def kill(self) -> None:
        self._run_service_command("kill")

    def freeze(self) -> None:
        self._run_service_command("pause")

    def thaw(self) -> None:
        self._run_service_command("unpause")

    def shut_down(self) -> bool:
        if not down():
            return False
        (STATE / UP_FILE).unlink()
        console.print_line(
            "Contenedor parado; sus datos siguen en el volumen (docker compose down -v los borra)."
        )
        return True

    def update_course_accounts(self) -> None:
        accounts.update_course_accounts(run_rabbitmqctl, (STATE / CLASSROOM_HOST_FILE).exists())

    @property
    def classroom_host(self) -> str:
        return read_or_empty(STATE / CLASSROOM_HOST_FILE)

    def listen_for_classroom(self, host: str) -> None:
        if not host:
            (STATE / CLASSROOM_HOST_FILE).unlink(missing_ok=True)
            self._publish_ports("")
            return
        # Wait until the container is healthy: before that, it may still create the accounts.
        self._run_service_command("up", "-d", "--wait", "--no-recreate")
        try:
            # Behind Docker's port mapping, the broker cannot tell this computer from any other.
            known_logins.ensure_no_default_logins(
                run_rabbitmqctl, published_port(), self._password_advice
            )
        except KitError:
            self._publish_ports("")
            raise
        STATE.mkdir(exist_ok=True)
        (STATE / CLASSROOM_HOST_FILE).write_text(host, encoding="utf-8")
        if not _published_addresses() & WILDCARD_ADDRESSES:  # a person may have edited the ports
            self._publish_ports(host)

    def _password_advice(self, user: str) -> str:
        if user == "guest" and default_guest_login(self.url):
            return "El comando python kit.py classroom up le da otra."
        return (
            "Dale otra contraseña con este comando, escríbela en .env si usas ahí esa cuenta, y"
            " ejecuta python kit.py classroom up:\n"
            f"  docker compose exec {SERVICE} rabbitmqctl change_password {user} CONTRASEÑA"
        )

    def _publish_ports(self, class_host: str) -> None:
        failure = run("up", "-d", "--wait", class_host=class_host)
        if failure is not None:
            raise KitError(f"docker compose no pudo cambiar los puertos del broker:\n{failure}")

    def _run_service_command(self, *arguments: str, class_host: str = "") -> None:
        failure = run(*arguments, SERVICE, class_host=class_host)
        if failure is not None:
            raise KitError(f"docker compose {arguments[0]} no funcionó:\n{failure}")


def _inspect_container(format_flag: str) -> str:
    """Ask Docker about the container, even if it is stopped. Return "" if there is none."""
    command, environment = _base_command_and_environment()
    listed = output_of([*command, "ps", "--all", "--quiet", SERVICE], CHECK_TIMEOUT_S, environment)
    if not listed.strip():
        return ""
    return output_of(["docker", "inspect", format_flag, listed.split()[-1]], CHECK_TIMEOUT_S)


def _published_addresses() -> set[str]:
    """Return the addresses at which the container publishes AMQP."""
    bindings = _inspect_container(PORT_BINDINGS_FORMAT)
    return {binding["HostIp"] for binding in json.loads(bindings or "null") or ()}


def is_marked_as_up() -> bool:
    """Return whether `kit.py broker up` has started this broker and nothing has shut it down."""
    return (STATE / UP_FILE).exists()


def mark_as_up() -> None:
    STATE.mkdir(exist_ok=True)
    (STATE / UP_FILE).touch()


def published_port() -> int:
    """Return the port on which compose publishes AMQP. It differs while the board runs."""
    try:
        return int((STATE / PORT_FILE).read_text(encoding="utf-8"))
    except OSError, ValueError:
        return AMQP_PORT


def up() -> bool:
    """Start the broker and wait until it is healthy. Return False if Docker cannot start it."""
    if answers_amqp("127.0.0.1", AMQP_PORT):
        return False  # another broker has the port
    problem = find_compose_problem()
    # A user without Docker, or with a stopped one, does not expect it to be used: say nothing.
    if problem is DockerProblem.NO_COMPOSE:
        console.print_error(f"{problem.value}. Mientras tanto se busca otro broker.")
    if problem:
        return False
    console.print_line(
        "Arrancando RabbitMQ con docker compose (la primera vez descarga la imagen)…"
    )
    try:
        failure = run("up", "-d", "--wait")
        if failure is None and not wait_until(
            _is_reachable_on_public_port, BOARD_TIMEOUT_S, POLL_S
        ):
            (STATE / PORT_FILE).unlink()  # left by a board that was killed
            failure = run("up", "-d", "--wait")
    except BaseException:  # after Ctrl-C, the container would go on starting
        down()
        raise
    if failure is None:
        return True
    down()
    taken = (
        describe_port_conflict()
    )  # checked after down(), because the container held these ports itself
    console.print_error(
        f"Docker no arrancó el broker: {taken}. Ciérralo para usar el de Docker;"
        " mientras tanto se busca otro broker."
        if taken
        else f"docker compose up -d --wait no funcionó:\n{failure}"
    )
    return False


def _is_reachable_on_public_port() -> bool:
    """Return whether the public port leads to the broker, directly or through the board."""
    return published_port() == AMQP_PORT or answers_amqp("127.0.0.1", AMQP_PORT)


def down() -> bool:
    """Remove the container and keep its volume. On failure, print the reason and return False."""
    failure = run("down")
    if failure is not None:
        console.print_error(f"docker compose down no funcionó:\n{failure}")
    return failure is None


def run(*arguments: str, class_host: str = "") -> str | None:
    """Run docker compose. With `class_host`, the broker's ports are also published there.

    Return None on success, else its last lines."""
    variables = {"KIT_BROKER_PORT": str(published_port())}
    if (STATE / PORT_FILE).exists() and arguments[0] in ("up", "stop", "down"):
        docker_compose(["unpause"], PULL_TIMEOUT_S, variables)  # the board may have frozen it
    files = []
    if class_host:
        variables["CLASSROOM_HOST"] = class_host
        files = ["-f", "docker-compose.yml", "-f", "docker-compose.classroom.yml"]
    return docker_compose([*files, *arguments], PULL_TIMEOUT_S, variables)


def docker_compose(
    arguments: list[str], timeout_s: float, variables: dict[str, str] | None = None
) -> str | None:
    """Run docker compose. Return None on success, else its last lines."""
    command, environment = _base_command_and_environment()
    environment |= variables or {}
    return failure_of([*command, *arguments], timeout_s, environment=environment)


def run_rabbitmqctl(*arguments: str, text: str = "") -> str:
    """Run rabbitmqctl in the container, as Node.ctl() does on a node. Raises KitError."""
    command, environment = _base_command_and_environment()
    program = ["sh", "-c", CTL_WITH_FILE, "sh"] if text else ["rabbitmqctl"]
    return run_ctl([*command, "exec", "-T", SERVICE, *program], arguments, environment, text)


def has_running_container() -> bool:
    """Return whether this folder's broker runs, also if somebody has started it by hand."""
    is_published = can_connect("127.0.0.1", AMQP_PORT)
    return is_published and docker_compose(["exec", "-T", SERVICE, "true"], CHECK_TIMEOUT_S) is None


def _base_command_and_environment() -> tuple[list[str], dict[str, str]]:
    """Return the command and the environment with which to run docker compose.

    Compose cannot read UTF-16, and expands a $ in a password. It therefore gets the values of
    `.env` through its environment, and an empty file to read instead."""
    if (config.ROOT / ".env").exists():
        return ["docker", "compose", "--env-file", str(EMPTY_ENV)], config.dotenv() | os.environ
    return ["docker", "compose"], dict(os.environ)


def find_engine_problem() -> DockerProblem | None:
    """Return why Docker cannot run containers here, or None if it can."""
    if shutil.which("docker") is None:
        return DockerProblem.NOT_INSTALLED
    failure = failure_of(["docker", "info"], CHECK_TIMEOUT_S)
    if failure is None:
        return None
    return DockerProblem.NO_PERMISSION if "permission denied" in failure else DockerProblem.STOPPED


def find_compose_problem() -> DockerProblem | None:
    """Return why docker compose cannot be used here, or None if it can."""
    if problem := find_engine_problem():
        return problem
    has_compose = docker_compose(["version"], CHECK_TIMEOUT_S) is None
    return None if has_compose else DockerProblem.NO_COMPOSE


def describe_port_conflict() -> str | None:
    """Return a clause that names a port of the stopped broker which another program uses."""
    for port, use in (AMQP_PORT, "AMQP"), (MANAGEMENT_PORT, "página de gestión"):
        if can_connect("127.0.0.1", port):
            return f"otro programa usa el puerto {port} ({use}), que docker compose necesita"
    return None
