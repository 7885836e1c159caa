"""Run the kit's scripts as processes for the demo: show their lines interleaved, check results."""

import os
import re
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import NoReturn

from terminal import console
from terminal.config import ROOT
from terminal.config.sources import OVERRIDDEN_ON_PURPOSE
from tools.system.child import ScriptProcess
from tools.system.wait import wait_until

RUN_TIMEOUT_S = 60
EXIT_TIMEOUT_S = 15
CHECK_TIMEOUT_S = 20
POLL_S = 0.1
NO_MAIL = "--smtp-url", "", "--smtp-from", ""  # No e-mail of the demo leaves the machine.
COLOURS = ("38;5;31", "38;5;133", "38;5;130", "38;5;63", "38;5;28", "38;5;37", "38;5;168")
NAME_WIDTH = 9
TIMESTAMP_PREFIX = re.compile(r"^\d\d:\d\d:\d\d ")
MAX_REASON_LINES = 8


class StepFailed(Exception):
    """A step of the demo failed, so the steps that depend on it cannot run."""


class DemoScript(ScriptProcess):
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
        self.is_service = True  # it runs until the demo interrupts it
        self._words = words
        self._label = _colourize(name.split("_")[0].ljust(NAME_WIDTH), colour)

    def print_and_record_line(self, line: str) -> None:
        # print_notice() ignores a closed stdout, which the main thread has to handle.
        if self._words is None:
            console.print_notice(f"{self._label}│ {line}")
        elif re.search(self._words, line):
            console.print_notice(f"{self._label}│ {TIMESTAMP_PREFIX.sub('', line)}")
        self.lines.append(line)  # last, so that a check that waits for the line prints below it

    def print_last_lines(self) -> None:
        """Print the script's last lines, including those that do not match `words`."""
        for line in self.lines[-MAX_REASON_LINES:]:
            console.print_line(f"{self._label}│ {line}")

    def output_text(self) -> str:
        return "\n".join(self.lines)

    def interrupt_and_wait(self) -> int | None:
        """Interrupt the script, and return its exit code or None if it does not exit in time."""
        self.is_service = False
        self.interrupt()
        return self.wait(EXIT_TIMEOUT_S)


