"""Each file of STATE_DIR gets the same sentences if it is damaged or locked."""

import sqlite3
from contextlib import closing

import pytest

import users_service
from ecomarket.consuming import copied_scripts, follow_ups
from ecomarket.database import Database, StateError, StateFile
from ecomarket.outbox import Outbox
from ecomarket.state.ledger import Ledger
from tests.support.refusals import PUBLISHER, assert_refused
from tools.commands.doctor import ledger_problem

SERVICE = "users_service.py"
LEVEL_3 = PUBLISHER, "--level", "3", "--numbered"
WAITS = "Otro proceso está usando publisher.db: se espera a que termine."
NOTES = "CREATE TABLE IF NOT EXISTS notes (text);"
DAMAGE = {
    "header": lambda content: content[:47] + b"\x09" + content[48:],  # the schema's format number
    "schema": lambda content: content.replace(b"CREATE TABLE", b"CREATE \xff\xfeBLE"),
}


def write_damaged(file, part: str) -> None:
    StateFile(file, NOTES).db.close()
    file.write_bytes(DAMAGE[part](file.read_bytes()))


# ---------------------------------------------------------------- damage


@pytest.mark.parametrize("part", DAMAGE)
@pytest.mark.parametrize(
    "name, command",
    [
        ("analytics.db", ["analytics_consumer.py"]),
        ("email.db", ["email_consumer_simple.py", "--report"]),
        ("publisher.db", LEVEL_3),
        ("publisher.db", [PUBLISHER, "--resume"]),
        ("users.db", [SERVICE, "--port", "0"]),
        ("users.db", [SERVICE, "--report"]),
    ],
)
def test_a_file_that_sqlite_cannot_read_is_called_damaged_and_left_as_it_is(
    kit, name, command, part
):
    write_damaged(kit.state / name, part)
    before = (kit.state / name).read_bytes()
    assert_refused(kit.call(*command), 78, f"{name}: está dañado")
    assert (kit.state / name).read_bytes() == before


@pytest.mark.parametrize("part", DAMAGE)
def test_doctor_calls_such_a_file_damaged_too(tmp_path, part):
    write_damaged(tmp_path / "loyalty.db", part)
    assert ledger_problem(tmp_path / "loyalty.db").startswith("está dañado")


def test_the_damaged_file_of_another_consumer_stops_nobody_else(tmp_path):
    write_damaged(tmp_path / "other.db", "schema")
    ledger = Ledger(tmp_path, "sms", copied_scripts.TABLE)
    with closing(ledger.db):
        assert copied_scripts.admit(ledger, "sms", "sms_queue", is_ephemeral=False) == ""


def test_the_sender_of_a_consumers_outbox_calls_its_file_damaged(tmp_path):
    write_damaged(tmp_path / "sms.db", "header")
    with pytest.raises(StateError, match="sms.db: está dañado"):
        follow_ups._delete_events(tmp_path / "sms.db", "notes", ["1"])


@pytest.mark.parametrize("mistake", ["CREATE TABLA t (n);", "SELECT n FROM missing;"])
def test_a_mistake_in_the_tables_of_a_script_is_not_called_damage(tmp_path, mistake):
    StateFile(tmp_path / "mine.db", NOTES).db.close()
    with pytest.raises(sqlite3.OperationalError):
        Ledger(tmp_path, "mine", NOTES + mistake)
    with pytest.raises(sqlite3.OperationalError):
        Database(tmp_path, "mine.db", NOTES + mistake)


@pytest.mark.parametrize("first_page", ["users", "kit_mark"])
def test_a_service_with_damaged_pages_says_so_once_and_blames_nobody(tmp_path, capsys, first_page):
    file = tmp_path / "users.db"
    with Database(tmp_path, file.name, users_service.TABLES) as users, users.transaction() as db:
        query = "SELECT rootpage FROM sqlite_master WHERE name = ?"
        [page] = db.execute(query, [first_page]).fetchone()
    content = file.read_bytes()
    file.write_bytes(content[: (page - 1) * 4096].ljust(len(content), b"x"))
    said = ""
    try:
        with Database(tmp_path, file.name, users_service.TABLES) as users:
            users_service.report(users)
    except StateError as error:
        said = str(error)
    said += capsys.readouterr().err
    assert said.count("users.db: está dañado") == 1 and "otro programa" not in said


# ---------------------------------------------------------------- a lock


@pytest.fixture
def holder(kit):
    """Return another program's connection to publisher.db."""
    Outbox(kit.state).db.close()
    with closing(sqlite3.connect(kit.state / "publisher.db", timeout=30)) as db:
        yield db


@pytest.mark.slow
def test_level_3_says_that_it_waits_for_a_locked_outbox_and_then_sends_all(kit, holder):
    kit.declare()
    holder.execute("BEGIN IMMEDIATE")
    publisher = kit.start(*LEVEL_3, "--count", "3")
    publisher.wait_for(WAITS)
    assert kit.depth("loyalty_queue") == 0
    holder.rollback()
    assert publisher.end() == 0 and kit.depth("loyalty_queue") == 3


@pytest.mark.slow
def test_one_ctrl_c_ends_the_wait_and_says_that_the_events_are_not_stored(kit, holder):
    kit.declare()
    holder.execute("BEGIN IMMEDIATE")
    publisher = kit.start(*LEVEL_3)
    publisher.wait_for(WAITS)
    assert publisher.interrupt() == 130
    said = publisher.text()
    assert "no se han enviado: publícalos de nuevo" in said and "Están en" not in said
    assert kit.depth("loyalty_queue") == 0


def test_after_ctrl_c_the_outbox_still_waits_for_the_turn_of_another_publisher(
    tmp_path, monkeypatch
):
    outbox = Outbox(tmp_path)
    with closing(outbox.db), closing(sqlite3.connect(outbox.path)) as other:
        other.execute("BEGIN IMMEDIATE")

        def end_the_turn(*arguments):
            StateFile.still_locked(outbox, *arguments)
            other.rollback()

        monkeypatch.setattr(outbox, "still_locked", end_the_turn)
        try:
            raise KeyboardInterrupt
        except KeyboardInterrupt:
            outbox.write([("1", b"{}")])
        assert outbox.count() == 1


def test_the_service_waits_at_its_start_for_another_programs_write_and_its_report_does_not(
    tmp_path, monkeypatch
):
    Database(tmp_path, "users.db", users_service.TABLES).close()
    with closing(sqlite3.connect(tmp_path / "users.db")) as other:
        other.execute("BEGIN IMMEDIATE")
        monkeypatch.setattr(StateFile, "still_locked", lambda *_: other.rollback())
        users = Database(tmp_path, "users.db", users_service.TABLES)
        assert users_service.report(users) == {"users": 0, "waiting": 0} and other.in_transaction
        with users:
            assert not other.in_transaction


def test_the_service_waits_at_its_start_for_a_file_that_it_cannot_even_read(tmp_path, monkeypatch):
    with closing(sqlite3.connect(tmp_path / "users.db")) as other:
        other.executescript(users_service.TABLES + "BEGIN EXCLUSIVE;")
        monkeypatch.setattr(StateFile, "still_locked", lambda *_: other.rollback())
        with closing(Database(tmp_path, "users.db", users_service.TABLES)) as users:
            assert users_service.report(users) == {"users": 0, "waiting": 0}
