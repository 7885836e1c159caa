"""What released versions wrote still opens, and programs written against them still run.

tests/released/record.py made the files of each version, by running it.
"""

import json
import os
import shutil
import sqlite3
import subprocess
import textwrap
import time
import tracemalloc
import uuid
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pika
import pytest

from ecomarket import maildir
from ecomarket.ledger import Ledger
from tests.support.environments import new_environment
from tests.support.kit import Kit, succeeded
from tests.support.names import declare_as_a_student
from tests.support.paths import ROOT
from tests.support.releases import (
    EIGHTH,
    ELEVENTH,
    FIFTH,
    FIRST,
    FOURTH,
    RELEASED,
    SECOND,
    SIXTH,
    THIRD,
    VERSIONS,
    Classroom,
    released_script,
    without_deprecations,
)
from tools.system.packages import pip_install

pytestmark = pytest.mark.any_broker
EMAIL, LOYALTY, ANALYTICS = CONSUMERS = (
    "email_consumer_simple.py",
    "loyalty_consumer_simple.py",
    "analytics_consumer.py",
)
PUBLISHER, SIMULATOR, SETUP, DEAD = (
    "events_publisher_levels.py",
    "simulate_fail_publisher.py",
    "setup_queues.py",
    "dead_letter_consumer.py",
)
USER = "--nombre", "Juan", "--email", "juan@eco.com"
EMAILS = (
    "CREATE TABLE IF NOT EXISTS outbox (event_id TEXT PRIMARY KEY, recipient TEXT, message BLOB);"
)
REPORTS = {
    EMAIL: "correos enviados: 3",
    LOYALTY: "cuentas: 3, puntos: 300\n",
    ANALYTICS: "eventos contados: 3",
}


@pytest.fixture
def kit(kit: Kit) -> Kit:
    """With the one retry of the recordings: declaring a queue costs more than most of a test."""
    return kit.using(delays="0.2")


def records(result) -> list[dict]:
    return [json.loads(line) for line in result.stdout.splitlines()]


def read(path: Path, sql: str) -> list[tuple]:
    with closing(sqlite3.connect(path)) as db:
        return db.execute(sql).fetchall()


# ---------------------------------------------------------------- state


@pytest.fixture(params=VERSIONS)
def version(request):
    return request.param


@pytest.fixture
def stored(kit, version):
    """Return the kit on a copy of the STATE_DIR of that version."""
    shutil.copytree(RELEASED / version / "state", kit.state)
    for script in CONSUMERS:  # as if it had run today: after 90 days an event is forgotten
        with closing(sqlite3.connect(kit.state / f"{script.partition('_')[0]}.db")) as db, db:
            db.execute("UPDATE done SET done_at = ?", [int(time.time())])
    return kit


@pytest.fixture
def old(stored, version):
    """Return that kit with its queues, and what that version sent."""
    stored.declare()
    return stored, json.loads((RELEASED / version / "messages.json").read_text(encoding="utf-8"))


def publish(kit, messages: list[dict], queue: str | None = None) -> None:
    for message in messages:
        properties = pika.BasicProperties(**message["properties"])
        kit.publish(message["body"].encode(), queue=queue, properties=properties)


def test_the_reports_count_what_a_released_version_did(stored, version):
    assert stored.report(EMAIL) == {"emails": 4}
    assert stored.report(LOYALTY) == {"accounts": 4, "points": 400}
    invented_at = "eco.com" if version in VERSIONS[: VERSIONS.index(ELEVENTH)] else "eco.example"
    domains = ["eco.com", "eco.com", "mar.org", invented_at, invented_at]
    assert stored.report(ANALYTICS)["by_domain"] == Counter(domains)
    newest = stored.call_ok(EMAIL, "--report").stdout.splitlines()
    assert newest[0] == "correos enviados: 4"
    assert "Prueba" in newest[2]  # the last event


