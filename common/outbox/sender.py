"""The transactional outbox: a service stores each event as a row, in the transaction of its own
data, so that both exist or neither does. OutboxSender publishes the rows, in rounds:

    read the oldest rows -> try the held-back ones that are due -> publish the new ones

A row is deleted only after its confirm. One that cannot be sent stays, and the others go on.
Each row is in one of these states, and one method takes it there:

    new          read() has returned it                                     send_due_rows()
    held back    its HeldRowGroup says why it waits, and for how long       _hold_failed_row()
    confirmed    the broker has it, and delete() has not yet succeeded      _mark_confirmed()
    deleted      the next read() must not return it                         _delete_confirmed()

A row is also held back without an attempt: if its routing key has a hold, or if it was deleted and
read() still returns it.
"""

import logging
import math
import threading
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import closing, suppress
from functools import partial
from itertools import batched
from typing import Any

from .. import exchange
from ..errors import (
    BrokerRefuses,
    FatalError,
    MessageRefused,
    NotConfirmed,
    is_debugger_quit,
    require_result,
)
from ..plumbing.process import call_after_fork, call_on_signal
from ..plumbing.waiting import InterruptibleEvent
from ..publishing.confirms import CONFIRM_TIMEOUT_S, ConfirmLoop
from ..publishing.message import ACK, NACK, RETURN, Message
from ..settings import Settings
from .holds import Cause, HeldRowGroup, HeldRowTracker
from .ids import MessageIds
from .rows import EXTRA_COLUMNS, ROW_SHAPE_ADVICE, InvalidRow, Row, parse_rows

BATCH = 200  # rows that are published together, at most
IDLE_S = 0.2  # the pause when there is nothing to send
IDLE_S_PER_ROW = 0.00004  # more for each row that stays, because each round reads it again
# A round with several rows is a sign of load. This pause after it makes the next batch larger.
BATCHING_PAUSE_S = 0.05
FAILED_S = 1  # the pause after a failure
STOP_TIMEOUT_S = 0.5  # for the confirms of the last batch
# If there are many holds, a round tries them only for so long, and then leaves them alone.
HOLD_RETRY_BUDGET_S = 0.1
HOLD_RETRY_PAUSE_S = 1
WARN_AGAIN_S = 600  # of the same cause

UNROUTABLE = "no queue takes routing key {!r}: bind one, and all rows with that key will follow"
FULL_QUEUE = (
    "a queue for routing key {!r} is full, or cannot take messages now."
    " The other queues have the event, and get it again with each attempt"
)
NOT_DELETED = "it was sent and read() still returns it: delete() did not commit, or ids are reused"
log = logging.getLogger(__name__)


class _SendingAborted(Exception):
    """Ends a round of sending, because the broker does not answer or the sender stops.

    The remaining rows stay as they are.
    """


