"""`kit.py grade`, with programs as students submit them."""

import os
import shutil
import sys

import pytest

from tests.support.grading import judged
from tests.support.running import Running
from tests.support.student_programs import solution, starter
from tools.judge import submission
from tools.judge.grading import grade

pytestmark = pytest.mark.any_broker

CONSUMES = "channel.basic_consume("


def test_a_program_finds_the_file_beside_it_and_leaves_none_there(shared_node, tmp_path):
    (tmp_path / "datos").mkdir()
    (tmp_path / "datos" / "puntos.json").write_text("100")
    text = 'open("datos/puntos.json"); open("nuevo.txt", "w")\n' + solution(4)
    assert judged(shared_node, text, 4, tmp_path).verdict == "valid"
    assert not (tmp_path / "nuevo.txt").exists()


def test_a_right_and_slow_program_is_told_its_pace(shared_node, tmp_path, monkeypatch):
    monkeypatch.setattr("tools.judge.challenge_harness.TIME_LIMIT_S", 15)
    (file := tmp_path / "lento.py").write_text(
        solution(1).replace("WORK_S = 0.02", "WORK_S = 1.2"), encoding="utf-8"
    )
    result = grade(shared_node, [sys.executable, str(file)], 1, 1)
    assert result.cause == "timeout" and "el programa tarda 1." in result.reason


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
    assert submission.why_cannot_run(tmp_path / "reto1.py").startswith(
        "la línea 2 lleva órdenes de un"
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
