"""The judge says how it judges a program, a flag chooses the other way, and the verdict is last."""

import json
from contextlib import nullcontext

import pytest

from tests.support.student_programs import starter
from tools.commands import arguments, build, grade
from tools.judge import brokers
from tools.judge.display import JUDGED_AS_COURSE_NOTICE
from tools.judge.gradebook import batch, jobs
from tools.judge.results import ChallengeResult, Violation

pytestmark = [pytest.mark.slow, pytest.mark.any_broker]

# It names no field of the course's event, so the judge does not take it for one of the course.
COUNTS = """\
import os, pika

def on_event(channel, method, _, body):
    print(len(body))
    channel.basic_ack(method.delivery_tag)

channel = pika.BlockingConnection(pika.URLParameters(os.environ["RABBITMQ_URL"])).channel()
channel.queue_declare("altas", durable=True)
channel.queue_bind("altas", "user_events")
channel.basic_consume("altas", on_event)
channel.start_consuming()
"""
REJECTS = COUNTS.replace("basic_ack(method.delivery_tag", "basic_reject(method.delivery_tag, False")
NAMES_A_FIELD = f'{COUNTS}FIELD = "email"\n'


@pytest.fixture
def run(tmp_path, monkeypatch, capsys):
    """Return a function that runs a command on a program, and returns its code and its output."""
    monkeypatch.setenv("STATE_DIR", str(tmp_path / ".state"))
    monkeypatch.setattr(grade, "RESULTS_FOLDER", tmp_path / ".state")
    for module in "scenario", "checks":
        monkeypatch.setattr(f"tools.judge.stages.{module}.WORK_TIMEOUT_S", 2)
    monkeypatch.setattr("tools.judge.stages.course_checks.MAX_EVENTS_OFFERED", 2)

    def run(command, text, *flags):
        (file := tmp_path / "altas.py").write_text(text, encoding="utf-8")
        monkeypatch.setattr("terminal.console._output._json_mode", "--json" in flags)
        parsed = arguments.build_parser().parse_args([command, str(file), *flags])
        return {"build": build, "grade": grade}[command].run(parsed), capsys.readouterr().out

    return run


@pytest.mark.heavy(reason="it takes a program through the stages in both ways of judging")
def test_a_consumer_without_effects_is_told_of_the_flag_and_passes_stage_3_with_it(laptop, run):
    code, said = run("build", COUNTS, "--hint", "--hint")
    assert code == 1 and build.BY_EFFECTS in said and "start()" not in said
    verdict, advice, _ = said.splitlines()[-3:]
    assert verdict.startswith("No pasa la etapa 3: ") and advice == build.TRY_COURSE

    code, said = run("build", COUNTS, "--course", "--hint")
    assert JUDGED_AS_COURSE_NOTICE in said and build.UNCHANGED not in said and "✔ 3." in said
    assert code == 1 and "No pasa la etapa 8: " in said  # It acks what is not JSON.

    code, said = run("build", COUNTS, "--hint", "--json")
    assert json.loads(said).items() >= {"course": False, "passed_before": False}.items()


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
def test_no_course_makes_build_look_for_effects(laptop, run):
    _, said = run("build", NAMES_A_FIELD, "--no-course", "--json")
    assert json.loads(said).items() >= {"course": False, "why": "no effect"}.items()


def test_grade_ends_with_the_verdict_after_the_body_of_a_rejected_event(laptop, run):
    code, said = run("grade", REJECTS, "--course")
    assert code == 1 and JUDGED_AS_COURSE_NOTICE in said and '"event_type"' in said
    assert said.splitlines()[-1].startswith("NO VÁLIDO: pasa 2 de 8 etapas")


@pytest.mark.heavy(reason="it judges a whole challenge for one piece of advice")
def test_a_wrong_guess_costs_one_challenge_and_names_the_flag(laptop, run):
    code, said = run("grade", COUNTS)
    assert code == 1 and said.count("Veredicto del reto") == 1
    assert grade.TRY_COURSE in said.partition("Veredicto del reto")[2]
    assert said.splitlines()[-1].startswith("  Reto 1: NO VÁLIDO: ")


@pytest.mark.parametrize(
    "text, flags, ignores_queue",
    [(NAMES_A_FIELD, ["--no-course"], True), (COUNTS, [], False)],
    ids=["the user chose the challenges", "it fails for another reason"],
)
def test_otherwise_every_challenge_is_graded_and_the_end_shows_the_one_that_failed(
    run, monkeypatch, text, flags, ignores_queue
):
    def graded(_broker, _command, number, seed, *_, **__):
        broken = {"lost": Violation("lost", "1 perdido")} if number == 1 else {}
        verdict = "invalid" if broken else "valid"
        return ChallengeResult(number, seed, verdict, broken=broken, ignores_queue=ignores_queue)

    monkeypatch.setattr(brokers, "open_broker", lambda *_: nullcontext(""))
    monkeypatch.setattr(batch, "grade", graded)
    code, said = run("grade", text, *flags)
    assert code == 1 and grade.BY_CHALLENGES in said
    assert said.splitlines()[-4:] == [
        "  Reto 1: NO VÁLIDO: no se cumple «ningún evento se pierde»: 1 perdido",
        *(f"  Reto {number}: VÁLIDO" for number in (2, 4, 5)),
    ]
    _, said = run("grade", text, *flags, "--json")
    assert [json.loads(line)["course"] for line in said.splitlines()] == [False] * 4


def test_in_a_folder_the_flags_replace_only_the_guess(tmp_path):
    for_challenge = f"{COUNTS}STATE_DIR"
    texts = (
        COUNTS,
        NAMES_A_FIELD,
        "EFFECTS_FILE",
        for_challenge,
        "",
        starter(1).read_text("utf-8"),
        "",
    )
    for name, text in zip(("a.py", "b.py", "c.py", "d.py", "e.py", "reto1.py", "z.pdf"), texts):
        (tmp_path / name).write_text(text, encoding="utf-8")
    assert {
        course: [job.file.name for job in jobs.find_jobs(tmp_path, None, course) if job.course]
        for course in (None, True, False)
    } == {None: ["a.py", "b.py"], True: ["a.py", "b.py", "d.py", "e.py"], False: []}


@pytest.mark.parametrize("other", ["--challenge=1", "--command=python", "--no-course"])
def test_course_with_a_flag_that_contradicts_it_is_one_sentence(run, capsys, other):
    with pytest.raises(SystemExit) as end:
        run("grade", COUNTS, "--course", other)
    assert end.value.code == 2 and "--course" in capsys.readouterr().err


def test_with_json_a_challenge_that_is_not_run_has_its_line_too(run, monkeypatch):
    result = ChallengeResult(1, 0, "invalid", ignores_queue=True)
    monkeypatch.setattr(batch, "grade", lambda *_, **__: result)
    monkeypatch.setattr(grade.brokers, "open_broker", lambda *_: nullcontext(""))
    code, said = run("grade", COUNTS, "--json")
    verdicts = [(line["challenge"], line["verdict"]) for line in map(json.loads, said.splitlines())]
    assert (code, verdicts) == (
        1,
        [(1, "invalid"), (2, "ungraded"), (4, "ungraded"), (5, "ungraded")],
    )
