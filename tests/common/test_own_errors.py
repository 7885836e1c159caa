"""What a program's own code raises is its own error, whatever its type or text."""

import inspect
import socket
import sqlite3
import sys
import textwrap
from bdb import BdbQuit
from contextlib import closing

import pytest

from common import (
    ConfigError,
    ConfirmedChannel,
    FatalError,
    Settings,
    SQLiteLedger,
    Subscriber,
    connect,
)
from common.consuming.crash_loop import MAX_STARTS
from common.errors import is_debugger_quit
from common.exchange import declare
from common.ledger import sqlite
from common.ledger.sqlite_errors import reproduce_file_error, result_code
from common.plumbing import traffic
from common.plumbing.locations import is_application_error
from common.plumbing.pika_patches import socket_of
from common.plumbing.refusals import refusal
from tests.support.paths import ROOT
from tests.support.sqlite_errors import sqlite_error

QUEUE = "billing_queue"
TABLES = "CREATE TABLE IF NOT EXISTS effects (value);"


class Ledger(SQLiteLedger):
    def note(self, event):
        return bool(self.execute("INSERT INTO effects VALUES (?)", event))

    def knows(self, event):
        return False


@pytest.fixture
def ledger(tmp_path):
    opened = Ledger(tmp_path / "ledger.db", TABLES)
    yield opened
    opened.db.close()


def assert_fails_alone(ledger, handler, words: str) -> None:
    ledger.once(1, lambda *_: None)
    with pytest.raises(sqlite3.Error, match=words):
        ledger.once(2, handler)
    ledger.once(3, lambda *_: None)
    ledger.commit()
    assert ledger.db.execute("SELECT * FROM effects").fetchall() == [(1,), (3,)]
    assert ledger.db.execute("SELECT name FROM sqlite_master WHERE type = 'table'").fetchall() == [
        ("effects",)
    ]


@pytest.mark.parametrize(
    "text", ["account is locked", "database is locked", "not authorized", "disk is full"]
)
def test_the_text_of_a_trigger_fails_only_its_event(ledger, text):
    refuse = f"WHEN NEW.value = 'no' BEGIN SELECT RAISE(ABORT, '{text}'); END"
    ledger.db.execute(f"CREATE TRIGGER refuse BEFORE INSERT ON effects {refuse}")
    assert_fails_alone(ledger, lambda _, db: db.execute("INSERT INTO effects VALUES ('no')"), text)


@pytest.mark.parametrize("words", ["locked", "unable to open", "not a database", "full"])
def test_another_sqlite_file_of_the_handler_fails_only_its_event(ledger, tmp_path, words):
    path = tmp_path / ("none" if words == "unable to open" else "") / "shop.db"

    def use_other_file(*_):
        with closing(sqlite3.connect(path, timeout=0)) as other:
            other.execute("PRAGMA max_page_count = 2")
            other.execute("CREATE TABLE stock AS SELECT zeroblob(100000)")

    if words == "not a database":
        path.write_text("nombre,email\n" * 50)
    with closing(sqlite3.connect(path if words == "locked" else ":memory:")) as holder:
        holder.execute("BEGIN IMMEDIATE")
        assert_fails_alone(ledger, use_other_file, words)


@pytest.mark.parametrize("text", ["database disk image is malformed", "disk I/O error"])
def test_the_error_of_another_file_costs_no_more_steps_in_a_large_ledger(ledger, text):
    def fail(*_):
        raise sqlite_error(text)

    steps = []
    ledger.begin()
    ledger.db.executemany("INSERT INTO effects VALUES (?)", zip(range(10_000)))
    ledger.db.set_progress_handler(lambda: steps.append(1), 1)
    with pytest.raises(sqlite3.DatabaseError, match=text):
        ledger.once(1, fail)
    assert 0 < len(steps) < 1000


def test_an_error_of_the_check_does_not_replace_the_handlers(ledger, tmp_path):
    def handler(_, db):
        db.execute("CREATE TABLE kit_trial (value)")
        sqlite3.connect(tmp_path / "none" / "shop.db")

    assert_fails_alone(ledger, handler, "unable to open")


def test_a_full_disk_that_undoes_only_one_statement_is_fatal(ledger):
    ledger.db.executescript("CREATE TABLE scans (image NOT NULL); PRAGMA max_page_count = 20")
    two_rows = "INSERT INTO scans VALUES (1), (zeroblob(1000000))"
    with pytest.raises(FatalError, match="full"):
        ledger.once(1, lambda _, db: db.execute(two_rows))