def test_an_event_that_a_released_version_did_is_a_duplicate_when_it_comes_again(old):
    kit, messages = old
    publish(kit, messages["sent"])
    for script in CONSUMERS:
        result = kit.call_ok(script, "--limit", "3", "--json")
        assert [record["outcome"] for record in records(result)] == ["duplicate"] * 3
    assert kit.report(EMAIL) == {"emails": 4}


def test_resume_sends_what_a_released_version_left_unconfirmed_under_the_same_ids(old):
    kit, _ = old
    left = read(kit.state / "publisher.db", "SELECT event_id, body FROM unconfirmed ORDER BY rowid")
    assert len(left) == 2
    kit.call_ok(PUBLISHER, "--resume")
    assert [
        (properties.message_id, body) for properties, body in kit.messages("loyalty_queue")
    ] == left
    assert read(kit.state / "publisher.db", "SELECT * FROM unconfirmed") == []


def test_dead_letters_of_a_released_version_are_replayed_from_its_export(old, version):
    kit, messages = old
    publish(kit, messages["dead_letters"], queue="dead_letter_queue")
    summary = records(kit.call_ok(DEAD, "--summary", "--json"))
    assert {(record["consumer"], record["count"]) for record in summary} == {
        ("email", 1),
        ("loyalty", 1),
    }
    kit.call_ok(DEAD, "--replay", "--from", str(RELEASED / version / "dead_letters.jsonl"))
    assert kit.depth("dead_letter_queue") == 0
    for queue, message in zip(("email_queue", "loyalty_queue"), messages["dead_letters"]):
        [(properties, body)] = kit.messages(queue)
        assert body.decode() == message["body"]
        assert (properties.message_id, properties.headers["x-replays"]) == (
            message["properties"]["message_id"],
            1,
        )


@pytest.mark.parametrize("version", [FIRST, SECOND])
@pytest.mark.parametrize("made_up", [str, uuid.uuid4], ids=["no id", "the id of a copy"])
def test_an_early_export_of_events_without_message_id_is_replayed_also_as_one_array(
    old, version, made_up, tmp_path
):
    kit, messages = old
    exported = (RELEASED / version / "dead_letters.jsonl").read_bytes()
    lines = [json.loads(line) for line in exported.splitlines()]
    for line, message in zip(lines, messages["dead_letters"]):
        line["id"] = message["properties"]["message_id"] = str(made_up())
    publish(kit, messages["dead_letters"], queue="dead_letter_queue")
    (tmp_path / "array.json").write_text(json.dumps(lines, indent=2))
    kit.call_ok(DEAD, "--replay", "--from", "array.json")
    assert [
        body.decode()
        for queue in ("email_queue", "loyalty_queue", "dead_letter_queue")
        for _, body in kit.messages(queue)
    ] == [line["body"] for line in lines]


@pytest.mark.parametrize("version", [FIRST])
def test_a_uuid_without_hyphens_is_the_same_event_and_the_same_user(old):
    kit, messages = old
    event = json.loads(messages["sent"][0]["body"])
    event["data"]["user_id"] = event["data"]["user_id"].replace("-", "")
    for event_id in event["id"].replace("-", ""), uuid.uuid4().hex:
        kit.publish(json.dumps(event | {"id": event_id}).encode())
    assert "procesados 1, duplicados 1." in kit.call_ok(LOYALTY, "--limit", "2").stdout
    assert kit.report(LOYALTY) == {"accounts": 4, "points": 500}


def test_the_queues_that_a_released_version_declared_are_those_of_today(kit, version):
    queues = json.loads((RELEASED / version / "queues.json").read_text(encoding="utf-8"))
    with kit.channel() as channel:
        for name, arguments in queues.items():
            channel.queue_declare(name, durable=True, arguments=arguments)
    kit.call_ok(SETUP)


# ---------------------------------------------------------------- e-mails as files


def put_email(state: Path, event_id: str, day: int, folder: str = "new", marks: str = "") -> Path:
    """Write an e-mail of January as the first version did."""
    file = state / "outbox" / folder / f"{event_id}.ecomarket{marks}"
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_bytes(
        b"From: a@eco.com\r\nTo: =?utf-8?q?Zo=C3=AB?=\r\n <z@eco.com>\r\n"
        b"Date: Mon, %02d Jan 2026 10:00:00 -0000\r\n\r\nHola" % day
    )
    return file


