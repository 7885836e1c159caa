"""An error is named by where it arose: another cause of it does not get the kit's sentence."""

import json
import sqlite3
from contextlib import closing

import pytest

from common.consuming.crash_loop import MAX_STARTS
from ecomarket.events import user_created
from terminal.config.sources import OVERRIDDEN_ON_PURPOSE
from terminal.urls import BrokerUrl
from tests.support.edited_kit import LOYALTY, EditedKit
from tests.support.kit import failed_headers
from tests.support.refusals import SECRET
from tests.support.signups import JUAN, column, register, request, start_service
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.any_broker]

QUEUE = "loyalty_queue"
WORK = '    db.execute("INSERT INTO accounts'
BIND = "    for key in settings.keys_of("
ACK = "                consumer.basic_ack("
NO_SERVER = '__import__("socket").create_connection(("127.0.0.1", 9))'


@pytest.fixture
def edited(kit, tmp_path):
    kit = kit.using(delays="300", started=kit.started)
    kit.declare()
    return EditedKit(kit, tmp_path)


def insert(edited, line: str, before: str) -> None:
    """Add a line to loyalty's script, with the indentation of the one that follows it."""
    indentation = before[: len(before) - len(before.lstrip())]
    edited.edit(LOYALTY, before, f"{indentation}{line}\n{before}")


def start(edited, *arguments: str):
    running = edited.kit.start(str(edited.folder / LOYALTY), *arguments)
    running.wait_for("escucha")
    return running


# ---------------------------------------------------------------- SQLite


def test_a_triggers_text_fails_one_event_and_the_next_is_handled(edited, kit):
    trigger = """CREATE TRIGGER IF NOT EXISTS no BEFORE INSERT ON accounts WHEN NEW.nombre = 'Eva'
        BEGIN SELECT RAISE(ABORT, 'database is locked'); END;"""
    edited.edit(LOYALTY, "ROWID;", f"ROWID; {trigger}")
    for nombre in "Eva", "Leo":
        kit.publish_event(user_created(nombre, "a@eco.com"))
    printed = edited.run(LOYALTY, "--limit", "2")
    assert "procesados 1, a reintentar 1" in printed and "loyalty.db" not in printed


def test_an_error_of_another_file_outside_the_handler_is_a_traceback(edited, kit):
    insert(edited, '__import__("sqlite3").connect(__file__).execute("SELECT * FROM t")', ACK)
    kit.publish_event()
    printed = edited.run(LOYALTY, "--limit", "1", code=1)
    assert "file is not a database" in printed and "loyalty.db" not in printed
    kit.wait_for_depth(QUEUE, 1)


def test_a_report_on_a_damaged_table_names_the_ledger(edited, kit):
    kit.publish_event()
    edited.run(LOYALTY, "--limit", "1")
    [page] = column(kit, "loyalty.db", "SELECT rootpage FROM sqlite_master WHERE name = 'accounts'")
    with (kit.state / "loyalty.db").open("r+b") as file:
        file.seek((page - 1) * 4096)
        file.write(b"x" * 4096)
    assert "loyalty.db: está dañado" in edited.run(LOYALTY, "--report", code=78)


def test_a_triggers_text_in_the_service_is_not_taken_for_a_lock(kit):
    service = start_service(kit)
    with closing(sqlite3.connect(kit.state / "users.db")) as db:
        db.execute("""CREATE TRIGGER no BEFORE INSERT ON users WHEN NEW.nombre = 'Juan'
            BEGIN SELECT raise(ABORT, 'database is locked'); END""")
    assert request(service.port, "POST", "/users", json.dumps(JUAN))[0] == 500
    service.wait_for("users_service.py, línea")
    register(service.port, JUAN | {"nombre": "Ana"})
    assert "otro programa" not in service.text()


# ---------------------------------------------------------------- the connection


@pytest.mark.parametrize(
    "script, before",
    [
        (LOYALTY, BIND),
        ("events_publisher_levels.py", "    declare(channel)\n    for"),
        ("setup_queues.py", "    for queue in CONSUMERS"),
    ],
)
def test_a_server_that_declare_cannot_reach_is_not_taken_for_the_broker(edited, script, before):
    line = edited.line_with(script, before)
    edited.edit(script, before, f"    {NO_SERVER}\n{before}")
    arguments = ("--level=3", "--numbered") if "publisher" in script else ()
    printed = edited.run(script, *arguments, code=1)
    assert f'{script}", line {line}' in printed and "ConnectionRefusedError" in printed
    assert "conexión" not in printed


