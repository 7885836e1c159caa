"""A backup is never mixed with the -wal of the file that it replaces, and no other is refused."""

import random
import re
import shutil
import sqlite3
import subprocess
import sys
from contextlib import closing
from dataclasses import replace

import pytest

from ecomarket import events
from ecomarket.consuming import copied_scripts, follow_ups
from ecomarket.database import StateError
from ecomarket.outbox import Outbox
from ecomarket.state import commit_marks
from ecomarket.state.ledger import Ledger
from tests.support.paths import ROOT
from tests.support.refusals import PUBLISHER, assert_refused
from tools.board.work import ScriptActivityTracker
from tools.commands import doctor

LOYALTY = "loyalty_consumer_simple.py"
TABLES = "CREATE TABLE IF NOT EXISTS points (event_id TEXT);"
MOVE_IT = "-wal, sin borrarlo"
WAL_HEADER_BYTES, FRAME_HEADER_BYTES, PAGE_BYTES = 32, 24, 4096


def give_points(event, db):
    db.execute("INSERT INTO points VALUES (?)", [event.id])


def worked(folder, count):
    """Return an open ledger that has committed so many more events, one by one."""
    ledger = Ledger(folder, "loyalty", TABLES)
    ledger.mark_start()
    for _ in range(count):
        ledger.once(events.user_created("Ana", "ana@eco.example"), give_points)
        ledger.commit()
    return ledger


def as_after_a_kill(file, folder):
    """Copy an open file and its -wal, and close it. Return the copy."""
    folder.mkdir(exist_ok=True)
    for suffix in "", "-wal":
        shutil.copyfile(f"{file.path}{suffix}", folder / f"{file.path.name}{suffix}")
    file.db.close()
    return folder / file.path.name


def backup_of(file):
    file.db.close()
    return file.path.read_bytes()


def both_files(path):
    return path.read_bytes(), path.with_name(f"{path.name}-wal").read_bytes()


def points_in(folder):
    with closing(Ledger(folder, "loyalty", TABLES).db) as db:
        assert db.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
        return db.execute("SELECT count(*) FROM points").fetchone()[0]


# ---------------------------------------------------------------- a backup is copied back


@pytest.mark.windows(reason="Windows locks SQLite's files in its own way")
@pytest.mark.parametrize("earlier_runs, last_run", [([], 0), ([], 3), ([40], 0), ([2, 2], 400)])
def test_a_backup_beside_a_later_wal_is_refused_and_is_whole_without_it(
    tmp_path, earlier_runs, last_run
):
    backup = backup_of(worked(tmp_path / "live", 5))
    for count in earlier_runs:
        worked(tmp_path / "live", count).db.close()
    file = as_after_a_kill(worked(tmp_path / "live", last_run), tmp_path)
    file.write_bytes(backup)
    before = both_files(file)
    for for_report in False, True:
        with pytest.raises(StateError, match=MOVE_IT):
            Ledger(tmp_path, "loyalty", TABLES, for_report=for_report)
    assert both_files(file) == before
    (tmp_path / "loyalty.db-wal").unlink()
    assert points_in(tmp_path) == 5


@pytest.mark.not_on_windows("a link needs a permission there")
def test_the_refusal_of_a_linked_ledger_names_the_wal_beside_its_target(tmp_path):
    backup = backup_of(worked(tmp_path / "live", 1))
    target = as_after_a_kill(worked(tmp_path / "live", 1), tmp_path / "real")
    target.write_bytes(backup)
    (tmp_path / "loyalty.db").symlink_to(target)
    with pytest.raises(StateError, match=re.escape(f"aparta {target.resolve()}-wal")):
        points_in(tmp_path)


def test_a_backup_from_before_the_marks_is_refused_too(tmp_path):
    ledger = worked(tmp_path / "live", 5)
    ledger.db.execute("DROP TABLE kit_commit")
    backup = backup_of(ledger)
    as_after_a_kill(worked(tmp_path / "live", 1), tmp_path).write_bytes(backup)
    with pytest.raises(StateError, match=MOVE_IT):
        points_in(tmp_path)


def test_a_wal_with_only_the_deletion_of_sent_events_is_told_from_a_backup(tmp_path):
    backup = backup_of(worked(tmp_path / "live", 1))
    ledger = worked(tmp_path / "live", 1)
    ledger.outdate_backups()
    [event_id] = ledger.db.execute("SELECT max(event_id) FROM points").fetchone()
    follow_ups._delete_events(ledger.path, "points", [event_id])
    as_after_a_kill(ledger, tmp_path).write_bytes(backup)
    with pytest.raises(StateError, match=MOVE_IT):
        points_in(tmp_path)


@pytest.mark.slow
def test_a_consumer_that_is_killed_before_its_first_event_leaves_a_wal_that_is_told_apart(kit):
    kit.declare()
    kit.publish_event()
    kit.call_ok(LOYALTY, "--limit", "1")
    backup = (file := kit.state / "loyalty.db").read_bytes()
    consumer = kit.start_consumer("loyalty")
    consumer.kill()
    consumer.end()
    file.write_bytes(backup)
    assert_refused(kit.call(LOYALTY, "--report"), 78, MOVE_IT)


