"""How the program's own thread waits for the broker, so that Ctrl-C can end each wait."""

import threading
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future, wait
from contextlib import suppress
from typing import Any

# A long wait is made of waits of this length, and notices Ctrl-C or a stop between them.
POLL_S = 0.1


def never() -> bool:
    """Return False. This is the default for a condition such as give_up()."""
    return False


def in_background[Result](call: Callable[[], Result]) -> Future[Result]:
    """Start the call on a daemon thread, and return the Future of its result."""
    future: Future[Result] = Future()

    def run() -> None:
        try:
            future.set_result(call())
        except BaseException as error:
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future


def breakable[Result](call: Callable[[], Result], give_up: Callable[[], bool] = never) -> Result:
    """Make a call that may block for long, and return its result or raise its error.

    On Windows, Ctrl-C does not interrupt pika's waits. So the call runs on another thread, while
    this thread waits in a way that Ctrl-C does interrupt. Raises TimeoutError as soon as give_up()
    is true; the call itself then goes on in the background.
    """
    future = in_background(call)
    while not wait([future], POLL_S).done:
        if give_up():
            raise TimeoutError
    return future.result()


class InterruptibleEvent(threading.Event):
    """An Event that goes on working after Ctrl-C has interrupted one of its methods.

    A plain Event may keep its inner lock then, and the next set() blocks pika's thread for ever
    (docs/facts.md, Python). This one is a single lock, which is free while the event is set, so
    set() never waits.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self.clear()

    def __repr__(self) -> str:
        return f"InterruptibleEvent(is_set={self.is_set()})"

    def is_set(self) -> bool:
        return not self._lock.locked()

    def set(self) -> None:
        if self._lock.locked():
            with suppress(RuntimeError):  # Another thread has just set it.
                self._lock.release()

    def clear(self) -> None:
        self._lock.acquire(blocking=False)

    def wait(self, timeout: float | None = None) -> bool:
        was_set = self._lock.acquire(timeout=-1 if timeout is None else max(0, timeout))
        if was_set:
            self.set()  # Acquiring the lock has cleared the event.
        return was_set


class Inbox:
    """A first-in, first-out queue from pika's threads to the program's thread.

    A callback only puts its delivery here, and the program's thread does the work. If the work
    raised within the callback, pika would only log the error, and the message would stay without an
    ack.

    put() sets the event `arrived`, for which take() waits. Whoever else sets that event also ends
    the wait.
    """

    def __init__(self, arrived: threading.Event | None = None) -> None:
        self._items: deque[Any] = deque()
        self._arrived = arrived or InterruptibleEvent()

    def put(self, item: Any) -> None:
        """Add an item, and wake the thread that waits in take()."""
        self._items.append(item)
        self._arrived.set()

    def take(self, timeout_s: float = 0) -> Any:
        """Remove and return the oldest item, or return None if the wait ends without one."""
        if not self._items and timeout_s:
            self._arrived.wait(timeout_s)
            self._arrived.clear()
        return self._items.popleft() if self._items else None

    def peek(self) -> Any:
        """Return the oldest item without removing it, or None if the inbox is empty."""
        return self._items[0] if self._items else None
