"""`kit.py build` as a command: its hints, its progress, --watch, and its table."""

import json
import os
import subprocess
import sys
from contextlib import nullcontext

import pytest

from tests.support.grading import grade_all, rows
from tests.support.pages import read
from tests.support.paths import ROOT
from tests.support.running import Running
from tests.support.student_programs import stage_solution
from tools.board.export import render_standalone_page
from tools.brokers import discovery
from tools.commands import build
from tools.judge import brokers
from tools.judge.gradebook import batch, jobs
from tools.judge.gradebook.table import ResultsCsvWriter
from tools.judge.harness import load, report
from tools.judge.results import BuildResult, ChallengeResult, Violation
from tools.judge.stages import progress
from tools.judge.stages.grading import StageJudge
from tools.judge.stages.skeleton import SKELETONS

pytestmark = pytest.mark.slow

SKELETON = read(SKELETONS / "consumer.py.txt")
BIND = 'channel.queue_bind("mi_cola", "user_events")'


def written(file, text):
    file.write_text(text, encoding="utf-8")
    return file


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
def test_in_a_students_vhost_a_queue_of_the_same_name_keeps_its_messages(
    laptop, tmp_path, monkeypatch, capsys
):
    def names():
        return [
            {
                each["name"]
                for each in laptop.node.management.request(
                    "GET", f"{kind}/{laptop.url.rpartition('/')[2]}?columns=name"
                )
            }
            for kind in ("queues", "exchanges")
        ]

    monkeypatch.setenv("STATE_DIR", str(laptop.state))
    with laptop.channel() as channel:
        channel.queue_declare("mi_cola", durable=True)
        channel.basic_publish("", "mi_cola", b"de antes")
    before = names()
    assert build.main(written(tmp_path / "mío.py", stage_solution(8)), None, 0, False) == 0
    assert "Ninguna etapa necesita un broker propio" in capsys.readouterr().out
    assert names() == before and laptop.depth("mi_cola") == laptop.depth("loyalty_queue") == 1


@pytest.mark.heavy(reason="it judges a program again for each hint")
@pytest.mark.any_broker
def test_hints_come_in_two_steps_and_a_stage_that_was_passed_is_named(
    laptop, tmp_path, monkeypatch, capsys
):
    def said(hints=0):
        assert build.main(tmp_path / "mío.py", None, hints, False) == 1
        return capsys.readouterr().out

    monkeypatch.setenv("STATE_DIR", str(laptop.state))
    first = said(hints=1)
    assert "Dónde mirar" in first and "channel.queue_declare()" in first
    assert "mi_cola" not in first and "ya la pasabas" not in first
    with monkeypatch.context() as unchanged:
        unchanged.setattr(brokers, "open_broker", lambda *_: pytest.fail("it asks for a broker"))
        assert 'queue_declare("mi_cola"' in said(hints=1)
    written(tmp_path / "mío.py", stage_solution(3))
    assert "entregado al proceso 1" in said(hints=1)
    assert "queue:mi_cola" in read(laptop.state / "etapa.html")
    written(tmp_path / "mío.py", stage_solution(3).replace(BIND, ""))
    assert "La etapa 2 ya la pasabas" in said()


@pytest.mark.heavy(reason="it starts a node for one run of the command")
@pytest.mark.any_broker
def test_the_command_writes_a_skeleton_and_ends_its_json_with_the_stage(server, tmp_path):
    ran = subprocess.run(
        [sys.executable, ROOT / "kit.py", "build", "mío.py", "--json"],
        cwd=tmp_path,
        env=os.environ | {"STATE_DIR": str(tmp_path)},
        capture_output=True,
        encoding="utf-8",
    )
    assert ran.returncode == 1 and read(tmp_path / "mío.py") == SKELETON, ran.stderr
    assert (
        json.loads(ran.stdout).items()
        >= {
            "passed": 1,
            "of": 8,
            "stage": 2,
            "warnings": [],
            "course": False,
            "reason": "el programa no declara ninguna cola",
        }.items()
    )


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
@pytest.mark.any_broker
def test_the_table_of_a_folder_has_the_stage_and_says_what_is_no_program(laptop, tmp_path):
    (folder := tmp_path / "entregas").mkdir()
    written(folder / "ana.py", 'open("datos.json")\n' + stage_solution(2))
    for name in "datos.json", "reto1_eva.ipynb", "leo.docx", "reto2.go":
        (folder / name).write_text("{}")
    assert grade_all(folder, folder / "notas.csv") == 0
    assert {
        name: (row["etapa"], row["frase"][:15]) for name, row in rows(folder / "notas.csv").items()
    } == {
        "ana.py": ("2", "pasa 2 de 8 eta"),
        "reto1_eva.ipynb": ("", "es un cuaderno:"),
        "leo.docx": ("", "es un documento"),
        "reto2.go": ("", "no es un progra"),
        "datos.json": ("", "el juez no ve a"),
    }


