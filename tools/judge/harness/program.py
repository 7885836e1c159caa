"""The process of the program under test.

The program is not trusted. Its output never reaches the judge's own output: only its last lines are
kept, to be quoted.
"""

import json
import math
import os
import re
import secrets
import signal
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from terminal.config import ROOT
from tools.system.child import CHUNK_BYTES, ChildProcess, make_line_splitter
from tools.system.wait import wait_until

TAIL_BYTES = 4096
TAIL_LINES = 8
KEPT_BYTES = 8 * TAIL_BYTES  # pika's log of one connection nearly fills a tail
# With logging.basicConfig(level="INFO"), pika logs each step of opening and closing a connection.
# Many formats lack the logger's name, so the beginnings of those messages are listed too.
PIKA_PROGRESS = re.compile(
    r"\b(INFO|DEBUG)\W+pika\.|\bpika\.[\w.]+\W+(INFO|DEBUG)\b"
    r"|Pika version \S+ connecting|Socket connected: <|Streaming transport linked up"
    r"|AMQPConnect\w+ - reporting success|Connection workflow succeeded|Created channel=\d"
)
# What Node and Java print below the line that says why a program has ended
AFTER_THE_CAUSE = re.compile(
    r"\s|[}\]]|Node\.js v\d|Require stack:|- (/|[A-Z]:)|Emitted 'error' event"
    r"|\d+ errors?$|error: compilation failed"
)
# The password in a broker's URL, or in a line of source that a traceback quotes
PASSWORD = re.compile(r"(amqps?://[^\s:/@]*):\S*(?=@)|(PlainCredentials\([^,)\n]*),[^)\n]*")
MAX_CLAIMS = 10_000
FLOOD_PAUSE_S = 0.02  # after a full chunk, so that a flood slows the program and not the judge
EXIT_POLL_S = 0.001
MAX_SWEEPS = 20  # searches for stray children; a program may keep forking
MARKER_VARIABLE = (
    "KIT_GRADE"  # an environment variable that identifies all of the program's children
)


def find_last_words(lines: list[str]) -> str:
    """Return the last line that is not a part of a stack trace, or else the last one, or ""."""
    filled = [line for line in lines if line.strip()]
    own = [line for line in filled if not AFTER_THE_CAUSE.match(line)]
    return (own or filled or [""])[-1].strip()


def _users_environment(modules: Path | None) -> dict[str, str]:
    # The kit's folder is there because the program may import `common`.
    path = [str(entry) for entry in (modules, os.environ.get("PYTHONPATH"), ROOT) if entry]
    return os.environ | {"PYTHONPATH": os.pathsep.join(path)}


class ProgramUnderTest:
    """A command that can be killed and started again. Its processes are numbered from 1.

    A publisher reports the outcome of each event in a line of JSON, called a claim.
    `on_claim` receives the event's id and the outcome. If the program `inherits` the user's
    environment, `modules` is added to PYTHONPATH, so that Python finds there what `folder` lacks.
    With `on_line`, that gets each line of the output, and no claim is read.
    """

    def __init__(
        self,
        command: list[str] | str,
        folder: Path,
        environment: dict[str, str],
        on_claim: Callable[[str, str], None],
        modules: Path | None = None,
        inherits: bool = True,
        on_line: Callable[[bytes], None] | None = None,
    ):
        self.number = 0
        self.killed = False  # whether the judge killed the current process
        self.claims: dict[str, str] = {}  # event id -> outcome
        self._marker = secrets.token_hex(8)
        self._command = command
        self._folder = folder
        self._on_claim = on_claim
        self._on_line = on_line or self._record_claimed_outcome
        self._environment = (
            (_users_environment(modules) if inherits else {})
            | environment
            | {
                MARKER_VARIABLE: self._marker,
                "PYTHONUNBUFFERED": "1",
                "PYTHONUTF8": "1",
                "PYTHONDONTWRITEBYTECODE": "1",
            }
        )
        self._child: ChildProcess | None = None
        self._tail = b""

    def start(self) -> None:
        """Start a new process. Raises OSError if the command cannot be run."""
        self.number += 1
        self.killed = False  # reset first: a breakpoint may kill the process as soon as it exists
        self._child = ChildProcess(self._command, self._folder, self._environment)
        read_lines = make_line_splitter(self._on_line, TAIL_BYTES)

        def on_output(chunk: bytes) -> None:
            self._tail = (self._tail + chunk)[-KEPT_BYTES:]
            read_lines(chunk)
            if len(chunk) == CHUNK_BYTES:
                time.sleep(FLOOD_PAUSE_S)

        self._child.read_output(on_output)

    @property
    def exit_code(self) -> int | None:
        """The exit code of the current process, or None until it has exited."""
        return self._child.exit_code if self._child else None

    def kill(self) -> bool:
        """Send SIGKILL to the process group, and return whether the process was still running."""
        if not self._child:
            return False
        was_running = self.exit_code is None and not self.killed
        self.killed = self.killed or was_running
        self._child.kill()
        return was_running

    def kill_and_wait(self) -> None:
        """Kill the process, wait for its exit, and kill the children that left its group."""
        self.kill()
        if self._child:
            # ChildProcess.wait() would also wait for the pipe, which a stray child may keep open.
            wait_until(lambda: self.exit_code is not None, math.inf, EXIT_POLL_S)
        for _ in range(MAX_SWEEPS):
            strays = self._find_stray_child_pids()
            if not strays:
                return
            for pid in strays:
                with suppress(ProcessLookupError, PermissionError):
                    os.kill(pid, signal.SIGKILL)

    def drain_output(self) -> None:
        """Wait until the output of a process that has exited is read to its end."""
        if self._child:
            self._child.wait(timeout_s=0)

    @property
    def has_unread_output(self) -> bool:
        return bool(self._child and self._child.has_unread_output)

    @property
    def output_tail(self) -> str:
        return self._tail[-TAIL_BYTES:].decode("utf-8", "replace")

    def last_output_lines(self) -> list[str]:
        """Return the last lines, except pika's log of its progress, and without a PASSWORD.

        They may be incomplete. Clean them before printing them."""
        lines = self._tail.decode("utf-8", "replace").splitlines()
        own = "\n".join(line for line in lines if not PIKA_PROGRESS.search(line))
        lines = PASSWORD.sub(r"\1\2", own)[-TAIL_BYTES:].splitlines()
        last, cause = lines[-TAIL_LINES:], find_last_words(lines)
        if cause and cause not in map(str.strip, last):  # A long stack trace follows it.
            last[0] = cause
        return last

    def _find_stray_child_pids(self) -> list[int]:
        """Return the processes that have the marker. Only Linux exposes their environment."""
        marker = f"{MARKER_VARIABLE}={self._marker}".encode()
        pids = []
        for file in Path("/proc").glob("[0-9]*/environ"):
            with suppress(OSError):
                if marker in file.read_bytes():
                    pids.append(int(file.parent.name))
        return pids

    def _record_claimed_outcome(self, line: bytes) -> None:
        """Record the outcome that a line {"id": …, "outcome": …} claims for an event.

        `events_publisher_levels.py --json` prints such lines. Text before the brace is
        ignored, because a progress bar on stderr has no line end.
        """
        _, brace, rest = line.partition(b"{")
        if not brace or len(line) > TAIL_BYTES or len(self.claims) > MAX_CLAIMS:
            return
        with suppress(ValueError, RecursionError, KeyError, TypeError):
            claim = json.loads(brace + rest)
            event = str(claim["id"]).lower()
            outcome = str(claim["outcome"])
            self.claims[event] = outcome
            self._on_claim(event, outcome)
