"""What concerns the whole process: signals and forks."""

import os
import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any
from weakref import WeakKeyDictionary

_after_fork: WeakKeyDictionary[object, Callable[[Any], None]] = WeakKeyDictionary()


@contextmanager
def stop_on_signals(stop: Callable[[], None]) -> Iterator[None]:
    """Call stop() at the first Ctrl-C or SIGTERM. A second one has its usual effect."""

    def on_signal(*_: object) -> None:
        restore.close()
        stop()

    with ExitStack() as restore:
        if threading.current_thread() is threading.main_thread():  # no other gets signals
            for number in signal.Signals:
                if number.name in ("SIGINT", "SIGTERM", "SIGBREAK"):
                    previous = signal.signal(number, on_signal) or signal.SIG_DFL
                    restore.callback(signal.signal, number, previous)
        yield


def call_after_fork(method: Any) -> None:
    """A forked child inherits locks and connections, but not the threads that serve them."""
    _after_fork[method.__self__] = method.__func__


if hasattr(os, "register_at_fork"):  # Windows has no fork
    os.register_at_fork(after_in_child=lambda: [call(one) for one, call in [*_after_fork.items()]])
