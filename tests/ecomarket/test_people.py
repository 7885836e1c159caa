"""The rows that format 11 has for people lose their addresses, and still stop their events."""

import random
import sqlite3
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from ecomarket import events
from ecomarket.consuming import copied_scripts
from ecomarket.database import StateError
from ecomarket.state import ledger as ledgers
from ecomarket.state.ledger import Ledger
from tests.support.paths import ROOT

pytestmark = pytest.mark.windows(reason="Windows locks SQLite's files in its own way")
PEOPLE = 500
SCOPES = "", "sms_queue"
SCRIPTS = [(2, "look.py", "look_queue", ""), (5, "sms.py", "sms_queue", "sms_queue")]
COUPONS = '[mis "cupones"]'  # a student's table without a key, whose rowid is a coupon's number
DIES_BEFORE = """
import os, pathlib, sys
from ecomarket.state.ledger import Ledger

class Dying(Ledger):
    def execute(self, sql, *values):
        if sql.startswith(sys.argv[2]):
            os._exit(70)
        return super().execute(sql, *values)

Dying(pathlib.Path(sys.argv[1]), "analytics")
"""


@pytest.fixture
def state(tmp_path):
    """Return a folder with a ledger whose keys are those that 9f078a3a writes."""
    numbers = random.Random(0).sample(range(PEOPLE), PEOPLE)
    keys = [f"\n{n}\nana{n}@eco.example\t{SCOPES[n % 2]}" for n in numbers]
    with closing(sqlite3.connect(tmp_path / "analytics.db")) as db, db:
        db.executescript(f"PRAGMA journal_mode = WAL; {ledgers.TABLE} {copied_scripts.TABLE}")
        db.executemany("INSERT INTO done VALUES (?, 1800000000, 7)", zip(keys))
        insert = "INSERT INTO kit_scripts (rowid, file, queue, scope) VALUES (?, ?, ?, ?)"
        db.executemany(insert, SCRIPTS)
        db.execute(f"CREATE TABLE {COUPONS} (code)")
        db.execute(f"INSERT INTO {COUPONS} (rowid, code) VALUES (7, 'A')")
        db.execute("CREATE TABLE visits (id INTEGER PRIMARY KEY AUTOINCREMENT)")
        db.execute("CREATE VIEW codes AS SELECT 1")
    return tmp_path


def addresses_in(state) -> int:
    files = [file for file in state.iterdir() if not file.name.endswith("-shm")]
    return sum(file.read_bytes().count(b"@eco.example") for file in files)


def later_event(number: int) -> events.Event:
    return events.decode(b'{"user_id": %d, "email": "Ana%d@eco.example"}' % (number, number))


def assert_is_migrated_at_the_next_start(state) -> None:
    ledger = Ledger(state, "analytics")
    with closing(ledger.db):
        assert addresses_in(state) == 0  # while the consumer runs
        assert ledger.execute("SELECT count(*) FROM done").fetchall() == [(PEOPLE,)]
        for first, ledger.scope in enumerate(SCOPES):
            known = [n for n in range(PEOPLE + 2) if ledger.knows(later_event(n))]
            assert known == list(range(first, PEOPLE, 2))
        # A vacuum may number a table's rows anew, and row 1 of this one would be a claim.
        assert ledger.execute("SELECT rowid, * FROM kit_scripts").fetchall() == SCRIPTS
        assert ledger.execute(f"SELECT rowid, * FROM {COUPONS}").fetchall() == [(7, "A")]


def test_the_people_of_format_11_stay_known_in_their_scope_and_no_address_stays(state):
    assert addresses_in(state) >= PEOPLE
    assert_is_migrated_at_the_next_start(state)


@pytest.mark.heavy("windows", reason="it takes seconds under Wine")
@pytest.mark.parametrize("statement", ["UPDATE", "COMMIT", "VACUUM", "PRAGMA wal_", "DELETE"])
def test_a_migration_that_is_killed_is_finished_by_the_next_start(state, statement):
    killed = subprocess.run([sys.executable, "-c", DIES_BEFORE, state, statement], cwd=ROOT)
    assert killed.returncode == 70
    assert_is_migrated_at_the_next_start(state)


def test_a_migration_beside_a_reader_is_finished_by_the_next_start(state):
    with closing(sqlite3.connect(state / "analytics.db")) as reader:
        reader.execute("BEGIN")
        reader.execute("SELECT count(*) FROM done").fetchall()
        Ledger(state, "analytics").db.close()
        reader.rollback()
        assert_is_migrated_at_the_next_start(state)


def test_several_processes_may_begin_to_migrate_one_file(state):
    with ThreadPoolExecutor(4) as processes:
        list(processes.map(lambda _: Ledger(state, "analytics").db.close(), range(4)))
    assert_is_migrated_at_the_next_start(state)


def test_a_report_migrates_nothing_and_a_migrated_file_is_not_written_again(state):
    for for_report in True, False:
        before = (state / "analytics.db").read_bytes()
        Ledger(state, "analytics", for_report=for_report).db.close()
        assert (state / "analytics.db").read_bytes() == before
        Ledger(state, "analytics").db.close()


def test_a_person_of_format_11_had_an_incomplete_sign_up_so_the_complete_one_is_a_duplicate(state):
    ledger = Ledger(state, "analytics")
    with closing(ledger.db):
        complete = events.user_created("Ana", "ana2@eco.example", user_id=2)
        assert ledger.once(complete, lambda *_: "contado") is None


def test_a_ledger_that_cannot_be_rewritten_says_so_once_works_and_is_rewritten_later(state, capsys):
    class WithoutRoom(Ledger):
        def execute(self, sql, *values):
            if sql == "VACUUM":  # SQLite then finds the database full, as on a small disk.
                sql = "INSERT INTO visits SELECT NULL FROM done, done AS other"
                self.db.execute("PRAGMA max_page_count = 1")
            try:
                return super().execute(sql, *values)
            finally:
                self.db.execute("PRAGMA max_page_count = 1000000")

    ledger = WithoutRoom(state, "analytics")
    with closing(ledger.db):
        [line] = capsys.readouterr().err.splitlines()
        assert "disk is full" in line and "carpeta temporal" in line
        assert ledger.once(later_event(2), lambda *_: "contado") is None
        assert ledger.once(later_event(PEOPLE), lambda *_: "contado") == "contado"
        ledger.rollback()
    assert_is_migrated_at_the_next_start(state)
    assert not capsys.readouterr().err


def test_a_ledger_whose_rewrite_finds_it_damaged_does_not_start(state):
    file = state / "analytics.db"
    with closing(sqlite3.connect(file)) as db:
        [[page]] = db.execute("SELECT rootpage FROM sqlite_master WHERE name = 'visits'")
        [[size]] = db.execute("PRAGMA page_size")
    with file.open("r+b") as damaged:
        damaged.seek((page - 1) * size)
        damaged.write(b"x" * size)
    with pytest.raises(StateError, match="está dañado"):
        Ledger(state, "analytics")
