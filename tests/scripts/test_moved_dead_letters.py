"""A person moves dead letters into a consumer's queue, as the management page does."""

import sqlite3
from contextlib import closing

import pika
import pytest

from common import PermanentError
from ecomarket import events
from tests.support.dead_letters import DLQ, SCRIPT, dead_letter, objects
from tests.support.edited_kit import LOYALTY, EditedKit
from tests.support.kit import failed_headers

EMAIL = "email_consumer_simple.py"
ONE = "--limit", "1"


@pytest.fixture
def kit(kit):
    kit.declare()
    return kit


def move(kit, queue: str | None, count: int = 1) -> None:
    """Publish the dead letters as they are, to a queue or else to the exchange."""
    kit.wait_for_depth(DLQ, count)
    for properties, body in kit.messages(DLQ):
        kit.publish(body, queue=queue, properties=properties)


def shown(kit) -> list[dict]:
    kit.wait_for_depth(DLQ, 1)
    return objects(kit.call_ok(SCRIPT, "--json", *ONE))


@pytest.mark.guarantee
def test_anothers_dead_letter_returns_with_its_history_and_its_own_consumer_gets_it(kit):
    event = kit.publish_event(queue="email_queue")
    kit.call_ok(EMAIL, *ONE)
    headers = failed_headers(
        failed_headers(None, OSError(), 0.3, "loyalty"), KeyError(), None, "loyalty"
    )
    kit.publish_event(event, queue=DLQ, headers=headers)
    before = shown(kit)
    dead_letter(kit, "email")
    move(kit, "email_queue", count=2)

    printed = kit.call_ok(EMAIL, "--limit", "2").stdout
    assert "mensaje fallido de loyalty_queue" in printed and "duplicado" not in printed
    assert kit.report(EMAIL) == {"emails": 2} and kit.depth("email_queue") == 0
    assert shown(kit) == before
    kit.call_ok(SCRIPT, "--replay")
    assert "lealtad activada para Juan" in kit.call_ok(LOYALTY, *ONE).stdout


@pytest.mark.also_on_rabbitmq("3.10", reason="each version treats x-death in its own way")
def test_a_dead_letter_that_the_broker_made_returns_too(kit):
    kit.publish_event(queue="loyalty_queue")
    with kit.channel() as channel:
        method, _, _ = channel.basic_get("loyalty_queue")
        channel.basic_reject(method.delivery_tag, requeue=False)
    before = shown(kit)
    move(kit, "email_queue")
    kit.call_ok(EMAIL, *ONE)
    assert shown(kit) == before and kit.report(EMAIL) == {"emails": 0}
    move(kit, "loyalty_queue")
    assert "procesados 1." in kit.call_ok(LOYALTY, *ONE).stdout


def test_a_dead_letter_published_to_the_exchange_reaches_all_and_none_returns_it(kit):
    dead_letter(kit, "loyalty")
    move(kit, None)
    for script in EMAIL, LOYALTY:
        assert "procesados 1." in kit.call_ok(script, *ONE).stdout
    assert kit.depth(DLQ) == 0


def test_an_event_that_a_queue_of_the_student_has_delayed_is_no_dead_letter(kit):
    delay = {
        "x-message-ttl": 1,
        "x-dead-letter-exchange": "",
        "x-dead-letter-routing-key": "email_queue",
    }
    with kit.channel() as channel:
        channel.queue_declare("later", durable=True, arguments=delay)
    kit.publish_event(queue="later", headers=failed_headers(None, OSError(), 0.3, "loyalty"))
    assert "procesados 1." in kit.call_ok(EMAIL, *ONE).stdout


def test_a_history_too_large_to_publish_again_stops_no_consumer(kit):
    headers = failed_headers(None, PermanentError(), None, "loyalty")
    body = events.encode(events.user_created("Juan", "juan@eco.com"))
    huge = pika.BasicProperties(headers=headers | {"x-error-message": "x" * 125_000})
    kit.publish(body, queue="email_queue", properties=huge)
    kit.call_ok(EMAIL, *ONE)
    [(properties, returned)] = kit.messages(DLQ)
    assert (properties.headers["x-source-queue"], returned) == ("loyalty_queue", body)


@pytest.mark.slow
@pytest.mark.parametrize(
    "script, totals",
    [(LOYALTY, "procesados 1."), ("mine.py", "a dead_letter_queue 1.")],
    ids=["renamed", "copied"],
)
def test_a_dead_letter_stays_with_a_consumer_whose_queue_is_renamed_but_not_with_a_copy(
    kit, tmp_path, script, totals
):
    edited = EditedKit(kit, tmp_path)
    edited.edit(LOYALTY, '"loyalty_queue"', '"vip_queue"', "= 100", "= 250", save_as=script)
    if script != LOYALTY:  # A copy keeps the name only if it is stored and its original is gone.
        edited.run(LOYALTY, "--idle-timeout", "0.1")
        with closing(sqlite3.connect(kit.state / "loyalty.db")) as db, db:
            db.execute("INSERT INTO kit_scripts (file, queue) VALUES (?, 'vip_queue')", [script])
        (edited.folder / LOYALTY).unlink()
    edited.run(script, "--idle-timeout", "0.1")
    dead_letter(kit, "loyalty")
    move(kit, "vip_queue")
    assert totals in edited.run(script, *ONE)
