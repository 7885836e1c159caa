"""What concerns the whole process: signals and forks."""

import os
import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any
from weakref import WeakKeyDictionary

# This maps each object to the method that a forked child calls on it. It keeps no object alive.
_after_fork_callbacks: WeakKeyDictionary[object, Callable[[Any], None]] = WeakKeyDictionary()


@contextmanager
def stop_on_signals(stop: Callable[[], None]) -> Iterator[None]:
    """Within the block, call stop() at the first Ctrl-C or SIGTERM.

    The first signal also restores the previous handlers, so a second one has its usual effect.
    """

    def on_signal(*_: object) -> None:
        restore.close()
        stop()

    with ExitStack() as restore:
        if threading.current_thread() is threading.main_thread():  # Only it gets signals.
            for number in signal.Signals:
                if number.name in ("SIGINT", "SIGTERM", "SIGBREAK"):
                    previous = signal.signal(number, on_signal) or signal.SIG_DFL
                    restore.callback(signal.signal, number, previous)
        yield


def call_after_fork(method: Any) -> None:
    """Have every forked child call this bound method, for as long as its object exists.

    A child inherits locks and connections but not the threads that serve them, so the object has to
    drop them.
    """
    _after_fork_callbacks[method.__self__] = method.__func__


def _run_after_fork_callbacks() -> None:
    for instance, method in list(_after_fork_callbacks.items()):
        method(instance)


if hasattr(os, "register_at_fork"):  # Windows has no fork.
    os.register_at_fork(after_in_child=_run_after_fork_callbacks)
