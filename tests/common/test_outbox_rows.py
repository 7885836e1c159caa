"""OutboxSender with rows as people really store them: ids that come back, and other shapes."""

import json
import sqlite3
import threading
from contextlib import closing

import pytest

from common import OutboxSender, Settings
from common.outbox import ids as _outbox_ids
from common.outbox import rows as _outbox_rows
from tests.support.outbox_table import QUEUE, Table, arrived, queue_only
from tests.support.waiting import wait_until

# ---------------------------------------------------------------- ids that are used again


class SQLiteTable:
    """An outbox whose ids come from SQLite."""

    def __init__(self, id_column):
        self.db = sqlite3.connect(":memory:", check_same_thread=False, isolation_level=None)
        self.lock = threading.Lock()
        self.run(f"CREATE TABLE outbox (id {id_column}, body TEXT)")

    def run(self, statement, *values):
        with self.lock:
            return self.db.execute(statement, values).fetchall()

    def read(self, count):
        return self.run("SELECT id, body FROM outbox ORDER BY id LIMIT ?", count)

    def delete(self, ids):
        self.run(f"DELETE FROM outbox WHERE id IN ({', '.join('?' * len(ids))})", *ids)

    def send_one_by_one(self, kit, bodies):
        """Return the (message id, body) of what arrives."""
        with closing(self.db), OutboxSender(queue_only(kit), self.read, self.delete) as sender:
            for body in bodies:
                self.run("INSERT INTO outbox (body) VALUES (?)", body)
                sender.wake()
                wait_until(lambda: not self.read(1), "the row to go")
        return [(properties.message_id, body.decode()) for properties, body in kit.messages(QUEUE)]


@pytest.mark.any_broker
def test_events_whose_rows_had_the_same_id_get_a_message_id_each_and_a_warning(kit, records):
    bodies = ["a", "b", "a", "b", "c"]
    messages = dict(SQLiteTable("INTEGER PRIMARY KEY").send_one_by_one(kit, bodies))
    assert list(messages.values()) == bodies and next(iter(messages)) == "1"
    assert records.codes == ["first_id", "reused_id"] and "AUTOINCREMENT" in records.text


@pytest.mark.any_broker
def test_ids_that_are_never_used_again_are_the_message_ids(kit, records):
    table = SQLiteTable("INTEGER PRIMARY KEY AUTOINCREMENT")
    assert table.send_one_by_one(kit, ["a", "b", "a"]) == [("1", "a"), ("2", "b"), ("3", "a")]
    assert "reused_id" not in records.codes


def row_of(row_id, body):
    return _outbox_rows.Row(row_id, body, "", has_extra_columns=False)


def test_a_reuse_is_noticed_after_more_rows_than_are_remembered(records):
    ids, many = _outbox_ids.MessageIds(), 3 * _outbox_ids.LAST_IDS
    for number in range(1, many):
        ids.remember(row_of(number, b"first"), str(number))
    assert len(ids._confirmed) == _outbox_ids.FIRST_IDS + _outbox_ids.LAST_IDS
    assert all(ids.id_of(row_of(number, b"second")) != str(number) for number in range(1, many))


def test_an_event_with_a_reused_id_keeps_its_message_id_when_it_is_sent_again(records):
    ids, second = _outbox_ids.MessageIds(), row_of("x" * 255, b"second")
    ids.remember(second._replace(body=b"first"), second.id)
    message_id = ids.id_of(second)
    assert ids.id_of(second) == message_id != second.id and len(message_id) == 255
    ids.remember(second, message_id)
    assert ids.id_of(second) == message_id


# ---------------------------------------------------------------- rows of another shape

PAYLOAD = json.dumps({"email": "private@example.com"})
WRONG_ROWS = {
    "a dict": ({"id": "a", "body": PAYLOAD}, "not as dict"),
    "an object of an ORM": (object(), "not as object"),
    "a body alone": (PAYLOAD, "not as str"),
    "one column": ((PAYLOAD,), "fewer than two columns"),
    "a JSON column": (("a", json.loads(PAYLOAD)), "json.dumps()"),
    "the payload third": (("a", "UserCreated", PAYLOAD), "select the body second"),
    "a JSON column third": (("a", "UserCreated", json.loads(PAYLOAD)), "is not text"),
    "a long third column": (("a", "UserCreated", "x" * 256), "255 bytes"),
    "an id that is a list": ((["a"], PAYLOAD), "an id is a list"),
    "a long id": (("a" * 256, PAYLOAD), "an id has more"),
}