def taken_in(state: Path) -> list[str]:
    """Take them in as the consumer does, and return the events in the order of the rows."""
    ledger = Ledger(state, "email", EMAILS)
    try:
        maildir.add_from_files(ledger, state)
        return [
            event_id for [event_id] in ledger.execute("SELECT event_id FROM outbox ORDER BY rowid")
        ]
    finally:
        ledger.db.close()


def test_emails_kept_as_files_are_taken_in_once_and_stay_where_they_are(tmp_path):
    files = [
        put_email(tmp_path, "b", day=2),
        put_email(tmp_path, "a", day=3, folder="cur"),
        put_email(tmp_path, "c", day=1, folder="cur", marks=";2,S"),
    ]
    assert taken_in(tmp_path) == ["c", "b", "a"]
    assert taken_in(tmp_path) == ["c", "b", "a"]
    assert read(
        tmp_path / "email.db", "SELECT recipient, message FROM outbox WHERE event_id = 'b'"
    ) == [("z@eco.com", files[0].read_bytes())]
    assert all(file.exists() for file in files)


def test_a_report_counts_the_emails_in_files_without_a_database_and_creates_none(kit):
    put_email(kit.state, "a", day=1)
    assert kit.report(EMAIL) == {"emails": 1}
    assert [path.name for path in kit.state.iterdir()] == ["outbox"]


def test_a_start_does_not_read_the_ids_of_all_stored_emails(tmp_path):
    put_email(tmp_path, "7", day=1)
    ledger = Ledger(None, "email", EMAILS)
    ledger.db.executemany("INSERT INTO outbox VALUES (?, '', '')", zip(range(50_000)))
    tracemalloc.start()
    maildir.add_from_files(ledger, tmp_path)
    _, most_bytes = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert most_bytes < 500_000


def test_the_newest_email_is_last_whoever_wrote_it(tmp_path):
    put_email(tmp_path, "b", day=5)
    assert taken_in(tmp_path) == ["b"]
    put_email(tmp_path, "a", day=2)
    assert taken_in(tmp_path)[-1] == "b"
    put_email(tmp_path, "later", day=9)  # an old consumer runs again
    assert taken_in(tmp_path)[-1] == "later"


def test_two_processes_take_in_the_same_emails_at_once(tmp_path):
    for number in range(200):
        put_email(tmp_path, f"event-{number}", day=1 + number % 28)
    with ThreadPoolExecutor(4) as pool:
        for found in pool.map(taken_in, [tmp_path] * 4):
            assert len(found) == 200


def test_an_email_that_cannot_be_read_gets_one_sentence_and_is_taken_in_later(tmp_path, capsys):
    put_email(tmp_path, "a", day=1)
    unreadable = tmp_path / "outbox" / "new" / "b.ecomarket"
    unreadable.mkdir()
    (tmp_path / "outbox" / "new" / "c.ecomarket").mkdir()
    assert taken_in(tmp_path) == ["a"]
    [line] = capsys.readouterr().err.splitlines()
    assert str(tmp_path / "outbox" / "new") in line and "y otros" in line
    unreadable.rmdir()
    put_email(tmp_path, "b", day=2)
    assert taken_in(tmp_path) == ["a", "b"]


# ---------------------------------------------------------------- programs


@pytest.fixture
def first(kit, tmp_path):
    return Classroom(kit, tmp_path / "copies", FIRST)


@pytest.fixture
def second(kit, tmp_path):
    return Classroom(kit, tmp_path / "copies", SECOND)


def is_unchanged(script: str, version: str) -> bool:
    """Return whether the release before this one has the same script, which is tested with it."""
    before = VERSIONS[VERSIONS.index(version) - 1]
    return released_script(before, script) == released_script(version, script)


