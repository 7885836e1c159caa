"""Run a command to its end, without showing its output."""

import subprocess
from collections.abc import Mapping

from terminal.config import ROOT

TAIL_LINES = 5


def failure_of(
    command: list[str],
    timeout: float,
    may_ask: bool = False,
    environment: Mapping[str, str] | None = None,
) -> str | None:
    """Run a command in the kit's folder. Return None on success, else its last lines, indented.

    With `may_ask` the command can read from the terminal, as sudo does for a password.
    """
    succeeded, output = _run(command, timeout, may_ask, environment)
    if succeeded:
        return None
    return "\n".join(f"  {line}" for line in output.strip().splitlines()[-TAIL_LINES:])


def output_of(
    command: list[str], timeout: float, environment: Mapping[str, str] | None = None
) -> str:
    """Run a command in the kit's folder. Return its stdout and stderr, or "" if it fails."""
    succeeded, output = _run(command, timeout, False, environment)
    return output if succeeded else ""


def _run(
    command: list[str], timeout: float, may_ask: bool, environment: Mapping[str, str] | None
) -> tuple[bool, str]:
    try:
        done = subprocess.run(
            command,
            cwd=ROOT,
            env=environment,
            stdin=None if may_ask else subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            encoding="utf-8",
            errors="replace",
            timeout=timeout,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        return False, str(error)
    return done.returncode == 0, done.stdout
