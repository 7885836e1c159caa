"""Two processes of a consumer share its table of follow-ups."""

import sqlite3
import threading
from contextlib import closing

import pytest

from ecomarket.consuming import follow_ups
from ecomarket.database import StateError
from tests.support.waiting import WAIT_S

pytestmark = pytest.mark.any_broker


@pytest.mark.windows(reason="a lock on a file works in its own way there")
def test_a_second_sender_leaves_a_row_that_the_first_has_not_deleted_yet(
    kit, tmp_path, monkeypatch
):
    path = tmp_path / "loyalty.db"
    with closing(sqlite3.connect(path)) as db:
        db.executescript(
            "PRAGMA journal_mode = WAL; CREATE TABLE t AS SELECT 'a' event_id, '' body"
        )
    is_confirmed, may_delete = threading.Event(), threading.Event()
    delete = follow_ups._delete_events

    def delete_late(*arguments):
        is_confirmed.set()
        may_delete.wait(WAIT_S)
        delete(*arguments)

    second = follow_ups._LockingOutboxSender(kit.settings, path, "t")
    monkeypatch.setattr(follow_ups, "_delete_events", delete_late)
    with follow_ups.run_outbox_sender(kit.settings, path, "t"), closing(second._loop):
        assert is_confirmed.wait(WAIT_S)
        second.send_due_rows()
        may_delete.set()
    assert [properties.message_id for properties, _ in kit.messages("email_queue")] == ["a"]


def test_somebodys_file_in_place_of_the_lock_is_named_and_kept(kit, tmp_path):
    notes = tmp_path / "loyalty.db-sender"
    notes.write_bytes(b"mis notas" * 99)
    sender = follow_ups._LockingOutboxSender(kit.settings, tmp_path / "loyalty.db", "t")
    with pytest.raises(StateError, match="db-sender: no es una base de datos"):
        sender.send_due_rows()
    assert notes.read_bytes() == b"mis notas" * 99
