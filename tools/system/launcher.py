"""Run a script of the kit for the board or the demo: python launcher.py SCRIPT ARGUMENTS…

It is the script itself, and the board holds a pipe to it, its stdin: through it the work of a
consumer is slowed down, and its end is a Ctrl-C. So no script outlives the board, however that one
ends, and Windows, which delivers a Ctrl-C to no other group, needs nothing of its own.
"""

import math
import os
import runpy
import signal
import sys
import threading
import time
from pathlib import Path
from typing import Any

LAUNCHER = Path(__file__).resolve()
PAUSES_S = {"fast": 0, "slow": 1, "stuck": math.inf}  # before the work on an event, at each pace
POLL_S = 0.05

pause_s = 0.0


def main() -> None:
    root = LAUNCHER.parents[2]
    sys.path[0] = str(root)  # instead of this folder: its names are not the script's
    signal.signal(signal.SIGINT, signal.default_int_handler)  # ignored below a shell's `&`
    # On Windows, the Python of a .venv is only the parent of the one that runs this.
    print(os.getpid(), flush=True)
    threading.Thread(target=obey, args=[take_stdin()], daemon=True).start()
    sys.argv = [str(root / sys.argv[1]), *sys.argv[2:]]
    from ecomarket import CONSUMERS  # late: sys.path has the kit only now

    if Path(sys.argv[0]).name.startswith(tuple(CONSUMERS)):
        add_pauses()
    runpy.run_path(sys.argv[0], run_name="__main__")


def take_stdin() -> int:
    """The pipe from the board. The script gets an empty stdin."""
    pipe = os.dup(0)
    with open(os.devnull) as nothing:
        os.dup2(nothing.fileno(), 0)
    return pipe


def obey(pipe: int) -> None:
    global pause_s
    with open(pipe, "rb", buffering=0) as paces:
        for pace in paces:
            pause_s = PAUSES_S[pace.decode().strip()]
    signal.raise_signal(signal.SIGINT)


def add_pauses() -> None:
    """The work on each event begins with a pause, as if a service that it needs were slow.
    The event has no ack meanwhile, nor have those behind it that the consumer has taken.
    The connection has a thread of its own: heartbeats go on."""
    from terminal import cli  # noqa: F401  (first, as in a script: it explains a failed import)
    from ecomarket.consumer import Consumer

    once = Consumer.once

    def slowly(consumer: Consumer, *arguments: Any, **more: Any) -> Any:
        if pause_s:
            consumer.finish()  # nothing stays locked, and what is done gets its ack
        began_at = time.monotonic()
        while not consumer.stop_wanted and time.monotonic() < began_at + pause_s:
            time.sleep(POLL_S)
        return once(consumer, *arguments, **more)

    Consumer.once = slowly  # type: ignore[assignment, method-assign]


if __name__ == "__main__":
    main()