@pytest.mark.skipif(sqlite3.sqlite_version_info < (3, 35), reason="this SQLite has no RETURNING")
def test_an_unread_returning_is_not_waited_for_although_it_has_the_code_of_a_lock(ledger):
    ledger.stop_wanted = lambda: True  # A wait would raise Stopped.
    unread = ledger.once(1, lambda _, db: db.execute("INSERT INTO effects VALUES (2) RETURNING 1"))
    with closing(unread), pytest.raises(FatalError, match="statements in progress") as raised:
        ledger.commit()
    assert raised.value.__cause__.sqlite_errorcode == sqlite3.SQLITE_BUSY


@pytest.mark.parametrize("text", ["database is locked", "not authorized", "disk is full"])
def test_the_text_of_an_error_in_the_ledgers_own_statement_is_not_taken_for_its_cause(ledger, text):
    ledger.stop_wanted = lambda: True  # A wait would raise Stopped.
    refuse = f"BEGIN SELECT RAISE(ABORT, '{text}'); END"
    ledger.db.execute(f"CREATE TRIGGER refuse BEFORE INSERT ON effects {refuse}")
    with pytest.raises(FatalError, match=f"failed: {text}"):
        ledger.once(1, lambda *_: None)


def test_a_damaged_table_of_the_handler_in_the_ledgers_file_is_fatal(tmp_path):
    path = tmp_path / "ledger.db"
    Ledger(path, f"{TABLES} CREATE TABLE bills (total);").db.close()
    with path.open("r+b") as file:
        file.seek(2 * 4096)  # the page of the second table
        file.write(b"x" * 4096)
    ledger = Ledger(path)
    with closing(ledger.db), pytest.raises(FatalError, match="malformed"):
        ledger.once(1, lambda _, db: db.execute("INSERT INTO bills VALUES (1)"))


@pytest.mark.any_broker
def test_an_oserror_of_a_connect_block_leaves_it_unchanged(kit):
    error = TimeoutError("the bank does not answer")
    with pytest.raises(TimeoutError) as raised, connect(Settings((kit.url,))):
        raise error
    assert raised.value is error


@pytest.fixture
def settings(kit):
    """Return the settings of a queue that has one event."""
    with_queue = Settings((kit.url,), queues=(QUEUE,))
    with kit.channel() as channel:
        declare(channel, with_queue)
    kit.publish(b"{}")
    return with_queue


@pytest.mark.any_broker
def test_leaving_the_debugger_ends_run_and_returns_the_event(kit, settings):
    def handler(_):
        raise BdbQuit

    Subscriber("billing", settings, idle_timeout=30).run(QUEUE, handler)
    kit.wait_for_depth(QUEUE, 1)
    assert kit.depth(f"{QUEUE}.retry.5s") == 0


@pytest.mark.any_broker
def test_an_event_that_breaks_a_deferred_constraint_becomes_a_dead_letter(kit, settings, tmp_path):
    tables = """PRAGMA foreign_keys = ON; CREATE TABLE IF NOT EXISTS users (id PRIMARY KEY);
    CREATE TABLE IF NOT EXISTS bills (user REFERENCES users DEFERRABLE INITIALLY DEFERRED);"""

    def start():
        ledger = Ledger(tmp_path / "ledger.db", TABLES + tables)
        with closing(ledger.db):
            subscriber = Subscriber("billing", settings, ledger, decode=lambda *_: 1, limit=1)
            subscriber.run(QUEUE, lambda _, db: db.execute("INSERT INTO bills VALUES (7)"))

    for _ in range(MAX_STARTS + 1):
        with pytest.raises(FatalError, match="FOREIGN KEY"):
            start()
    start()
    [(properties, _)] = kit.messages("dead_letter_queue")
    assert properties.headers["x-error-type"] == "CrashLoop"


START = """import logging, sys
from common import Settings, SQLiteLedger, Subscriber

class Ledger(SQLiteLedger):
    note = knows = lambda *_: True

def bill(event, db):
    return 1 / 0

settings, ledger = Settings((sys.argv[1],)), Ledger(":memory:")
"""


@pytest.mark.slow
@pytest.mark.any_broker
@pytest.mark.parametrize("paragraph", [2, 4])
def test_each_example_of_the_subscribers_docstring_shows_a_handlers_error(
    kit, settings, tmp_path, paragraph
):
    example = textwrap.dedent(inspect.getdoc(Subscriber).split("\n\n")[paragraph])
    (tmp_path / "example.py").write_text(START + example, encoding="utf-8")
    kit.start(str(tmp_path / "example.py"), kit.url, PYTHONPATH=str(ROOT)).wait_for("ZeroDivision")
    kit.wait_for_depth(f"{QUEUE}.retry.5s", 1)