@pytest.mark.slow
@pytest.mark.parametrize("version", VERSIONS[1:])
def test_the_seven_scripts_of_later_versions_run_as_they_stand(kit, tmp_path, version):
    later = Classroom(kit, tmp_path / "copies", version)
    assert "analytics_queue" in later.run_ok(SETUP)
    check_publishers_and_consumers(later)
    check_failures_and_dead_letters(later)


def check_publishers_and_consumers(later: Classroom) -> None:
    for level in "123":
        later.run_ok(PUBLISHER, "--level", level, *USER)
    later.run_ok(PUBLISHER, "--resume")
    for script, report in REPORTS.items():
        if is_unchanged(script, later.version):
            later.kit.call_ok(script, "--limit", "3")  # Today's empties the queue at less cost.
        else:
            assert "procesados 3." in later.run_ok(script, "--limit", "3")
            assert report in later.run_ok(script, "--report")


def check_failures_and_dead_letters(later: Classroom) -> None:
    kit = later.kit
    # Since b942c0e, 3 says that the check had no management API to ask.
    is_early = later.version in VERSIONS[: VERSIONS.index(SIXTH)]
    assert later.run(SETUP, "--check").returncode == (0 if is_early else 3)
    later.run_ok(SIMULATOR, "--mode", "permanent", "--consumer", "email", "--count", "2")
    later.run_ok(SIMULATOR, "--mode", "flaky", "--consumer", "email")
    assert "procesados 1, a reintentar 1, a dead_letter_queue 2." in later.run_ok(
        EMAIL, "--limit", "4"
    )
    assert "mensajes fallidos vistos: 2" in later.run_ok(DEAD, "--idle-timeout", "0.5")
    assert "total: 2" in later.run_ok(DEAD, "--summary")
    export = later.folder / "export.jsonl"
    later.run_ok(DEAD, "--export", str(export))
    later.run_ok(DEAD, "--replay", "--from", str(export))
    assert (kit.depth("dead_letter_queue"), kit.depth("email_queue")) == (0, 2)
    later.run_ok(EMAIL, "--limit", "2")
    later.run_ok(DEAD, "--discard", "--yes")
    assert kit.depth("dead_letter_queue") == 0
    later.run_ok(SETUP, "--reset", "--yes", "--force")


@pytest.mark.parametrize("version", VERSIONS)
def test_a_consumer_written_after_the_page_of_a_released_version_runs(kit, tmp_path, version):
    classroom = Classroom(kit, tmp_path / "copies", version)
    classroom.run_ok("coupon_consumer.py", "--idle-timeout", "0.5")  # declares its queue
    event = kit.publish_event()
    kit.publish_event(event)
    kit.publish(b"no event")
    assert "a dead_letter_queue 1" in classroom.run_ok("coupon_consumer.py", "--limit", "3")
    assert classroom.run_ok("coupon_consumer.py", "--report") == "cupones: 1\n"
    assert records(classroom.run("coupon_consumer.py", "--report", "--json")) == [{"coupons": 1}]
    assert read(kit.state / "coupon.db", "SELECT user_id FROM coupons") == [(event.user_id,)]
    assert kit.depth("dead_letter_queue") == 1


def test_loyalty_and_analytics_of_the_first_version_run_as_they_stand(first):
    first.kit.declare()
    for _ in range(2):
        first.kit.publish_event()
    for script in (LOYALTY, ANALYTICS):
        first.run_ok(script, "--limit", "2")
    assert first.run_ok(LOYALTY, "--report") == "cuentas: 2, puntos: 200\n"
    assert "eco.com  2  █" in first.run_ok(ANALYTICS, "--report")


CALLS_A_SERVICE = """
from common import console
from common.cli import run
from common.consumer import Consumer, main

def call(event, state):
    with open(state.folder / "calls", "a") as calls:
        calls.write(event.id + "\\n")
    if event.nombre == "Eva":
        raise OSError("el servicio no responde")
    state.db.execute("INSERT INTO seen VALUES (?)", [event.id])
    return "llamado"

def consumer(settings):
    console.say(str(settings.state_dir))
    return Consumer("loyalty", call, lambda state: {}, lambda counts: [], elsewhere=True,
                    schema="CREATE TABLE IF NOT EXISTS seen (id TEXT)",
                    summary=lambda state: "resumen de " + state.folder.name)

run(lambda: main(consumer, "Llama a un servicio."))
"""


