"""The kit and a student's program want the same queue names, and neither loses a queue to it."""

import re
from dataclasses import replace

import pytest

from admin.queues import freeing
from common import exchange
from common.exchange import DEAD_LETTER_QUEUE as DLQ
from common.exchange import EXCHANGE
from ecomarket import CONSUMERS
from terminal.exit_codes import EXIT_CHECK_FAILED
from tests.support.names import declare_a_project, declare_as_a_student, queues_of
from tests.support.refusals import DEAD, EMAIL, PUBLISHER, SETUP, SIMULATOR, USER, assert_refused
from tests.support.waiting import wait_until

NAMES = (*CONSUMERS.values(), DLQ)
FREE = (SETUP, "--free")


@pytest.fixture
def kit(kit):
    return kit.with_api()


# ---------------------------------------------------------------- looking


@pytest.mark.slow
@pytest.mark.any_broker
def test_looking_at_an_empty_broker_takes_no_name(kit, tmp_path):
    for command in (
        (SETUP, "--show", "text"),
        (SETUP, "--dry-run"),
        (DEAD, "--idle-timeout", "0.1"),
        (DEAD, "--summary"),
        (DEAD, "--replay"),
        (DEAD, "--discard"),
        (DEAD, "--export", str(tmp_path / "fallidos.jsonl")),
    ):
        kit.call_ok(*command)
    assert kit.call(SETUP, "--check").returncode == EXIT_CHECK_FAILED
    assert "ninguna cola del broker choca" in kit.run("kit.py", "doctor").stdout
    kit.start(SETUP, "--watch").wait_for("no hay colas")
    assert queues_of(kit) == set()


# ---------------------------------------------------------------- --free


@pytest.mark.slow
@pytest.mark.parametrize("queue_type, answer", [("quorum", {}), ("classic", {"typed": "s\n"})])
def test_one_command_lets_a_student_declare_all_the_names(kit, queue_type, answer):
    kit.using(queue_type=queue_type, delays="7").declare()
    with kit.channel() as channel:
        channel.queue_declare("facturas", durable=True)
        channel.queue_bind("facturas", EXCHANGE)
    assert "ya puede usar sus nombres" in kit.call_ok(*FREE, **answer).stdout
    assert queues_of(kit) - {DLQ} == {"facturas"}
    declare_as_a_student(kit, *NAMES)
    kit.publish_event()
    kit.wait_for_depth("facturas", 1)


@pytest.mark.parametrize("queue_type", ["quorum", "classic"])
def test_empty_classic_queues_are_named_and_stay_without_a_yes(kit, queue_type):
    project = declare_a_project(kit)
    refused = kit.using(queue_type=queue_type).call(*FREE, "--force", typed="\n")
    assert refused.returncode == 1 and queues_of(kit) == project
    named = refused.stdout.partition("son clásicas")[2]
    assert all(name in named for name in project - {DLQ})
    assert f"Colas: {len(project) - 1}," in refused.stdout + refused.stderr


@pytest.mark.parametrize("queue_type", ["quorum", "classic"])
def test_a_students_queues_are_never_freed(kit, queue_type):
    kit = kit.using(queue_type=queue_type)
    students = {"email_queue", "loyalty_queue.retry.5s", "loyalty_queue.retry.2000", DLQ}
    declare_as_a_student(kit, *students)
    kit.publish(b"mine", queue="email_queue")
    assert "No hay nada que liberar" in kit.call_ok(*FREE, "--yes").stdout
    with kit.channel() as channel:
        exchange.declare_queue(channel, exchange.topology(kit.settings, "loyalty_queue")[1])
    assert "email_queue" in kit.call_ok(*FREE, "--yes", "--force").stdout.partition("conserva")[2]
    assert queues_of(kit) == students and kit.depth("email_queue") == 1


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.slow
@pytest.mark.any_broker
def test_messages_are_named_and_need_a_yes_also_without_a_management_api(kit):
    blind = kit.using(management="http://127.0.0.1:9")
    kit.using(delays="5,30,120").declare()
    kit.publish_event(queue=DLQ)
    refused = blind.call(*FREE)
    assert refused.returncode == 1 and f"{DLQ} · listos: 1" in refused.stdout
    assert "--yes" in refused.stderr and kit.depth(DLQ) == 1
    assert freeing.NO_API in blind.call_ok(*FREE, "--yes").stdout
    assert queues_of(kit) == set()


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.slow
@pytest.mark.parametrize("flags, named", [((), "leen de email_queue"), (("--ephemeral",), EMAIL)])
def test_nothing_is_freed_while_a_program_runs_that_would_declare_it_again(kit, flags, named):
    kit.declare()
    before, running = queues_of(kit), kit.start_consumer("email", *flags)
    settings = replace(kit.settings, management_url=kit.node.management_url)
    wait_until(lambda: freeing._declaring_programs(settings), "the API to list the consumer")
    assert_refused(kit.call(*FREE, "--yes", "--force"), 1, named, "Detenlos")
    assert queues_of(kit) >= before
    running.interrupt()
    kit.call_ok(*FREE)
    assert not queues_of(kit) & before