@pytest.mark.any_broker
@pytest.mark.parametrize("wrong, advice", WRONG_ROWS.values(), ids=WRONG_ROWS)
def test_a_row_of_another_shape_stays_and_its_warning_says_what_read_must_return(
    kit, records, wrong, advice
):
    rows = [wrong, wrong, ["good", PAYLOAD]]
    with OutboxSender(queue_only(kit), lambda count: rows[:count], lambda _: rows.pop()):
        wait_until(lambda: len(rows) < 3, "the good row to go")
    assert (rows, arrived(kit), records.codes) == ([wrong, wrong], ["good"], ["held_back"])
    assert "read() must return" in records.text and advice in records.text
    assert "private" not in records.text


@pytest.mark.any_broker
def test_a_row_that_can_only_be_indexed_as_those_of_pyodbc_is_sent(kit):
    class DriversRow:
        def __getitem__(self, column):
            return ("a", PAYLOAD)[column]

    table = Table(DriversRow())
    with table.sender(queue_only(kit)):
        table.wait_until_only()
    assert arrived(kit) == ["a"]


@pytest.mark.any_broker
def test_a_row_whose_id_is_none_is_sent_as_it_was_released(kit):
    table = Table((None, PAYLOAD))
    with table.sender(queue_only(kit)):
        table.wait_until_only()
    assert arrived(kit) == ["None"]


def test_a_read_without_a_return_statement_is_told_what_to_return(records):
    with OutboxSender(Settings(("amqp://127.0.0.1:9",)), lambda count: None, lambda ids: None):
        wait_until(lambda: "outbox_failed" in records.codes, "the error")
    assert "read() must return" in records.text


@pytest.mark.any_broker
def test_a_row_with_four_columns_is_sent_with_a_warning(kit, records):
    table = Table(("a", PAYLOAD, "UserCreated", None), ("b", PAYLOAD, "{}"))
    with table.sender(queue_only(kit)):
        table.wait_until_only()
    assert arrived(kit) == ["a", "b"] and records.codes == ["extra_columns"]


@pytest.mark.any_broker
def test_a_rows_own_properties_add_to_the_senders_and_wrong_ones_hold_up_no_other(kit, records):
    wrong = "a", PAYLOAD, "", {"tipo": "Paid"}
    rows = [wrong, ("b", PAYLOAD, "", {"type": "Paid"}), ("c", PAYLOAD)]

    def delete(ids):
        rows[:] = [row for row in rows if row[0] not in ids]

    with OutboxSender(queue_only(kit), lambda _: rows[:], delete, type="Usual", app_id="shop"):
        wait_until(lambda: rows == [wrong], "the good rows to go")
    sent = [(found.type, found.app_id) for found, _ in kit.messages(QUEUE)]
    assert sent == [("Paid", "shop"), ("Usual", "shop")] and records.codes == ["held_back"]


@pytest.mark.any_broker
def test_a_body_that_utf_8_cannot_encode_stays_and_the_next_row_leaves(kit, records):
    table = Table(("a", "half of an emoji: \ud83d"), ("b", PAYLOAD))
    with table.sender(queue_only(kit)):
        table.wait_until_only("a")
    assert arrived(kit) == ["b"] and "UTF-8" in records.text


@pytest.mark.any_broker
def test_a_row_whose_key_could_not_be_made_stays_and_the_next_row_leaves(kit, records):
    table = Table(("a", PAYLOAD, KeyError("private")), ("b", PAYLOAD))
    with table.sender(queue_only(kit)):
        table.wait_until_only("a")
    assert arrived(kit) == ["b"]
    assert "its routing key raised KeyError" in records.text and "private" not in records.text
