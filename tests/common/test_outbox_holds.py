"""OutboxSender: a row that cannot go holds up no other, and goes once its cause is mended."""

import itertools
from collections import Counter

import pytest

from common import OutboxSender, Settings
from common.outbox import holds
from tests.support.outbox_table import IDS, QUEUE, Table, arrived, declare
from tests.support.waiting import wait_until


@pytest.fixture
def settings(kit):
    return Settings((kit.url,), exchange="shop", declare=declare)


@pytest.fixture
def pauses(monkeypatch):
    """Return a function that sets the pauses of all holds."""

    def set_pauses(first_s, longest_s=600):
        for cause in holds.Cause:
            monkeypatch.setitem(holds.PAUSES_S, cause, (first_s, longest_s))

    return set_pauses


def end_the_pauses(sender):
    for hold in list(sender._holds._holds.values()):
        hold.pause_s = 0.001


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
    assert arrived(kit) == IDS[:250] and records.codes.count("held_back") == 1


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


class TopicExchange:
    """The exchange of a broker that lets only some routing keys be published."""

    def __init__(self, kit):
        self.kit, self.channels = kit, set()
        self.settings = Settings((kit.url,), exchange="shop", declare=self.declare)
        with kit.channel() as channel:
            self.declare(channel)  # RabbitMQ 4 gives permissions only for an exchange that exists
        self.allow("user")

    def declare(self, channel):
        self.channels.add(channel)
        channel.exchange_declare("shop", "topic", durable=True)
        channel.queue_declare(QUEUE, durable=True)
        channel.queue_bind(QUEUE, "shop", "#")

    def allow(self, keys):
        vhost = self.kit.url.rpartition("/")[2]
        allowed = {"exchange": "shop", "write": keys, "read": ".*"}
        self.kit.node.management.request("PUT", f"topic-permissions/{vhost}/guest", allowed)


def test_a_row_that_the_broker_refuses_doubles_its_neighbours_at_most(kit, records):
    table = Table().add(IDS[:10]).add(["wrong"], key="secret").add(IDS[10:20])
    with table.sender(TopicExchange(kit).settings):
        table.wait_until_only("wrong")
        wait_until(lambda: "held_back" in records.codes, "the warning")
    found = Counter(arrived(kit))
    assert set(found) == set(IDS[:20]) and max(found.values()) <= 2


def test_many_denied_rows_cost_few_connections_and_go_once_allowed(kit, records, pauses):
    pauses(first_s=600)
    topic, table = TopicExchange(kit), Table().add(IDS, key="secret").add(["good"])
    with table.sender(topic.settings) as sender:
        table.wait_until_only(*IDS)
        assert len(topic.channels) <= 4  # the test's own, two that were closed, and the last
        topic.allow(".*")
        end_the_pauses(sender)
        table.wait_until_only()
    assert arrived(kit) == ["good", *IDS] and records.codes.count("held_back") == 1


@pytest.mark.any_broker
def test_held_back_rows_are_read_a_few_times_each_and_not_once_for_each_batch(
    kit, settings, pauses
):
    def read(count):
        rows = table.read(count)
        reads.append(len(rows))
        return rows

    def delete(ids):
        table.delete(ids)
        reads_before_deletion.append(len(reads))

    pauses(first_s=600)
    ids, reads, reads_before_deletion = [f"row {number}" for number in range(2000)], [], []
    table = Table().add(ids, key="nobody").add(["good"])
    with OutboxSender(settings, read, delete) as sender:
        table.wait_until_only(*ids)
        with kit.channel() as channel:
            channel.queue_bind(QUEUE, "shop", "nobody")
        end_the_pauses(sender)
        table.wait_until_only()
    to_the_good_row, *to_the_others = reads_before_deletion
    assert sum(reads[:to_the_good_row]) < 3 * len(ids) and len(set(to_the_others)) == 1
    kit.wait_for_depth(QUEUE, len(ids) + 1)


@pytest.mark.any_broker
def test_rows_with_a_routing_key_each_are_all_released(kit, records):
    def declare_topic(channel):
        channel.exchange_declare("shop", "topic", durable=True)
        channel.queue_declare(QUEUE, durable=True)

    table = Table(*((one, "{}", f"user.{one}") for one in IDS[:50]))
    with table.sender(Settings((kit.url,), exchange="shop", declare=declare_topic)):
        wait_until(lambda: records.codes.count("held_back") == 50, "the warnings")
        with kit.channel() as channel:
            channel.queue_bind(QUEUE, "shop", "user.*")
        table.wait_until_only()
    assert sorted(arrived(kit)) == IDS[:50]


