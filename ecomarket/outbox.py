"""The messages that publishers have stored and the broker has not confirmed yet.

--resume sends them again as they were published: to the same broker, vhost and exchange, with the
same routing key, properties and body
(https://microservices.io/patterns/data/transactional-outbox.html)."""

import math
import sqlite3
import sys
import time
import uuid
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing
from itertools import batched, chain
from pathlib import Path
from typing import Any

import pika

from common.errors import Stopped
from common.publishing.message import Message, OutboxEntry
from ecomarket import EXCHANGE, routing_key
from ecomarket.database import StateError, StateFile, state_errors
from ecomarket.events import Event, properties, stored
from ecomarket.formats.ids import id_of
from ecomarket.state import commit_marks
from terminal.config import ScriptSettings
from terminal.exit_codes import EXIT_INTERRUPTED
from terminal.urls import BrokerUrl, addresses_of

# The envelope is all of a message but its body. A row that was stored before format 9 has none,
# and one from before format 10 has no vhost. `broker` has the hosts and ports that the row is for,
# separated by commas. Before format 12, a row for the settings' broker had NULL or "settings".
TABLE = """CREATE TABLE IF NOT EXISTS unconfirmed
    (event_id TEXT UNIQUE NOT NULL, body BLOB NOT NULL);
CREATE TABLE IF NOT EXISTS envelopes
    (event_id TEXT PRIMARY KEY, exchange TEXT, routing_key TEXT, properties BLOB, mandatory INTEGER,
    vhost TEXT, broker TEXT) WITHOUT ROWID;
CREATE TRIGGER IF NOT EXISTS envelope_goes_with_its_row AFTER DELETE ON unconfirmed
    BEGIN DELETE FROM envelopes WHERE event_id = old.event_id; END;"""

_WAIT_AFTER_CTRL_C_S = 1  # Another publisher ends its turn well within this time.
_ROWS_AT_ONCE = 142  # SQLite before 3.32 takes at most 999 values in a statement.
_ROWS = """SELECT event_id, body, exchange, routing_key, properties, mandatory, vhost,
    nullif(broker, 'settings') AS broker FROM unconfirmed LEFT JOIN envelopes USING (event_id)"""


class _InterruptedWhileLocked(StateError):
    """Ctrl-C has ended the wait for the lock, so the last write has not happened.

    It replaces the KeyboardInterrupt, after which a publisher says that its events are stored."""

    exit_code = EXIT_INTERRUPTED

    def __init__(self, path: Path) -> None:
        super().__init__(
            f"Interrumpido con Ctrl-C mientras otro proceso usaba {path}. Lo que ya estaba anotado"
            " se envía con python events_publisher_levels.py --resume y los mismos ajustes. Los"
            " demás eventos sin confirmar no se han enviado: publícalos de nuevo."
        )


class _KeptMessage(Message):
    @property
    def label(self) -> str:
        """What its line on the screen calls it."""
        return stored(self.outbox_id, self.body).label