def test_warnings_precede_the_result_and_are_in_the_json_and_the_table(
    tmp_path, monkeypatch, capsys
):
    result = BuildResult(8, 8, warnings=["uno", "dos"])
    monkeypatch.setenv("STATE_DIR", str(tmp_path))
    monkeypatch.setattr(brokers, "open_broker", lambda *_: nullcontext(""))
    monkeypatch.setattr(StageJudge, "check_all_stages", lambda *_: result)
    assert build.main(tmp_path / "mío.py", None, 0, False) == 0
    assert capsys.readouterr().out.endswith(f"Aviso: uno.\nAviso: dos.\n\n{build.ALL_PASSED}\n")
    assert result.as_json() == {"passed": 8, "of": 8, "warnings": ["uno", "dos"]}
    with ResultsCsvWriter(tmp_path / "notas.csv", tmp_path) as table:
        table.write_result("ana.py", ChallengeResult(0, 1, "valid", warnings=result.warnings), "")
    assert rows(tmp_path / "notas.csv")["ana.py"]["warnings"] == "uno | dos"


def test_another_file_with_the_name_of_the_progress_is_set_aside(tmp_path):
    file = written(tmp_path / "etapas.json", '["mis", "etapas"]')
    assert progress.save_result(file, "mío.py", BuildResult(3, 8), 0, "abc").best == 3
    assert (tmp_path / "etapas.json.orig").read_text() == '["mis", "etapas"]'


def test_the_judge_deletes_its_own_page_and_sets_any_other_aside(tmp_path, monkeypatch, capsys):
    page, own = tmp_path / "etapa.html", render_standalone_page([])
    monkeypatch.setattr(report, "_render_page", lambda *_: own)
    page.write_text(own, encoding="utf-8")  # as a release left it, without a record
    for text in "<p>mine</p>", f"{own}<p>my notes</p>":
        assert report.write_page(None, Violation("lost", ""), "", page)
        assert capsys.readouterr().out == ""
        page.write_text(text, encoding="utf-8")
        report.write_page(None, None, "", page)
        kept = tmp_path / capsys.readouterr().out.split()[-1].removesuffix(".")
        assert kept.read_text(encoding="utf-8") == text and not page.exists()


def test_the_progress_of_an_earlier_release_is_kept(tmp_path):
    stored = {"mío.py": {"best": 7, "failure": [8, "for ever"], "hints": 1}}
    file = written(tmp_path / "etapas.json", json.dumps(stored))
    assert progress.load_cached_failure(file, "mío.py", "abc") is None
    assert progress.save_result(file, "mío.py", BuildResult(3, 8), 0, "abc").best == 7


@pytest.mark.heavy(reason="it judges a program twice, for a rare timeout")
@pytest.mark.any_broker
def test_on_an_overloaded_machine_a_timeout_is_no_verdict(laptop, tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("STATE_DIR", str(laptop.state))
    monkeypatch.setattr(load, "MAX_PAUSE_S", 0)  # every pause of the judge is now too long
    assert build.main(file := tmp_path / "mío.py", None, 0, False) == 3
    shown = capsys.readouterr().out
    assert "no se pudo juzgar la etapa 2" in shown and "✘" not in shown
    assert not (laptop.state / "etapas.json").exists()
    assert batch.run_job(laptop.url, jobs.GradingJob(file, 0, ""), 1).verdict == "unknown"


@pytest.mark.heavy(reason="it starts a node, and judges a program after each edit")
@pytest.mark.any_broker
def test_watch_keeps_its_broker_and_checks_the_failing_stage_first(server, tmp_path):
    file = written(tmp_path / "mío.py", stage_solution(1))
    watching = Running(
        [sys.executable, str(ROOT / "kit.py"), "build", str(file), "--watch"],
        os.environ | {"STATE_DIR": str(tmp_path), "PYTHONUTF8": "1", "PYTHONUNBUFFERED": "1"},
        tmp_path,
    )
    try:
        watching.wait_for(build.WATCHING, timeout=180)
        written(file, stage_solution(2))
        watching.wait_for(build.WATCHING, 2, timeout=120)
    finally:
        watching.interrupt(60)
    after_save = watching.text().partition("ha cambiado.\n")[2]
    assert after_save.startswith("La etapa 2 ya pasa.") and "Etapas: 2 de 8" in after_save
    assert watching.text().count(discovery.STARTING) == 1