def test_no_program_of_the_kit_changes_a_restored_file_or_its_wal(kit, tmp_path):
    kit.declare()
    live = tmp_path / "live"
    backups = backup_of(worked(live, 5)), backup_of(Outbox(live))
    outbox = Outbox(live)
    for event_id in "12":
        outbox.write([(event_id, b"{}")])
    files = as_after_a_kill(worked(live, 3), kit.state), as_after_a_kill(outbox, kit.state)
    for file, backup in zip(files, backups, strict=True):
        file.write_bytes(backup)
    before = [*map(both_files, files)]

    assert_refused(kit.call(LOYALTY), 78, f"aparta loyalty.db{MOVE_IT}")
    assert_refused(kit.call(LOYALTY, "--report"), 78, f"aparta loyalty.db{MOVE_IT}")
    assert_refused(kit.call(PUBLISHER, "--resume"), 78, f"aparta publisher.db{MOVE_IT}")
    assert [
        MOVE_IT in said for _, said in doctor.ledgers(replace(kit.settings, state_dir=kit.state))
    ] == [True, True]
    kit.call_ok("setup_queues.py")
    assert not [*copied_scripts._claimants_in(kit.state)]  # as a new consumer asks
    board = ScriptActivityTracker(kit.state)
    assert board._read_total_loyalty_points() is None
    assert board.read_unconfirmed_events() == {"count": 0, "names": []}
    assert [*map(both_files, files)] == before


# ---------------------------------------------------------------- nothing is copied back


@pytest.mark.windows(reason="Windows locks SQLite's files in its own way")
@pytest.mark.parametrize("count", [0, 3, 400])
def test_a_copy_of_a_killed_consumers_folder_has_all_its_events(tmp_path, count):
    as_after_a_kill(worked(tmp_path / "live", count), tmp_path)
    assert points_in(tmp_path) == count


@pytest.mark.parametrize("seed", range(12))
def test_whatever_another_program_does_between_the_commits_a_killed_ledger_opens(tmp_path, seed):
    rng = random.Random(seed)
    ledger = worked(tmp_path / "live", 2)
    checkpoints = [f"PRAGMA wal_checkpoint({mode})" for mode in ("PASSIVE", "RESTART", "TRUNCATE")]
    statements = "INSERT INTO points VALUES ('mío')", "VACUUM", *checkpoints, "", ""
    with closing(sqlite3.connect(ledger.path, isolation_level=None)) as other:
        for statement in rng.choices(statements, k=12):
            if statement:
                other.execute(statement).fetchall()
            else:
                ledger.once(events.user_created("Ana", "ana@eco.example"), give_points)
                ledger.commit()
            commit_marks.require_own_wal(ledger.path)
        [count] = other.execute("SELECT count(*) FROM points").fetchone()
        as_after_a_kill(ledger, tmp_path)
    assert points_in(tmp_path) == count


def test_a_backup_that_sqlite_itself_has_restored_opens_before_its_checkpoint(tmp_path):
    (tmp_path / "copia.db").write_bytes(backup_of(worked(tmp_path / "live", 3)))
    ledger = worked(tmp_path / "live", 3)
    ledger.outdate_backups()
    with closing(sqlite3.connect(tmp_path / "copia.db")) as backup:
        backup.backup(ledger.db)
    as_after_a_kill(ledger, tmp_path)
    assert points_in(tmp_path) == 3


def test_a_kill_between_a_frames_header_and_its_page_is_no_restore(tmp_path):
    """After a checkpoint, SQLite writes the -wal anew, over pages that have earlier marks."""
    ledger = worked(tmp_path / "live", 3)
    _, earlier = both_files(ledger.path)
    ledger.db.execute("PRAGMA wal_checkpoint(RESTART)").fetchall()
    ledger.write_mark()
    file = as_after_a_kill(ledger, tmp_path)
    page_at = WAL_HEADER_BYTES + FRAME_HEADER_BYTES
    assert b"kit-commit:" in earlier[page_at : page_at + PAGE_BYTES]
    (tmp_path / "loyalty.db-wal").write_bytes(both_files(file)[1][:page_at] + earlier[page_at:])
    assert points_in(tmp_path) == 3


WRITER = f"""
import sys
from pathlib import Path
from ecomarket import events
from ecomarket.state.ledger import Ledger

ledger = Ledger(Path(sys.argv[1]), "loyalty", {TABLES!r})
ledger.mark_start()
ledger.db.execute("PRAGMA wal_autocheckpoint = 7")  # so that many kills meet a checkpoint
while True:
    event = events.user_created("Ana", "ana@eco.example")
    ledger.once(event, lambda event, db: db.execute("INSERT INTO points VALUES (?)", [event.id]))
    ledger.commit()
    print(event.id, flush=True)
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    "rounds", [4, pytest.param(40, marks=pytest.mark.heavy(reason="CI has fewer kills"))]
)
def test_three_processes_that_are_killed_on_one_ledger_meet_no_refusal(tmp_path, rounds):
    rng = random.Random(rounds)
    command = sys.executable, "-c", WRITER, str(tmp_path)
    committed = set()
    for _ in range(rounds):
        writers = [subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE) for _ in range(3)]
        try:
            for writer in writers:
                for _ in range(rng.randrange(1, 40)):
                    line = writer.stdout.readline().decode()
                    assert len(line.strip()) == 36 or "se espera" in line, "it has ended"
                    committed.add(line.strip())
                    commit_marks.require_own_wal(tmp_path / "loyalty.db")
                writer.kill()
        finally:
            for writer in writers:
                writer.kill()
                writer.communicate()
    with closing(Ledger(tmp_path, "loyalty", TABLES).db) as db:
        stored = {event_id for [event_id] in db.execute("SELECT event_id FROM points")}
    assert {line for line in committed if len(line) == 36} <= stored
