"""A consumer of the course's own project is judged on what it does with messages."""

import json
import re
import shutil
from dataclasses import replace

import pytest

from tests.support import handout_project
from tests.support.grading import checked, judge_of, outcome
from tests.support.handout_project import ACK, ADDRESS, BIND_DEAD_LETTERS, REJECT
from tests.support.pages import read
from tests.support.paths import ROOT
from tools.commands import build, grade
from tools.judge.gradebook import jobs
from tools.judge.hand_in import address, source_code
from tools.judge.stages.hints import REASONS
from tools.system.ports import free_port

pytestmark = [
    pytest.mark.slow,
    pytest.mark.any_broker,
]

PREFETCH = "channel.basic_qos(prefetch_count=1)"


@pytest.fixture
def consumer(tmp_path):
    return handout_project.write(tmp_path / "proyecto", free_port())[0]


def make_the_edit_that_the_judge_names(consumer):
    advice = address.explain_hard_coded_address(consumer)
    parameters, statement = re.search(r"son (\S+), después de (.+)\)", advice).groups()
    settings = consumer.with_name("settings.py")
    settings.write_text(f"{statement}\n{read(settings).replace(ADDRESS, parameters)}", "utf-8")


def stage_of_variant(kit, consumer, stage, old, new):
    make_the_edit_that_the_judge_names(consumer)
    assert old in read(consumer)
    return checked(judge_of(kit.url, consumer, read(consumer).replace(old, new)), stage)


@pytest.mark.heavy(reason="it judges the stages of one program three times")
def test_after_one_edit_build_and_grade_say_what_passed_and_what_was_not_checked(
    laptop, consumer, monkeypatch, capsys
):
    monkeypatch.setenv("STATE_DIR", str(laptop.state))
    assert build.main(consumer, None, 0, False) == 1
    said = capsys.readouterr().out
    assert "la línea 5 de settings.py" in said and "Traceback" not in said
    make_the_edit_that_the_judge_names(consumer)
    assert build.main(consumer, None, 0, False) == 3
    said = capsys.readouterr().out
    assert "".join(re.findall(r"(?m)^([✔·✘]) \d", said)) == "✔✔✔·✔··✔", said
    assert grade.main(consumer, None, None, 1, False) == 3
    assert "pudo comprobar; sin comprobar: 4, 6, 7" in capsys.readouterr().out
    assert laptop.depth("email_queue") == 1  # the student's own queue of that name


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
@pytest.mark.parametrize(
    "stage, why, old, new",
    [
        (2, "not durable", "QUEUE, durable=True", "QUEUE, exclusive=True"),
        (3, "not accepted", '"UsuarioCreado"', '"UserCreated"'),
        (3, "not accepted", ACK, f'channel.basic_publish("", "no_such_queue", body); {ACK}'),
        (3, "no ack", ACK, "pass"),
        (3, "auto ack", "QUEUE, on_event", "QUEUE, print, auto_ack=True"),
        (5, "lost", PREFETCH, "channel.queue_purge(QUEUE)"),
        (8, "ended", "except ValueError", "except KeyError"),
        (8, "not aside", REJECT, ACK),
        (8, "not aside", '"x-dead-letter-exchange": "dead_letters"', ""),
        (8, "for ever", "requeue=False", "requeue=True"),
        (8, "vanishes", PREFETCH, 'channel.queue_purge("dead_letter_queue")'),
    ],
)
def test_a_mistake_with_messages_fails_its_stage(kit, consumer, stage, why, old, new):
    assert stage_of_variant(kit, consumer, stage, old, new).failure.why == why


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
def test_a_dead_letter_queue_that_another_script_may_bind_neither_passes_nor_fails(kit, consumer):
    result = stage_of_variant(kit, consumer, 8, BIND_DEAD_LETTERS, "")
    assert not result.failure and "no declara" in result.unchecked


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
def test_the_kits_template_passes_although_it_asks_whether_its_queue_exists(kit, tmp_path):
    for package in "common", "terminal", "ecomarket":
        shutil.copytree(ROOT / package, tmp_path / package)
    text = read(ROOT / "docs" / "coupon_consumer.py")
    judge = replace(judge_of(kit.url, tmp_path / "coupon_consumer.py", text), course=True)
    assert outcome(judge)[0] is None


