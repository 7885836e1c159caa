"""The close of levels 1 and 2 loses nothing, and asks only questions that change nothing."""

import pytest

import events_publisher_levels
from ecomarket.simulation import numbered
from terminal.management import ALL_PERMISSIONS
from tests.support.accounts import own_user, set_permissions
from tests.support.refusals import PUBLISHER, USER


@pytest.mark.slow
@pytest.mark.only_on_rabbitmq("3.10", reason="it drops what a queue has not taken at the close")
@pytest.mark.parametrize("level, count", [("1", 5), ("2", 100)])
def test_a_queue_that_is_busy_while_the_publisher_ends_gets_every_event(
    kit, monkeypatch, level, count
):
    def users(_):
        yield "Ana", "ana@eco.example"
        kit.wait_for_depth("loyalty_queue", 1)  # A channel waits for a queue at its first message.
        kit.keep_busy("loyalty_queue", 2)
        yield from numbered(count - 1)

    monkeypatch.setattr(events_publisher_levels, "numbered", users)
    kit.declare()
    ended = kit.call_ok(PUBLISHER, "--level", level, "--numbered", "--count", str(count))
    assert f"enviados {count}, sin confirmación" in ended.stdout
    for queue in kit.settings.queues:
        kit.wait_for_depth(queue, count)


@pytest.mark.any_broker
def test_queues_that_are_missing_or_forbidden_are_skipped_and_none_is_created(kit):
    with kit.channel() as channel:
        channel.exchange_declare("user_events", "fanout", durable=True)
        channel.queue_declare("analytics_queue", durable=True)
        channel.queue_bind("analytics_queue", "user_events")
    with own_user(kit, "clave") as student:
        for allowed in ".*", "user_events":
            set_permissions(kit, dict.fromkeys(ALL_PERMISSIONS, allowed))
            ended = student.call_ok(PUBLISHER, "--level", "2", *USER)
            assert "enviado, sin confirmación" in ended.stdout and not ended.stderr
    kit.wait_for_depth("analytics_queue", 2)
    queues = kit.node.management.request("GET", f"queues/{kit.vhost}")
    assert [queue["name"] for queue in queues] == ["analytics_queue"]