class OutboxSender:
    """Publishes the events that a service has stored as rows in its own database.

    It deletes each row after the broker has confirmed its message. A crash between the two, or a
    second sender, causes a duplicate, but never a loss. A row that cannot be sent stays in the
    table and is logged, and the other rows go on.

    A `with` block runs the sender as a thread. In a program of its own, call run() instead. The
    thread only logs its errors, and those of read() and delete(), so set up logging:

        logging.basicConfig(level=logging.INFO)
        with OutboxSender(settings, read, delete, content_type="application/json") as sender:
            ...  # Store a row, commit, and call sender.wake().
    """

    def __init__(
        self,
        settings: Settings,
        read: Callable[[int], Iterable[Sequence[Any]]],
        delete: Callable[[list[Any]], object],
        **properties: Any,
    ) -> None:
        """Prepare the sender. It does not start yet.

        Args:
            settings: Where the broker is, and which exchange gets the events.
            read: read(count) returns the `count` oldest rows, each as (id, body), as
                (id, body, routing_key) or as (id, body, routing_key, properties). The last is a
                dict that adds to `properties` for this row, such as {"type": "OrderPaid"}. The id
                becomes the message_id, by which consumers recognise a duplicate, so it must never
                be used again for another row. The body is a str, bytes or a memoryview.
            delete: delete(ids) deletes the rows with those ids, and commits.
                The sender calls both functions on the thread on which it runs.
            **properties: Other arguments of pika.BasicProperties, for every message.

        Raises:
            TypeError: A property does not exist. pika also raises for a value that it cannot send.
        """
        Message.of_event("", "", b"", "", **properties)  # This raises for a wrong property.
        self._settings = settings
        self._properties = properties
        self._read = read
        self._delete = delete
        self._message_ids = MessageIds()
        self._holds = HeldRowTracker()
        self._confirmed: list[Any] = []  # ids that are still to be deleted
        self._deleted: set[Any] = set()  # ids that the next read must not return
        self._staying = 0  # how many rows of the last read could not be sent
        self._try_holds_at = 0.0  # of time.monotonic()
        self._warned_of: set[object] = set()  # causes
        self._warn_again_at = 0.0  # of time.monotonic()
        self._reset()
        call_after_fork(self._reset)

    def _reset(self) -> None:
        """Forget the connection and the thread. After a fork, both belong to the parent."""
        declare = partial(exchange.declare, settings=self._settings)
        self._loop = ConfirmLoop(self._settings, declare, quiet=False)
        self._thread: threading.Thread | None = None
        self._woken = InterruptibleEvent()
        self._stopped_at = math.inf  # when stop() was first called, by time.monotonic()

    def __enter__(self) -> OutboxSender:
        """Start sending on a thread, and return the sender. The thread logs each error and tries
        again, also after one at which run() would end."""
        self._reset()
        self._thread = threading.Thread(target=self._send_until_stopped, daemon=True)
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        """Call stop(), and wait until the thread has ended."""
        self.stop()
        if self._thread:
            self._thread.join()

    def run(self) -> None:
        """Send on the calling thread, and return after Ctrl-C, SIGTERM or stop().

        A lost connection, or an ordinary error of read() or delete(), is logged and tried again.

        Raises:
            FatalError: Only a person can help, as with a wrong password (BrokerRefuses).
        """
        with call_on_signal(self.stop):
            self._send_until_stopped(raise_fatal_errors=True)

    def stop(self, *_: object) -> None:
        """Ask the sender to end after the batch under way, and return at once.

        A new sender sends the remaining rows. Any thread or signal handler may call this.
        """
        self._stopped_at = min(self._stopped_at, time.monotonic())

    def wake(self) -> None:
        """Make an idle sender read the table now, usually after a commit. Any thread may call this.

        It is optional, and only shortens the delay: an idle sender reads the table every 0.2 s. If
        it has just sent several rows together and none were left, it first waits 0.05 s, to batch
        the next ones.
        """
        self._woken.set()

    def _is_stopping(self) -> bool:
        return self._stopped_at != math.inf

    def _send_until_stopped(self, raise_fatal_errors: bool = False) -> None:
        with closing(self._loop):
            while not self._is_stopping():
                self._woken.clear()
                try:
                    if not self.send_due_rows():
                        self._sleep_unless_woken(IDLE_S + IDLE_S_PER_ROW * self._staying)
                except Exception as error:
                    if is_debugger_quit(error):
                        return
                    if raise_fatal_errors and isinstance(error, FatalError):
                        raise
                    log.error("the outbox failed: %r", error, extra={"code": "outbox_failed"})
                    time.sleep(FAILED_S)

    def _sleep_unless_woken(self, seconds: float) -> None:
        """Wait until the time is up, or until wake() or stop() is called."""
        ends_at = time.monotonic() + seconds
        while not self._is_stopping() and time.monotonic() < ends_at:
            if self._woken.wait(IDLE_S):
                return

    def send_due_rows(self) -> bool:
        """Publish the oldest rows that are due. Return whether more rows may be waiting."""
        self._delete_confirmed()
        # read() always returns the oldest rows, including those that are held back. Asking for
        # twice their number in addition reaches the newer rows within a few rounds.
        count = BATCH + 2 * self._staying
        items = self._read_raw_rows(count)
        rows = self._parse_rows_and_update_holds(items)
        new_rows = [row for row in rows.values() if not self._holds.hold_if_blocked(row)]
        self._staying = len(items) - len(new_rows)
        with suppress(_SendingAborted):
            self._retry_held_rows(rows)
            for batch in batched(new_rows, BATCH, strict=False):
                self._publish_rows([row for row in batch if not self._holds.hold_if_blocked(row)])
        has_read_all = len(items) < count
        if has_read_all and len(new_rows) > 1:
            time.sleep(BATCHING_PAUSE_S)
        return bool(new_rows) or not has_read_all

    def _read_raw_rows(self, count: int) -> list[Any]:
        result = self._read(count)
        try:
            items = iter(result)
        except TypeError:
            kind = type(result).__name__
            raise TypeError(f"{ROW_SHAPE_ADVICE}, in a list, but it returned {kind}") from None
        return list(items)

    def _parse_rows_and_update_holds(self, items: list[Any]) -> dict[Any, Row]:
        """Return the rows that are well formed, by their ids, and bring the holds up to date."""
        rows = parse_rows(items, on_wrong_row=self._warn_of_invalid_row)
        if any(row.has_extra_columns for row in rows.values()) and self._passes_warning_throttle(
            EXTRA_COLUMNS
        ):
            log.warning(EXTRA_COLUMNS, extra={"code": "extra_columns"})
        self._holds.forget_stale_rows(rows)
        for row in rows.values():
            if row.id in self._deleted and not self._message_ids.is_reused(row):
                self._holds.add(row, Cause.NOT_DELETED)
                self._warn_of_invalid_row(InvalidRow(NOT_DELETED, row.id))
        self._deleted.clear()
        return rows

    def _retry_held_rows(self, rows: dict[Any, Row]) -> None:
        """Publish the held rows that are due, until failures have used HOLD_RETRY_BUDGET_S."""
        if time.monotonic() < self._try_holds_at:
            return
        due = self._holds.groups_due_for_retry()
        if any(hold.cause is Cause.ROUTING_KEY for hold in due):
            self._loop.declare_again()  # somebody may have deleted a queue or a binding
        wasted_s = 0.0
        for hold in due:
            started_at = time.monotonic()
            if not self._publish_held_rows(hold, [rows[row_id] for row_id in hold.row_ids]):
                wasted_s += time.monotonic() - started_at
            if wasted_s > HOLD_RETRY_BUDGET_S:
                self._try_holds_at = time.monotonic() + HOLD_RETRY_PAUSE_S
                return

    def _publish_held_rows(self, hold: HeldRowGroup, rows: list[Row]) -> bool:
        """Publish a group's rows in growing batches, until one fails for the same cause.

        The batches have one row, then two, then four, so that a queue with little room
        refuses only a few. Return whether any row has left the group.
        """
        start = 0
        while start < len(rows):
            batch = rows[start : start + min(start + 1, BATCH)]
            if hold.cause in self._publish_rows(batch, were_held=True):
                hold.postpone_retry(has_made_progress=start > 0)
                if hold.cause is Cause.FULL_QUEUE and start == 0:
                    self._loop.reconnect()  # a channel may nack for ever (docs/facts.md, broker 24)
                return start > 0
            start += len(batch)
        return True

    def _publish_rows(self, rows: list[Row], were_held: bool = False) -> set[Cause]:
        """Publish the rows together, delete the confirmed ones, and hold back the failed.

        Return the causes of the failures. Raises _SendingAborted, and any error that no row
        has caused.
        """
        if self._is_stopping():
            raise _SendingAborted
        answered = InterruptibleEvent()
        messages = [self._build_message(row) for row in rows]
        for message in messages:
            message.answered = answered
            # After the first return of a new row, the loop declares the queues and sends it again.
            message.resend_after = set() if were_held else {RETURN}
        self._loop.add(messages)
        self._loop.confirm(messages, self._should_stop_waiting)

        failed = []
        for row, message in zip(rows, messages):
            if message.answer == ACK:
                self._mark_confirmed(row, message)
            else:
                failed.append((row, message))
        self._delete_confirmed()
        causes = {self._hold_failed_row(row, message) for row, message in failed if message.answer}
        if any(not message.answer for _, message in failed):
            if not self._is_stopping():
                self._loop.log_missing_confirms()
            raise _SendingAborted
        return causes

    def _build_message(self, row: Row) -> Message:
        message_id = self._message_ids.id_of(row)
        properties = {**self._properties, **row.properties}
        return Message.of_event(
            self._settings.exchange, row.routing_key, row.body, message_id, **properties
        )

    def _should_stop_waiting(self, waiting_since: float) -> bool:
        now = time.monotonic()
        silent_since = max(waiting_since, self._loop.transferred_at)
        is_late = now > silent_since + CONFIRM_TIMEOUT_S and not self._loop.blocked
        return is_late or now > self._stopped_at + STOP_TIMEOUT_S

    def _mark_confirmed(self, row: Row, message: Message) -> None:
        self._confirmed.append(row.id)
        self._message_ids.remember(row, message.id)
        self._holds.release_confirmed_row(row)

    def _delete_confirmed(self) -> None:
        """Delete the rows that the broker has confirmed.

        If delete() fails, the ids are kept, and the next round deletes them before it reads."""
        if self._confirmed:
            require_result(self._delete(self._confirmed))
            self._deleted.update(self._confirmed)
            self._confirmed = []

    def _hold_failed_row(self, row: Row, message: Message) -> Cause:
        """Hold the row back for a later attempt, and return the cause of its failure.

        Raises the message's error if the row has not caused it.
        """
        cause, why = _classify_publish_failure(message)
        self._holds.add(row, cause)
        self._warn_of_held_row(row.id, why, cause=(why.code, row.routing_key))
        return cause

    def _warn_of_invalid_row(self, problem: InvalidRow) -> None:
        self._warn_of_held_row(problem.row_id, problem, cause=str(problem))

    def _warn_of_held_row(self, row_id: object, why: Exception, cause: object) -> None:
        if self._passes_warning_throttle(cause):
            problem = "event %s stays in the outbox: %s"
            log.warning(problem, row_id, why, extra={"code": "held_back"})

    def _passes_warning_throttle(self, cause: object) -> bool:
        """Return True for each cause once in every period of WARN_AGAIN_S."""
        now = time.monotonic()
        if now > self._warn_again_at:
            self._warned_of.clear()
            self._warn_again_at = now + WARN_AGAIN_S
        is_new = cause not in self._warned_of
        self._warned_of.add(cause)
        return is_new


def _classify_publish_failure(message: Message) -> tuple[Cause, NotConfirmed | BrokerRefuses]:
    """Return the cause of a failed publish, and the error to log.

    Raises the message's error if every other message would fail in the same way.
    """
    error = message.error
    if isinstance(error, BrokerRefuses) and error.code == "permission":
        return Cause.ROUTING_KEY, error  # a topic permission denies single routing keys
    if isinstance(error, MessageRefused):
        return Cause.REFUSED, error
    if error:
        raise error
    if message.answer == NACK:
        return Cause.FULL_QUEUE, NotConfirmed(FULL_QUEUE.format(message.routing_key), NACK)
    return Cause.ROUTING_KEY, NotConfirmed(UNROUTABLE.format(message.routing_key), RETURN)
