"""How the program's own thread waits for the broker: Ctrl-C ends each wait."""

import threading
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future, wait
from typing import Any, TypeVar

POLL_S = 0.1
Result = TypeVar("Result")


def never() -> bool:
    return False


def in_background(call: Callable[[], Result]) -> "Future[Result]":
    """Make the call on a thread of its own."""
    outcome: Future[Result] = Future()

    def run() -> None:
        try:
            outcome.set_result(call())
        except BaseException as error:
            outcome.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return outcome


def breakable(call: Callable[[], Result], give_up: Callable[[], bool] = never) -> Result:
    """Return the result of a call that may wait long, or raise TimeoutError once give_up() is true.
    Ctrl-C ends the wait, also on Windows, where it ends none of pika's own."""
    outcome = in_background(call)
    while not wait([outcome], POLL_S).done:
        if give_up():
            raise TimeoutError
    return outcome.result()


class Inbox:
    """What pika's threads put in, the program's thread takes out, in order. A callback does nothing
    else: pika only logs an exception in one, and its message would stay without an ack.
    arrived: set at each put(). If two inboxes share it, take() on one also wakes for the other."""

    def __init__(self, arrived: threading.Event | None = None) -> None:
        self._items: deque[Any] = deque()
        # A SimpleQueue may miss its timeout (docs/facts.md, Python)
        self._arrived = arrived or threading.Event()

    def put(self, item: Any) -> None:
        self._items.append(item)
        if not self._arrived.is_set():  # set() takes a lock
            self._arrived.set()

    def take(self, timeout_s: float = 0) -> Any:
        """The oldest item; None if there is none in time."""
        if not self._items and timeout_s:
            self._arrived.wait(timeout_s)
            self._arrived.clear()
        return self._items.popleft() if self._items else None

    def peek(self) -> Any:
        """The same, without taking it."""
        return self._items[0] if self._items else None
