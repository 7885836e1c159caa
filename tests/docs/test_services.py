"""Four services with topologies of their own, under SIGKILL. Three are the examples of
docs/en/services/your-project.md; tests/support/services has the fourth, and what the page leaves to
its reader."""

import importlib.util
import json
import shutil
import signal
import sqlite3
import sys
from contextlib import closing
from functools import partial

import pika
import pytest

from tests.support.examples import require, taken
from tests.support.orders import start
from tests.support.paths import ROOT
from tests.support.services.trouble import FAILING, KILLING
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.any_broker, pytest.mark.not_on_windows("it has no SIGKILL")]
VALUES = range(100)
EVENTS = [{"id": f"event-{value}", "value": value} for value in VALUES]
OTHER = {"id": "event-0", "value": -1}  # another event under a known id
KILLS_FROM_OUTSIDE = 2


@pytest.fixture
def folder(tmp_path):
    folder = taken(tmp_path / "facturas")
    shutil.copytree(ROOT / "tests" / "support" / "services", folder, dirs_exist_ok=True)
    config = folder / "config.py"
    config.write_text(config.read_text().replace("(5, 30, 120)", "(0.3, 0.6, 0.9)"))
    return folder


@pytest.fixture
def python(kit, folder):
    return partial(start, kit, folder, sys.executable, DATABASE_URL="sqlite:///app.db")


def publish(kit, exchange: str, key: str, events: list[dict], **properties) -> None:
    with kit.channel() as channel:
        for event in events:
            channel.basic_publish(
                exchange,
                key,
                json.dumps(event).encode(),
                pika.BasicProperties(
                    message_id=event["id"], correlation_id=event["id"], **properties
                ),
                mandatory=True,
            )


def run_under_kills(start_service, publish_all, is_done) -> None:
    """The service dies in the middle of its work, and then wherever a kill finds it."""
    service = start_service()
    service.wait_for("consuming from")
    publish_all()
    for _ in KILLING:
        assert service.end() == -signal.SIGKILL, service.text()
        service = start_service()
    for _ in range(KILLS_FROM_OUTSIDE):
        wait_until(lambda: "attempt" in service.text() or is_done(), "an event", service.text)
        service.kill()
        service = start_service()
    service.wait_for("consuming from")
    wait_until(is_done, "all events", service.text)
    service.process.terminate()
    assert service.end() == 0, service.text()


def rows(folder, table: str) -> list[tuple]:
    with closing(sqlite3.connect(folder / "app.db", timeout=60)) as db:
        return sorted(db.execute(f"SELECT value, kind FROM {table}"))


def declare_queue(kit, name: str) -> None:
    with kit.channel() as channel:
        channel.queue_declare(name, durable=True)


def test_the_plain_pika_consumer_ends_at_its_first_failure(kit, folder, python):
    declare_queue(kit, "mail")
    publish(kit, "", "mail", [EVENTS[0], EVENTS[FAILING[0]]])
    assert python("mail_before.py").end() == 1
    assert (folder / "sent.txt").read_text() == "0\n"
    kit.wait_for_depth("mail", 1)


def test_without_a_ledger_no_mail_is_lost_and_a_kill_repeats_at_most_one(kit, folder, python):
    def sent() -> list[int]:
        return [int(line) for line in (folder / "sent.txt").read_text().split()]

    declare_queue(kit, "mail")
    run_under_kills(
        lambda: python("mail_after.py"),
        lambda: publish(kit, "", "mail", EVENTS),
        lambda: set(sent()) == set(VALUES),
    )
    assert len(sent()) <= len(VALUES) + KILLS_FROM_OUTSIDE
    assert kit.depth("dead_letter_queue") == 0


@pytest.mark.heavy(reason="it takes many seconds")
def test_django_stores_each_reading_once_under_its_routing_key(kit, folder, python):
    require(importlib.util.find_spec("django"), "Django")
    assert python("manage.py", "migrate", "--run-syncdb").end() == 0
    assert python("topic.py").end() == 0
    expected = sorted([(21, "lab.temperature"), *((value, "lab.light") for value in VALUES)])
    run_under_kills(
        lambda: python("manage.py", "consume"),
        lambda: publish(kit, "sensors", "lab.light", [*EVENTS, *EVENTS[5:], OTHER]),
        lambda: (
            kit.depth("readings.dead") and len(rows(folder, "sensors_reading")) >= len(expected)
        ),
    )
    assert rows(folder, "sensors_reading") == expected
    assert {body.decode() for _, body in kit.messages("readings.dead")} == {json.dumps(OTHER)}


@pytest.mark.heavy(reason="it takes many seconds")
def test_sqlalchemy_stores_each_change_once_with_its_type(kit, folder, python):
    require(importlib.util.find_spec("sqlalchemy"), "SQLAlchemy")
    run_under_kills(
        lambda: python("troubled_catalog.py"),
        lambda: publish(kit, "", "catalog", [*EVENTS, *EVENTS[5:], OTHER], type="sold"),
        lambda: kit.depth("dead_letter_queue") and len(rows(folder, "changes")) >= len(VALUES),
    )
    assert rows(folder, "changes") == [(value, "sold") for value in VALUES]
    assert {body.decode() for _, body in kit.messages("dead_letter_queue")} == {json.dumps(OTHER)}


@pytest.mark.heavy(reason="it takes many seconds")
def test_each_task_is_answered_to_its_reply_to_and_keeps_its_priority(kit, python):
    answers = []

    def all_answered() -> bool:
        answers.extend((one.correlation_id, one.priority) for one, _ in kit.messages("answers"))
        return len(set(answers)) >= len(EVENTS)

    declare_queue(kit, "answers")
    run_under_kills(
        lambda: python("tasks.py"),
        lambda: publish(kit, "jobs", "lab.a", EVENTS, reply_to="answers", priority=7),
        all_answered,
    )
    assert set(answers) == {(event["id"], 7) for event in EVENTS}
    assert len(answers) <= len(EVENTS) + KILLS_FROM_OUTSIDE
    assert kit.depth("dead_letter_queue") == 0