def test_an_error_of_the_scripts_own_at_the_end_of_a_batch_is_a_traceback(edited, kit):
    insert(edited, "consumer.finished = lambda deliveries: {}['mine']", ACK)
    kit.publish_event()
    printed = edited.run(LOYALTY, "--limit", "1", code=1)
    assert "KeyError: 'mine'" in printed and "No se pudo guardar" not in printed


def test_a_pipe_of_the_scripts_own_is_not_taken_for_its_output(edited, kit):
    insert(edited, "raise BrokenPipeError('mine')", ACK)
    kit.publish_event()
    printed = edited.run(LOYALTY, "--limit", "1", code=1)
    assert "BrokenPipeError: mine" in printed and "su salida" not in printed


@pytest.mark.also_on_rabbitmq("3.10", reason="the sentence has the broker's words")
def test_a_closed_channel_shows_the_brokers_reason_and_no_advice_about_the_prefetch(edited):
    insert(edited, "delivery.channel.basic_publish('avisos', '', b'{}')", ACK)
    edited.kit.publish_event()
    consumer = start(edited)
    consumer.wait_for("no exchange 'avisos'")
    assert "prefetch" not in consumer.text()


def test_advice_that_has_not_helped_is_given_once(edited, kit):
    consumer = start(edited)
    for count in 1, 2:
        with kit.channel() as channel:
            channel.queue_delete(QUEUE)
        consumer.wait_for("Conectado de nuevo", count=count)
    assert consumer.text().count("quizá se borró la cola") == 2
    assert consumer.text().count("--prefetch") == 1


@pytest.mark.also_on_rabbitmq("3.10", reason="the sentence has the broker's words")
@pytest.mark.parametrize(
    "old, new, words",
    [
        ("QUEUE, durable=True", "QUEUE, exclusive=True", "o este script la pide en exclusiva"),
        ("declare(EXCHANGE,", "declare('amq.mio',", "reserved prefix 'amq.*'). Si el usuario"),
    ],
)
def test_a_refusal_that_the_script_has_caused_is_not_blamed_on_others(edited, old, new, words):
    edited.edit(LOYALTY, old, new, ", arguments=exchange.work_arguments(settings)", "")
    assert words in edited.run(LOYALTY, code=78)


def test_without_declare_retries_the_cause_and_the_handlers_error_are_shown_once(edited, kit):
    edited.edit(LOYALTY, f'"{QUEUE}"', '"mine"', "    exchange.declare_retries", "    # ")
    insert(edited, "1 / 0", WORK)
    consumer = start(edited)
    kit.publish_event()
    [line] = consumer.wait_for("declare_retries")
    assert "mine.retry.300s" in line and "ZeroDivisionError" in line
    consumer.wait_for(f"{LOYALTY}, línea {edited.line_with(LOYALTY, '1 / 0')}")
    with kit.channel() as channel:  # The copy has been tried again and again, and now it arrives.
        channel.queue_declare("mine.retry.300s", durable=True)
    consumer.wait_for("falló → mine.retry.300s")
    assert consumer.text().count("se declara de nuevo") == 1
    assert consumer.text().count("sigue sin existir") == 1 and "no admite" not in consumer.text()


# ---------------------------------------------------------------- a person stops the program


def assert_is_handled_at_its_first_attempt(kit) -> None:
    result = kit.call_ok(LOYALTY, "--limit", "1", "--json")
    record = json.loads(result.stdout)
    assert (record["outcome"], record["attempt"]) == ("done", 1)


@pytest.mark.heavy(reason="it takes many seconds")
def test_leaving_the_debugger_is_no_failure_and_no_crash(edited, kit):
    insert(edited, "breakpoint()", WORK)
    kit.publish_event()
    for _ in range(MAX_STARTS + 2):
        script = str(edited.folder / LOYALTY)
        result = edited.kit.run(script, "--limit=1", stdin="q\ny\n", PYTHONBREAKPOINT="")
        assert "(Pdb)" in result.stdout and "falló" not in result.stdout and not result.stderr
    assert_is_handled_at_its_first_attempt(edited.kit)


@pytest.mark.not_on_windows("it has no limit on the size of a file")
def test_a_commit_that_finds_no_room_on_the_disk_is_no_crash(edited, kit):
    edited.edit(LOYALTY, "event.nombre, WELCOME_POINTS", "event.nombre * 60_000, WELCOME_POINTS")
    little_room = "import resource; resource.setrlimit(resource.RLIMIT_FSIZE, (150_000, 150_000))"
    insert(edited, little_room, "    options = cli.")
    kit.publish_event()
    for _ in range(2):  # The second start is a redelivery, which is counted.
        edited.run(LOYALTY, "--limit=1", code=78)
    assert column(kit, "loyalty.db", "SELECT starts FROM kit_starts") == []
    assert_is_handled_at_its_first_attempt(edited.kit)
    assert kit.report(LOYALTY) == {"accounts": 1, "points": 100}