def test_a_folder_is_graded_by_stages_unless_a_challenge_is_chosen(consumer):
    make_the_edit_that_the_judge_names(consumer)
    found = [job for job in jobs.find_jobs(consumer.parent, None) if not job.skip_reason]
    assert [job.number for job in found] == [0] * len(handout_project.CONSUMERS)
    chosen = jobs.find_jobs(consumer.parent, [1])
    assert {job.number for job in chosen if not (job.is_imported and job.skip_reason)} == {1}


def test_a_program_for_the_judge_keeps_its_stages_wherever_it_writes_its_effects(consumer):
    assert not any(
        map(source_code.is_course_consumer, [*ROOT.glob("*.py"), *ROOT.glob("retos/*.py")])
    )
    (consumer.parent / "lib").mkdir()
    (consumer.parent / "lib" / "effects.py").write_text('NAME = "EFFECTS_FILE"')
    assert source_code.is_course_consumer(consumer)
    consumer.with_name("settings.py").write_text("from lib import effects")
    assert not source_code.is_course_consumer(consumer)


def test_a_default_address_in_a_module_does_not_stop_a_program_that_reads_the_variable(consumer):
    settings = 'import os\nURL = os.environ.get("rabbitmq_url".upper(), "amqp://localhost")\n'
    consumer.with_name("settings.py").write_text(settings)
    assert address.explain_hard_coded_address(consumer) == ""


def test_a_new_event_that_nobody_listens_to_is_no_retry(kit, consumer):
    announce = f'channel.basic_publish("amq.fanout", "", event["event_id"]); {ACK}'
    result = stage_of_variant(kit, consumer, 3, ACK, announce)
    assert not (result.failure or result.unchecked)


def test_a_consumer_finds_the_user_in_id(kit, consumer):
    result = stage_of_variant(kit, consumer, 3, 'event["nombre"]', 'event["id"]')
    assert not (result.failure or result.unchecked)


def test_a_retry_whose_body_was_written_again_is_no_accepted_event(kit, consumer, monkeypatch):
    monkeypatch.setattr("tools.judge.stages.course_checks.MAX_EVENTS_OFFERED", 2)
    retry = f'channel.basic_publish("", "dead_letter_queue", json.dumps(event | {{"n": 1}})); {ACK}'
    failure = stage_of_variant(kit, consumer, 3, ACK, retry).failure
    assert failure.why == "not accepted"
    sent = json.loads(failure.evidence.body)
    assert sent["event_id"] == failure.evidence.event
    assert set(sent) <= set(re.findall(r"\w+", REASONS["not accepted"].what_to_write))


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
@pytest.mark.parametrize(
    "new, why, words",
    [
        ('channel.queue_bind(QUEUE, "amq.fanout")', "unbound", "enlazada a amq.fanout, pero los"),
        ('channel.queue_bind(QUEUE, "registros")', "refused", "registros.*se publican en"),
        ("", "unbound", "no está enlazada a"),
    ],
    ids=["another exchange", "a missing exchange", "only its dead letters are bound"],
)
def test_a_queue_without_events_is_told_where_it_is_bound(kit, consumer, new, why, words):
    old = 'channel.queue_bind(QUEUE, "user_events")'
    failure = stage_of_variant(kit, consumer, 2, old, new).failure
    assert failure.why == why and re.search(f"{words} .*user_events", failure.reason)
    assert "dead_letters" not in failure.reason


READER = """import logging, os, pika
logging.basicConfig(level="INFO", format={log_format!r})
logging.info("empiezo")
channel = pika.BlockingConnection(pika.URLParameters(os.environ["RABBITMQ_URL"])).channel()
channel.queue_declare({queue!r}, durable=True)
channel.basic_consume({queue!r}, print)
channel.start_consuming()
"""


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
@pytest.mark.parametrize(
    "queue, log_format, why",
    [
        ("dead_letter_queue", "%(levelname)s:%(name)s:%(message)s", "reads dead letters"),
        ("altas", "%(asctime)s %(message)s", "unbound"),
    ],
)
def test_an_unbound_reader_gets_its_own_reason_and_only_its_own_lines_are_quoted(
    kit, tmp_path, queue, log_format, why
):
    program = READER.format(queue=queue, log_format=log_format)
    failure = checked(judge_of(kit.url, tmp_path / "lector.py", program), 2).failure
    assert failure.why == why
    assert failure.evidence.output[0].endswith("empiezo")
    assert "socket" not in "".join(failure.evidence.output).lower()