def test_a_consumer_of_the_first_version_may_call_a_service_and_depend_on_the_settings(first):
    kit = first.kit
    kit.declare()
    event = kit.publish_event()
    kit.publish_event(event)
    (first.folder / "service.py").write_text(CALLS_A_SERVICE, encoding="utf-8")
    printed = first.run_ok("service.py", "--limit", "2")
    assert printed.startswith(f"{kit.state}\n") and "procesados 1, duplicados 1" in printed
    assert (kit.state / "calls").read_text().split() == [event.id]


@pytest.mark.parametrize(
    "script, arguments",
    [
        (EMAIL, ()),
        (PUBLISHER, ("--level", "1", *USER)),
        (SIMULATOR, ()),
        (SETUP, ()),
        (DEAD, ("--summary",)),
    ],
)
def test_a_script_of_the_first_version_that_cannot_run_says_what_to_use(first, script, arguments):
    result = first.run(script, *arguments)
    assert (result.returncode, result.stdout) == (78, "")
    [sentence] = without_deprecations(result.stderr).splitlines()
    assert sentence.startswith(f"{script}, línea ")
    assert "esta versión del kit no tiene common." in sentence
    assert "usa el script de esta versión" in sentence


@pytest.mark.parametrize(
    "program, name",
    [
        ("from common.watching import Watcher", "common.watching"),
        ("import common.letters", "common.letters"),
        ("from common import smtp", "common.smtp"),
        ("from common.retry import next_step", "common.retry.next_step"),
        ("from common.state import unwritable", "common.state.unwritable"),
        ("from common import cli\ncli.run(lambda: cli.parser(''))", "common.cli.parser"),
        (
            "from common import cli\ndef main():\n"
            "    from common.publishing import ConfirmedConnection\n"
            "cli.run(main)",
            "common.publishing.ConfirmedConnection",
        ),
    ],
)
def test_a_name_that_is_gone_ends_in_one_sentence_with_the_page_that_explains_it(
    first, program, name
):
    (first.folder / "program.py").write_text(f"print('antes')\n{program}\n", encoding="utf-8")
    result = first.run("program.py")
    assert (result.returncode, result.stdout) == (78, "antes\n")
    [sentence] = without_deprecations(result.stderr).splitlines()
    assert sentence.startswith("program.py, línea ") and f"no tiene {name};" in sentence
    assert sentence.endswith("como explica docs/estudiantes/cambiar-el-kit.md.")


@pytest.mark.parametrize(
    "program",
    [
        "from terminal import cli; from common.retry import nothing",
        "import common.terminal.nothing",
        "from terminal import cli; cli.nothing",
        "from terminal import cli; cli.parser",  # Only common.cli had it.
        "from common import cli; cli.run(nothing=1)",
    ],
)
def test_a_name_that_no_release_had_gets_pythons_own_error(first, program):
    (first.folder / "program.py").write_text(program, encoding="utf-8")
    result = first.run("program.py")
    assert result.returncode == 1
    assert 'program.py", line 1' in result.stderr and "esta versión" not in result.stderr


def test_files_left_from_an_older_kit_are_not_read(first):
    """Who unpacks the new version over the old one keeps them."""
    (first.folder / "common" / "console.py").write_text("raise SystemExit('old')")
    (first.folder / "program.py").write_text("from common import console\nconsole.say('hola')")
    assert first.run_ok("program.py") == "hola\n"


