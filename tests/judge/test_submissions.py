"""`kit.py grade`, with programs as students submit them."""

import os
import shutil
import socket
import subprocess
import sys
import tracemalloc
from contextlib import nullcontext

import pytest

from tests.support.grading import judged
from tests.support.running import Running
from tests.support.student_programs import NUMBERS, changed, solution, stage_solution, starter
from tools.commands import grade as grade_command
from tools.judge import brokers
from tools.judge.challenges.grading import grade
from tools.judge.gradebook import batch, jobs
from tools.judge.gradebook.rows import summarize_result
from tools.judge.hand_in import known_problems
from tools.judge.hand_in.no_proxy import no_proxy_variables
from tools.system.ports import free_port

pytestmark = pytest.mark.any_broker

CONSUMES = "channel.basic_consume("


def test_a_program_finds_the_file_beside_it_and_leaves_none_there(shared_node, tmp_path):
    (tmp_path / "datos").mkdir()
    (tmp_path / "datos" / "puntos.json").write_text("100")
    text = 'open("datos/puntos.json"); open("nuevo.txt", "w")\n'
    text += 'open(__file__ + ".db", "w")\n' + solution(4)
    assert judged(shared_node, text, 4, tmp_path).verdict == "valid"
    assert sorted(os.listdir(tmp_path)) == ["datos", "program.py"]


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
def test_a_right_program_is_valid_behind_a_proxy(shared_node, tmp_path, monkeypatch):
    with socket.socket() as proxy:
        proxy.bind(("127.0.0.1", 0))  # It does not listen, so it refuses every call.
        monkeypatch.setenv("http_proxy", f"http://127.0.0.1:{proxy.getsockname()[1]}")
        monkeypatch.setenv("no_proxy", "campus.example")
        monkeypatch.delenv("NO_PROXY", raising=False)
        (tmp_path / ".env").write_text("no_proxy=aula.example\n")
        text = "import dotenv; dotenv.load_dotenv(override=True)\n" + solution(3)
        result = judged(shared_node, text, 3, tmp_path)
    assert result.verdict == "valid", repr(result)


@pytest.mark.parametrize(
    "environment, dotenv, hosts",
    [
        ({}, "", "127.0.0.1,localhost"),
        ({"no_proxy": "a.example,.b.example"}, "", "a.example,.b.example,127.0.0.1,localhost"),
        ({"NO_PROXY": "a.example"}, "", "a.example,127.0.0.1,localhost"),
        (
            {"no_proxy": "a.example"},
            "NO_PROXY=b.example",
            "a.example,b.example,127.0.0.1,localhost",
        ),
        ({"no_proxy": "*"}, "", "*"),
    ],
)
def test_the_students_own_hosts_stay_away_from_the_proxy(
    environment, dotenv, hosts, tmp_path, monkeypatch
):
    monkeypatch.setattr(os, "environ", environment)
    (tmp_path / ".env").write_text(dotenv)
    assert no_proxy_variables(tmp_path) == {"no_proxy": hosts, "NO_PROXY": hosts}


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
@pytest.mark.parametrize(
    "name, text",
    [("reto1.py", solution(1)), ("eva.py", stage_solution(8))],
    ids=["challenge", "stages"],
)
def test_another_students_file_with_a_name_of_python_changes_no_verdict(
    shared_node, tmp_path, name, text
):
    for file in name, "queue.py":
        (tmp_path / file).write_text(text, encoding="utf-8")
    [job] = [job for job in jobs.find_jobs(tmp_path, None) if job.file.name == name]
    result = batch.run_job(shared_node, job, seed=1)
    assert result.verdict == "valid" and "queue.py" not in result.reason, repr(result)


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
@pytest.mark.parametrize("graded", ["reto4.py", "queue.py"])
def test_one_program_is_valid_beside_a_name_of_python_or_with_it(
    shared_node, tmp_path, monkeypatch, capsys, graded
):
    for file in "reto4.py", "queue.py":
        (tmp_path / file).write_text(solution(4), encoding="utf-8")
    monkeypatch.setattr(brokers, "open_broker", lambda *_: nullcontext(shared_node))
    monkeypatch.setattr(grade_command, "RESULTS_FOLDER", tmp_path)
    assert grade_command.main(tmp_path / graded, None, [4], seed=1, yes=False) == 0
    assert "Aviso" not in capsys.readouterr().out


def test_a_name_of_python_means_its_module_even_if_the_student_has_another(shared_node, tmp_path):
    (tmp_path / "statistics.py").write_text("POINTS = 100\n")
    (tmp_path / "reto4.py").write_text(f"from statistics import POINTS\n{solution(4)}", "utf-8")
    result = batch.run_job(shared_node, jobs.GradingJob(tmp_path / "reto4.py", 4, ""), seed=1)
    assert result.verdict == "unknown" and "ImportError" in summarize_result(result)
    assert "statistics.py se llama como un módulo de Python o del kit" in result.reason


