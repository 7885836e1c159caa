"""A student edits a consumer: its handler, its tables, its declarations, or a copy of it."""

import json
import sqlite3
import uuid
from contextlib import closing

import pytest

from ecomarket import events
from terminal.urls import BrokerUrl
from tests.support.edited_kit import LOYALTY, EditedKit

pytestmark = pytest.mark.slow

DEAD = "dead_letter_consumer.py"
ONE = "--limit", "1"
OWN_QUEUE = '"loyalty_queue"', '"sms_queue"'
OWN_WORK = 'f"lealtad activada', 'f"SMS enviado'
LONGER = "work_arguments(settings)", "work_arguments(settings) | {'x-max-length': 50}"


@pytest.fixture
def edited(kit, tmp_path):
    kit.declare()
    return EditedKit(kit, tmp_path)


def start_and_stop(edited, script: str) -> str:
    running = edited.kit.start(str(edited.folder / script))
    running.wait_for("escucha")
    assert running.interrupt() == 0
    return running.text()


# ---------------------------------------------------------------- a mistake in the handler


def test_each_failure_names_its_line_and_the_traceback_is_printed_once(edited, kit, tmp_path):
    edited.edit(LOYALTY, "{event.nombre}", "{__import__('json').loads(event.nombre)}")
    line = edited.line_with(LOYALTY, "__import__")
    kit.publish_event()
    printed = edited.run(LOYALTY, "--limit", "4")
    assert printed.count(f'{LOYALTY}, línea {line}: return f"lealtad') == 4
    assert printed.count("Traceback") == 1
    assert "subscribing.py" not in printed and "ledger.py" not in printed

    location = f"{LOYALTY}:{line} (open_account)"
    assert f"lugar     {location}\n" in kit.call_ok(DEAD, "--full", *ONE).stdout
    assert json.loads(kit.call_ok(DEAD, "--json", *ONE).stdout)["error_location"] == location
    kit.call_ok(DEAD, "--export", str(tmp_path / "dead.jsonl"))
    assert json.loads((tmp_path / "dead.jsonl").read_bytes())["error_location"] == location
    kit.call_ok(DEAD, "--replay", "--from", str(tmp_path / "dead.jsonl"))
    [(properties, _)] = kit.messages("loyalty_queue")
    assert "x-error-location" not in properties.headers


def test_a_line_that_fails_shows_no_password_and_keeps_stdout_for_json(edited, kit):
    edited.edit(LOYALTY, "{event.nombre}", "{missing('amqp://ana:secreta@aula')}")
    kit.publish_event()
    result = kit.run_ok(str(edited.folder / LOYALTY), "--json", *ONE)
    assert json.loads(result.stdout)["outcome"] == "retry"
    assert "amqp://ana@aula" in result.stderr and "secreta" not in result.stderr


def test_a_new_column_is_named_at_the_start_and_can_be_added_as_the_page_says(edited, kit):
    kit.publish_event()
    assert "Aviso" not in edited.run(LOYALTY, *ONE)
    edited.edit(LOYALTY, "NOT NULL)", "NOT NULL, telefono TEXT)", "?, ?)", "?, ?, NULL)")
    assert "TABLES pide (user_id, nombre, points, telefono)" in start_and_stop(edited, LOYALTY)
    alter = "ALTER TABLE accounts ADD COLUMN telefono TEXT;"
    edited.edit(LOYALTY, "ROWID;", f"ROWID; {alter}")
    start_and_stop(edited, LOYALTY)
    edited.edit(LOYALTY, alter, "")
    kit.publish_event()
    assert "Aviso" not in edited.run(LOYALTY, *ONE)
    assert kit.report(LOYALTY) == {"accounts": 2, "points": 200}


# ---------------------------------------------------------------- declare()


@pytest.mark.also_on_rabbitmq("3.10", reason="the advice depends on the broker's words")
def test_the_advice_after_a_change_to_ones_own_queue_works(edited):
    edited.edit(LOYALTY, *OWN_QUEUE)
    start_and_stop(edited, LOYALTY)
    for change in (LONGER, LONGER[::-1]):
        edited.edit(LOYALTY, *change)
        printed = edited.run(LOYALTY, code=78)
        assert "setup_queues.py --remove sms_queue" in printed and "--reset" not in printed
        edited.run("setup_queues.py", "--remove", "sms_queue", "--yes")
        start_and_stop(edited, LOYALTY)


