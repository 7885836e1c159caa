"""users.db: its copies, its backups, other programs that write it, and how its rows are counted."""

import json
import shutil
import socket
import sqlite3
from contextlib import closing, suppress

import pytest

import users_service
from ecomarket import events
from ecomarket.database import Database, StateError
from tests.support.refusals import assert_refused
from tests.support.signups import (
    JUAN,
    SERVICE,
    new_address,
    register,
    request,
    start_service,
    stored_users,
    without_broker,
)
from tests.support.waiting import WAIT_S, wait_until

pytestmark = [
    pytest.mark.any_broker,
    pytest.mark.windows(reason="Windows locks and replaces an open file in its own way"),
]
OPEN_FILE = pytest.mark.not_on_windows("an open file cannot be deleted or moved there")
ADD_USER = "INSERT INTO users VALUES (hex(randomblob(16)), 'Eva', 'eva@eco.com')"


@pytest.fixture
def offline(tmp_path):
    with closing(without_broker(tmp_path)) as kit:
        yield kit


@pytest.fixture
def file(offline):
    return offline.state / "users.db"


@pytest.fixture
def database(file):
    with closing(Database(file.parent, file.name, users_service.TABLES)) as opened:
        yield opened


def users_in_a_copy(file) -> set[str]:
    copy = shutil.copy(file, file.parent.with_name("copy.db"))
    with closing(sqlite3.connect(copy)) as db, suppress(sqlite3.DatabaseError):  # half written
        return {user_id for [user_id] in db.execute("SELECT user_id FROM users")}
    return set()


def backup_with_one_user(kit, file):
    service = start_service(kit)
    user_id = register(service.port)["user_id"]
    assert service.interrupt() == 0
    return shutil.copy(file, file.parent.with_name("backup.db")), user_id


def hold_a_snapshot(file):
    """While this reader is open, later commits cannot leave the -wal."""
    reader = sqlite3.connect(f"{file.as_uri()}?mode=ro", uri=True, timeout=WAIT_S)
    reader.execute("BEGIN")
    reader.execute("SELECT count(*) FROM users").fetchall()
    return closing(reader)


# ---------------------------------------------------------------- copies and backups


def test_after_a_clean_stop_users_db_is_the_only_file_and_holds_everything(offline, file):
    service = start_service(offline)
    users = {register(service.port)["user_id"] for _ in range(3)}
    assert service.interrupt() == 0 and service.err == []
    assert list(offline.state.iterdir()) == [file] and users_in_a_copy(file) == users
    assert offline.report(SERVICE) == {"users": 3, "waiting": 3}
    assert list(offline.state.iterdir()) == [file]


def test_a_stop_while_the_broker_does_not_answer_is_clean_too(offline, file):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        service = start_service(offline, "--url", f"amqp://127.0.0.1:{silent.getsockname()[1]}")
        user_id = register(service.port)["user_id"]
        assert service.interrupt() == 0 and service.err == []
    assert list(offline.state.iterdir()) == [file] and users_in_a_copy(file) == {user_id}


def test_a_user_soon_reaches_users_db_itself_while_the_service_runs(offline, file):
    user_id = register(start_service(offline).port)["user_id"]
    wait_until(lambda: users_in_a_copy(file) == {user_id}, "the user in a copy")


@pytest.mark.slow
def test_a_stop_says_so_if_a_reader_keeps_users_in_the_wal(offline, file):
    service = start_service(offline)
    with hold_a_snapshot(file):
        user_id = register(service.port)["user_id"]
        assert service.interrupt() == 0 and "copia los dos archivos" in service.text()
    assert offline.report(SERVICE)["users"] == 1 and stored_users(offline) == {user_id}


@pytest.mark.heavy("windows", reason="it takes seconds under Wine")
def test_a_backup_that_is_restored_after_a_clean_stop_is_used(offline, file):
    backup, user_id = backup_with_one_user(offline, file)
    service = start_service(offline)
    register(service.port)
    assert service.interrupt() == 0
    shutil.copy(backup, file)
    assert {user_id, register(start_service(offline).port)["user_id"]} == stored_users(offline)


@pytest.mark.slow
def test_a_backup_beside_the_wal_of_a_killed_service_is_not_mixed_with_it(offline, file):
    backup, first = backup_with_one_user(offline, file)
    service = start_service(offline)
    with hold_a_snapshot(file):
        second = register(service.port)["user_id"]
        service.kill()
    moved = offline.using(state=shutil.copytree(offline.state, offline.state.with_name("moved")))
    assert moved.report(SERVICE)["users"] == 2 and stored_users(moved) == {first, second}

    shutil.copy(backup, file)
    wal = file.with_name("users.db-wal")
    before = file.read_bytes(), wal.read_bytes()
    for arguments in ["--port", "0"], ["--report"]:
        assert_refused(offline.call(SERVICE, *arguments), 78, "aparta users.db-wal")
    assert (file.read_bytes(), wal.read_bytes()) == before
    wal.unlink()
    assert {first, register(start_service(offline).port)["user_id"]} == stored_users(offline)


def delete(file, _):
    file.unlink()


def delete_the_folder(file, _):
    shutil.rmtree(file.parent)


def move_a_backup_over(file, backup):
    backup.replace(file)


def copy_a_backup_over(file, backup):
    shutil.copy2(backup, file)