@pytest.mark.slow
@pytest.mark.any_broker
def test_names_that_are_taken_again_at_once_are_not_called_free(kit, monkeypatch):
    kit.declare()
    delete_queues = freeing.delete_queues

    def delete_and_declare(*arguments, **more):
        code = delete_queues(*arguments, **more)
        kit.declare()
        return code

    monkeypatch.setattr(freeing, "delete_queues", delete_and_declare)
    assert_refused(kit.call(*FREE), 1, "no están libres", "email_queue")


# ---------------------------------------------------------------- the student came first


@pytest.mark.parametrize(
    "command",
    [
        (SETUP,),
        (EMAIL, "--idle-timeout", "1"),
        (PUBLISHER, "--level", "3", *USER),
        (SIMULATOR,),
        ("users_service.py", "--port", "0"),
    ],
    ids=lambda command: command[0],
)
def test_a_script_that_meets_a_students_queue_says_all_that_differs_and_creates_none(kit, command):
    arguments = {"x-dead-letter-exchange": "dead_letters", "x-message-ttl": 60_000}
    declare_as_a_student(kit, "email_queue", arguments=arguments)
    kit.publish(b"mine", queue="email_queue")
    differences = ("x-queue-type", "'dead_letters'", "x-dead-letter-routing-key", "'60000'")
    assert_refused(kit.call(*command), 78, "email_queue ya existe", *differences, "otro vhost")
    assert queues_of(kit) == {"email_queue"} and kit.depth("email_queue") == 1


@pytest.mark.parametrize(
    "command",
    [
        (SETUP,),
        (SETUP, "--check"),
        (EMAIL, "--idle-timeout", "1"),
        (DEAD, "--summary"),
        pytest.param(("kit.py", "doctor"), marks=pytest.mark.heavy(reason="--check says the same")),
        pytest.param(("kit.py", "smoke"), marks=pytest.mark.slow),
    ],
    ids=" ".join,
)
def test_beside_a_project_the_ways_to_keep_it_come_once_and_before_a_reset(kit, command):
    project = declare_a_project(kit)
    result = (kit.run if command[0] == "kit.py" else kit.call)(*command)
    said, advice = result.stdout + result.stderr, ["otro QUEUE_TYPE", "otro vhost", "--reset"]
    assert result.returncode and re.findall("|".join(advice), said) == advice, said
    assert queues_of(kit) == project


def test_each_of_the_students_queues_is_named_by_what_creates_shows_or_replaces_queues(kit):
    declare_as_a_student(kit, *NAMES)
    assert_refused(kit.call(SETUP), 78, *NAMES)
    assert_refused(kit.call(DEAD, "--discard", "--yes"), 78, f"{DLQ} ya existe", "otro vhost")
    for result in kit.call(SETUP, "--show", "text"), kit.call(SETUP, "--reset", typed="n\n"):
        named = result.stdout.partition("no constan como suyas")[2]
        assert all(name in named for name in NAMES), result
    assert "x-dead-letter-routing-key" in kit.call(SETUP, "--check").stdout
    assert queues_of(kit) == set(NAMES)
