"""Run the kit's scripts as processes for the demo: show their lines interleaved, check results."""

import os
import re
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

from terminal import console
from terminal.config import ROOT
from tools.system.child import Script
from tools.system.wait import wait_until

RUN_TIMEOUT_S = 60
EXIT_TIMEOUT_S = 15
CHECK_TIMEOUT_S = 20
POLL_S = 0.1
COLOURS = ("38;5;31", "38;5;133", "38;5;130", "38;5;63", "38;5;28", "38;5;37", "38;5;168")
NAME_WIDTH = 9
CLOCK = re.compile(r"^\d\d:\d\d:\d\d ")


class ShownScript(Script):
    """A script whose lines appear in the demo, behind its name. `lines` has all of them.

    `words` is a regular expression. The lines that match it are shown, without their time of day so
    that they fit into 80 columns. If it is None, every line is shown as it is.
    """

    def __init__(
        self,
        name: str,
        arguments: tuple[str, ...],
        settings: dict[str, str],
        colour: str,
        words: str | None,
    ):
        super().__init__(name, arguments, settings)
        self.lines: list[str] = []
        self._words = words
        self._label = _colour(name.split("_")[0].ljust(NAME_WIDTH), colour)
        self.read_lines(self._show)

    def _show(self, line: str) -> None:
        # print_notice() ignores a closed stdout, which the main thread has to handle.
        if self._words is None:
            console.print_notice(f"{self._label}│ {line}")
        elif re.search(self._words, line):
            console.print_notice(f"{self._label}│ {CLOCK.sub('', line)}")
        self.lines.append(line)  # last, so that a check that waits for the line prints below it

    def text(self) -> str:
        return "\n".join(self.lines)

    def ctrl_c(self) -> int | None:
        """Interrupt the script, and return its exit code or None if it does not exit in time."""
        self.interrupt()
        return self.wait(EXIT_TIMEOUT_S)


class DemoRunner:
    """Start scripts and compare expected with actual results; on exit, kill what still runs.

    full: show every line and every check. pauses: wait for Enter between two acts.
    """

    def __init__(self, url: str, folder: Path, delays: str, full: bool, pauses: bool):
        self.failures = 0
        self._full, self._pauses = full, pauses
        self._acts = 0
        self._scripts: list[ShownScript] = []
        self._environment = os.environ | {
            "RABBITMQ_URL": url,
            "RETRY_DELAYS": delays,
            "STATE_DIR": str(folder),
            "QUEUE_TYPE": "quorum",
            "PYTHONUNBUFFERED": "1",
            "PYTHONUTF8": "1",
        }

    def __enter__(self) -> "DemoRunner":
        return self

    def __exit__(self, *_: object) -> None:
        for script in self._scripts:
            script.kill()
            script.wait(EXIT_TIMEOUT_S)

    def act(self, title: str, look_at: str) -> None:
        """Begin an act, after a pause."""
        if self._acts and self._pauses:
            _forget_what_was_typed()
            try:
                console.print_line("\nEnter: el acto siguiente. Ctrl-C: terminar. ", end="")
                sys.stdin.readline()
            except KeyboardInterrupt:
                console.print_line("")  # after the terminal's ^C
                raise
        self._acts += 1
        console.print_line(f"\n{console.paint(f'{self._acts}. {title}', 'bold')}")
        console.print_line(f"   Mira: {look_at}")

    def start(self, name: str, *arguments: str, words: str = "") -> ShownScript:
        """Start a script and leave it running."""
        command = f"$ python {name}.py {' '.join(map(_quoted, arguments))}".rstrip()
        console.print_line(console.paint(command, "bold"))
        colour = COLOURS[len(self._scripts) % len(COLOURS)]
        script = ShownScript(
            name,
            (*arguments, "--smtp-url", ""),  # no mail leaves the machine
            self._environment,
            colour,
            None if self._full else words,
        )
        self._scripts.append(script)
        return script

    def run(self, name: str, *arguments: str, words: str = "") -> ShownScript:
        """Run a script until it exits; an exit code other than 0 is a failed check."""
        script = self.start(name, *arguments, words=words)
        code = script.wait(RUN_TIMEOUT_S)
        if code != 0:
            self.check(f"{name}.py sale con código 0", 0, code)
        return script

    def output(self, name: str, *arguments: str) -> str:
        """Run a script without showing it and return its stdout."""
        return subprocess.run(
            [sys.executable, str(ROOT / f"{name}.py"), *arguments],
            cwd=ROOT,
            env=self._environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            text=True,
            encoding="utf-8",
            timeout=RUN_TIMEOUT_S,
        ).stdout

    def check(self, what: str, expected: object, actual: object, shown: bool = True) -> None:
        """Print one line: ✔ (if it is to be shown), or ✘ with the difference."""
        if expected == actual:
            if shown or self._full:
                console.print_line(f"  ✔ {what}", "ok")
            return
        self.failures += 1
        console.print_line(f"  ✘ {what}: se esperaba {expected!r} y hubo {actual!r}", "error")

    def check_soon(
        self, what: str, expected: object, look: Callable[[], object], shown: bool = True
    ) -> None:
        """Like check, but call `look` until it returns what is expected or the time is over."""
        actual = None

        def is_as_expected() -> bool:
            nonlocal actual
            actual = look()
            return actual == expected

        wait_until(is_as_expected, CHECK_TIMEOUT_S, POLL_S)
        self.check(what, expected, actual, shown)


def _forget_what_was_typed() -> None:
    """Discard typed input, so that an Enter pressed during an act does not skip the next pause."""
    if sys.platform == "win32":
        import msvcrt

        while msvcrt.kbhit():
            msvcrt.getch()
    else:
        import termios

        termios.tcflush(sys.stdin, termios.TCIFLUSH)


def _colour(text: str, code: str) -> str:
    has_colour = console.paint("", "bold") != ""
    return f"\x1b[{code}m{text}\x1b[0m" if has_colour else text


def _quoted(argument: str) -> str:
    plain = re.fullmatch(r"[\w.@-]+", argument)
    return argument if plain else f'"{argument}"'
