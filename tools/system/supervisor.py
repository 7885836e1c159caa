"""The processes that a test or a benchmark starts, and must not leave running.

Unlike a ChildProcess, they stay in this process's group, so Ctrl-C at the terminal ends them too.
"""

import os
import subprocess
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import IO, Any

from tools.system import processes

KILL_TIMEOUT_S = 60  # for a killed process to exit

Stream = IO[Any] | int  # a file, or a constant such as subprocess.PIPE


class Supervised:
    """A running program. `process` is its Popen, whose pipes carry text in UTF-8."""

    def __init__(
        self,
        command: Sequence[str],
        environment: Mapping[str, str],
        folder: Path,
        stdout: Stream,
        stderr: Stream,
        stdin: Stream = subprocess.DEVNULL,
    ) -> None:
        self.process = subprocess.Popen(
            command,
            env=environment,
            cwd=folder,
            stdin=stdin,
            stdout=stdout,
            stderr=stderr,
            encoding="utf-8",
        )

    def end(self, timeout: float | None) -> int:
        """Wait until the process exits, and return its exit code. Raises TimeoutExpired."""
        return self.process.wait(timeout)

    def kill(self) -> None:
        """Kill the process unless it has exited, and wait for its end."""
        if self.process.poll() is None:
            if os.name == "nt":  # the Python of a .venv starts another one
                processes.kill(self.process.pid)
            else:
                self.process.kill()
        self.end(KILL_TIMEOUT_S)


def kill_all(started: Iterable[Supervised]) -> None:
    for program in started:
        program.kill()


@contextmanager
def kill_new_processes_on_exit(started: Sequence[Supervised]) -> Iterator[None]:
    """At the end of the block, kill the programs that it has appended to `started`."""
    count_before = len(started)
    try:
        yield
    finally:
        kill_all(started[count_before:])