@pytest.mark.parametrize("delays", [5, 0.5, "5,30", ("5",)])
def test_delays_that_are_no_tuple_of_seconds_are_refused_at_once(delays):
    with pytest.raises(ConfigError, match="retry_delays is a tuple of seconds"):
        Settings(retry_delays=delays)


@pytest.mark.parametrize("delays", [(), [5, 0.5], range(1, 4)])
def test_any_collection_of_seconds_will_do_as_delays(delays):
    assert Settings(retry_delays=delays).delays_of(QUEUE) == delays


@pytest.mark.skipif(sys.platform != "linux", reason="it reads an option of Linux")
@pytest.mark.any_broker
def test_the_backlog_is_limited_by_a_python_that_lacks_the_options_name(kit, monkeypatch):
    monkeypatch.delattr(socket, "TCP_NOTSENT_LOWAT", raising=False)
    with connect(Settings((kit.url,))) as connection:
        assert socket_of(connection).getsockopt(socket.IPPROTO_TCP, 25) == 64 * 1024
        monkeypatch.setattr(traffic, "sys", type("Sys", (), {"platform": "darwin"}))
        traffic.keep_backlog_visible(connection)
        size = socket_of(connection).getsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF)
        assert size == 2 * 128 * 1024  # Linux doubles it.


@pytest.mark.any_broker
def test_a_publisher_needs_no_retry_delays(kit):
    with ConfirmedChannel(Settings((kit.url,), retry_delays=None, queues=(QUEUE,))) as channel:
        channel.publish(b"{}", "1")
    assert kit.depth(QUEUE) == 1


@pytest.mark.any_broker
def test_an_oserror_of_an_own_declare_ends_the_loop_unchanged(kit, settings):
    error = ConnectionRefusedError("the database does not answer")

    def fail(*_):
        raise error

    with pytest.raises(ConnectionRefusedError) as raised:
        Subscriber("billing", settings, declare=fail, idle_timeout=30).run(QUEUE, print)
    assert raised.value is error and kit.depth(QUEUE) == 1


def test_an_error_about_a_file_is_not_taken_for_a_lost_connection():
    with pytest.raises(FileNotFoundError):
        refusal(FileNotFoundError(2, "No such file", "prices.csv"), "amqp://rabbit.example")


def test_an_error_that_nobody_has_raised_is_not_the_applications():
    assert not is_application_error(TimeoutError())


@pytest.mark.parametrize("module, is_quit", [("pdb", True), ("billing", False)])
def test_only_an_exit_from_within_pdb_means_that_the_debugger_was_left(module, is_quit):
    with pytest.raises(SystemExit) as raised:
        exec("raise SystemExit(1)", {"__name__": module})
    assert is_debugger_quit(raised.value) is is_quit


@pytest.mark.parametrize("is_damaged", [False, True])
def test_a_program_that_ends_blames_its_file_only_if_that_is_damaged(tmp_path, is_damaged):
    path = tmp_path / "ledger.db"
    Ledger(path, f"{TABLES} CREATE TABLE bills (total);").db.close()
    if is_damaged:
        with path.open("r+b") as file:
            file.seek(2 * 4096)  # the page of the second table
            file.write(b"x" * 4096)
    error = sqlite_error("database disk image is malformed")
    with closing(sqlite3.connect(path)) as db:
        assert reproduce_file_error(db, error, writes=False) is (error if is_damaged else None)


def test_a_long_wait_for_another_process_is_logged_and_the_event_is_done(
    ledger, records, monkeypatch
):
    def release_after_the_warning():
        if records.codes:
            other.rollback()
        return False

    monkeypatch.setattr(sqlite, "WARN_AFTER_POLLS", 2)
    ledger.stop_wanted = release_after_the_warning
    with closing(sqlite3.connect(ledger.path)) as other:
        other.execute("BEGIN IMMEDIATE")
        ledger.once(1, lambda *_: None)
        ledger.commit()
        assert other.execute("SELECT * FROM effects").fetchall() == [(1,)]
    assert records.codes == ["locked"]


def test_an_error_that_a_handler_words_anew_keeps_its_result_code():
    def save() -> None:
        try:
            raise sqlite_error("disk I/O error")
        except sqlite3.Error as error:
            raise sqlite3.DatabaseError(f"al guardar: {error}") from error

    with pytest.raises(sqlite3.DatabaseError, match="al guardar") as raised:
        save()
    assert result_code(raised.value) == sqlite3.SQLITE_IOERR
    assert result_code(sqlite3.DatabaseError("disk I/O error")) == sqlite3.SQLITE_OK