def test_channels_of_connect_have_the_verbs_that_they_had(second, kit):
    (second.folder / "program.py").write_text(
        """
from common.config import load
from common.connection import connect

with connect(load()) as connection:
    channel = connection.channel()
    channel.queue_declare("q", durable=True)
    for text in "abc":
        channel.basic_publish("", "q", text)
    for method, properties, body in channel.consume("q", inactivity_timeout=0.5):
        print(body)
        if body != b"a":
            break
        channel.basic_ack(method.delivery_tag)
    channel.cancel()
    connection.sleep(0.1)

    def on_message(own, method, properties, body):
        print("de nuevo", body)
        if body == b"c":
            own.stop_consuming()

    channel.basic_consume("q", on_message, auto_ack=True)
    channel.start_consuming()
""",
        encoding="utf-8",
    )
    assert second.run_ok("program.py") == "b'a'\nb'b'\nde nuevo b'c'\n"  # b was never acked


def test_a_channel_of_connect_confirms_each_message_by_itself(second, kit):
    (second.folder / "program.py").write_text(
        """
from pika.exceptions import UnroutableError
from common.config import load
from common.connection import connect

with connect(load()) as connection:
    channel = connection.channel()
    channel.confirm_delivery()
    channel.queue_declare("q", durable=True)
    for queue in "q", "none":
        try:
            channel.basic_publish("", queue, "x", mandatory=True)
        except UnroutableError as error:
            print("devuelto", error.messages[0].method.routing_key)
    channel.basic_consume("q", lambda own, method, *_: own.basic_cancel(method.consumer_tag))
    channel.start_consuming()
""",
        encoding="utf-8",
    )
    assert second.run_ok("program.py") == "devuelto none\n"
    kit.wait_for_depth("q", 1)


def test_a_callback_runs_in_the_thread_that_consumes_and_may_stop_before_its_ack(second, kit):
    (second.folder / "program.py").write_text(
        """
import sqlite3
from common.config import load
from common.connection import connect

db = sqlite3.connect(":memory:")  # of use in this thread alone
with connect(load()) as connection:
    channel = connection.channel()
    channel.queue_declare("q", durable=True)
    for text in "abcd":
        channel.basic_publish("", "q", text)

    def on_message(own, method, properties, body):
        print(db.execute("SELECT ?", [body]).fetchone()[0])
        if body == b"b":
            own.stop_consuming()
        own.basic_ack(method.delivery_tag)
        if body == b"c":
            raise SystemExit("basta")

    for _ in range(2):
        channel.basic_consume("q", on_message)
        channel.start_consuming()
""",
        encoding="utf-8",
    )
    result = second.run("program.py")
    assert (result.stdout, without_deprecations(result.stderr)) == ("b'a'\nb'b'\nb'c'\n", "basta\n")
    assert [body for _, body in kit.messages("q")] == [b"d"]


