"""How Ctrl-C and SIGTERM end a script: it finishes the work in progress, and stops waiting.

A script may also run inside a Python that goes on afterwards, such as Jupyter's or IDLE's. It never
ends that process, and it restores the signal handlers.
"""

import os
import signal
import sys
import threading
import traceback
from collections.abc import Callable
from contextlib import ExitStack
from typing import Any

from terminal import console
from common.plumbing.process import STOP_SIGNALS, call_on_signal, set_signal_handler
from terminal.exit_codes import EXIT_INTERRUPTED, EXIT_OK

EXIT_TERMINATED = 143  # what a shell reports for a process that SIGTERM has ended
SLOW_STOP_S = 1  # If stopping takes longer, SLOW_STOP is printed.
SLOW_STOP = "Terminando lo que está en curso. Otro Ctrl-C lo corta; nada se pierde."
INTERRUPTED = "Interrumpido con Ctrl-C."


def is_interactive() -> bool:
    """Return whether Python's prompt, or IDLE's, comes back after an uncaught exception."""
    return bool(sys.flags.inspect) or hasattr(sys, "ps1") or "idlelib.run" in sys.modules


def owns_process() -> bool:
    """Return whether Python was started to run this script, and ends with it."""
    command_line = map(os.path.basename, sys.orig_argv)
    return os.path.basename(sys.argv[0]) in command_line and not is_interactive()


def stop_on_signals(
    runner: Any, within_s: float | None = None, before_exit: Callable[[], None] = lambda: None
) -> ExitStack:
    """Make Ctrl-C and SIGTERM set runner.stop_wanted, until the returned stack is closed.

    A second signal ends the script after before_exit(): the broker delivers again what has no ack.
    A runner that has nothing to finish may pass `within_s`. The process then ends that long after
    the first signal, whatever it is waiting for."""
    undo = ExitStack()

    def on_signal() -> None:
        if runner.stop_wanted and owns_process():
            try:
                before_exit()
            except Exception:
                traceback.print_exc()  # os._exit() would hide the error.
            finally:
                os._exit(EXIT_INTERRUPTED)
        if runner.stop_wanted:
            raise KeyboardInterrupt
        runner.stop_wanted = True
        if within_s and owns_process():
            timer = threading.Timer(within_s, os._exit, [EXIT_OK])
        else:
            timer = threading.Timer(SLOW_STOP_S, console.print_notice, [SLOW_STOP])
        timer.daemon = True
        timer.start()
        undo.callback(timer.cancel)

    undo.enter_context(call_on_signal(on_signal, every_time=True))
    return undo


def signals_of_a_script() -> ExitStack:
    """Let SIGTERM end the script, and restore each handler when the returned stack is closed."""
    undo = ExitStack()
    for number in STOP_SIGNALS:
        # It is None if the handler was not set from Python, and then it cannot be restored.
        if (handler := signal.getsignal(number)) is not None:
            set_signal_handler(number, handler, undo)
    # The first process of a container ignores each signal for which it has no handler.
    if os.getpid() == 1 and signal.getsignal(signal.SIGTERM) == signal.SIG_DFL:
        set_signal_handler(signal.SIGTERM, lambda *_: os._exit(EXIT_TERMINATED), undo)
    return undo
