"""The examples of docs/en/services/your-project.md, in a folder of `take`, on real servers."""

import importlib.util
import json
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from decimal import Decimal
from http.client import HTTPConnection

import pytest

from common import ConfirmedChannel, NotConfirmed, Settings, Subscriber
from common.plumbing.parameters import HEARTBEAT_S
from tests.support.examples import COMMANDS, EXAMPLES, private_postgres, require, taken
from tests.support.orders import MemoryLedger, billed, ids_in, publish_orders, start
from tests.support.waiting import WAIT_S, wait_until
from tools.system.ports import can_connect, free_port

pytestmark = pytest.mark.any_broker
QUEUE = "facturas_queue"


@pytest.fixture
def folder(tmp_path):
    return taken(tmp_path / "facturas")


def order(kit, ids, **fields) -> None:
    publish_orders(
        Settings((kit.url,), exchange="facturas_events", queues=(QUEUE,)),
        ids,
        **{"total": 5} | fields,
    )


# ---------------------------------------------------------------- the first consumers


def test_the_first_consumer_has_under_ten_lines_and_bills_each_order_once(kit, folder):
    assert len([line for line in EXAMPLES["billing.py"].splitlines()[1:] if line]) < 10
    for one in (1, 1, 2):
        order(kit, [one], order_id=one)
    consumer = start(kit, folder, sys.executable, "billing.py")
    consumer.wait_for("2, attempt 1: done")
    assert consumer.interrupt() == 0
    assert (billed(folder / "facturas.db"), kit.depth(QUEUE)) == ([1, 2], 0)


def test_the_loop_gives_each_of_the_three_verbs(kit, folder):
    order(kit, [1], total="no number")
    kit.publish(b'{"id": 2}', queue=QUEUE)
    order(kit, [3])
    consumer = start(kit, folder, sys.executable, "verbs.py")
    consumer.wait_for(f"1, attempt 1: retry -> {QUEUE}.retry.5s")
    consumer.wait_for("3, attempt 1: done")
    kit.wait_for_depth("dead_letter_queue", 1)
    assert [body for _, body in kit.messages("dead_letter_queue")] == [b'{"id": 2}']
    assert billed(folder / "facturas.db") == [3]


def test_a_retry_comes_after_later_events_and_runs_before_again(kit):
    settings = Settings((kit.url,), (0.2,), exchange="facturas_events", queues=(QUEUE,))
    publish_orders(settings, [1, 2])
    called, ledger = [], MemoryLedger()

    def before(event: dict) -> None:
        called.append(event["id"])
        if called == ["1"]:
            raise TimeoutError

    consumer = Subscriber("facturas", settings, ledger, limit=3, idle_timeout=WAIT_S)
    consumer.run(QUEUE, lambda _event, _db: None, before=before)
    assert (called, ledger.committed) == (["1", "2", "1"], ["2", "1"])


def test_the_default_exchange_reaches_a_queue_by_its_name_and_returns_what_none_takes(kit):
    settings = Settings(
        (kit.url,), exchange="", declare=lambda channel: channel.queue_declare("mail", durable=True)
    )
    with ConfirmedChannel(settings) as channel:
        channel.publish(b"{}", "1", routing_key="mail")
        with pytest.raises(NotConfirmed) as raised:
            channel.publish(b"{}", "2", routing_key="nobody")
    assert (raised.value.code, ids_in(kit, "mail")) == ("return", ["1"])


# ---------------------------------------------------------------- web applications


@pytest.mark.heavy(reason="each case starts a web server beside a node of its own")
@pytest.mark.parametrize("program", ["uvicorn", "gunicorn"])
def test_a_web_application_answers_202_only_for_what_the_broker_has(own_kit, folder, program):
    require(importlib.util.find_spec(program), program)
    kit, port = own_kit, free_port()

    def put(number: int, total: str = "199999.99") -> int:
        with closing(HTTPConnection("127.0.0.1", port, timeout=60)) as http:
            http.request("PUT", f"/orders/{number}?total={total}")
            return http.getresponse().status

    command = COMMANDS[program].replace("8000", str(port)).split()
    web = start(kit, folder, sys.executable, "-m", *command)
    try:
        wait_until(lambda: can_connect("127.0.0.1", port), program, web.text, timeout=60)
        wait_until(lambda: put(0) == 202, "the queues to be declared", web.text)
        with ThreadPoolExecutor(8) as pool:
            assert set(pool.map(put, range(100))) == {202}
        assert {put(200, total) for total in ("19,90", "nan", "")} <= {400, 422}
        vhost = kit.url.rpartition("/")[2]
        assert kit.node.ctl("list_connections", "vhost").count(vhost) in (1, 2)  # one a worker
        kit.node.kill()
        assert put(100) == 503
        kit.node.start()
        wait_until(lambda: put(100) == 202, "a new connection", web.text)
    finally:
        web.process.terminate()
        web.end(60)
    assert "Traceback" not in web.text()
    wait_until(lambda: f"vhost: '{vhost}', user: 'guest'" in kit.node.log(), "its end in the log")
    assert f"vhost: '{vhost}', user: 'guest'):" not in kit.node.log()  # a reason follows the colon
    assert {found.message_id: json.loads(body) for found, body in kit.messages(QUEUE)} == {
        f"order-{one}-created": {
            "id": f"order-{one}-created",
            "order_id": one,
            "total": "199999.99",
        }
        for one in range(101)
    }


# ---------------------------------------------------------------- PostgreSQL


@pytest.fixture(scope="module")
def postgres():
    with private_postgres() as url:
        yield url


