"""What every ledger promises: the shop's, that of `kit.py take`, and the page's in PostgreSQL."""

import sqlite3
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from common.errors import FatalError, PermanentError, Stopped
from common.ledger import sqlite
from ecomarket.events import Event
from ecomarket.state.ledger import Ledger as ShopLedger
from tests.support.examples import EXAMPLES, private_postgres
from tests.support.waiting import wait_until
from tools.templates.service.ledger import Ledger as TakenLedger

TABLES = "CREATE TABLE IF NOT EXISTS effects (n INTEGER NOT NULL);"
POSTGRES = pytest.param("postgres", marks=pytest.mark.slow)
every = pytest.mark.parametrize("kind", ["shop", "taken", POSTGRES])
in_sqlite = pytest.mark.parametrize("kind", ["shop", "taken"])
# In the shop, CloudEvents decides: the same source and id are the same event.
with_digests = pytest.mark.parametrize("kind", ["taken", POSTGRES])


@pytest.fixture(scope="module")
def postgres():
    with private_postgres() as url:
        yield url


def postgres_ledger(url: str, consumer: str):
    """Return the page's ledger, on the kit's own modules."""
    names: dict = {}
    exec(
        EXAMPLES["ledger_postgres.py"]
        .replace("from facturas", "from common")
        .replace("from ledger", f"from {TakenLedger.__module__}"),
        names,
    )
    return names["PostgresLedger"](url, consumer, TABLES)


@pytest.fixture
def opened(kind, tmp_path, request):
    """Return a function that opens the ledger as one more process does."""
    url = request.getfixturevalue("postgres") if kind == "postgres" else ""

    @contextmanager
    def open_one(consumer="billing", stop_wanted=lambda: False):
        if kind == "shop":
            ledger = ShopLedger(tmp_path, consumer, TABLES, stop_wanted)
        elif kind == "taken":
            ledger = TakenLedger(tmp_path / "all.db", TABLES)
            ledger.attach(consumer, stop_wanted)
        else:
            ledger = postgres_ledger(url, consumer)
        try:
            yield ledger
        finally:
            ledger.db.close()

    yield open_one
    if url:
        with open_one() as last:
            last.db.execute("DROP TABLE done, effects")


@pytest.fixture
def ledger(opened):
    with opened() as one:
        yield one


@pytest.fixture
def event(kind):
    return lambda number: Event(str(number), "", "") if kind == "shop" else {"id": number}


@pytest.fixture
def stored(opened, event):
    """Return a function that gives the number of effects, and which events up to 9 are done."""

    def read() -> tuple[int, list[int]]:
        with opened() as other:
            return (
                other.db.execute("SELECT count(*) FROM effects").fetchone()[0],
                [number for number in range(10) if other.knows(event(number))],
            )

    return read


def work(_event, db) -> str:
    db.execute("INSERT INTO effects VALUES (1)")
    return "done"


def work_and(then):
    return lambda event, db: (work(event, db), then(db))


@every
def test_an_event_has_one_effect_in_its_batch_and_after_a_restart(ledger, opened, event, stored):
    assert [ledger.once(event(1), work) for _ in range(2)] == ["done", None]
    ledger.commit()
    with opened() as again:
        assert again.once(event(1), work) is None
    assert stored() == (1, [1])


@every
@pytest.mark.parametrize("error", [OSError, PermanentError, KeyboardInterrupt, SystemExit])
def test_whatever_a_handler_raises_undoes_its_event_and_no_other(ledger, event, stored, error):
    def fail(_db):
        raise error

    ledger.once(event(1), work)
    with pytest.raises(error):
        ledger.once(event(2), work_and(fail))
    ledger.once(event(3), work)
    ledger.commit()
    assert stored() == (2, [1, 3])
    assert ledger.once(event(2), work) == "done"


def with_block(db) -> None:
    with db:
        pass


@every
@pytest.mark.parametrize(
    "ending",
    [
        lambda db: db.commit(),
        lambda db: db.rollback(),
        with_block,
        lambda db: db.execute("ROLLBACK"),
    ],
)
def test_a_handler_that_ends_the_transaction_is_refused(ledger, event, stored, ending):
    ledger.once(event(1), work)
    with pytest.raises(Exception, match="commit|rollback"):
        ledger.once(event(2), work_and(ending))
    ledger.commit()
    assert stored() == (1, [1])


@every
def test_a_commit_in_sql_does_not_note_the_event(kind, ledger, event, stored):
    with pytest.raises(FatalError if kind == "postgres" else PermanentError, match="commit"):
        ledger.once(event(1), work_and(lambda db: db.execute("COMMIT")))
    ledger.commit()
    assert stored() == (1 if kind == "postgres" else 0, [])  # only SQLite can forbid the statement


@in_sqlite
def test_a_handler_cannot_commit_with_a_script_or_through_the_ledger(ledger, event, stored):
    ledger.once(event(1), work)
    ledger.commit()
    for ending in (lambda db: db.executescript("SELECT 1"), lambda _: ledger.commit()):
        with pytest.raises(PermanentError, match="commit"):
            ledger.once(event(2), work_and(ending))
    ledger.commit()
    assert stored() == (1, [1])


async def coroutine(event, db):
    work(event, db)


def generator(event, db):
    yield work(event, db)


async def async_generator(event, db):
    yield work(event, db)


