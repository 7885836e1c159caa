"""The ledger of `kit.py take`: where its file is, and whose its rows are."""

import shutil

import pytest

from common import DeadLetters, connect
from common.consuming.subscriber import Subscriber
from common.errors import ConfigError, FatalError
from common.settings import Settings
from tests.support.orders import billed, publish_orders
from tests.support.paths import ROOT
from tools.templates.service import ledger as module
from tools.templates.service.ledger import Ledger

pytestmark = pytest.mark.any_broker
RECORDED = ROOT / "tests" / "released" / "taken-80d967d.db"  # it has billed the orders 1 to 3
TABLES = "CREATE TABLE IF NOT EXISTS bills (order_id TEXT, total TEXT);"


def bill(event, db) -> None:
    db.execute("INSERT INTO bills VALUES (?, 5)", [event["id"]])


def consume(settings, queue: str, file, count: int, handler=bill) -> None:
    with Subscriber("billing", settings, Ledger(file, TABLES), limit=count) as consumer:
        for delivery in consumer.basic_consume(queue):
            try:
                consumer.once(delivery, handler)
            except Exception as error:
                consumer.retry(delivery, error)
            else:
                consumer.basic_ack(delivery)


def test_two_queues_with_one_file_each_get_each_event_done_once(kit, tmp_path):
    settings, file = Settings((kit.url,), queues=("one", "other")), tmp_path / "f.db"
    publish_orders(settings, [1, 2, 1])
    for queue in settings.queues:
        consume(settings, queue, file, 3)
    assert billed(file) == [1, 1, 2, 2]
    assert Ledger(file).knows({"id": 1}) and not Ledger(file).knows({"id": 3})


def test_a_file_of_an_earlier_version_keeps_its_bills_and_its_events(kit, tmp_path):
    settings, file = Settings((kit.url,), queues=("one",)), shutil.copy(RECORDED, tmp_path)
    publish_orders(settings, [1, 2, 3, 4, 4])
    consume(settings, "one", file, 5)
    assert (billed(file), kit.depth("dead_letter_queue")) == ([1, 2, 3, 4], 0)


def test_the_event_of_a_handler_that_commits_becomes_a_dead_letter(kit, tmp_path):
    def committing(event, db):
        with db:
            bill(event, db)

    settings, file = Settings((kit.url,), queues=("one",)), tmp_path / "f.db"
    publish_orders(settings, [1])
    consume(settings, "one", file, 1, committing)
    kit.wait_for_depth("dead_letter_queue", 1)
    assert kit.depth("one") == 0
    with connect(settings) as connection, DeadLetters(connection, settings) as dead_letters:
        [dead_letter] = dead_letters
    assert "with db:" in dead_letter.error_message
    assert billed(file) == [] and not Ledger(file).knows({"id": 1})


def test_a_file_in_the_current_folder_is_not_passed_over_for_an_empty_one(tmp_path, monkeypatch):
    monkeypatch.setattr(module, "FOLDER", tmp_path / "service")
    monkeypatch.chdir(tmp_path)
    shutil.copy(RECORDED, "f.db")
    with pytest.raises(ConfigError, match="absolute path"):
        Ledger("f.db")
    assert Ledger(tmp_path / "f.db").knows({"id": 1})


def test_a_file_that_cannot_be_used_is_named(tmp_path):
    (tmp_path / "f.db").write_bytes(b"not a database" * 500)
    for file in (tmp_path / "f.db", tmp_path / "missing" / "f.db"):
        with pytest.raises(FatalError, match="f.db failed"):
            Ledger(file)
