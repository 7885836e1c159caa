"""The judge watches a program's database, and delays a commit only on purpose."""

import sqlite3
import subprocess
import sys
from contextlib import closing

import pytest

from tools.judge.harness import effects
from tools.judge.harness.effects import PointsDatabaseReader, SizeLimitExceeded

pytestmark = pytest.mark.windows(reason="the judge reads files that another process has open")
COMMITS = 1000
WRITER = f"""
import os, sqlite3
db = sqlite3.connect(os.path.join(os.environ["STATE_DIR"], "loyalty.db"))
db.execute("PRAGMA synchronous = OFF")
db.execute("CREATE TABLE accounts (user_id PRIMARY KEY, points)")
for user in range({COMMITS}):
    db.execute("INSERT INTO accounts VALUES (?, 100)", (user,))
    db.commit()
"""


@pytest.mark.slow
def test_no_commit_of_the_program_fails_because_the_judge_checks_the_size(tmp_path, monkeypatch):
    accounts = PointsDatabaseReader(tmp_path)
    monkeypatch.setenv("STATE_DIR", accounts.environment["STATE_DIR"])
    with subprocess.Popen([sys.executable, "-c", WRITER]) as writer:
        while writer.poll() is None:
            accounts.check_size()
    assert (writer.returncode, len(accounts.read_final_totals())) == (0, COMMITS)


def test_a_commit_waits_only_while_the_judge_holds_it(tmp_path):
    accounts = PointsDatabaseReader(tmp_path)
    with closing(sqlite3.connect(tmp_path / "state" / "loyalty.db", timeout=0)) as db:
        db.execute("CREATE TABLE accounts (user_id PRIMARY KEY, points)")
        with accounts.holding_commits(after=0, seconds=30):
            db.execute("INSERT INTO accounts VALUES ('ana', 100)")
            with pytest.raises(sqlite3.OperationalError, match="locked"):
                db.commit()
        db.commit()
    assert accounts.read_final_totals() == {"ana": 100}


@pytest.mark.parametrize("suffix", ["", "-wal", "-journal"])
def test_a_journal_counts_towards_the_size_of_the_database(tmp_path, monkeypatch, suffix):
    monkeypatch.setattr(effects, "MAX_DATABASE_MB", 1)
    accounts = PointsDatabaseReader(tmp_path)
    accounts.check_size()
    (tmp_path / "state" / f"loyalty.db{suffix}").write_bytes(bytes(1_100_000))
    with pytest.raises(SizeLimitExceeded, match="pasa de 1 MB"):
        accounts.check_size()
