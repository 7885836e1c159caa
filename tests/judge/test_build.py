"""`kit.py build`: the solutions of the teacher's page pass, and each fault is reported by name."""

import json
import os
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.grading import grade_all, rows
from tests.support.pages import blocks, read
from tests.support.paths import ROOT
from tools.commands import build
from tools.judge.hints import REASONS
from tools.judge.skeleton import SKELETONS
from tools.judge.stage_grading import check_stage, check_stages
from tools.judge.submission import command_for

SOLUTIONS = blocks(read(ROOT / "docs" / "soluciones.md").partition("## Las etapas")[2])
SKELETON = read(SKELETONS / "consumer.py.txt")
ALL = {"passed": 8, "of": 8}
ACK = "channel.basic_ack(method.delivery_tag)"
WORK = "work(json.loads(body))"
MOVE_TO_RETRY = 'move_to("mi_espera", method, properties, body)'
NACK = "channel.basic_nack(method.delivery_tag)"
COPY = 'channel.basic_publish("", "mi_espera", body)'
BIND = 'channel.queue_bind("mi_cola", "user_events")'
# reason -> (the stage that fails, the stage whose solution is used, old text, new text)
FAULTS = {
    "cannot run": (1, 1, "tries =", "input(); tries ="),
    "ended": (1, 1, "import pika", "import pica"),
    "no connection": (1, 1, "tries =", "time.sleep(99); tries ="),
    "no queue": (2, 1),
    "unbound": (2, 2, BIND, ""),
    "refused": (2, 2, '"user_events"', '"user_event"'),
    "not durable": (2, 2, "durable=True", "exclusive=True"),
    "not its own": (2, 2, "mi_cola", "loyalty_queue"),
    "no consumer": (3, 2),
    "no effect": (3, 3, WORK, "pass"),
    "no ack": (4, 3),
    "auto ack": (4, 3, ", on_event)", ", on_event, auto_ack=True)"),
    "early ack": (4, 3, WORK, f"{ACK}; {WORK}"),
    "overwritten": (4, 4, '"a"', '"w"'),
    "lost": (5, 4, '"mi_cola"', 'f"cola_{os.getpid()}"'),
    "skipped": (5, 4, WORK, f"method.redelivered or {WORK}"),
    "twice": (6, 4),
    "forgets": (6, 6, "effects.read()", "tries"),
    "kept": (7, 6),
    "never failed": (7, 7, '"falla"', '"otra"'),
    "no retry": (7, 7, MOVE_TO_RETRY, ACK),
    "no delay": (7, 7, MOVE_TO_RETRY, NACK),
    "holds up": (7, 7, MOVE_TO_RETRY, f"time.sleep(1), {NACK}"),
    "to everybody": (7, 7, '("", queue,', '("user_events", "",'),
    "ack before copy": (7, 7, MOVE_TO_RETRY, f"{ACK}, {COPY}"),
    "for ever": (8, 7),
    "not aside": (8, 8, '"mis_fallidos" if', '"ninguna" if'),
}


def solution(stage):
    pieces = [
        text for language, text in SOLUTIONS if language == "python" and int(text[2]) <= stage
    ]
    return SKELETON.replace(
        "# Aquí va lo tuyo.\n",
        "".join(pieces) + ('channel.basic_consume("mi_cola", on_event)\n' if stage > 2 else ""),
    )


def written(file, text):
    file.write_text(text, encoding="utf-8")
    return command_for(file), file


@pytest.mark.parametrize("stage", range(1, 9))
def test_the_solution_of_a_stage_passes_it(kit, tmp_path, stage):
    assert check_stage(stage, kit.url, *written(tmp_path / "mío.py", solution(stage))) is None


@pytest.mark.any_broker
@pytest.mark.parametrize("stage", range(1, 9))
def test_each_fault_of_a_stage_is_reported_by_its_name(kit, tmp_path, stage):
    """The programs run at the same time in one vhost, and their queues have the same names."""

    def reported(why):
        _, solved, *change = FAULTS[why]
        text = solution(solved).replace(*change or ("", ""))
        failure = check_stage(stage, kit.url, *written(tmp_path / f"{why}.py", text))
        return failure and failure.why

    faults = [why for why, fault in FAULTS.items() if fault[0] == stage]
    with ThreadPoolExecutor(3) as pool:
        assert list(pool.map(reported, faults)) == faults
    assert FAULTS.keys() == REASONS.keys()


@pytest.mark.any_broker
def test_the_solution_in_node_passes_all(kit, node):
    text = read(SKELETONS / "consumer.js.txt").replace(
        "// Aquí va lo tuyo.", dict(SOLUTIONS)["javascript"]
    )
    assert check_stages(kit.url, *written(node / "mío.js", text)).as_json() == ALL


@pytest.mark.any_broker
def test_the_solution_in_java_passes_all(kit, tmp_path, class_path):
    if not shutil.which("javac"):
        pytest.skip("no javac on this machine")
    _, file = written(tmp_path / "Consumidor.java", dict(SOLUTIONS)["java"])
    subprocess.run(["javac", "-cp", class_path, file], check=True)  # once, not at each start
    command = ["java", "-cp", f"{class_path}{os.pathsep}{tmp_path}", "Consumidor"]
    assert check_stages(kit.url, command, None).as_json() == ALL


def test_the_same_service_on_common_passes_all(kit, tmp_path):
    written(tmp_path / "trabajo.py", SKELETON.partition("channel =")[0])
    text = dict(blocks(read(ROOT / "docs" / "construir.md")))["python"]
    assert check_stages(kit.url, *written(tmp_path / "mío.py", text)).as_json() == ALL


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
    assert build.main(written(tmp_path / "mío.py", solution(8))[1], None, 0, False) == 0
    assert "Ninguna etapa necesita un broker propio" in capsys.readouterr().out
    assert names() == before and laptop.depth("mi_cola") == laptop.depth("loyalty_queue") == 1


@pytest.mark.any_broker
def test_hints_come_in_two_steps_and_a_stage_that_was_passed_is_named(
    laptop, tmp_path, monkeypatch, capsys
):
    def said(hints=0):
        assert build.main(tmp_path / "mío.py", None, hints, False) == 1
        return capsys.readouterr().out

    monkeypatch.setenv("STATE_DIR", str(laptop.state))
    first = said(hints=1)
    assert "Dónde mirar" in first and "queue_declare" not in first and "ya la pasabas" not in first
    assert "queue_declare" in said(hints=1)
    written(tmp_path / "mío.py", solution(3))
    assert "entregado al proceso 1" in said()
    assert "queue:mi_cola" in read(laptop.state / "etapa.html")
    written(tmp_path / "mío.py", solution(3).replace(BIND, ""))
    assert "La etapa 2 ya la pasabas" in said()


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
            "reason": "el programa no declara ninguna cola",
        }.items()
    )


@pytest.mark.any_broker
def test_the_table_of_a_folder_has_the_stage_and_says_what_is_no_program(laptop, tmp_path):
    (folder := tmp_path / "entregas").mkdir()
    written(folder / "ana.py", 'open("datos.json")\n' + solution(2))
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
    }