@pytest.mark.also_on_rabbitmq("3.10", reason="the advice depends on the broker's words")
def test_the_advice_after_durable_false_works(edited):
    edited.edit(LOYALTY, "QUEUE, durable=True", "QUEUE, durable=False")
    assert "dale otro nombre" in edited.run(LOYALTY, code=78)
    edited.edit(LOYALTY, *OWN_QUEUE)
    assert "quita también arguments" in edited.run(LOYALTY, code=78)
    edited.edit(LOYALTY, ", arguments=exchange.work_arguments(settings)", "")
    start_and_stop(edited, LOYALTY)


def test_a_declare_that_binds_only_on_its_first_call_binds(edited, kit):
    once = "    channel.queue_bind(", "    if next(FIRST, 0): channel.queue_bind("
    edited.edit(LOYALTY, *OWN_QUEUE, *once, "WELCOME_POINTS", "FIRST = iter([1])\nWELCOME_POINTS")
    start_and_stop(edited, LOYALTY)
    kit.publish_event()
    kit.wait_for_depth("sms_queue", 1)


# ---------------------------------------------------------------- a copy


@pytest.mark.heavy(reason="its cases take many seconds together")
@pytest.mark.parametrize(
    "has_original_run, flags", [(True, []), (False, []), (False, ["--ephemeral"])]
)
@pytest.mark.parametrize(
    "changes, kept",
    [
        (OWN_QUEUE, 'Consumer("loyalty"'),
        ((*OWN_QUEUE, *OWN_WORK), 'Consumer("loyalty"'),
        (('"loyalty"', '"sms"'), 'QUEUE = "loyalty_queue"'),
    ],
)
def test_a_copy_that_keeps_the_name_or_the_queue_is_told_its_line_and_takes_no_event(
    edited, kit, changes, kept, has_original_run, flags
):
    if has_original_run:
        start_and_stop(edited, LOYALTY)
    edited.edit(LOYALTY, *changes, save_as="mine.py")
    kit.publish_event()
    line = edited.line_with("mine.py", kept)
    refusal = edited.run("mine.py", *flags, *ONE, code=78)
    assert f"la línea {line} de mine.py" in refusal and LOYALTY in refusal
    assert "procesados 1." in edited.run(LOYALTY, *ONE)


def test_a_copy_of_a_consumer_that_is_not_in_consumers_cannot_take_its_queue(edited):
    names = '"loyalty"', '"sms"'
    edited.edit(LOYALTY, *OWN_QUEUE, *names, save_as="sms.py")
    start_and_stop(edited, "sms.py")
    edited.edit("sms.py", '"sms"', '"push"', save_as="push.py")
    for flags in [], ["--ephemeral"]:
        assert "sms_queue es la cola de sms, en sms.py" in edited.run("push.py", *flags, code=78)
    start_and_stop(edited, "sms.py")
    edited.edit("sms.py", '"sms_queue"', '"texts_queue"')  # The original gives its queue up.
    start_and_stop(edited, "push.py")


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.parametrize("changes", [OWN_QUEUE, ('"loyalty"', '"sms"')])
def test_an_original_that_has_renamed_its_file_is_still_guarded_from_its_copies(edited, changes):
    (edited.folder / LOYALTY).rename(edited.folder / "lealtad.py")
    start_and_stop(edited, "lealtad.py")
    edited.edit("lealtad.py", *changes, save_as="mine.py")
    assert "de mine.py" in edited.run("mine.py", *ONE, code=78)
    start_and_stop(edited, "lealtad.py")


def test_a_claim_ends_when_its_file_has_another_name_and_what_was_done_stays_done(edited, kit):
    edited.edit(LOYALTY, *OWN_QUEUE, '"loyalty"', '"sms"', save_as="first.py")
    edited.edit("first.py", '"sms_queue"', '"texts_queue"', save_as="second.py")
    event = events.user_created("Ana", "ana@eco.example")
    for script, outcome in ("first.py", "procesados 1."), ("second.py", "duplicados 1"):
        consumer = kit.start(str(edited.folder / script), *ONE)
        consumer.wait_for("escucha")
        kit.publish_event(event)
        assert consumer.end() == 0 and outcome in consumer.text()
        edited.edit(script, '"sms"', '"push"')
    edited.edit("second.py", '"push"', '"sms"')
    edited.edit("first.py", '"push"', '"sms"')
    assert "como second.py" in edited.run("first.py", *ONE, code=78)


