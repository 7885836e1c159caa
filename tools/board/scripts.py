"""The programs that the board starts: the kit's own scripts, each a process with the user's own
settings. None outlives the board (tools/system/launcher.py)."""

import json
import math
import os
import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable
from contextlib import suppress

from terminal.config import ROOT
from tools.commands.demo_runner import CLOCK
from tools.system import processes
from tools.system.launcher import LAUNCHER
from tools.system.processes import own_group

POLL_S = 0.05
STOP_S = 10  # what a clean end may take


class Script:
    """A script of the kit, from its start to its end. What it prints is read here: the outcomes in
    its JSON lines are counted, and of its other lines two are kept."""

    def __init__(self, name: str, arguments: tuple[str, ...], settings: dict[str, str]):
        self.name, self.command = name, (name, *arguments)
        self.end_wanted = False
        self.outcomes = Counter[str]()
        self.first_line = self.last_line = ""
        # In a group of its own: Ctrl-C at the terminal is for the board, which ends it then.
        self._process = subprocess.Popen(
            [sys.executable, str(LAUNCHER), f"{name}.py", *arguments],
            cwd=ROOT,
            env=os.environ | settings | {"PYTHONUNBUFFERED": "1", "PYTHONUTF8": "1"},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            encoding="utf-8",
            errors="replace",
            **own_group(),
        )
        assert self._process.stdin
        assert self._process.stdout
        self._orders, self._output = self._process.stdin, self._process.stdout
        first = self._output.readline().strip()
        self.pid = int(first) if first.isdecimal() else self._process.pid  # no Python started
        self._reader = threading.Thread(target=self._read, daemon=True)

    def follow(self, ended: Callable[["Script"], None]) -> None:
        """Read what it prints; at its end, call ended(self)."""
        self._ended = ended
        self._reader.start()

    def _read(self) -> None:
        for line in self._output:
            if outcome := _outcome_in(line):
                self.outcomes[outcome] += 1
            elif line.strip():
                self.last_line = CLOCK.sub("", line.strip())
                self.first_line = self.first_line or self.last_line
        self._process.wait()
        self._ended(self)

    def wait(self, timeout_s: float = math.inf) -> int | None:
        """Its exit code; None if it still runs then."""
        ends_at = time.monotonic() + timeout_s
        while self._reader.is_alive() and time.monotonic() < ends_at:
            self._reader.join(POLL_S)  # no long wait: on Windows it would hear no Ctrl-C
        return None if self._reader.is_alive() else self._process.returncode

    def wait_for_a_line(self, timeout_s: float) -> None:
        """Until it has printed something, or has ended."""
        ends_at = time.monotonic() + timeout_s
        while not self.first_line and self._reader.is_alive() and time.monotonic() < ends_at:
            self._reader.join(POLL_S)

    def set_pace(self, pace: str) -> None:
        """One of launcher.PAUSES_S."""
        with suppress(OSError, ValueError):  # it has just ended
            self._orders.write(f"{pace}\n")
            self._orders.flush()

    def stop(self) -> None:
        """Ctrl-C: it finishes what is under way."""
        self.end_wanted = True
        with suppress(OSError):
            self._orders.close()

    def kill(self) -> None:
        """At once, in the middle of whatever it does."""
        self.end_wanted = True
        if self._process.poll() is None:
            processes.kill(self._process.pid)


def _outcome_in(line: str) -> str:
    """Of a line of --json; "" of others, also if a class prints a dict or JSON in its script."""
    with suppress(ValueError, LookupError, TypeError):
        return str(json.loads(line)["outcome"])
    return ""


class Scripts:
    """Those that run. ours, slow: their pids, which the story reads. settings: variables that they
    need beside the user's own. died(script): it ended, and the board had not ended it."""

    def __init__(
        self,
        ours: set[int],
        slow: set[int],
        settings: dict[str, str],
        died: Callable[[Script], None],
    ):
        self._ours, self._slow, self.settings, self._died = ours, slow, settings, died
        self._running: dict[int, Script] = {}

    def start(self, name: str, *arguments: str) -> Script:
        script = Script(name, arguments, self.settings)
        self._running[script.pid] = script
        self._ours.add(script.pid)
        script.follow(self._forget)
        return script

    def _forget(self, script: Script) -> None:
        self._running.pop(script.pid, None)
        self._ours.discard(script.pid)
        self._slow.discard(script.pid)
        if not script.end_wanted:
            self._died(script)

    def get(self, pid: int) -> Script | None:
        return self._running.get(pid)

    def running(self) -> list[Script]:
        return list(self._running.values())

    def set_pace(self, script: Script, pace: str) -> None:
        script.set_pace(pace)
        (self._slow.discard if pace == "fast" else self._slow.add)(script.pid)

    def end(self, chosen: list[Script] | None = None, patience_s: float = STOP_S) -> None:
        """End these, or all, as Ctrl-C does; kill what takes too long."""
        running = self.running() if chosen is None else chosen
        for script in running:
            script.stop()
        ends_at = time.monotonic() + patience_s
        for script in running:
            if script.wait(ends_at - time.monotonic()) is None:
                script.kill()
                script.wait(STOP_S)