class Outbox(StateFile):
    """The file STATE_DIR/publisher.db, which all publishers share. It raises StateError.

    Until aim_at() is called, new rows record no destination, and messages() leaves none out."""

    def __init__(self, state_dir: Path):
        super().__init__(state_dir / "publisher.db", TABLE + commit_marks.TABLE)
        self._has_written = False
        self.add_missing_column("envelopes", "vhost", "TEXT")
        self.add_missing_column("envelopes", "broker", "TEXT")
        # The destination that each new row records
        self.vhost: str | None = None
        self._addresses: set[str] = set()  # the hosts and ports to which this process connects
        self._has_url_flag = False  # The rows that name no broker go only to that of the settings.
        # The rows that left() has read and that no new message has taken over, by their event's id
        self._rows_read: dict[str, list[str]] = {}
        # The ids of the rows that a second message has replaced. Each may get two confirms, and the
        # later one must not remove another message.
        self._replaced_ids: set[str] = set()

    def aim_at(self, settings: ScriptSettings) -> None:
        """Say where this process publishes. messages() then leaves out the rows for elsewhere."""
        self.vhost = BrokerUrl(settings.urls[0]).vhost
        self._addresses = addresses_of(settings.urls)
        self._has_url_flag = settings.has_url_flag

    def write(self, events: Iterable[tuple[str, bytes]], confirmed: Iterable[str] = ()) -> None:
        """In one transaction, add events, as (id, body), and remove the ids that have an ack.

        A ConfirmedChannel passes each pair with its `message`, which is then kept whole."""
        entries = list(events)
        with state_errors(self.path), self.db:  # commits, or rolls back
            self._take_lock()
            self.write_mark()
            for ids in batched(confirmed, _ROWS_AT_ONCE, strict=False):
                marks = ", ".join("?" * len(ids))
                self.db.execute(f"DELETE FROM unconfirmed WHERE event_id IN ({marks})", ids)
            messages = [entry.message for entry in entries if isinstance(entry, OutboxEntry)]
            for chunk in batched(messages, _ROWS_AT_ONCE, strict=False):
                self._add(chunk)
            pairs = [entry for entry in entries if not isinstance(entry, OutboxEntry)]
            self.db.executemany("INSERT OR IGNORE INTO unconfirmed VALUES (?, ?)", pairs)
        if not self._has_written:
            self._has_written = True
            self.outdate_backups()
        if entries:  # No event may be sent unless --resume can find it.
            self._require_file()

    def _take_lock(self) -> None:
        """Begin a transaction. Wait for the lock as long as it takes, but briefly after Ctrl-C.

        A ConfirmedChannel writes twice more while it closes, also if Ctrl-C has ended this wait."""
        ending = sys.exception()
        if isinstance(ending, _InterruptedWhileLocked):  # A later write would make it untrue.
            raise ending
        is_interrupted = isinstance(ending, KeyboardInterrupt)
        ends_at = time.monotonic() + (_WAIT_AFTER_CTRL_C_S if is_interrupted else math.inf)
        self.stop_wanted = lambda: time.monotonic() > ends_at
        try:
            self.execute("BEGIN IMMEDIATE")
        except Stopped, KeyboardInterrupt:
            if is_interrupted:
                raise _InterruptedWhileLocked(self.path) from None
            raise

    def _add(self, messages: Sequence[Message]) -> None:
        """Give each message a row of its own, also if another message has the same id."""
        if self._rows_read:
            for message in messages:
                self._take_over_row(message)
        rows = [(message.outbox_id, message.body) for message in messages]
        if self._replaced_ids.isdisjoint(row_id for row_id, _ in rows):
            try:
                self._insert("unconfirmed", rows)
            except sqlite3.IntegrityError:
                pass  # An id is taken, and SQLite has added none of the rows.
            else:
                self._insert_envelopes(messages)
                return
        for message in messages:
            self._add_under_free_id(message)

    def _add_under_free_id(self, message: Message) -> None:
        row = self._row_of(message)
        is_taken = row is not None or message.outbox_id in self._replaced_ids
        while is_taken and not (row and self._is_same_message(row, message)):
            # Each try of this message arrives at the same id, and so replaces the previous try.
            name = f"{message.outbox_id} {_content_of(message)}"
            message.outbox_id = str(uuid.uuid5(uuid.NAMESPACE_OID, name))
            row = self._row_of(message)
            is_taken = row is not None
        if row:
            self._replaced_ids.add(message.outbox_id)
            self.db.execute("DELETE FROM envelopes WHERE event_id = ?", [message.outbox_id])
        else:
            self._insert("unconfirmed", [(message.outbox_id, message.body)])
        self._insert_envelopes([message])

    def _is_same_message(self, row: tuple[Any, ...], message: Message) -> bool:
        _, body, exchange, key, encoded, mandatory, vhost, broker = row
        if vhost not in (None, self.vhost) or not self._is_this_broker(broker):
            return False
        if encoded is None:  # The row has no envelope, so its id and its body are all there is.
            return body == message.body
        return _content(body, exchange, key, encoded, mandatory) == _content_of(message)

    def _insert_envelopes(self, messages: Sequence[Message]) -> None:
        broker = ",".join(sorted(self._addresses)) or None
        rows = [(*_envelope_of(message), self.vhost, broker) for message in messages]
        self._insert("envelopes", rows)

    def _row_of(self, message: Message) -> tuple[Any, ...] | None:
        return self.db.execute(f"{_ROWS} WHERE event_id = ?", [message.outbox_id]).fetchone()

    def _insert(self, table: str, rows: list[tuple[Any, ...]]) -> None:
        """Use one statement for all rows. After each statement, this thread waits for pika's."""
        values = ", ".join([f"({', '.join('?' * len(rows[0]))})"] * len(rows))
        self.db.execute(f"INSERT INTO {table} VALUES {values}", list(chain.from_iterable(rows)))

    def _take_over_row(self, message: Message) -> None:
        """If the message's event comes from left(), put the message in place of the earlier one."""
        event_id = stored(message.id, message.body).id
        if row_ids := self._rows_read.pop(event_id, None):
            message.outbox_id, *others = row_ids
            if others:
                self._rows_read[event_id] = others
            self.db.execute("DELETE FROM unconfirmed WHERE event_id = ?", [message.outbox_id])

    def count(self) -> int:
        return self.execute("SELECT count(*) FROM unconfirmed").fetchone()[0]

    def count_left_out(self) -> dict[tuple[str, str | None], int]:
        """Return how many rows messages() leaves out, by their vhost and their broker.

        The broker is "" for the one of this process, and None if the rows name none."""
        query = f"SELECT vhost, broker, count(*) FROM ({_ROWS}) GROUP BY vhost, broker"
        counts = Counter[tuple[str, str | None]]()
        with state_errors(self.path):
            for vhost, broker, count in self.execute(query):
                if not self._is_for_here(vhost, broker):
                    its_broker = "" if self._is_this_broker(broker) else broker
                    counts[vhost or self.vhost or "", its_broker] += count
        return counts

    def messages(self) -> Iterator[Message]:
        """The messages for this destination, oldest first, for ConfirmedChannel.resume()."""
        for row in self._rows():
            if self._is_for_here(*row[-2:]):
                yield _message_of(row)

    def _is_for_here(self, vhost: str | None, broker: str | None) -> bool:
        return self.vhost is None or (vhost in (None, self.vhost) and self._is_this_broker(broker))

    def _is_this_broker(self, broker: str | None) -> bool:
        if broker is None:
            return not self._has_url_flag
        return not self._addresses.isdisjoint(broker.split(","))

    def left(self) -> Iterator[Event]:
        """The events of all destinations that are there now, oldest first, with their stored bytes.

        If one of them is published with this outbox, the new message takes over its row."""
        for row_id, body, *_ in self._rows():
            event = stored(row_id, body)
            self._rows_read.setdefault(event.id, []).append(row_id)
            yield event

    def _rows(self) -> Iterator[tuple[Any, ...]]:
        # A connection of its own does not see later writes. After an error, another thread may be
        # the one that closes it.
        with (
            state_errors(self.path),
            closing(sqlite3.connect(self.path, check_same_thread=False)) as snapshot,
        ):
            yield from snapshot.execute(f"{_ROWS} ORDER BY unconfirmed.rowid")


