"""How Ctrl-C and SIGTERM end a script: what is under way is finished, and no wait goes on."""

import os
import signal
import threading

from terminal import console
from common.errors import Stopped as Stopped

EXIT_OK, EXIT_INTERRUPTED = 0, 130
SLOW_STOP_S = 1  # a stop that takes longer says so


def stop_on_signals(runner, within_s: float | None = None) -> None:
    """Ctrl-C and SIGTERM set runner.stop_wanted; what is under way is finished. A second one ends
    the process at once: the broker delivers again what has no ack. within_s: the process of a
    runner that has nothing to finish ends after that time, whatever it waits for."""

    def on_signal(*_) -> None:
        if runner.stop_wanted:
            os._exit(EXIT_INTERRUPTED)
        runner.stop_wanted = True
        timer = (
            threading.Timer(within_s, os._exit, [EXIT_OK])
            if within_s
            else threading.Timer(
                SLOW_STOP_S,
                console.print_notice,
                ["Terminando lo que está en curso. Otro Ctrl-C lo corta; nada se pierde."],
            )
        )
        timer.daemon = True
        timer.start()

    for name in ("SIGINT", "SIGTERM", "SIGBREAK"):  # SIGBREAK exists on Windows only
        if hasattr(signal, name):
            signal.signal(getattr(signal, name), on_signal)