@in_sqlite  # the page's ledger leaves this check to the Subscriber
@pytest.mark.parametrize("handler", [coroutine, generator, async_generator])
def test_a_handler_that_has_not_run_is_refused(ledger, event, stored, handler):
    with pytest.raises(FatalError) as raised:
        ledger.once(event(1), handler)
    ledger.commit()
    assert (raised.value.code, stored()) == ("not_run", (0, []))


@every
def test_wrong_sql_is_the_fault_of_the_event(ledger, event):
    with pytest.raises(Exception, match="(?i)not.null") as raised:
        ledger.once(event(1), lambda _, db: db.execute("INSERT INTO effects VALUES (NULL)"))
    assert not isinstance(raised.value, FatalError)


@every
def test_a_database_that_cannot_be_written_is_not_the_fault_of_the_event(kind, ledger, event):
    ledger.db.execute(
        "SET default_transaction_read_only = on" if kind == "postgres" else "PRAGMA query_only = on"
    )
    with pytest.raises(FatalError):
        ledger.once(event(1), work)


@in_sqlite
def test_a_disk_that_fills_in_a_handler_is_not_the_fault_of_the_event(ledger, event, stored):
    ledger.db.execute("PRAGMA max_page_count = 20")
    with pytest.raises(FatalError, match="full|lleno"):
        ledger.once(
            event(1), lambda _, db: db.execute("INSERT INTO effects VALUES (zeroblob(1000000))")
        )
    assert stored() == (0, [])


@in_sqlite
def test_a_batch_that_is_undone_is_never_committed_even_if_the_handler_hides_it(
    ledger, event, stored
):
    def hide(_event, db):
        with suppress(sqlite3.Error):
            db.execute("INSERT OR ROLLBACK INTO effects VALUES (NULL)")

    ledger.once(event(1), work)
    for step in (
        lambda: ledger.once(event(2), hide),
        lambda: ledger.once(event(3), work),
        ledger.commit,
    ):
        with pytest.raises(FatalError, match="OR ROLLBACK"):
            step()
    assert stored() == (0, [])


@with_digests
def test_another_event_under_a_known_id_is_refused(ledger, stored):
    ledger.once({"id": 7, "data": {"a": 1, "b": 2}}, lambda event, db: work(event.clear(), db))
    assert ledger.once({"data": {"b": 2, "a": 1}, "id": 7}, work) is None
    with pytest.raises(PermanentError, match="give each its own"):
        ledger.once({"id": 7, "data": {"a": 1, "b": -2}}, work)
    ledger.commit()
    assert stored() == (1, [7])


@every
def test_each_consumer_does_each_event_once(opened, event):
    results = []
    for consumer in ("billing", "mail") * 2:
        with opened(consumer) as ledger:
            results.append(ledger.once(event(1), work))
            ledger.commit()
    assert results == ["done", "done", None, None]


@every
def test_four_that_start_at_once_apply_each_effect_once(opened, event, stored):
    def consume(_):
        with opened() as ledger:
            for number in range(10):
                ledger.once(event(number), work)
                ledger.commit()

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(consume, range(4)))
    assert stored() == (10, list(range(10)))


@every
def test_with_a_backlog_each_of_four_gets_its_turn(ledger, opened, event, monkeypatch):
    monkeypatch.setattr(sqlite, "TURN_S", 0.1)
    served, over = set(), threading.Event()

    def consume(worker: int):
        with opened() as own:
            for number in range(worker, 1_000_000, 4):
                if over.is_set():
                    return
                own.once(event(number), lambda *_: time.sleep(0.1))
                own.commit()
                served.add(worker)

    with ThreadPoolExecutor(4) as pool:
        results = pool.map(consume, range(4))
        try:
            wait_until(lambda: len(served) == 4, "a turn for each", timeout=15)
        finally:
            over.set()
        list(results)


@in_sqlite
def test_a_stop_ends_the_wait_for_the_lock(ledger, opened, event, stored):
    stops = iter([False, False, True])
    ledger.once(event(1), work)
    with opened(stop_wanted=lambda: next(stops)) as waiting, pytest.raises(Stopped):
        waiting.once(event(2), work)
    ledger.commit()
    assert stored() == (1, [1])


@in_sqlite
@pytest.mark.not_on_windows("Windows does not delete a file that is open")
@pytest.mark.parametrize("fate", ["deleted", "moved", "replaced"])
def test_a_ledger_whose_file_is_gone_reports_no_commit_and_begins_no_batch(ledger, event, fate):
    ledger.once(event(1), work)
    if fate == "moved":
        ledger.path.rename(ledger.path.with_name("moved.db"))
    else:
        ledger.path.unlink()
    if fate == "replaced":
        ledger.path.touch()
    with pytest.raises(FatalError, match=ledger.path.name):
        ledger.commit()
    with pytest.raises(FatalError, match=ledger.path.name):
        ledger.once(event(2), lambda *_: pytest.fail("the handler has run"))


def test_a_ledger_with_a_relative_path_goes_on_when_the_program_changes_its_folder(
    tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    ledger = ShopLedger(Path("state"), "billing", TABLES)
    monkeypatch.chdir("state")
    ledger.once(Event("1", "", ""), work)
    ledger.commit()
    assert ledger.db.execute("SELECT count(*) FROM effects").fetchone() == (1,)
    ledger.db.close()