def event_id_of(message: Message) -> str:
    """Return the id of a message's event. A script may have published it without a message_id."""
    return message.id if message.properties.message_id else id_of(message.body, message.properties)


def _message_of(row: tuple[Any, ...]) -> Message:
    row_id, body, exchange, key, encoded, mandatory, *_ = row
    if encoded is None:  # An earlier version has stored only the event.
        event = stored(row_id, body)
        exchange, key, mandatory = EXCHANGE, routing_key(event), True
        its_properties = properties(event, delivery_mode=2)
    else:
        its_properties = pika.BasicProperties()
        its_properties.decode(encoded)
    message_id: Any = its_properties.message_id
    message = _KeptMessage(message_id, exchange, key, body, its_properties, bool(mandatory))
    message.outbox_id = row_id
    return message


def _content_of(message: Message) -> tuple[Any, ...]:
    _, *envelope = _envelope_of(message)
    return _content(message.body, *envelope)


def _content(
    body: bytes, exchange: str, key: str, encoded: bytes, mandatory: int
) -> tuple[Any, ...]:
    """Return what tells two messages apart: all but their timestamps and their headers' order."""
    decoded = pika.BasicProperties()
    decoded.decode(bytes(encoded))
    decoded.timestamp = None
    decoded.headers = _sorted_tables(decoded.headers)
    return body, exchange, key, decoded.encode(), mandatory


def _sorted_tables(value: Any) -> Any:
    if isinstance(value, dict):  # A name that is not UTF-8 is bytes.
        return {name: _sorted_tables(value[name]) for name in sorted(value, key=repr)}
    return [_sorted_tables(item) for item in value] if isinstance(value, list) else value


def _envelope_of(message: Message) -> tuple[Any, ...]:
    """For bytes or a bool, sqlite3 would first look for an adapter, which is slow."""
    encoded = bytearray().join(message.encoded.encode())
    mandatory = 1 if message.mandatory else 0
    return message.outbox_id, message.exchange, message.routing_key, encoded, mandatory
