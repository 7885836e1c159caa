"""What happens to the work of each service: some events fail once, and some kill it once."""

import os
import signal
import time
from pathlib import Path

FAILING, KILLING = (1, 2), (10, 30)


def cause(value: int) -> None:
    time.sleep(0.01)
    mark = Path(f"seen-{value}")
    if value in FAILING + KILLING and not mark.exists():
        mark.touch()
        if value in KILLING:
            os.kill(os.getpid(), signal.SIGKILL)
        raise TimeoutError("a service does not answer")
