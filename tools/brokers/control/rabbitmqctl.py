"""Run a rabbitmqctl: that of a private node, or that of a container."""

import subprocess
from collections.abc import Sequence

from terminal import config
from tools.brokers.control.node_errors import NodeError
from tools.system.processes import new_process_group_options
from tools.system.shell import command_line

CTL_TIMEOUT_S = 120


def run_ctl(
    program: list[str],
    arguments: Sequence[str],
    environment: dict[str, str],
    text: str = "",
    timeout: float = CTL_TIMEOUT_S,
) -> str:
    """Run a rabbitmqctl with `text` as its input, and return its output. Raises NodeError."""
    try:
        done = subprocess.run(
            command_line([*program, *arguments]),
            cwd=config.ROOT,
            env=environment,
            input=text,
            capture_output=True,
            encoding="utf-8",
            errors="replace",
            timeout=timeout,
            **new_process_group_options(),  # After Ctrl-C, the board lets it finish.
        )
    except subprocess.TimeoutExpired:
        raise NodeError(f"rabbitmqctl {arguments[0]} no contestó en {timeout:g} s.") from None
    if done.returncode != 0:
        raise NodeError(f"rabbitmqctl {arguments[0]}: {done.stderr or done.stdout}")
    return done.stdout
