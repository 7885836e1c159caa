"""Run one of the kit's scripts under a parent's control: python launcher.py SCRIPT ARGUMENTS…

The parent holds a pipe to the launcher's stdin. Each line on it sets the pace of a consumer, and
closing it raises SIGINT. A script therefore never outlives its parent, and it can be interrupted on
Windows too, where Ctrl-C cannot be sent to another process group.
"""

import math
import os
import runpy
import signal
import sys
import threading
from collections.abc import Callable
from pathlib import Path

LAUNCHER = Path(__file__).resolve()
PAUSES_S = {"fast": 0, "slow": 1, "stuck": math.inf}  # before each event, by pace
EXIT_CRASHED = 71  # The script has raised an error, and its last line says where.


def main() -> None:
    root = LAUNCHER.parents[2]
    sys.path[0] = str(root)  # replace this folder, so that its modules hide no others
    signal.signal(signal.SIGINT, signal.default_int_handler)  # a shell's `&` leaves it ignored
    # Report the real pid. On Windows, the Python of a .venv starts this one as a child.
    print(os.getpid(), flush=True)
    sys.argv = [str(root / sys.argv[1]), *sys.argv[2:]]
    # These are imported here, after sys.path has been set.
    from terminal import console
    from ecomarket.consuming.pace import set_pause_duration
    from terminal.sentences import mistakes

    threading.Thread(
        target=read_parent_commands, args=[detach_stdin_pipe(), set_pause_duration], daemon=True
    ).start()
    if not os.path.isfile(sys.argv[0]):
        sys.exit(f"Falta el archivo {Path(sys.argv[0]).name} en la carpeta del kit.")
    try:
        runpy.run_path(sys.argv[0], run_name="__main__")
    except Exception as error:
        sys.excepthook(type(error), error, error.__traceback__)
        console.print_error(mistakes.format_error_summary(error))
        sys.exit(EXIT_CRASHED)


def detach_stdin_pipe() -> int:
    """Return the pipe from the parent, and give the script an empty stdin instead."""
    pipe = os.dup(0)
    with open(os.devnull) as nothing:
        os.dup2(nothing.fileno(), 0)
    return pipe


def read_parent_commands(pipe: int, set_pause: Callable[[float], None]) -> None:
    """Apply each pace that the parent sends. Raise SIGINT when the pipe is closed."""
    with open(pipe, "rb", buffering=0) as paces:
        for pace in paces:
            set_pause(PAUSES_S[pace.decode().strip()])
    signal.raise_signal(signal.SIGINT)


if __name__ == "__main__":
    main()
