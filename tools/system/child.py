"""Start a child process, read its output, interrupt it and kill it."""

import math
import os
import select
import subprocess
import sys
import threading
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path

from terminal.config import ROOT
from terminal.config.sources import OVERRIDDEN_ON_PURPOSE
from tools.system import processes
from tools.system.launcher import LAUNCHER
from tools.system.wait import wait_until

CHUNK_BYTES = 65536
MAX_LINE_BYTES = 1_048_576
DRAIN_TIMEOUT_S = 5  # a process that the child started may keep the pipe open


class ChildProcess:
    """A process in its own process group, so that Ctrl-C at the terminal does not reach it.

    Its stdout and stderr go to one pipe, or with `terminal` to a pseudo-terminal (POSIX only).
    With `stdin` it gets a pipe for write_line(). Raises OSError if it cannot be started."""

    def __init__(
        self,
        command: list[str] | str,
        folder: Path,
        environment: Mapping[str, str],
        stdin: bool = False,
        terminal: bool = False,
    ) -> None:
        self._output, write_end = _open_pseudo_terminal() if terminal else os.pipe()
        try:
            self._process = subprocess.Popen(
                command,
                cwd=folder,
                env=environment,
                bufsize=0,
                stdin=subprocess.PIPE if stdin else subprocess.DEVNULL,
                stdout=write_end,
                stderr=write_end,
                **processes.new_process_group_options(),
            )
        except BaseException:
            os.close(self._output)
            raise
        finally:
            os.close(write_end)
        self.pid = self._process.pid
        self._is_reading = False
        self._end_of_output = threading.Event()

    def read_output(
        self, on_output: Callable[[bytes], None], on_exit: Callable[[], None] = lambda: None
    ) -> None:
        """Start a thread that passes each chunk of output to `on_output`.

        At the end of the output, the thread passes b"", waits for the process to exit, and
        calls `on_exit`.
        """
        threading.Thread(
            target=self._read_until_exit, args=(on_output, on_exit), daemon=True
        ).start()

    def read_lines(
        self, on_line: Callable[[str], None], on_exit: Callable[[], None] = lambda: None
    ) -> None:
        """Like read_output(), but pass each line as text, without its line end."""
        self.read_output(
            make_line_splitter(lambda line: on_line(line.decode("utf-8", "replace"))), on_exit
        )

    @property
    def exit_code(self) -> int | None:
        """The exit code of the process, or None while it runs."""
        return self._process.poll()

    @property
    def has_unread_output(self) -> bool:
        """Whether some output has not been handled yet. Windows cannot see into the pipe."""
        with suppress(OSError, ValueError):  # the pipe has just been closed
            if not self._end_of_output.is_set() and _is_readable(self._output, 0):
                return True
        return self._is_reading  # checked last, because it is set before the pipe is emptied

    def wait(self, timeout_s: float = math.inf) -> int | None:
        """Wait until the process has exited and its output has been read.

        Return the exit code, or None if the process still runs after `timeout_s`.
        """
        if not wait_until(lambda: self.exit_code is not None, timeout_s, interval_s=0.01):
            return None
        wait_until(self._end_of_output.is_set, DRAIN_TIMEOUT_S, interval_s=0.01)
        return self.exit_code

    def write_line(self, line: str) -> None:
        """Write to the child's stdin. Does nothing if the child has exited."""
        if self._process.stdin:
            with suppress(OSError, ValueError):
                self._process.stdin.write(f"{line}\n".encode())

    def kill(self) -> None:
        """Kill the whole process group at once."""
        processes.kill(self.pid)

    def _read_until_exit(
        self, on_output: Callable[[bytes], None], on_exit: Callable[[], None]
    ) -> None:
        try:
            while chunk := self._read_chunk():
                on_output(chunk)
                self._is_reading = False
            on_output(b"")
        finally:
            self._is_reading = False
            self._end_of_output.set()
            os.close(self._output)
        self._process.wait()
        on_exit()

    def _read_chunk(self) -> bytes:
        try:
            self._is_reading = _is_readable(self._output, None)
            chunk = os.read(self._output, CHUNK_BYTES)
        except OSError:  # a pseudo-terminal reports its end as an error
            chunk = b""
        self._is_reading = True
        return chunk


class ScriptProcess(ChildProcess):
    """One of the kit's scripts, run through launcher.py so that it ends when this process does.

    script_pid is the id of the Python that runs it. On Windows that differs from `pid`, because the
    Python of a .venv starts another one."""

    def __init__(
        self,
        name: str,
        arguments: tuple[str, ...],
        settings: Mapping[str, str],
        terminal: bool = False,
    ) -> None:
        environment = {**os.environ, **settings, "PYTHONUNBUFFERED": "1", "PYTHONUTF8": "1"}
        environment[OVERRIDDEN_ON_PURPOSE] = "1"
        super().__init__(
            [sys.executable, str(LAUNCHER), f"{name}.py", *arguments],
            ROOT,
            environment,
            stdin=True,
            terminal=terminal,
        )
        self.name = name
        try:
            with open(self._output, "rb", buffering=0, closefd=False) as output:
                first_line = output.readline().strip()
        except BaseException:  # After Ctrl-C the caller never gets this script, so cannot stop it.
            self.kill()
            raise
        self.script_pid = int(first_line) if first_line.isdigit() else self.pid

    def interrupt(self) -> None:
        """Interrupt the script as Ctrl-C would, on every system.

        This closes the launcher's stdin, which makes it raise SIGINT.
        """
        if self._process.stdin:
            with suppress(OSError):
                self._process.stdin.close()

    def kill(self) -> None:
        if self.exit_code is None:  # afterwards, its id may belong to another process
            super().kill()


def make_line_splitter(
    on_line: Callable[[bytes], None], max_bytes: int = MAX_LINE_BYTES
) -> Callable[[bytes], None]:
    """Return a callback for ChildProcess.read_output() that calls `on_line` for each line.

    Of a line that is not complete yet, only the last `max_bytes` are kept."""
    unfinished = b""

    def on_output(chunk: bytes) -> None:
        nonlocal unfinished
        if not chunk and unfinished:
            chunk = b"\n"
        *lines, unfinished = (unfinished + chunk).split(b"\n")
        unfinished = unfinished[-max_bytes:]
        for line in lines:
            on_line(line.removesuffix(b"\r"))

    return on_output


def _open_pseudo_terminal() -> tuple[int, int]:
    assert sys.platform != "win32"
    return os.openpty()


def _is_readable(descriptor: int, timeout_s: float | None) -> bool:
    """Return whether there is something to read, waiting up to `timeout_s` for it.

    On Windows, return False at once.
    """
    return os.name != "nt" and bool(select.select([descriptor], [], [], timeout_s)[0])
