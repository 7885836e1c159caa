"""The computers of a classroom, as network namespaces of Linux: each has its own folder of the kit,
its own 127.0.0.1, and a cable to the teacher's."""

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
from tools.brokers.node import find_server

TEACHER = "198.18.0.1"  # of a range for tests (RFC 2544); no other computer reaches it here
NOT_COPIED = ".*", "tests", "benchmarks", "build", "__pycache__"
SERVERS = "/usr/lib/rabbitmq/bin/rabbitmq-server", "/usr/sbin/rabbitmq-server"
HIDE = 'while [ "$1" != -- ]; do mount --bind /dev/null "$1"; shift; done; shift; exec "$@"'


class Laptop:
    """hidden: programs that this computer does not have."""

    def __init__(self, host: str, folder: Path, hidden: set[str]) -> None:
        self.host, self.folder = host, folder
        self._hidden = [path for path in hidden if Path(path).exists()]
        shutil.copytree(ROOT, folder, ignore=shutil.ignore_patterns(*NOT_COPIED))
        (folder / ".venv").symlink_to(sys.prefix)
        (folder / ".env").write_text("RETRY_DELAYS=1,2,4\n", encoding="utf-8")

    def start(self, *words: str) -> Running:
        """Type a command of the kit, in its folder."""
        settings = {name: os.environ[name] for name in ("PATH", "HOME") if name in os.environ}
        python = self.folder / ".venv" / "bin" / "python"
        return Running(
            [
                "ip",
                "netns",
                "exec",
                self.host,
                "sh",
                "-c",
                HIDE,
                "sh",
                *self._hidden,
                "--",
                str(python),
                *words,
            ],
            settings | {"PYTHONUTF8": "1", "PYTHONUNBUFFERED": "1"},
            self.folder,
        )

    def run(self, *words: str, timeout: float = 300) -> CompletedProcess:
        running = self.start(*words)
        code = running.end(timeout)
        return CompletedProcess(words, code, "\n".join(running.out), "\n".join(running.err))

    def end(self) -> None:
        """Kill what still runs on it."""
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
    computers: list[Laptop] = []
    try:
        for number in range(students + 1):
            host = f"kit-{os.getpid()}-{number}"
            _ip("netns", "add", host)
            computers.append(
                Laptop(
                    host,
                    folder / str(number),
                    docker
                    | (
                        {str(find_server()), shutil.which("rabbitmq-server") or "", *SERVERS}
                        if number
                        else set()
                    ),
                )
            )
            _ip("-n", host, "link", "set", "lo", "up")
            if number:
                _connect(computers[0].host, host, number)
        yield computers[0], computers[1:]
    finally:
        for computer in computers:
            computer.end()


def _connect(teacher: str, student: str, number: int) -> None:
    cable, address = f"eth{number}", f"{TEACHER}{number}"
    _ip(
        "link",
        "add",
        cable,
        "netns",
        teacher,
        "type",
        "veth",
        "peer",
        "name",
        "eth0",
        "netns",
        student,
    )
    _ip("-n", teacher, "addr", "add", TEACHER, "peer", address, "dev", cable)
    _ip("-n", student, "addr", "add", address, "peer", TEACHER, "dev", "eth0")
    _ip("-n", teacher, "link", "set", cable, "up")
    _ip("-n", student, "link", "set", "eth0", "up")


def _ip(*words: str) -> None:
    subprocess.run(["ip", *words], check=True)
