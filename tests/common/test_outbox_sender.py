"""OutboxSender: a row goes only after its confirm, and one that cannot go holds up no other."""

import itertools
import threading
from collections import Counter
from contextlib import closing
from dataclasses import replace

import pytest

from common import BrokerRefuses, OutboxSender, Settings
from tests.support.fault_proxy import Proxy
from tests.support.orders import ids_in, through
from tests.support.waiting import wait_until

QUEUE = "users"
IDS = [f"{number:03}" for number in range(450)]  # more than two rounds


class Table:
    """The outbox of a service."""

    def __init__(self, *rows):
        self.rows = {row[0]: row for row in rows}

    def add(self, ids, key="user"):
        self.rows |= {one: (one, "{}", key) for one in ids}
        return self

    def read(self, count):
        return list(self.rows.values())[:count]

    def delete(self, ids):
        for one in ids:
            self.rows.pop(one, None)

    def sender(self, settings, **properties):
        return OutboxSender(settings, self.read, self.delete, **properties)

    def wait_until_only(self, *ids):
        wait_until(lambda: set(self.rows) == set(ids), "the rows to go", lambda: str(self.rows))


def declare(channel):
    channel.exchange_declare("shop", "direct", durable=True)
    channel.queue_declare(QUEUE, durable=True)
    channel.queue_bind(QUEUE, "shop", "user")


@pytest.fixture
def settings(kit):
    return Settings((kit.url,), exchange="shop", declare=declare)


def arrived(kit):
    return [properties.message_id for properties, _ in kit.messages(QUEUE)]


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


def test_more_unroutable_rows_than_a_round_hold_up_no_other_and_go_once_bound(
    kit, settings, records
):
    table = Table().add(IDS[:250], key="nobody").add(IDS[250:])
    with table.sender(settings):
        table.wait_until_only(*IDS[:250])
        assert arrived(kit) == IDS[250:]
        with kit.channel() as channel:
            channel.queue_bind(QUEUE, "shop", "nobody")
        table.wait_until_only()
    assert ids_in(kit, QUEUE) == IDS[:250] and records.codes.count("held_back") == 250


@pytest.mark.any_broker
def test_a_held_back_row_is_tried_again_although_new_rows_never_cease(kit, settings, records):
    def read(count):
        table.add([f"new {next(numbers)}"])
        return table.read(count)

    table, numbers = Table().add(["old"], key="nobody"), itertools.count()
    with OutboxSender(settings, read, table.delete):
        wait_until(lambda: "held_back" in records.codes, "the warning")
        with kit.channel() as channel:
            channel.queue_bind(QUEUE, "shop", "nobody")
        wait_until(lambda: "old" not in table.rows, "the row to go")
    assert "old" in arrived(kit)


@pytest.mark.parametrize(
    "wrong", [("{}", "k" * 300), (None, "user"), ("{}", "full")], ids=["key", "body", "nack"]
)
def test_a_row_that_cannot_go_stays_and_is_named(kit, settings, records, wrong):
    with kit.channel() as channel:
        declare(channel)
        full = {"x-max-length": 0, "x-overflow": "reject-publish"}
        channel.queue_declare("full", durable=True, arguments=full)
        channel.queue_bind("full", "shop", "full")
    table = Table(("wrong", *wrong)).add(IDS[:5])
    with table.sender(settings):
        table.wait_until_only("wrong")
        wait_until(lambda: "held_back" in records.codes, "the warning")
    assert arrived(kit) == IDS[:5] and "wrong stays in the outbox" in records.text


def test_a_row_that_the_broker_refuses_doubles_its_neighbours_at_most(kit, records):
    def declare_topic(channel):
        channel.exchange_declare("shop", "topic", durable=True)
        channel.queue_declare(QUEUE, durable=True)
        channel.queue_bind(QUEUE, "shop", "#")

    with kit.channel() as channel:
        declare_topic(channel)  # RabbitMQ 4 gives permissions only for an exchange that exists
    vhost, allowed = kit.url.rpartition("/")[2], {"exchange": "shop", "write": "user", "read": ".*"}
    kit.node.management.request("PUT", f"topic-permissions/{vhost}/guest", allowed)
    table = Table().add(IDS[:10]).add(["wrong"], key="secret").add(IDS[10:20])
    with table.sender(Settings((kit.url,), exchange="shop", declare=declare_topic)):
        table.wait_until_only("wrong")
        wait_until(lambda: "held_back" in records.codes, "the warning")
    found = Counter(arrived(kit))
    assert set(found) == set(IDS[:20]) and max(found.values()) <= 2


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