@pytest.fixture
def database(postgres):
    import psycopg

    with psycopg.connect(postgres, autocommit=True) as db:
        db.execute("DROP TABLE IF EXISTS done, bills")
        yield db


def start_host(kit, folder, postgres):
    host = start(kit, folder, sys.executable, "consumer_postgres.py", DATABASE_URL=postgres)
    host.wait_for("consuming from")
    return host


def bills_in(database) -> list[int]:
    return sorted(int(one) for [one] in database.execute("SELECT order_id FROM bills"))


@pytest.mark.guarantee(number=5)
def test_two_hosts_with_one_ledger_are_killed_in_turn_and_bill_each_order_once(
    kit, tmp_path, postgres, database
):
    folders = [taken(tmp_path / name) for name in ("one", "other")]
    hosts = [start_host(kit, own, postgres) for own in folders]
    for turn in range(6):
        # Each twice in a row: the two hosts get it at the same moment.
        order(kit, sorted([*range(300 * turn, 300 * turn + 300)] * 2))
        hosts[turn % 2].wait_for("attempt 1")
        hosts[turn % 2].kill()
        hosts[turn % 2] = start_host(kit, folders[turn % 2], postgres)
    wait_until(lambda: len(bills_in(database)) >= 1800, "all bills", timeout=90)
    kit.wait_for_depth(QUEUE, 0)
    assert [host.interrupt() for host in hosts] == [0, 0]
    assert bills_in(database) == list(range(1800))
    assert kit.depth("dead_letter_queue") == 0


def test_without_its_database_the_consumer_ends_and_the_orders_stay_in_their_queue(
    kit, folder, postgres, database
):
    host = start_host(kit, folder, postgres)
    database.execute(
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity"
        " WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()"
    )
    order(kit, range(5))
    assert host.end() == 1
    kit.wait_for_depth(QUEUE, 5)
    order(kit, ["fails"], total=None)
    start_host(kit, folder, postgres).wait_for("retry -> facturas_queue.retry.5s")
    wait_until(lambda: bills_in(database) == list(range(5)), "the bills")
    assert database.execute("SELECT count(*) FROM done").fetchone() == (5,)


def test_an_async_handler_ends_the_consumer_and_its_order_is_not_noted(
    kit, folder, postgres, database
):
    script = folder / "consumer_postgres.py"
    script.write_text(script.read_text().replace("def bill", "async def bill"))
    order(kit, [1])
    host = start_host(kit, folder, postgres)
    assert host.end() == 1 and "bill() has not run" in host.text()
    kit.wait_for_depth(QUEUE, 1)
    assert database.execute("SELECT count(*) FROM done").fetchone() == (0,)


def test_money_comes_back_exact_and_a_table_without_digests_keeps_its_events(
    kit, folder, postgres, database
):
    database.execute(
        "CREATE TABLE done (consumer TEXT, id TEXT, PRIMARY KEY (consumer, id));"
        " INSERT INTO done VALUES ('facturas', '1')"
    )  # as the page of 80d967d made it
    order(kit, [1, 2], total=199999.99)
    order(kit, ["order-2-refunded"], order_id=2, total="-199999.99")
    host = start_host(kit, folder, postgres)
    host.wait_for("order-2-refunded, attempt 1: done")
    assert "1 is taken for a duplicate by its id alone" in host.text()
    assert database.execute("SELECT * FROM bills ORDER BY total").fetchall() == [
        ("2", Decimal("-199999.99")),
        ("2", Decimal("199999.99")),
    ]


# ---------------------------------------------------------------- the work


@pytest.mark.slow
def test_a_handler_is_tested_without_a_broker(folder):
    result = subprocess.run(
        [sys.executable, "-m", "pytest", "test_bill.py"], cwd=folder, capture_output=True, text=True
    )
    assert "1 passed" in result.stdout


@pytest.mark.heavy(reason="it waits for three heartbeats")
def test_work_that_outlasts_three_heartbeats_is_finished_after_ctrl_c(kit, folder):
    order(kit, [1, 2], seconds=3 * HEARTBEAT_S + 1)
    consumer = start(kit, folder, sys.executable, "long_work.py")
    consumer.wait_for("imprimiendo 1")
    assert consumer.interrupt(timeout=90) == 0
    assert billed(folder / "facturas.db") == [1]
    kit.wait_for_depth(QUEUE, 1)


def test_four_threads_work_on_four_orders_at_once(kit, folder):
    consumer = start(kit, folder, sys.executable, "several_at_once.py")
    consumer.wait_for("consuming from", count=4)
    order(kit, range(4), seconds=5)
    consumer.wait_for("imprimiendo", count=4)
    assert billed(folder / "facturas.db") == []
    assert consumer.interrupt() == 0
    assert (billed(folder / "facturas.db"), kit.depth(QUEUE)) == ([0, 1, 2, 3], 0)


def test_the_dead_letters_of_the_service_are_replayed_and_no_others(kit, folder):
    order(kit, [1], id=None)
    kit.publish(b"of another service", queue="dead_letter_queue")
    consumer = start(kit, folder, sys.executable, "consumer.py")
    consumer.wait_for("dead -> dead_letter_queue")
    consumer.interrupt()
    replay = start(kit, folder, sys.executable, "replay.py")
    assert (replay.end(), replay.out) == (0, ["1 PermanentError True"])
    assert [found.headers["x-replays"] for found, _ in kit.messages(QUEUE)] == [1]
    assert [body for _, body in kit.messages("dead_letter_queue")] == [b"of another service"]