def test_a_claim_that_has_ended_goes_back_to_the_script_that_consumers_lists(edited):
    edited.edit(LOYALTY, save_as="first.py")
    edited.edit(LOYALTY, *OWN_QUEUE, save_as="mine.py")
    edited.edit(LOYALTY, '"loyalty"', '"vip"')
    start_and_stop(edited, "first.py")
    edited.edit(LOYALTY, '"vip"', '"loyalty"')
    edited.edit("first.py", '"loyalty"', '"push"')
    assert f"como {LOYALTY}" in edited.run("mine.py", *ONE, code=78)


def test_a_copy_that_keeps_both_is_another_process_of_the_consumer(edited, kit):
    edited.edit(LOYALTY, *OWN_WORK, save_as="mine.py")
    kit.publish_event(kit.publish_event())
    assert "procesados 1." in edited.run("mine.py", *ONE)
    assert "duplicados 1" in edited.run(LOYALTY, *ONE)


def test_an_ephemeral_copy_that_changes_both_and_its_original_each_do_an_event_once(edited, kit):
    edited.edit(LOYALTY, *OWN_QUEUE, '"loyalty"', '"sms"', save_as="mine.py")
    copy = kit.start(str(edited.folder / "mine.py"), "--ephemeral", "--limit", "2")
    copy.wait_for("escucha")
    kit.publish_event(kit.publish_event())
    assert copy.end() == 0 and "procesados 1, duplicados 1" in copy.text()
    assert "procesados 1, duplicados 1" in edited.run(LOYALTY, "--limit", "2")
    assert kit.report(LOYALTY) == {"accounts": 1, "points": 100}


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.parametrize("changes", [('"sms_queue"', '"push_queue"'), ('"sms"', '"push"')])
def test_a_copy_that_has_run_only_with_an_ephemeral_queue_claims_nothing(edited, changes):
    edited.edit(LOYALTY, *OWN_QUEUE, '"loyalty"', '"sms"', save_as="sms.py")
    edited.edit("sms.py", *changes, save_as="look.py")
    edited.run("look.py", "--ephemeral", "--idle-timeout", "0.1")
    start_and_stop(edited, "sms.py")
    edited.run("sms.py", "--ephemeral", "--idle-timeout", "0.1")  # It does not give its claim up.
    for flags in [], ["--ephemeral"]:
        refusal = edited.run("look.py", *flags, *ONE, code=78)
        assert "de look.py" in refusal and "sms.py" in refusal


def test_a_script_that_consumers_lists_is_the_original_even_if_it_has_no_claim(edited):
    edited.edit(LOYALTY, *OWN_QUEUE, '"loyalty"', '"sms"', save_as="sms_consumer.py")
    edited.run("sms_consumer.py", "--ephemeral", "--idle-timeout", "0.1")
    listed = '"loyalty": "loyalty_queue",'
    edited.edit("ecomarket/__init__.py", listed, f'{listed} "sms": "sms_queue",')
    edited.edit("sms_consumer.py", '"sms_queue"', '"look_queue"', save_as="look.py")
    for flags in ["--ephemeral"], []:
        assert "como sms_consumer.py" in edited.run("look.py", *flags, *ONE, code=78)
    start_and_stop(edited, "sms_consumer.py")


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.parametrize("flags", [["--ephemeral"], []])
def test_a_script_and_an_earlier_ephemeral_one_of_its_name_each_do_an_event(edited, kit, flags):
    edited.edit(LOYALTY, *OWN_QUEUE, '"loyalty"', '"sms"', save_as="sms.py")
    edited.edit("sms.py", '"sms_queue"', '"push_queue"', save_as="push.py")
    event = events.user_created("Ana", "ana@eco.example")
    scripts = [["push.py", "--ephemeral"], ["sms.py", *flags]]
    for outcome in "procesados 1.", "duplicados 1":
        consumers = []
        for script, *its_flags in scripts:
            consumers.append(kit.start(str(edited.folder / script), *its_flags, *ONE))
            consumers[-1].wait_for("escucha")
        kit.publish_event(event)
        for consumer in consumers:
            assert consumer.end() == 0 and outcome in consumer.text()
        if not flags:  # With its durable queue, sms.py has claimed the name.
            assert "como sms.py" in edited.run("push.py", "--ephemeral", *ONE, code=78)
            scripts = [["sms.py"]]


