"""What concerns the whole process: signals and forks."""

import os
import signal
import threading
from collections.abc import Callable
from contextlib import ExitStack
from typing import Any
from weakref import WeakKeyDictionary

# SIGBREAK exists on Windows only.
STOP_SIGNALS = [one for one in signal.Signals if one.name in ("SIGINT", "SIGTERM", "SIGBREAK")]
# This maps each object to the method that a forked child calls on it. It keeps no object alive.
_after_fork_callbacks: WeakKeyDictionary[object, Callable[[Any], None]] = WeakKeyDictionary()


def call_on_signal(stop: Callable[[], object], every_time: bool = False) -> ExitStack:
    """Call stop() at Ctrl-C or SIGTERM, until the returned stack is closed.

    Without `every_time`, the first signal also restores the previous handlers, so a second one has
    its usual effect.
    """
    restore = ExitStack()

    def on_signal(*_: object) -> None:
        if not every_time:
            restore.close()
        stop()

    for number in STOP_SIGNALS:
        set_signal_handler(number, on_signal, restore)
    return restore


def set_signal_handler(
    number: int, handler: Callable[..., object] | int, restore: ExitStack
) -> None:
    """Handle a signal until `restore` is closed. On any but the main thread, do nothing."""
    if threading.current_thread() is threading.main_thread():  # Only it gets signals.
        previous = signal.signal(number, handler) or signal.SIG_DFL  # None: it was not Python's.
        restore.callback(signal.signal, number, previous)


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