@pytest.mark.parametrize(
    "beside, text",
    [
        ("statistics.py", ""),
        ("time.py", ""),
        ("abc.py", ""),
        ("ayuda.py", "def ("),
        ("code.py", "def ("),
        ("json.py", "def ("),
        ("json.py", "input()"),
        ("json/__init__.py", ""),
        ("json/datos.txt", ""),
    ],
)
def test_a_file_with_a_name_of_python_excuses_no_broken_program(
    shared_node, tmp_path, beside, text
):
    (tmp_path / beside).parent.mkdir(exist_ok=True)
    (tmp_path / beside).write_text(text)
    (tmp_path / "eva.py").write_text("import json\nEFFECTS_FILE\n")
    result = batch.run_job(shared_node, jobs.GradingJob(tmp_path / "eva.py", 0, ""), seed=1)
    assert result.verdict == "invalid" and "terminó" in result.reason, result
    assert not list(tmp_path.rglob("*.pyc"))


def test_a_retry_queue_left_by_a_run_by_hand_is_neither_used_nor_deleted(kit, tmp_path):
    declare = 'channel.queue_declare("mi_espera", durable=True)\n'
    with kit.channel() as channel:
        channel.queue_declare("mi_espera", durable=True)
        channel.basic_publish("", "mi_espera", b"de antes")
    text = changed(solution(4), ((CONSUMES, declare + CONSUMES),))
    assert judged(kit.url, text, 4, tmp_path).verdict == "valid"
    assert kit.depth("mi_espera") == 1


def test_a_database_that_grows_without_end_is_one_sentence(shared_node, tmp_path, monkeypatch):
    monkeypatch.setattr("tools.judge.harness.effects.MAX_DATABASE_MB", 1)
    grow = 'db.execute("CREATE TABLE big AS SELECT zeroblob(2000000)"); db.commit()\n'
    result = judged(shared_node, changed(solution(1), ((CONSUMES, grow + CONSUMES),)), 1, tmp_path)
    assert result.verdict == "ungraded" and "loyalty.db pasa de 1 MB" in result.reason


def test_listing_a_folder_keeps_no_program_in_memory(tmp_path):
    for number in range(40):
        (tmp_path / f"ana{number}").mkdir()
        (tmp_path / f"ana{number}" / "mio.js").write_text("// EFFECTS_FILE" + " " * 500_000)
    tracemalloc.start()
    try:
        assert len(jobs.find_jobs(tmp_path, None)) == 40
        assert tracemalloc.get_traced_memory()[1] < 5_000_000
    finally:
        tracemalloc.stop()


def test_a_program_that_is_too_large_to_read_is_one_sentence(tmp_path):
    (tmp_path / "reto1.py").write_text("#" * 1_000_001)
    assert jobs.find_jobs(tmp_path, None)[0].skip_reason.startswith("pasa de 1 MB")


@pytest.mark.slow
@pytest.mark.parametrize("number", NUMBERS)
def test_a_challenge_without_a_broker_ends_in_one_sentence(number, tmp_path):
    ran = subprocess.run(
        [sys.executable, starter(number)],
        cwd=tmp_path,
        env=os.environ | {"RABBITMQ_URL": f"amqp://127.0.0.1:{free_port()}", "PYTHONUTF8": "1"},
        capture_output=True,
        encoding="utf-8",
        timeout=60,
    )
    assert ran.returncode == 1
    assert ran.stderr == "No hay broker: usa python kit.py broker up.\n"


@pytest.mark.heavy(reason="it waits until the time limit of the judge has passed")
def test_a_right_and_slow_program_is_told_its_pace(shared_node, tmp_path, monkeypatch):
    monkeypatch.setattr("tools.judge.challenges.grading.TIME_LIMIT_S", 15)
    (file := tmp_path / "lento.py").write_text(
        solution(1).replace("WORK_S = 0.02", "WORK_S = 1.2"), encoding="utf-8"
    )
    result = grade(shared_node, [sys.executable, str(file)], 1, 1)
    assert result.cause == "timeout" and "el programa tarda 1." in result.reason


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
@pytest.mark.parametrize(
    "line, words",
    [
        ('channel.queue_declare("loyalty_queue", durable=True)', '"x-queue-type": "quorum"'),
        ('input("¿Empiezo?")', "con input()"),
        ("get_ipython().system('ls')", "de un cuaderno"),
    ],
)
def test_what_keeps_a_program_from_working_is_one_sentence(shared_node, tmp_path, line, words):
    result = judged(shared_node, solution(1).replace(CONSUMES, f"{line}\n{CONSUMES}"), 1, tmp_path)
    assert words in result.reason and (result.verdict, result.evidence.output) == ("ungraded", [])


@pytest.mark.parametrize("line", ["!pip install pika", "%pip install pika"])
def test_the_command_of_a_notebook_is_named_by_its_line(tmp_path, line):
    (tmp_path / "reto1.py").write_text(f"import os\n{line}\n")
    assert known_problems.explain_why_cannot_run(tmp_path / "reto1.py").startswith(
        "la línea 2 lleva comandos de un"
    )


def test_a_challenge_that_is_run_by_hand_finds_the_broker_of_its_env_file(kit, tmp_path):
    (tmp_path / "retos").mkdir()
    (tmp_path / ".env").write_bytes(f"# de Iñaki\nRABBITMQ_URL={kit.url}\n".encode("cp1252"))
    kit.declare()
    kit.publish_event()
    kit.started.append(
        Running(
            [sys.executable, "-u", shutil.copy(starter(1), tmp_path / "retos")],
            {name: value for name, value in os.environ.items() if name != "RABBITMQ_URL"},
            tmp_path,
        )
    )
    kit.started[-1].wait_for("100 puntos")
    kit.wait_for_depth("loyalty_queue", 0)
