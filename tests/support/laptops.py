"""Simulate the computers of a classroom with Linux network namespaces.

Each has its own copy of the kit, its own 127.0.0.1, and a link to the teacher's computer.
"""

import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from subprocess import CompletedProcess

import pytest

from tests.support.paths import ROOT
from tests.support.running import Running
from tools.brokers.private.install import find_server

TEACHER = "198.18.0.1"  # from the range reserved for tests (RFC 2544)
NOT_COPIED = ".*", "tests", "benchmarks", "build", "__pycache__"
SERVERS = "/usr/lib/rabbitmq/bin/rabbitmq-server", "/usr/sbin/rabbitmq-server"
# Mounts /dev/null over each path before `--`, and runs the command after it.
HIDE = 'while [ "$1" != -- ]; do mount --bind /dev/null "$1"; shift; done; shift; exec "$@"'


class Laptop:
    """One computer. `hidden` lists the programs that it does not have."""

    def __init__(self, host: str, folder: Path, hidden: set[str]) -> None:
        self.host, self.folder = host, folder
        self._hidden = [path for path in hidden if Path(path).exists()]
        shutil.copytree(ROOT, folder, ignore=shutil.ignore_patterns(*NOT_COPIED))
        (folder / ".venv").symlink_to(sys.prefix)
        (folder / ".env").write_text("RETRY_DELAYS=1,2,4\n", encoding="utf-8")

    def start(self, *words: str) -> Running:
        """Start a Python program in this computer's copy of the kit."""
        settings = {name: os.environ[name] for name in ("PATH", "HOME") if name in os.environ}
        python = self.folder / ".venv" / "bin" / "python"
        on_host = ["ip", "netns", "exec", self.host]
        hiding = ["sh", "-c", HIDE, "sh", *self._hidden, "--"]
        return Running(
            [*on_host, *hiding, str(python), *words],
            settings | {"PYTHONUTF8": "1", "PYTHONUNBUFFERED": "1"},
            self.folder,
        )

    def run(self, *words: str, timeout: float = 300) -> CompletedProcess:
        running = self.start(*words)
        code = running.end(timeout)
        return CompletedProcess(words, code, "\n".join(running.out), "\n".join(running.err))

    def end(self) -> None:
        """Kill its processes and delete its namespace."""
        found = subprocess.run(["ip", "netns", "pids", self.host], capture_output=True, text=True)
        for pid in map(int, found.stdout.split()):
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        subprocess.run(["ip", "netns", "del", self.host], check=True)


@contextmanager
def classroom(folder: Path, students: int) -> Iterator[tuple[Laptop, list[Laptop]]]:
    """Yield the teacher's computer, at TEACHER, and the students', which have no RabbitMQ."""
    if sys.platform != "linux" or os.geteuid() != 0 or not shutil.which("ip"):
        pytest.skip("network namespaces need Linux, root and iproute2")
    if not Path(sys.prefix, "kit-stamp").exists():
        pytest.skip("not in a .venv of the kit, which the computers share")
    docker = {shutil.which("docker") or ""}
    servers = {str(find_server()), shutil.which("rabbitmq-server") or "", *SERVERS}
    computers: list[Laptop] = []
    try:
        for number in range(students + 1):
            host = f"kit-{os.getpid()}-{number}"
            _ip("netns", "add", host)
            hidden = docker | servers if number else docker
            computers.append(Laptop(host, folder / str(number), hidden))
            _ip("-n", host, "link", "set", "lo", "up")
            if number:
                _connect(computers[0].host, host, number)
        yield computers[0], computers[1:]
    finally:
        for computer in computers:
            computer.end()


def _connect(teacher: str, student: str, number: int) -> None:
    cable, address = f"eth{number}", f"{TEACHER}{number}"
    other_end = "peer", "name", "eth0", "netns", student
    _ip("link", "add", cable, "netns", teacher, "type", "veth", *other_end)
    _ip("-n", teacher, "addr", "add", TEACHER, "peer", address, "dev", cable)
    _ip("-n", student, "addr", "add", address, "peer", TEACHER, "dev", "eth0")
    _ip("-n", teacher, "link", "set", cable, "up")
    _ip("-n", student, "link", "set", "eth0", "up")


def _ip(*words: str) -> None:
    subprocess.run(["ip", *words], check=True)