@pytest.mark.any_broker
def test_each_attempt_at_an_unroutable_row_declares_again_and_warns_no_more(kit, records, pauses):
    def declare_late(channel):
        declarations.append(channel)
        channel.exchange_declare("shop", "direct", durable=True)
        if len(declarations) >= 5:
            declare(channel)

    pauses(first_s=0.01)
    declarations, table = [], Table().add(["late"])
    with table.sender(Settings((kit.url,), exchange="shop", declare=declare_late)):
        table.wait_until_only()
    assert arrived(kit) == ["late"] and records.codes == ["queue_gone", "held_back"]


def declare_small_queue(kit, limit):
    """Bind a second queue, which refuses what does not fit."""
    arguments = {"x-queue-type": "classic", "x-overflow": "reject-publish", **limit}
    with kit.channel() as channel:
        declare(channel)
        channel.queue_declare("small", durable=True, arguments=arguments)
        channel.queue_bind("small", "shop", "user")


def test_a_full_queue_is_named_and_the_other_queue_gets_each_new_row_once(
    kit, settings, records, pauses
):
    pauses(first_s=600)
    declare_small_queue(kit, {"x-max-length": 0})
    table = Table().add(IDS[:250])
    with table.sender(settings):
        kit.wait_for_depth(QUEUE, 250)
        table.add(IDS[250:])
        kit.wait_for_depth(QUEUE, len(IDS))
    assert arrived(kit) == IDS and list(table.rows) == IDS
    assert records.codes == ["held_back"] and "is full" in records.text


def test_a_full_queue_is_tried_with_one_row_at_a_time_and_ever_more_rarely(kit, settings, pauses):
    pauses(first_s=0.01)
    declare_small_queue(kit, {"x-max-length": 0})
    table = Table().add(IDS[:20])
    with table.sender(settings) as sender:
        wait_until(lambda: kit.depth(QUEUE) >= 24, "four attempts")
    [hold] = sender._holds._holds.values()
    repeated = arrived(kit)[20:]
    assert repeated == IDS[: len(repeated)] and hold.pause_s >= 0.01 * 2 ** (len(repeated) - 1)


def test_a_queue_that_makes_room_slowly_gets_every_row(kit, settings, pauses):
    def has_all():
        received.update(properties.message_id for properties, _ in kit.messages("small"))
        return received == set(IDS[:30])

    pauses(first_s=0.2, longest_s=1)
    declare_small_queue(kit, {"x-max-length": 5})
    table, received = Table().add(IDS[:30]), set()
    with table.sender(settings):
        wait_until(has_all, "every row in the small queue")
        table.wait_until_only()
    assert set(arrived(kit)) == received


def test_a_row_that_never_fits_into_a_queue_holds_up_no_row_that_does(kit, settings, pauses):
    pauses(first_s=0.01, longest_s=0.1)
    declare_small_queue(kit, {"x-max-length-bytes": 10})
    table = Table(("large", "x" * 50, "user"), ("a", "x" * 8, "user"), ("b", "x" * 8, "user"))
    with table.sender(settings):
        table.wait_until_only("large", "b")
        assert kit.messages("small")[0][0].message_id == "a"
        table.wait_until_only("large")


@pytest.mark.any_broker
def test_a_held_back_row_whose_key_is_corrected_goes_without_its_pause(
    kit, settings, records, pauses
):
    pauses(first_s=600)
    table = Table().add(["a"], key="misspelt")
    with table.sender(settings):
        wait_until(lambda: "held_back" in records.codes, "the warning")
        table.add(["a"])
        table.wait_until_only()
    assert arrived(kit) == ["a"]


@pytest.mark.any_broker
def test_a_row_with_a_property_that_the_broker_refuses_stays_and_the_next_one_goes(
    kit, settings, records
):
    table = Table(("wrong", "{}", "user", {"expiration": "soon"})).add(["good"])
    with table.sender(settings):
        table.wait_until_only("wrong")
        wait_until(lambda: "wrong stays in the outbox" in records.text, "the warning")
    assert set(arrived(kit)) == {"good"}
