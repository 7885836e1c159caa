"""Run other programs: silent on success; on failure, the last lines they printed."""

import os
import shutil
import subprocess

from terminal.config import MANAGEMENT_PORT, ROOT, dotenv
from terminal.urls import AMQP_PORTS
from tools.system.ports import accepts

EMPTY_ENV = ROOT / "tools" / "brokers" / "empty.env"
TAIL_LINES = 5
DOCKER_TIMEOUT_S = 20
COMPOSE_PORTS = {AMQP_PORTS["amqp"]: "AMQP", MANAGEMENT_PORT: "página de gestión"}
NO_COMPOSE = (
    "Docker está en marcha y le falta el plugin compose: instálalo"
    " (https://docs.docker.com/compose/install/)"
)


def failure_of(
    command: list[str],
    timeout: float,
    may_ask: bool = False,
    environment: dict[str, str] | None = None,
) -> str | None:
    """Run a command in the kit's folder; return None on success, else its last lines, indented.

    may_ask: the command may read from the terminal, as sudo does for a password.
    """
    try:
        done = subprocess.run(
            command,
            cwd=ROOT,
            env=environment,
            stdin=None if may_ask else subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            encoding="utf-8",
            errors="replace",
            timeout=timeout,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        return f"  {error}"
    if done.returncode == 0:
        return None
    return "\n".join(f"  {line}" for line in done.stdout.strip().splitlines()[-TAIL_LINES:])


def docker_compose(words: list[str], timeout: float) -> str | None:
    """As failure_of(). Compose gets the values of `.env` from the kit, and an empty file in its
    place: it reads no UTF-16, and takes a $ in a password for a variable."""
    if not (ROOT / ".env").exists():
        return failure_of(["docker", "compose", *words], timeout)
    return failure_of(
        ["docker", "compose", "--env-file", str(EMPTY_ENV), *words],
        timeout,
        environment=dotenv() | os.environ,
    )


def docker_problem() -> str | None:
    """Why docker compose cannot work here and what to do, for the person; None if it can."""
    if shutil.which("docker") is None:
        return "no hay Docker: instálalo (https://docs.docker.com/get-docker/)"
    engine = failure_of(["docker", "info"], DOCKER_TIMEOUT_S)
    if engine and "permission denied" in engine:
        return (
            "Docker no admite a este usuario: sudo usermod -aG docker $USER, y vuelve a iniciar"
            " sesión"
        )
    if engine is not None:
        return (
            "Docker está instalado y su motor no responde: abre Docker Desktop (en Linux,"
            " sudo systemctl start docker) y espera a que arranque"
        )
    if docker_compose(["version"], DOCKER_TIMEOUT_S) is not None:
        return NO_COMPOSE
    return None


def taken_compose_port() -> str | None:
    """While compose is down: which of its ports another program has, as a clause of a sentence."""
    for port, use in COMPOSE_PORTS.items():
        if accepts("127.0.0.1", port):
            return f"otro programa usa el puerto {port} ({use}), que docker compose necesita"
    return None