BEGINNING = """
from common.exchange import CONSUMERS, declare, declare_queue, retry_arguments, topology
import json, pika, threading
from common import cli, events
from common.config import ConfigError, Settings, load
from common.connection import connect

def main():
    with connect(load()) as connection:
        channel = connection.channel()
        channel.queue_declare("q", durable=True)
"""
PUBLISH = """
channel.confirm_delivery()
event = events.user_created("Ana", "ana@eco.com")
channel.basic_publish("user_events", "", events.encode(event), events.properties(event, 2))
print(events.decode(channel.basic_get("email_queue")[2]).nombre)"""
PROGRAMS = {  # what follows BEGINNING, and what it prints
    "declare a consumer": ('declare(channel, load(), "email")' + PUBLISH, "Ana"),
    "declare by keyword": ('declare(channel, load(), consumer="email")' + PUBLISH, "Ana"),
    "declare_queue binds": (
        'declare_queue(channel, topology(load(), "email")[1])' + PUBLISH,
        "Ana",
    ),
    "retry_arguments": ('print(*retry_arguments("q", 5).values())', "5000  q"),
    "check_user": (
        """
try: events.check_user(None, "a@eco.com", KeyError)
except KeyError: print("no")""",
        "no",
    ),
    "Ledger and Outbox": (
        """
from common.ledger import Ledger
from common.outbox import Outbox
ledger = Ledger(load().state_dir, "mine", schema="CREATE TABLE t (a);")
print(*(ledger.once(one, lambda: "hecho") for one in [events.new_id()] * 2))
ledger.commit(), ledger.close(), Outbox(ledger.folder).close()""",
        "hecho None",
    ),
    "Settings by position, and a wrong password": (
        """
wrong = Settings((load().urls[0].replace(":guest", ":x"),), (1,), ".", "classic", None, "")
try: connect(wrong).__enter__()
except ConfigError as error: print(wrong.queue_type, str(error)[:19])""",
        "classic El broker no acepta",
    ),
    "sleep and timers": (
        """
got = []
channel.basic_consume("q", lambda *message: got.append(message[3]), auto_ack=True)
connection.remove_timeout(connection.call_later(0, lambda: print("never")))
connection.call_later(0.1, lambda: channel.basic_publish("", "q", "x"))
while not got: connection.sleep(0.1)
print(got, len(channel.consumer_tags))""",
        "[b'x'] 1",
    ),
    "a deleted queue ends both loops": (
        """
delete = lambda: connection.channel().queue_delete("q")
channel.basic_consume("q", print)
connection.call_later(0, delete)
channel.start_consuming()
channel.queue_declare("q", durable=True)
connection.call_later(0, delete)
print(list(channel.consume("q", exclusive=True)))""",
        "[]",
    ),
    "stopped by another thread": (
        """
channel.basic_consume("q", print)
threading.Thread(target=connection.add_callback_threadsafe, args=[channel.stop_consuming]).start()
channel.start_consuming()
print(channel.consumer_tags)""",
        "[]",
    ),
    "transactions": (
        """
with connection.channel() as other:
    other.tx_select()
    other.basic_publish("", "q", "a"), other.tx_rollback()
    other.basic_publish("", "q", "b"), other.tx_commit()
print(channel.basic_get("q")[2], other.is_closed)""",
        "b'b' True",
    ),
    "RPC": (
        """
got, back = [], channel.queue_declare(queue="", exclusive=True).method.queue
connection.channel().basic_consume(
    "q", lambda own, _, asked, body: own.basic_publish("", asked.reply_to, body * 2))
channel.basic_consume(queue=back, on_message_callback=lambda *m: got.append(m[3]), auto_ack=True)
channel.basic_publish("", "q", "ab", pika.BasicProperties(reply_to=back))
while not got: connection.process_data_events(time_limit=None)
print(got)""",
        "[b'abab']",
    ),
    "Tally with options of one's own": (
        """
from argparse import Namespace
from common.views.tally import Tally
tally = Tally(Namespace(count=2, level=3))
tally.counts.update(["confirmed", "returned"])
print(tally.exit_code())""",
        "3",
    ),
}


def run_program(classroom, lines: str):
    (classroom.folder / "program.py").write_text(
        f"{BEGINNING}{textwrap.indent(lines, ' ' * 8)}\ncli.run(main)\n", encoding="utf-8"
    )
    return classroom.run("program.py")


@pytest.mark.parametrize("lines, printed", PROGRAMS.values(), ids=PROGRAMS)
def test_what_kept_its_name_works_as_it_did(first, lines, printed):
    assert succeeded(run_program(first, lines)).stdout == f"{printed}\n"


@pytest.mark.parametrize(
    "lines, code, words",
    [
        (
            "from common.simulation import obey\nobey({}, 'email', tries=4)",
            78,
            "no tiene obey() con esos parámetros",
        ),
        (
            "from common.ledger import Ledger\nLedger(None, 'a').note_start('1')",
            78,
            "no tiene Ledger.note_start",
        ),
        (
            "channel.confirm_delivery()\nchannel.basic_publish('none', '', 'x')",
            69,
            "El broker cerró el canal (NOT_FOUND - no exchange 'none'",
        ),
    ],
)
def test_what_cannot_work_ends_in_one_sentence_with_the_reason(first, lines, code, words):
    result = run_program(first, lines)
    [sentence] = without_deprecations(result.stderr).splitlines()
    assert result.returncode == code and words in sentence


