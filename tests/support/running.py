"""A script of the kit as a process that a test watches."""

import os
import signal
import subprocess
import sys
import threading
from contextlib import suppress
from pathlib import Path

from tests.support.paths import ROOT, WINDOWS
from tests.support.waiting import WAIT_S, wait_until
from tools.system.supervisor import Supervised

KEYBOARD = ROOT / "tests" / "windows" / "keyboard.py"
SILENT = "The process has printed nothing"


class Running(Supervised):
    """A script as a process. Threads read its output line by line.

    With `together`, stderr goes to `out` too, in the order in which a terminal shows it.
    """

    def __init__(self, command: list[str], environment: dict, folder: Path, together: bool = False):
        folder.mkdir(parents=True, exist_ok=True)
        self.out: list[str] = []
        self.err: list[str] = []
        if WINDOWS and command[0] == sys.executable and command[1].endswith(".py"):
            command = [command[0], str(KEYBOARD), *command[1:]]
        stdin = subprocess.PIPE if str(KEYBOARD) in command else subprocess.DEVNULL
        stderr = subprocess.STDOUT if together else subprocess.PIPE
        super().__init__(command, environment, folder, subprocess.PIPE, stderr, stdin)
        self.readers = [
            threading.Thread(target=_read_lines, args=pair, daemon=True)
            for pair in ((self.process.stdout, self.out), (self.process.stderr, self.err))
            if pair[0]
        ]
        for reader in self.readers:
            reader.start()

    def text(self) -> str:
        return "\n".join(self.out + self.err)

    def wait_for(self, words: str, count: int = 1, timeout: float = WAIT_S) -> list[str]:
        """Wait for `count` lines that contain the words and return them."""

        def matching() -> list[str]:
            return [line for line in [*self.out, *self.err] if words in line]

        def printed() -> str:
            return self.text() or f"{SILENT}. Its exit code is {self.process.poll()}."

        wait_until(lambda: len(matching()) >= count, f"{count} × {words!r}", printed, timeout)
        return matching()

    def ctrl_c(self) -> None:
        if not WINDOWS:
            return self.process.send_signal(signal.SIGINT)
        with suppress(OSError):  # it has ended
            os.write(self.process.stdin.fileno(), b"c")

    def interrupt(self, timeout: float = WAIT_S) -> int:
        """Send Ctrl-C and return the exit code."""
        self.ctrl_c()
        return self.end(timeout)

    def end(self, timeout: float | None = WAIT_S) -> int:
        """Wait until the process exits and all its lines are read. Return the exit code."""
        code = super().end(timeout)
        for reader in self.readers:
            reader.join(timeout)
        return code


def _read_lines(stream, lines: list[str]) -> None:
    for line in stream:
        lines.append(line.rstrip("\n"))