class DemoRunner:
    """Start scripts and compare expected with actual results; on exit, kill what still runs.

    The first difference ends the `with` block, and the last lines of the scripts are shown.
    full: show every line and every check. pauses: wait for Enter between two acts.
    """

    def __init__(
        self, url: str, folder: Path, delays: str, queue_type: str, full: bool, pauses: bool
    ):
        self.has_failed = False
        self._full = full
        self._pauses = pauses
        self._acts = 0
        self._scripts: list[DemoScript] = []
        self._environment = os.environ | {
            "RABBITMQ_URL": url,
            "RETRY_DELAYS": delays,
            "STATE_DIR": str(folder),
            "QUEUE_TYPE": queue_type,
            OVERRIDDEN_ON_PURPOSE: "1",
            "PYTHONUNBUFFERED": "1",
            "PYTHONUTF8": "1",
        }

    def __enter__(self) -> DemoRunner:
        return self

    def __exit__(self, kind: object, *_: object) -> bool:
        for script in self._scripts:
            script.kill()
            script.wait(EXIT_TIMEOUT_S)
        return kind is StepFailed

    def begin_act(self, title: str, look_at: str) -> None:
        """Print the heading of the next act. If pauses are on, wait for Enter between acts."""
        if self._acts and self._pauses:
            _discard_pending_input()
            try:
                console.print_line("\nEnter: el acto siguiente. Ctrl-C: terminar. ", end="")
                sys.stdin.readline()
            except KeyboardInterrupt:
                console.print_line("")  # after the terminal's ^C
                raise
        self._fail_if_service_exited()
        self._acts += 1
        console.print_line(f"\n{console.paint(f'{self._acts}. {title}', 'bold')}")
        console.print_line(f"   Mira: {look_at}")

    def start_script(self, name: str, *arguments: str, words: str = "") -> DemoScript:
        """Start a script and leave it running."""
        command = f"$ python {name}.py {' '.join(map(_quote_argument, arguments))}".rstrip()
        console.print_line(console.paint(command, "bold"))
        colour = COLOURS[len(self._scripts) % len(COLOURS)]
        script = DemoScript(
            name,
            (*arguments, *NO_MAIL),
            self._environment,
            colour,
            None if self._full else words,
        )
        self._scripts.append(script)
        script.read_lines(script.print_and_record_line)
        return script

    def run_script(self, name: str, *arguments: str, words: str = "") -> DemoScript:
        """Run a script until it exits; an exit code other than 0 is a failed check."""
        script = self.start_script(name, *arguments, words=words)
        script.is_service = False

        def has_exited() -> bool:
            self._fail_if_service_exited()
            return script.exit_code is not None

        if not wait_until(has_exited, RUN_TIMEOUT_S):
            self._fail_step(f"{name}.py no ha terminado en {RUN_TIMEOUT_S} s", script)
        if code := script.wait():
            self._fail_step(f"{name}.py ha salido con código {code}", script)
        return script

    def stop_script(self, script: DemoScript) -> None:
        """Interrupt a script, as Ctrl-C does; an exit code other than 0 is a failed check."""
        self._fail_if_service_exited()
        what = f"{script.name}.py sale con código 0 tras Ctrl-C"
        if (code := script.interrupt_and_wait()) != 0:
            self._fail_step(f"{what}: hubo {code!r}", script)
        self.check_equal(what, 0, code, shown=False)

    def capture_script_output(self, name: str, *arguments: str) -> str:
        """Run a script without showing it and return its stdout."""
        done = subprocess.run(
            [sys.executable, str(ROOT / f"{name}.py"), *arguments, *NO_MAIL],
            cwd=ROOT,
            env=self._environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            encoding="utf-8",
            timeout=RUN_TIMEOUT_S,
        )
        if done.returncode:
            reason = done.stderr.strip().rpartition("\n")[2]
            self._fail_step(f"{name}.py ha salido con código {done.returncode}: {reason}")
        return done.stdout

    def check_equal(self, what: str, expected: object, actual: object, shown: bool = True) -> None:
        """Fail the step, and say what has not happened, unless `actual` equals `expected`.

        A check that passes is printed only with `shown`, or in the full output.
        """
        if expected == actual:
            if shown or self._full:
                console.print_line(f"  ✔ {what}", "ok")
            return
        running = [script for script in self._scripts if script.is_service]
        self._fail_step(f"no se ha cumplido «{what}»{_describe_counts(expected, actual)}", *running)

    def check_eventually_equal(
        self, what: str, expected: object, look: Callable[[], object], shown: bool = True
    ) -> None:
        """Call `look` until it returns `expected`, and fail the step if the time runs out."""
        actual = None

        def is_as_expected() -> bool:
            nonlocal actual
            self._fail_if_service_exited()
            actual = look()
            return actual == expected

        wait_until(is_as_expected, CHECK_TIMEOUT_S, POLL_S)
        self.check_equal(what, expected, actual, shown)

    def _fail_if_service_exited(self) -> None:
        for script in self._scripts:
            if script.is_service and script.exit_code is not None:
                self._fail_step(f"{script.name}.py ha salido con código {script.wait()}", script)

    def _fail_step(self, what: str, *scripts: DemoScript) -> NoReturn:
        """Print the failure and raise StepFailed.

        The last lines of `scripts` are printed too, because they may show the cause.
        """
        self.has_failed = True
        console.print_line(f"  ✘ {what}", "error")
        for script in scripts:
            script.print_last_lines()
        raise StepFailed


def _describe_counts(expected: object, actual: object) -> str:
    """Return a clause with the numbers that differ, or "" for a check that has no numbers."""
    if isinstance(expected, bool):
        return ""
    if actual is None:
        return ": la cola no existe"
    wanted, found = (
        " y ".join(map(str, counts)) if isinstance(counts, tuple) else counts
        for counts in (expected, actual)
    )
    return f": hay {found}, en lugar de {wanted}"


def _discard_pending_input() -> None:
    """Discard typed input, so that an Enter pressed during an act does not skip the next pause."""
    if sys.platform == "win32":
        import msvcrt

        while msvcrt.kbhit():
            msvcrt.getch()
    else:
        import termios

        termios.tcflush(sys.stdin, termios.TCIFLUSH)


def _colourize(text: str, code: str) -> str:
    has_colour = console.paint("", "bold") != ""
    return f"\x1b[{code}m{text}\x1b[0m" if has_colour else text


def _quote_argument(argument: str) -> str:
    plain = re.fullmatch(r"[\w.@-]+", argument)
    return argument if plain else f'"{argument}"'
