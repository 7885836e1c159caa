"""OutboxSender: a row goes only after its confirm, whatever happens to broker and database."""

import gc
import socket
import threading
from bdb import BdbQuit
from collections import Counter
from contextlib import closing
from dataclasses import replace
from unittest.mock import Mock

import pytest

from common import BrokerRefuses, FatalError, OutboxSender, Settings
from common.outbox import sender
from common.publishing import message
from tests.support.fault_proxy import Proxy
from tests.support.orders import through
from tests.support.outbox_table import IDS, QUEUE, Table, arrived, declare
from tests.support.waiting import wait_until


@pytest.fixture
def settings(kit):
    return Settings((kit.url,), exchange="shop", declare=declare)


def test_the_rows_arrive_in_order_and_persistent_and_are_deleted(kit, settings):
    table = Table().add(IDS)
    with table.sender(settings, content_type="application/json"):
        table.wait_until_only()
    found = [properties for properties, _ in kit.messages(QUEUE)]
    assert [properties.message_id for properties in found] == IDS
    assert {(one.delivery_mode, one.content_type) for one in found} == {(2, "application/json")}


@pytest.mark.any_broker
def test_a_row_is_read_as_databases_give_it(kit):
    table = Table((1, "ñ"), (2, "ñ".encode(), None), (3, memoryview("ñ".encode()), ""))
    with table.sender(Settings((kit.url,), queues=(QUEUE,))):
        table.wait_until_only()
    found = [(properties.message_id, body.decode()) for properties, body in kit.messages(QUEUE)]
    assert found == [("1", "ñ"), ("2", "ñ"), ("3", "ñ")]


@pytest.mark.any_broker
def test_a_row_stays_until_its_confirm_also_at_a_stop(kit, settings):
    table = Table().add(["first"])
    with closing(Proxy(kit.node.port)) as proxy, table.sender(through(proxy, settings)):
        table.wait_until_only()
        proxy.held = {"down"}
        table.add(["second"])
        kit.wait_for_depth(QUEUE, 2)
    assert list(table.rows) == ["second"]


@pytest.mark.any_broker
def test_rows_wait_for_a_broker_that_is_away(kit, settings, records):
    table = Table().add(IDS[:3])
    with closing(Proxy(kit.node.port)) as proxy:
        proxy.cut_after = 0
        with table.sender(through(proxy, settings)):
            wait_until(lambda: proxy.accepted and "unreachable" in records.codes, "a failure")
            proxy.cut_after = None
            table.wait_until_only()
    assert arrived(kit) == IDS[:3] and "held_back" not in records.codes


def test_no_message_piles_up_while_the_broker_is_away(monkeypatch):
    def read(count):
        gc.collect()
        kept.append(sum(type(value) is message.Message for value in gc.get_objects()))
        return [(one, "{}") for one in IDS[:count]]

    monkeypatch.setattr(sender, "CONFIRM_TIMEOUT_S", 0.01)
    kept = []
    with socket.socket() as not_listening:
        not_listening.bind(("127.0.0.1", 0))
        url = f"amqp://127.0.0.1:{not_listening.getsockname()[1]}"
        with OutboxSender(Settings((url,)), read, lambda _: None):
            wait_until(lambda: len(kept) >= 5, "five rounds")
    assert kept[4] - kept[0] <= sender.BATCH


@pytest.mark.any_broker
def test_a_database_that_fails_loses_nothing_and_has_nothing_sent_twice(kit, settings, records):
    def failing_once(function):
        failures = [OSError("the database is away")]

        def call(argument):
            if failures:
                raise failures.pop()
            return function(argument)

        return call

    table = Table().add(IDS[:5])
    with OutboxSender(settings, failing_once(table.read), failing_once(table.delete)):
        table.wait_until_only()
    assert arrived(kit) == IDS[:5] and records.codes.count("outbox_failed") == 2


@pytest.mark.any_broker
def test_two_rows_with_one_id_both_stay_and_hold_up_no_other(kit, settings, records):
    def delete(ids):
        rows[:] = [row for row in rows if row[0] not in ids]

    twins = [("ana", "created", "user"), ("ana", "verified", "user")]
    rows = [*twins, ("other", "{}", "user")]
    with OutboxSender(settings, lambda count: rows[:count], delete):
        wait_until(lambda: len(rows) < 3, "a deletion")
    assert (rows, arrived(kit)) == (twins, ["other"]) and "the same id" in records.text


@pytest.mark.any_broker
def test_a_delete_that_does_not_commit_is_named_and_floods_no_queue(kit, settings, records):
    def read(count):
        reads.append(count)
        return [("1", "{}", "user")]

    reads = []
    with OutboxSender(settings, read, lambda _: None):
        wait_until(lambda: len(reads) >= 4, "some rounds")
    assert len(arrived(kit)) <= len(reads) / 2 and "did not commit" in records.text


@pytest.mark.any_broker
def test_two_senders_cause_duplicates_at_worst(kit, settings):
    table = Table().add(IDS)
    with table.sender(settings), table.sender(settings):
        table.wait_until_only()
    found = Counter(arrived(kit))
    assert set(found) == set(IDS) and max(found.values()) <= 2


@pytest.mark.any_broker
def test_a_wrong_password_ends_run_and_is_logged_by_the_thread(kit, settings, records):
    table = Table().add(["1"])
    wrong = replace(settings, urls=(kit.url.replace(":guest", ":wrong"),))
    with pytest.raises(BrokerRefuses, match="login"):
        table.sender(wrong).run()
    with table.sender(wrong):
        wait_until(lambda: "outbox_failed" in records.codes, "the error")
    assert list(table.rows) == ["1"]


def test_the_end_of_the_block_ends_the_thread():
    before = set(threading.enumerate())
    with Table().sender(Settings(("amqp://127.0.0.1:9",))):
        [thread] = set(threading.enumerate()) - before
    assert not thread.is_alive()


def test_leaving_the_debugger_in_read_ends_run_without_an_error(records):
    read = Mock(side_effect=[BdbQuit, FatalError("read() was called again")])
    OutboxSender(Settings(("amqp://127.0.0.1:9",)), read, print).run()
    assert (read.call_count, records.codes) == (1, [])
