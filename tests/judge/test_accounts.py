"""The judge watches a program's database without disturbing the program."""

import subprocess
import sys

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


@pytest.mark.parametrize("suffix", ["", "-wal", "-journal"])
def test_a_journal_counts_towards_the_size_of_the_database(tmp_path, monkeypatch, suffix):
    monkeypatch.setattr(effects, "MAX_DATABASE_MB", 1)
    accounts = PointsDatabaseReader(tmp_path)
    accounts.check_size()
    (tmp_path / "state" / f"loyalty.db{suffix}").write_bytes(bytes(1_100_000))
    with pytest.raises(SizeLimitExceeded, match="pasa de 1 MB"):
        accounts.check_size()