SUBSCRIBES = """
from common.consuming.subscription import Subscription
from common.terminal.config import load

subscription = Subscription("mine", load(), {ephemeral}, None, lambda: False)
subscription.exchange_declare("user_events", "fanout")
subscription.queue_declare("mine")
subscription.queue_bind("mine", "user_events")
subscription.connect("mine", 10)
received = []
while len(received) < 2:
    subscription.return_what_waited()
    subscription.declare_again()
    received += filter(None, [subscription.receive(0.1)])
received[0].channel.basic_ack(received[0].tag)
subscription.check()
subscription.close()
print(*(one.body.decode() for one in received), subscription.problem, subscription.connected_at > 0)
"""


@pytest.mark.parametrize("ephemeral", [False, True])
def test_a_subscription_delivers_and_returns_what_the_program_did_not_ack(kit, tmp_path, ephemeral):
    program = Classroom(kit, tmp_path / "copies", FOURTH).folder / "program.py"
    program.write_text(SUBSCRIBES.format(ephemeral=ephemeral), encoding="utf-8")
    running = kit.start(str(program))
    running.wait_for("mine: escucha")
    for body in b"a", b"b":
        kit.publish(body)
    assert (running.end(), running.out[-1]) == (0, "a b None True")
    if not ephemeral:
        kit.wait_for_depth("mine", 1)
        assert [body for _, body in kit.messages("mine")] == [b"b"]


@pytest.mark.parametrize(
    "version, fields", [(FIRST, 6), (SECOND, 7), (THIRD, 8), (FOURTH, 8), (FIFTH, 8), (SIXTH, 8)]
)
def test_a_handler_gets_an_event_with_the_fields_of_its_version(kit, tmp_path, version, fields):
    classroom = Classroom(kit, tmp_path / "copies", version)
    script = classroom.folder / LOYALTY
    script.write_bytes(script.read_bytes().replace(b"{event.nombre}", b"{len(event._asdict())}"))
    kit.declare()
    kit.publish_event()
    assert f"activada para {fields} " in classroom.run_ok(LOYALTY, "--limit", "1")


OPENS_THE_PUBLISHER = """
from terminal import cli
from terminal.tally import Tally
from events_publisher_levels import level_2_persistent, opened

options = cli.publisher_options("", None)
with opened(options, Tally(options)) as (channel, sleep, events):
    list(level_2_persistent(channel, events))
"""


def test_todays_publisher_opens_with_the_options_of_6_0(kit, tmp_path):
    kit.declare()
    program = tmp_path / "program.py"
    program.write_text(OPENS_THE_PUBLISHER, encoding="utf-8")
    kit.run_ok(str(program), "--level", "2", *USER, PYTHONPATH=str(ROOT))
    kit.wait_for_depth("email_queue", 1)


def test_a_refused_consumer_of_6_0_is_not_told_that_it_created_no_queue(kit, tmp_path):
    """It declares its retry queues before its own."""
    declare_as_a_student(kit, "coupon_queue")
    kit.publish(b"mine", queue="coupon_queue")
    refused = Classroom(kit, tmp_path / "copies", EIGHTH).run("coupon_consumer.py")
    assert refused.returncode == 78 and "ha creado" not in refused.stderr
    assert "no ha cambiado ni borrado las colas de tu programa" in refused.stderr
    assert kit.depth("coupon_queue") == 1


def test_in_the_environment_of_an_early_version_a_sentence_says_how_to_update_it(second, tmp_path):
    python = new_environment(tmp_path / "venv")
    if failure := pip_install(python, "pika==1.4.4", "python-dotenv"):
        (pytest.fail if os.environ.get("CI") else pytest.skip)(f"no package index: {failure}")
    doctor = "-c", "from tools.commands import doctor; exit(doctor.main())"
    for command, code in ([second.folder / EMAIL], 78), ([SETUP], 78), (doctor, 1):
        result = subprocess.run(
            [python, *command],
            cwd=ROOT,
            env=second.kit.environment(),
            capture_output=True,
            encoding="utf-8",
        )
        assert result.returncode == code and "Traceback" not in result.stderr
        assert "1.4.4: actualízalo con python -m pip install" in result.stdout + result.stderr
