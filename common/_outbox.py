"""The transactional outbox: a service stores each event as a row, in the transaction of its own
data, so that both exist or neither does. OutboxSender publishes the rows."""

import logging
import math
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from contextlib import closing
from functools import partial
from typing import Any

from . import exchange
from ._confirms import ACK, CONFIRM_TIMEOUT_S, RETURN, ConfirmLoop, Message
from ._process import call_after_fork, stop_on_signals
from .errors import ConfigError, FatalError, require_result
from .settings import Settings

BATCH, HELD_BATCH = 200, 20  # the most new rows in one round, and the most held-back ones
IDLE_S, FAILED_S = 0.2, 1  # the pause when there are no rows, and after a failure
STOP_TIMEOUT_S = 0.5  # for the confirms of the last round
LONGEST_HOLD_S = 30  # the pause of a held-back row doubles up to this
log = logging.getLogger(__name__)


class OutboxSender:
    """Publishes each row, and deletes it after its confirm. A crash between the two, or a second
    sender, causes a duplicate. Call run(), or start it as a thread with a `with` block.

    read(count)   returns the `count` oldest rows, each as (id, body) or (id, body, routing_key)
    delete(ids)   deletes those rows; each row needs an id of its own, which is its message_id
    properties    of each message, such as content_type"""

    def __init__(
        self,
        settings: Settings,
        read: Callable[[int], Iterable[Sequence[Any]]],
        delete: Callable[[list[Any]], object],
        **properties: Any,
    ) -> None:
        self._settings, self._properties = settings, properties
        self._read, self._delete = read, delete
        Message.of_event("", "", b"", "", **properties)  # raises for a wrong property
        self._confirmed: list[Any] = []  # ids that are still to be deleted
        self._deleted: set[Any] = set()  # ids that the next read must not return
        self._held: dict[Any, tuple[float, float]] = {}  # by id: the pause, and when it ends
        self._reset()
        call_after_fork(self._reset)

    def _reset(self) -> None:
        declare = partial(exchange.declare, settings=self._settings)
        self._loop = ConfirmLoop(self._settings, declare, quiet=False)
        self._thread: threading.Thread | None = None
        self._woken, self._stopped_at = threading.Event(), math.inf

    def __enter__(self) -> "OutboxSender":
        self._reset()
        self._thread = threading.Thread(target=self._send_all, args=[()], daemon=True)
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
        if self._thread:
            self._thread.join()

    def run(self) -> None:
        """Send until Ctrl-C, SIGTERM or stop(). Raises FatalError if only a person can help, as
        with a wrong password; the thread logs that instead, and goes on trying."""
        with stop_on_signals(self.stop):
            self._send_all(ends_at=FatalError)

    def stop(self, *_: object) -> None:
        """End after the round under way. The rows that are left are sent at the next start."""
        self._stopped_at = min(self._stopped_at, time.monotonic())

    def wake(self) -> None:
        """Look for rows at once. It saves the moment until the next look."""
        self._woken.set()

    def _send_all(self, ends_at: type[Exception] | tuple[()]) -> None:
        with closing(self._loop):
            while self._stopped_at == math.inf:
                self._woken.clear()
                try:
                    self._woken.wait(0 if self._send_round() else IDLE_S)
                except ends_at:
                    raise
                except Exception as error:
                    log.error("the outbox failed: %r", error, extra={"code": "outbox_failed"})
                    time.sleep(FAILED_S)

    def _send_round(self) -> bool:
        """Publish the oldest rows that are due. Return whether there were any."""
        self._delete_confirmed()
        messages = self._due_messages()
        self._loop.add(batch := list(messages.values()))
        self._loop.confirm(batch, self._gives_up)
        self._confirmed = [id for id, message in messages.items() if message.answer == ACK]
        self._delete_confirmed()
        for id, message in messages.items():
            if isinstance(message.error, ConfigError) and message.error.code != "permission":
                raise message.error  # a permission may be that of one routing key
            if message.answer not in ("", ACK):
                self._hold_back(id, message.error or message.answer)
        return bool(messages)

    def _due_messages(self) -> dict[Any, Message]:
        found = list(self._read(BATCH + len(self._held)))
        rows, counts = {row[0]: row for row in found}, Counter(row[0] for row in found)
        deleted, self._deleted = self._deleted, set()
        self._held = {id: hold for id, hold in self._held.items() if id in rows}
        new = [id for id in rows if id not in self._held]
        again = [id for id, (_, ends_at) in self._held.items() if ends_at < time.monotonic()]
        messages, answered = {}, threading.Event()
        for id in new + again[:HELD_BATCH]:
            try:
                if counts[id] > 1 or id in deleted:
                    raise ValueError("another row has the same id, or delete() did not commit")
                _, body, *key = rows[id]
                body = body.encode() if isinstance(body, str) else bytes(memoryview(body))
                event = self._settings.exchange, "".join(filter(None, key)), body, str(id)
                messages[id] = message = Message.of_event(*event, **self._properties)
                message.resend_after, message.answered = {RETURN}, answered
                message.alone = [id] == again[:1]  # so that a refusal cannot double the new ones
            except Exception as error:
                self._hold_back(id, error)
        return messages

    def _gives_up(self, waiting_since: float) -> bool:
        now = time.monotonic()
        is_late = now > waiting_since + CONFIRM_TIMEOUT_S and not self._loop.blocked
        return is_late or now > self._stopped_at + STOP_TIMEOUT_S

    def _delete_confirmed(self) -> None:
        if self._confirmed:
            require_result(self._delete(self._confirmed))
            self._deleted, self._confirmed = set(self._confirmed), []

    def _hold_back(self, id: Any, why: object) -> None:
        """The row stays and is tried again after a pause. The rows behind it go on."""
        if id not in self._held:
            why = "no queue takes it" if why == RETURN else why
            log.warning("event %s stays in the outbox: %s", id, why, extra={"code": "held_back"})
        pause_s = min(LONGEST_HOLD_S, 2 * self._held.pop(id, (0.5, 0))[0])
        self._held[id] = pause_s, time.monotonic() + pause_s