def test_what_a_script_did_with_an_ephemeral_queue_stays_done_with_its_durable_one(edited, kit):
    edited.edit(LOYALTY, *OWN_QUEUE, '"loyalty"', '"sms"', save_as="sms.py")
    event = events.user_created("Ana", "ana@eco.example")
    for flags, outcome in (["--ephemeral"], "procesados 1."), ([], "duplicados 1"):
        consumer = kit.start(str(edited.folder / "sms.py"), *flags, *ONE)
        consumer.wait_for("escucha")
        kit.publish_event(event)
        assert consumer.end() == 0 and outcome in consumer.text()


@pytest.mark.heavy(reason="its cases take many seconds together")
@pytest.mark.parametrize(
    "starts",
    [
        ["a sms one ephemeral new", "b sms two ephemeral new", "b sms two durable done"],
        ["a look one ephemeral new", "b sms one durable new", "c look one ephemeral refused"],
        ["a look one ephemeral new", "b sms one durable new", "a look two ephemeral done"],
        ["a sms one ephemeral new", "b sms two durable new", "a sms three ephemeral refused"],
        ["a sms one durable new", "b sms one durable done", "a sms two durable done"],
        ["b sms one ephemeral new", "a sms one durable done", "b sms two ephemeral refused"],
        ["a sms one ephemeral new", "b sms two durable new", "b sms three durable done"],
        ["a sms one ephemeral new", "b sms two ephemeral new", "b sms three ephemeral done"],
        ["a sms one durable new", "b sms two ephemeral refused", "a sms three ephemeral done"],
    ],
    ids=", ".join,
)
def test_a_script_keeps_what_it_has_done_whoever_claims_its_name_or_queue(edited, kit, starts):
    event = events.user_created("Ana", "ana@eco.example")
    for file, name, queue, kind, outcome in map(str.split, starts):
        changes = '"loyalty_queue"', f'"{queue}"', '"loyalty"', f'"{name}"'
        edited.edit(LOYALTY, *changes, save_as=f"{file}.py")
        flags = ["--ephemeral"] if kind == "ephemeral" else []
        if outcome == "refused":
            assert f"de {file}.py" in edited.run(f"{file}.py", *flags, *ONE, code=78)
            continue
        consumer = kit.start(str(edited.folder / f"{file}.py"), *flags, *ONE)
        consumer.wait_for("escucha")
        kit.publish_event(event)
        assert consumer.end() == 0
        assert ("procesados 1." if outcome == "new" else "duplicados 1") in consumer.text()


def test_a_script_that_came_after_an_ephemeral_one_keeps_its_claim_under_another_file(edited):
    edited.edit(LOYALTY, *OWN_QUEUE, '"loyalty"', '"sms"', save_as="sms.py")
    edited.edit("sms.py", '"sms_queue"', '"look_queue"', save_as="look.py")
    edited.run("look.py", "--ephemeral", "--idle-timeout", "0.1")
    start_and_stop(edited, "sms.py")
    (edited.folder / "sms.py").rename(edited.folder / "texts.py")
    start_and_stop(edited, "texts.py")
    edited.edit("texts.py", '"sms"', '"push"', save_as="push.py")
    assert "sms_queue es la cola de sms" in edited.run("push.py", *ONE, code=78)


def test_a_script_that_came_after_an_ephemeral_one_keeps_its_claim_with_another_queue(edited, kit):
    edited.edit(LOYALTY, *OWN_QUEUE, '"loyalty"', '"sms"', save_as="sms.py")
    edited.edit("sms.py", '"sms_queue"', '"look_queue"', save_as="look.py")
    edited.run("look.py", "--ephemeral", "--idle-timeout", "0.1")
    start_and_stop(edited, "sms.py")
    event = kit.publish_event()
    assert "procesados 1." in edited.run("sms.py", *ONE)
    edited.edit("sms.py", '"sms_queue"', '"texts_queue"')
    start_and_stop(edited, "sms.py")
    edited.edit("sms.py", '"sms"', '"push"', save_as="push.py")
    assert "texts_queue es la cola de sms" in edited.run("push.py", *ONE, code=78)
    (edited.folder / "sms.py").rename(edited.folder / "texts.py")
    kit.publish_event(event)
    assert "duplicados 1" in edited.run("texts.py", *ONE)