def test_an_error_of_the_script_before_the_commit_is_still_a_crash(edited, kit):
    edited.edit(LOYALTY, "basic_ack(delivery, line)", "basic_ack(delivery, line); 1 / 0")
    kit.publish_event()
    for _ in range(2):
        assert edited.kit.run(str(edited.folder / LOYALTY), "--limit=1").returncode == 1
    assert column(kit, "loyalty.db", "SELECT starts FROM kit_starts") == [1]


def test_a_second_ctrl_c_is_no_crash(edited, kit):
    insert(edited, 'print("begun"); __import__("time").sleep(600)', WORK)
    kit.publish_event()
    for _ in range(2):  # The second start is a redelivery, which is counted.
        consumer = start(edited)
        consumer.wait_for("begun")
        consumer.ctrl_c()
        consumer.wait_for("Otro Ctrl-C")
        assert consumer.interrupt() == 130
    assert column(kit, "loyalty.db", "SELECT starts FROM kit_starts") == []
    assert_is_handled_at_its_first_attempt(edited.kit)


# ---------------------------------------------------------------- two workers


def test_two_workers_with_a_slow_handler_are_told_once_why_they_take_turns(edited, kit):
    insert(edited, '__import__("time").sleep(0.5)', WORK)
    workers = [start(edited, "--prefetch=1") for _ in range(2)]
    assert "--prefetch 1" in workers[1].wait_for("tiene 2 consumidores")[0]
    for _ in range(6):
        kit.publish_event()
    wait_until(lambda: kit.report(LOYALTY)["accounts"] == 6, "all events")
    [line] = workers[1].wait_for("por turnos")
    assert "loyalty.db" in line and "before=" in line


def test_one_worker_with_a_slow_handler_is_not_told_of_turns(edited, kit):
    insert(edited, '__import__("time").sleep(0.5)', WORK)
    kit.publish_event()
    assert "por turnos" not in edited.run(LOYALTY, "--idle-timeout", "2")


# ---------------------------------------------------------------- settings and exports


def test_an_earlier_password_in_the_environment_is_named_and_not_shown(edited, kit):
    broker = BrokerUrl(kit.url)
    lines = f"RABBITMQ_PORT={broker.port}\nRABBITMQ_VHOST={broker.vhost}\nRABBITMQ_PASSWORD=guest\n"
    (edited.folder / ".env").write_text(lines, encoding="utf-8")
    environment = {"RABBITMQ_URL": "", "RABBITMQ_PASSWORD": SECRET, OVERRIDDEN_ON_PURPOSE: ""}
    result = kit.run(str(edited.folder / LOYALTY), **environment)
    warning, error = result.stderr.splitlines()
    assert result.returncode == 78 and SECRET not in result.stderr
    assert warning.startswith("Aviso: se usa RABBITMQ_PASSWORD del entorno de esta terminal")
    assert "RABBITMQ_PASSWORD viene del entorno" in error and "corrígelos en .env" not in error


@pytest.mark.heavy(reason="its cases take many seconds together")
@pytest.mark.parametrize(
    "respelled, outcome",
    [
        ("2026-01-31T09:00:00.120+00:00", "replayed"),
        ("2026-01-31T10:00:00.12+0100", "replayed"),
        ("2026-01-31 09:00:00.1200000Z", "replayed"),
        ("2026-01-31T09:00:01.120Z", "gone"),
    ],
)
def test_an_export_finds_its_dead_letter_however_a_tool_writes_the_time(
    kit, tmp_path, respelled, outcome
):
    kit.declare()
    written = "2026-01-31T09:00:00.120Z"
    headers = failed_headers(None, KeyError(), None, "loyalty", failed_at=written)
    kit.publish_event(queue="dead_letter_queue", headers=headers)
    file = tmp_path / "dead.jsonl"
    kit.call_ok("dead_letter_consumer.py", "--export", str(file))
    file.write_text(file.read_text("utf-8").replace(written, respelled), "utf-8")
    result = kit.call("dead_letter_consumer.py", "--replay", "--from", str(file), "--json")
    assert json.loads(result.stdout)["outcome"] == outcome and "otra terminal" not in result.stderr
    kit.wait_for_depth(QUEUE if outcome == "replayed" else "dead_letter_queue", 1)
