"""Run one of the kit's scripts under a parent's control: python launcher.py SCRIPT ARGUMENTS…

The parent holds a pipe to the launcher's stdin. Each line on it sets the pace of a consumer, and
closing it raises SIGINT. A script therefore never outlives its parent, and it can be interrupted on
Windows too, where Ctrl-C cannot be sent to another process group.
"""

import itertools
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
PAUSES_S = {"fast": 0, "slow": 1, "stuck": math.inf}  # before each event, by pace
NUMBERED_USERS = "--numbered-users"  # the launcher's own flag, which the script does not get

pause_s = 0.0


def main() -> None:
    root = LAUNCHER.parents[2]
    sys.path[0] = str(root)  # replace this folder, so that its modules hide no others
    signal.signal(signal.SIGINT, signal.default_int_handler)  # a shell's `&` leaves it ignored
    # Report the real pid. On Windows, the Python of a .venv starts this one as a child.
    print(os.getpid(), flush=True)
    threading.Thread(target=follow_parent, args=[take_stdin()], daemon=True).start()
    sys.argv = [str(root / sys.argv[1]), *sys.argv[2:]]
    from ecomarket import CONSUMERS  # imported here, after sys.path has been set

    if Path(sys.argv[0]).name.startswith(tuple(CONSUMERS)):
        add_pauses()
    if NUMBERED_USERS in sys.argv:
        sys.argv.remove(NUMBERED_USERS)
        number_users()
    runpy.run_path(sys.argv[0], run_name="__main__")


def take_stdin() -> int:
    """Return the pipe from the parent, and give the script an empty stdin instead."""
    pipe = os.dup(0)
    with open(os.devnull) as nothing:
        os.dup2(nothing.fileno(), 0)
    return pipe


def follow_parent(pipe: int) -> None:
    """Apply each pace that the parent sends. Raise SIGINT when the pipe is closed."""
    global pause_s
    with open(pipe, "rb", buffering=0) as paces:
        for pace in paces:
            pause_s = PAUSES_S[pace.decode().strip()]
    signal.raise_signal(signal.SIGINT)


def add_pauses() -> None:
    """Make a consumer pause before each event, as if it waited for a slow service.

    The event and the others that it has prefetched stay unacknowledged meanwhile. Heartbeats
    continue, because the connection has its own thread."""
    from terminal import cli  # noqa: F401  (imported first because it explains failed imports)
    from ecomarket.consumer import Consumer
    from tools.system.wait import wait_until

    once = Consumer.once

    def slowly(consumer: Consumer, *arguments: Any, **options: Any) -> Any:
        if pause_s:
            consumer.finish()  # commit and acknowledge finished events before the pause
        began_at = time.monotonic()
        # The pace may change during the pause, so pause_s is read again at each check.
        wait_until(lambda: consumer.stop_wanted or time.monotonic() >= began_at + pause_s, math.inf)
        return once(consumer, *arguments, **options)

    Consumer.once = slowly  # type: ignore[assignment, method-assign]


def number_users() -> None:
    """Give each event of a publisher its own user, "Ana 1", "Eva 2" and so on, instead of --nombre.

    A gap or a duplicate can then be seen on the board."""
    from ecomarket import events
    from simulate_fail_publisher import NAMES

    user_created = events.user_created
    users = enumerate(itertools.cycle(NAMES), 1)

    def next_user_created(nombre: str, email: str, *arguments: Any) -> events.Event:
        number, name = next(users)
        return user_created(f"{name} {number}", f"{name.lower()}{number}@eco.com", *arguments)

    events.user_created = next_user_created  # type: ignore[assignment]


if __name__ == "__main__":
    main()