def test_an_original_keeps_its_claim_and_its_events_through_renames_while_ephemeral(edited, kit):
    event = kit.publish_event()
    edited.run(LOYALTY, *ONE)
    (edited.folder / LOYALTY).rename(edited.folder / "lealtad.py")
    edited.run("lealtad.py", "--ephemeral", "--idle-timeout", "0.1")
    edited.edit("lealtad.py", '"loyalty_queue"', '"push_queue"', save_as="mine.py")
    assert "como lealtad.py" in edited.run("mine.py", *ONE, code=78)
    edited.edit("lealtad.py", *OWN_QUEUE)
    original = kit.start(str(edited.folder / "lealtad.py"), "--ephemeral", *ONE)
    original.wait_for("escucha")
    kit.publish_event(event)
    assert original.end() == 0 and "duplicados 1" in original.text()


def test_an_ephemeral_copy_takes_no_event_of_an_original_that_has_just_been_renamed(edited, kit):
    start_and_stop(edited, LOYALTY)
    edited.edit(LOYALTY, *OWN_QUEUE, save_as="look.py")
    (edited.folder / LOYALTY).rename(edited.folder / "lealtad.py")
    copy = kit.start(str(edited.folder / "look.py"), "--ephemeral", *ONE)
    copy.wait_for("escucha")
    kit.publish_event()
    assert copy.end() == 0 and "procesados 1." in copy.text()
    assert "procesados 1." in edited.run("lealtad.py", *ONE)


@pytest.mark.parametrize("how", ["in place", "with its file"])
def test_a_consumer_whose_queue_is_renamed_still_knows_what_it_has_done(edited, kit, how):
    event = kit.publish_event()
    edited.run(LOYALTY, *ONE)
    script = LOYALTY if how == "in place" else "mine.py"
    edited.edit(LOYALTY, *OWN_QUEUE, *OWN_WORK, save_as=script)
    if how == "with its file":
        (edited.folder / LOYALTY).unlink()
    start_and_stop(edited, script)
    kit.publish_event(event)
    kit.publish_event()
    assert "procesados 1, duplicados 1" in edited.run(script, "--limit", "2")


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.parametrize(
    "scope, done_at",
    [("\tsms_queue", 7.5), ("", 7.25), ("", 7)],
    ids=["its own row", "a row for every scope", "a row for every source"],
)
def test_what_a_copy_stored_in_format_9_is_reported_and_stays_done(edited, kit, scope, done_at):
    earlier = kit.publish_event()
    edited.run(LOYALTY, *ONE)
    key = earlier.id + scope if scope else uuid.UUID(earlier.id).bytes
    with closing(sqlite3.connect(kit.state / "loyalty.db")) as db, db:
        db.execute("DROP TABLE done")
        db.execute("CREATE TABLE done (event_id BLOB PRIMARY KEY, done_at INTEGER NOT NULL)")
        db.execute("INSERT INTO done VALUES (?, ?)", (key, done_at))
        db.execute("ALTER TABLE kit_scripts DROP COLUMN scope")
        db.execute("INSERT INTO kit_scripts VALUES ('mine.py', 'sms_queue')")
    edited.edit(LOYALTY, *OWN_QUEUE, *OWN_WORK, save_as="mine.py")
    assert "cuentas: 1" in edited.run("mine.py", "--report")
    edited.run("mine.py", code=78)
    (edited.folder / LOYALTY).unlink()
    start_and_stop(edited, "mine.py")
    kit.publish_event(earlier)
    kit.publish_event()
    printed = edited.run("mine.py", "--limit", "2", "--json").splitlines()
    assert [json.loads(line)["outcome"] for line in printed[:2]] == ["duplicate", "done"]


# ---------------------------------------------------------------- fields, types and delays


