"""Run the kit's scripts for the board.

Each script is a child process with the user's own settings. None outlives the board (see
tools/system/launcher.py).
"""

import json
import math
import re
import time
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field

from tools.system.child import ScriptProcess
from tools.system.wait import wait_until

STOP_TIMEOUT_S = 10  # for a clean shutdown
TIMESTAMP = re.compile(r"^\d\d:\d\d:\d\d ")  # console.clock() at the start of a line
DETAIL = re.compile(TIMESTAMP.pattern + " ")  # an indented line, which adds to the one above it


@dataclass(eq=False)
class ScriptRun:
    """A script that the board has started, and a summary of its output so far."""

    script: ScriptProcess
    command: tuple[str, ...]  # the script's name and its arguments
    outcomes: Counter[str] = field(default_factory=Counter)  # of its --json lines
    last_line: str = ""  # of its other lines, without the timestamp
    is_exit_expected: bool = False
    has_exited: bool = False  # set once all its output is read and Scripts has removed it

    def wait(self, timeout_s: float = math.inf) -> int | None:
        """Return the exit code, or None if the script is still running after the timeout."""
        return self.script.exit_code if wait_until(lambda: self.has_exited, timeout_s) else None

    def wait_for_output(self, timeout_s: float) -> None:
        """Wait until the script prints a line of text or exits."""
        wait_until(lambda: self.last_line or self.has_exited, timeout_s)

    def stop(self) -> None:
        """Interrupt the script as Ctrl-C does, so that it finishes its work in progress."""
        self.is_exit_expected = True
        self.script.interrupt()

    def kill(self) -> None:
        """Kill the script at once, and wait until it is gone."""
        self.is_exit_expected = True
        self.script.kill()
        self.wait(STOP_TIMEOUT_S)

    def handle_output_line(self, line: str) -> None:
        if outcome := _parse_outcome(line):
            self.outcomes[outcome] += 1
        elif line.strip() and not DETAIL.match(line):
            self.last_line = TIMESTAMP.sub("", line.strip())


class Scripts:
    """The scripts that are running. `on_unexpected_exit` is called for each one that exits without
    having been stopped or killed by the board, and on_line(name, line) for all that they print."""

    def __init__(
        self,
        on_unexpected_exit: Callable[[ScriptRun], None],
        on_line: Callable[[str, str], None] = lambda name, line: None,
    ) -> None:
        self._on_line = on_line
        self.environment: dict[str, str] = {}  # added to the user's own for each new script
        # The tracker holds references to these two sets, so they are never replaced.
        self.pids: set[int] = set()
        self.slow_pids: set[int] = set()
        self._on_unexpected_exit = on_unexpected_exit
        self._runs: dict[int, ScriptRun] = {}

    def start(self, name: str, *arguments: str, **environment: str) -> ScriptRun:
        script = ScriptProcess(name, arguments, self.environment | environment)
        run = ScriptRun(script, (name, *arguments))
        self._runs[script.script_pid] = run
        self.pids.add(script.script_pid)

        def handle_output_line(line: str) -> None:
            self._on_line(name, line)
            run.handle_output_line(line)

        script.read_lines(handle_output_line, lambda: self._handle_exit(run))
        return run

    def find_by_pid(self, pid: int) -> ScriptRun | None:
        return self._runs.get(pid)

    def list_running(self) -> list[ScriptRun]:
        return list(self._runs.values())

    def set_consumer_speed(self, run: ScriptRun, pace: str) -> None:
        """Set how long a consumer pauses before each event. `pace` is in launcher.PAUSES_S."""
        run.script.write_line(pace)
        if pace == "fast":
            self.slow_pids.discard(run.script.script_pid)
        else:
            self.slow_pids.add(run.script.script_pid)

    def stop(self, runs: list[ScriptRun], timeout_s: float = STOP_TIMEOUT_S) -> None:
        """Interrupt these scripts, and kill those that are still running after the timeout."""
        for run in runs:
            run.stop()
        deadline = time.monotonic() + timeout_s
        for run in runs:
            if run.wait(deadline - time.monotonic()) is None:
                run.kill()

    def stop_all(self, timeout_s: float = STOP_TIMEOUT_S) -> None:
        self.stop(self.list_running(), timeout_s)

    def _handle_exit(self, run: ScriptRun) -> None:
        pid = run.script.script_pid
        self._runs.pop(pid, None)
        self.pids.discard(pid)
        self.slow_pids.discard(pid)
        if not run.is_exit_expected:
            self._on_unexpected_exit(run)
        run.has_exited = True


def _parse_outcome(line: str) -> str:
    """Return the outcome of a --json line, or "" for any other line.

    Students edit the scripts, so a line may also be a printed dict or unrelated JSON."""
    with suppress(ValueError, LookupError, TypeError):
        return str(json.loads(line)["outcome"])
    return ""