@pytest.mark.heavy(reason="its cases take many seconds together")
@pytest.mark.slow
@pytest.mark.parametrize(
    "mistake",
    [
        pytest.param(delete, marks=OPEN_FILE),
        pytest.param(delete_the_folder, marks=OPEN_FILE),
        pytest.param(move_a_backup_over, marks=OPEN_FILE),
        copy_a_backup_over,
    ],
)
def test_no_request_gets_201_once_the_file_is_gone_and_a_backup_is_not_written(
    offline, file, mistake
):
    backup, _ = backup_with_one_user(offline, file)
    content = backup.read_bytes()
    service = start_service(offline)
    with hold_a_snapshot(file):
        register(service.port)
        mistake(file, backup)
    assert request(service.port, "POST", "/users", json.dumps(JUAN))[0] == 503
    assert request(service.port, "GET", "/health")[0] == 503
    service.wait_for("se borró, se movió o se sustituyó")
    assert service.interrupt() == 78 and "Traceback" not in service.text()
    assert not file.exists() or file.read_bytes() == content


@OPEN_FILE
def test_a_transaction_fails_if_the_file_is_deleted_before_its_commit(database, file):
    def store_a_user():
        with database.transaction() as db:
            db.execute(ADD_USER)
            file.unlink()

    with pytest.raises(StateError, match="se borró"):
        store_a_user()


def test_the_checkpoints_of_other_services_and_programs_are_not_taken_for_a_backup(database, file):
    with Database(file.parent, file.name, users_service.TABLES) as other, other.transaction() as db:
        db.execute(ADD_USER)
    assert users_service.report(database)["users"] == 1
    with closing(sqlite3.connect(file)) as db:
        db.executescript(f"{ADD_USER}; VACUUM; PRAGMA wal_checkpoint(TRUNCATE)")
    assert users_service.report(database)["users"] == 2


# ---------------------------------------------------------------- counts


def test_the_counts_follow_the_service_a_rollback_and_another_program(database, file):
    def assert_counts(users, waiting):
        assert users_service.report(database) == {"users": users, "waiting": waiting}

    assert_counts(0, 0)
    created = [events.user_created("Ana", new_address()) for _ in range(3)]
    for event in created:
        users_service.register(database, event)
    users_service.delete_confirmed(database, [created[0].id, "no such id"])
    with pytest.raises(sqlite3.IntegrityError):  # after the row of the user
        users_service.register(database, created[1]._replace(user_id="another"))
    with database.transaction() as db:
        db.execute("REPLACE INTO users SELECT * FROM users")
    assert_counts(3, 2)
    with closing(sqlite3.connect(file)) as other:
        other.executescript(f"{ADD_USER}; REPLACE INTO users SELECT * FROM users")
        assert_counts(4, 2)
        other.executescript(f"DROP TABLE outbox; {users_service.TABLES}")
    for waiting in 1, 2:
        users_service.register(database, events.user_created("Ana", new_address()))
        assert_counts(4 + waiting, waiting)


@pytest.mark.parametrize(
    "name, change",
    [
        ("notes", "DROP TABLE notes; CREATE TABLE notes (text)"),
        ("notes", "ALTER TABLE notes RENAME TO earlier; CREATE TABLE notes (text)"),
        ("Notes", "DELETE FROM notes"),
        ("seen", "DELETE FROM notes"),
    ],
)
def test_a_count_is_right_for_a_view_another_spelling_and_a_new_table(database, name, change):
    with database.transaction() as db:
        db.execute("CREATE TABLE notes (text)")
        db.execute("CREATE VIEW seen AS SELECT * FROM users")
        db.execute("INSERT INTO notes VALUES (1), (2)")
        assert (database.count("notes"), database.count(name)) == (2, 0 if name == "seen" else 2)
        for statement in change.split(";"):
            db.execute(statement)
        assert database.count(name) == 0
        db.execute("INSERT INTO notes VALUES (3)")
        db.execute("INSERT INTO users VALUES ('1', 'Ana', 'ana@eco.example')")
        assert database.count(name) == 1


def test_neither_a_request_nor_a_report_counts_a_table_again(database):
    statements = []
    with database.transaction() as db:
        db.set_trace_callback(statements.append)
    with database:
        for users in range(3):
            assert users_service.report(database) == {"users": users, "waiting": users}
            users_service.register(database, events.user_created("Ana", new_address()))
    assert sum("count(*)" in statement for statement in statements) == len(["users", "outbox"])


def test_a_request_takes_sqlite_as_many_steps_with_many_users_as_with_few(database):
    def count_steps() -> int:
        steps = []
        with database.transaction() as db:
            db.set_progress_handler(lambda: steps.append(1), 1)
        users_service.register(database, events.user_created("Ana", new_address()))
        return len(steps)

    count_steps()  # The first request counts the outbox.
    with_few = count_steps()
    with database.transaction() as db:
        for _ in range(2000):
            db.execute(ADD_USER)
    assert count_steps() < 2 * with_few


def test_a_trigger_that_updates_its_own_table_runs_once_and_the_counts_hold(database):
    users_service.register(database, events.user_created("Ana", new_address()))
    assert users_service.report(database) == {"users": 1, "waiting": 1}
    with database.transaction() as db:
        stamp = "UPDATE users SET nombre = nombre || '*'"
        db.execute(f"CREATE TRIGGER stamp AFTER UPDATE ON users BEGIN {stamp}; END")
    with database.transaction() as db:
        db.execute("UPDATE users SET nombre = 'Eva'")
        db.execute("REPLACE INTO users SELECT * FROM users")
        assert db.execute("SELECT nombre FROM users").fetchall() == [("Eva*",)]
    assert users_service.report(database) == {"users": 1, "waiting": 1}