def test_an_order_that_is_sent_again_with_a_new_time_is_discarded_by_its_own_id(edited, kit):
    edited.edit(LOYALTY, "declare=declare)", 'declare=declare, types=["PedidoCreado"])')
    for number in 7, 8:
        for created_at in "10:00:00", "10:00:05":
            order = {"event_type": "PedidoCreado", "event_id": f"pedido-{number}"}
            kit.publish(json.dumps(order | {"created_at": created_at}).encode())
    printed = edited.run(LOYALTY, "--limit", "4")
    assert printed.index("¿Es el mismo evento") < printed.index("con un id propio")
    kit.call_ok(DEAD, "--discard", "--error", "ReusedId", "--id", "pedido-7", "--yes")
    [(_, body)] = kit.messages("dead_letter_queue")
    assert json.loads(body)["event_id"] == "pedido-8"


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.parametrize("event_format", ["cloudevents", "flat"])
def test_a_field_survives_the_outbox_the_retries_and_a_replay(edited, kit, event_format):
    publisher = "events_publisher_levels.py"
    edited.edit(publisher, "email, options.format)", "email, options.format, tel={'móvil': [5]})")
    nowhere = BrokerUrl(kit.url).with_address("127.0.0.1", 9)
    user = "--level=3", "--nombre=Ana", "--email=a@eco.com", f"--format={event_format}"
    edited.run(publisher, *user, "--timeout=1", "--url", nowhere, code=69)
    edited.run(publisher, "--resume", "--url", f"{kit.url},{nowhere}")
    edited.edit(LOYALTY, "{event.nombre}", "{event.data['telefono']}")
    edited.run(LOYALTY, "--limit", "4")
    edited.edit(LOYALTY, "'telefono'", "'tel'")
    kit.call_ok(DEAD, "--replay")
    assert "para {'móvil': [5]}" in edited.run(LOYALTY, *ONE)


def test_flat_events_of_a_second_type_are_not_taken_for_duplicates(edited, kit):
    edited.edit(LOYALTY, "declare=declare", "declare=declare, types=['Baja', 'Pago']")
    for fields in ({"event_id": 1}, {"event_id": 1, "event_type": "Pago"}, {"event_id": 1}, {}):
        kit.publish(json.dumps({"event_type": "Baja", "user_id": 7} | fields).encode())
    kit.publish_event(events.new_event("Otro"))
    printed = edited.run(LOYALTY, "--limit", "5")
    assert "procesados 2, duplicados 1, de otro tipo 1, a dead_letter_queue 1" in printed
    assert "falta event_id" in printed


def test_a_listed_type_is_one_type_however_it_is_spelt(edited, kit):
    edited.edit(LOYALTY, "declare=declare", "declare=declare, types=['PagoAceptado']")
    edited.edit(LOYALTY, "{event.nombre}", "{event.type}")
    for spelling in "pago.aceptado", "PagoAceptado", "PAGO_ACEPTADO", "pago.rechazado":
        kit.publish(json.dumps({"event_type": spelling, "event_id": 1, "user_id": 7}).encode())
    printed = edited.run(LOYALTY, "--limit", "4")
    assert "procesados 1, duplicados 2, de otro tipo 1" in printed
    assert "activada para PagoAceptado" in printed


@pytest.mark.heavy(reason="it takes many seconds")
def test_own_delays_are_declared_checked_and_freed(edited, kit):
    edited.add_sms('QueueName("sms_queue", retry_delays=(7))')
    assert "sms_queue.retry.7s" in edited.run("setup_queues.py", "--check", code=1)
    assert edited.run("setup_queues.py").count("sms_queue.retry") == 1
    flag = "--show", "mermaid", "--retry-delays", "9"
    assert "sms_queue.retry.9s" in edited.run("setup_queues.py", *flag)
    edited.run("setup_queues.py", "--free")
    assert kit.node.management.request("GET", f"queues/{kit.vhost}") == []


@pytest.mark.parametrize("entry", ['("sms_queue", (1, 2))', 'QueueName("sms_queue", (0,))'])
def test_a_wrong_line_in_consumers_is_named(edited, entry):
    edited.add_sms(entry)
    assert "la línea de sms no vale" in edited.run("setup_queues.py", code=78)
