"""The page's chain of events: each user gets one follow-up, whatever kills or fails its handler."""

import json
import re
from collections import Counter

import pytest

from ecomarket.events import decode
from tests.support.edited_kit import LOYALTY, EditedKit
from tests.support.lab import apply_diff
from tests.support.pages import parts, read
from tests.support.paths import ROOT
from tests.support.signups import column
from tests.support.waiting import wait_until

USERS = 3000
KILLS = 5
# For one user in a hundred, the handler fails once in each process, after storing the follow-up.
FAILS = """    if event.nombre.endswith("77") and not vars(open_account).get(event.id):
        vars(open_account)[event.id] = "failed"
        raise OSError
    return f"lealtad"""


@pytest.fixture
def chained(kit, tmp_path):
    edited = EditedKit(kit.using(delays="0.1,0.1,0.1,0.1,0.1,0.1"), tmp_path)
    page = read(ROOT / "docs" / "estudiantes" / "cambiar-el-kit.md")
    [part] = [part for part in parts(page) if part.startswith("## Encadena")]
    apply_diff(edited.folder, re.search(r"```diff\n(.*?)```", part, re.DOTALL)[1])
    return edited


def follow_ups(kit) -> set[tuple[str, str]]:
    """Return the event id and the user of each. A duplicate has the id of its original."""
    events = (decode(body) for _, body in kit.messages("analytics_queue"))
    return {(one.id, one.data["user_id"]) for one in events if one.type == "PuntosOtorgados"}


def waiting(kit) -> int:
    return column(kit, "loyalty.db", "SELECT count(*) FROM to_publish")[0]


def test_each_user_has_one_follow_up_after_kills_and_retries(chained, kit):
    chained.edit(LOYALTY, '    return f"lealtad', FAILS)
    chained.run("events_publisher_levels.py", "--level=3", "--numbered", f"--count={USERS}")
    script = str(chained.folder / LOYALTY)
    for _ in range(KILLS):
        consumer = chained.kit.start(script, "--prefetch=20")
        consumer.wait_for(" · id ", count=USERS // 10)
        consumer.kill()
    consumer = chained.kit.start(script)

    def users() -> list[str]:
        return column(kit, "loyalty.db", "SELECT user_id FROM accounts")

    wait_until(lambda: len(users()) == USERS and not waiting(kit), "every user", consumer.text)
    assert consumer.interrupt() == 0
    assert Counter(user for _, user in follow_ups(kit)) == Counter(users())


def test_a_follow_up_that_no_queue_takes_is_reported_and_leaves_at_the_next_start(chained, kit):
    key = 'return ""', 'return "" if event.nombre else "nadie"'
    chained.edit("ecomarket/__init__.py", 'TYPE = "fanout"', 'TYPE = "direct"', *key)
    chained.run("events_publisher_levels.py", "--level=3", "--numbered")
    assert "Eventos en espera en to_publish: 1." in chained.run(LOYALTY, "--limit=1")
    assert json.loads(chained.run(LOYALTY, "--report", "--json")) == {"accounts": 1, "points": 100}
    chained.edit("ecomarket/__init__.py", *key[::-1])
    chained.kit.start(str(chained.folder / LOYALTY)).wait_for("PuntosOtorgados")
    wait_until(lambda: not waiting(kit), "an empty table")
    assert len(follow_ups(kit)) == 1


def test_a_misspelt_table_ends_the_consumer_before_its_first_event(chained, kit):
    chained.edit(LOYALTY, 'outbox="to_publish"', 'outbox="to_publis"')
    chained.run("events_publisher_levels.py", "--level=3", "--numbered")
    assert "no such table: to_publis" in chained.run(LOYALTY, "--limit=1", code=1)
    assert kit.depth("loyalty_queue") == 1
