"""What the board learns from the output and the files of its own scripts."""

import json

import pytest

from ecomarket.events import encode, user_created
from ecomarket.outbox import Outbox
from tools.board.work import ScriptActivityTracker


@pytest.mark.parametrize(
    "outcomes, is_working",
    [
        ([], False),
        (["retry"], False),
        (["skipped"], False),
        (["done", "skipped"], False),
        (["retry", "done", "duplicate"], True),
    ],
)
def test_acks_stand_for_work_only_if_the_script_has_worked_and_skipped_nothing(
    tmp_path, outcomes, is_working
):
    tracker = ScriptActivityTracker(tmp_path)
    for outcome in outcomes:
        line = json.dumps({"event_id": "1", "outcome": outcome, "detail": ""})
        tracker.handle_output_line("email_consumer_simple", line)
    assert tracker.status()["working"] == ["email_queue"] * is_working
    tracker.reset()
    assert tracker.status()["working"] == []


def test_the_events_in_the_outbox_are_counted_and_the_oldest_are_named(tmp_path):
    tracker = ScriptActivityTracker(tmp_path)
    assert tracker.read_unconfirmed_events() == {"count": 0, "names": []}
    assert list(tmp_path.iterdir()) == []
    events = [user_created(name, "a@eco.com") for name in ("Ana", "Eva", "Noa", "Leo")]
    outbox = Outbox(tmp_path)
    outbox.write((event.id, encode(event)) for event in events)
    assert tracker.read_unconfirmed_events() == {"count": 4, "names": ["Ana", "Eva", "Noa"]}
    outbox.db.close()
