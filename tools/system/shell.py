"""Run a command to its end, without showing its output."""

import os
import subprocess
from collections.abc import Mapping

from terminal.config import ROOT

TAIL_LINES = 5
BATCH_SUFFIXES = ".bat", ".cmd"


def command_line(command: list[str]) -> list[str] | str:
    """Return the command as `subprocess` needs it. For a batch file, every word is quoted.

    Windows runs a batch file with cmd.exe, which obeys < > | & and ^ outside quotes. Python quotes
    only the words that have a space. cmd.exe expands %NAME% even within quotes."""
    if os.name == "nt" and command[0].lower().endswith(BATCH_SUFFIXES):
        return " ".join('"' + word.replace('"', '""') + '"' for word in command)
    return command


def failure_of(
    command: list[str],
    timeout: float,
    may_ask: bool = False,
    environment: Mapping[str, str] | None = None,
) -> str | None:
    """Run a command in the kit's folder. Return None on success, else its last lines, indented.

    With `may_ask` the command can read from the terminal, as sudo does for a password.
    """
    succeeded, output = _run(command, timeout, environment, may_ask, with_stderr=True)
    if succeeded:
        return None
    return "\n".join(f"  {line}" for line in output.strip().splitlines()[-TAIL_LINES:])


def output_of(
    command: list[str],
    timeout: float,
    environment: Mapping[str, str] | None = None,
    with_stderr: bool = False,
) -> str:
    """Run a command in the kit's folder. Return its stdout, or "" if it fails.

    A program may warn on stderr at any time, so `with_stderr` is only for text that a person reads.
    """
    succeeded, output = _run(command, timeout, environment, may_ask=False, with_stderr=with_stderr)
    return output if succeeded else ""


def _run(
    command: list[str],
    timeout: float,
    environment: Mapping[str, str] | None,
    may_ask: bool,
    with_stderr: bool,
) -> tuple[bool, str]:
    try:
        done = subprocess.run(
            command_line(command),
            cwd=ROOT,
            env=environment,
            stdin=None if may_ask else subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT if with_stderr else subprocess.DEVNULL,
            text=True,
            encoding="utf-8",
            errors="replace",
            timeout=timeout,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        return False, str(error)
    return done.returncode == 0, done.stdout
