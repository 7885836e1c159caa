"""`grade --checklist`: the rows of whole projects, and the command's table."""

import csv
import json
import os
import re
import shutil
import sys
import tempfile
import zipfile
from contextlib import nullcontext
from pathlib import Path

import pika
import pytest

import kit as kit_py
from terminal.urls import BrokerUrl
from tests.support import course_project
from tests.support.checklist import SHARED, SOLUTION, checked, edit, failing, reason_of
from tests.support.grading import write
from tests.support.names import queues_of
from tests.support.paths import ROOT
from tests.support.releases import KIT_PY, unpack_today
from tests.support.running import Running
from tests.support.waiting import wait_until
from tools.commands import grade
from tools.judge import brokers
from tools.judge.checklist import batch, grading
from tools.judge.checklist.cells import NO, UNCHECKED, YES
from tools.judge.checklist.division import find_projects
from tools.judge.checklist.download import open_download
from tools.judge.checklist.grading import COLUMNS, ITEMS
from tools.judge.checklist.projects import (
    ANALYTICS,
    EMAIL,
    LOYALTY,
    PUBLISHER,
    READER,
    SCRIPTS,
    SETUP,
    SIMULATOR,
)


@pytest.fixture
def project(tmp_path):
    return shutil.copytree(SOLUTION, tmp_path / "entregas" / "ana")


# ---------------------------------------------------------------- the cells


@pytest.mark.slow
@pytest.mark.also_on_rabbitmq("3.10", reason="the judge's node may be of any version")
@pytest.mark.heavy("3.10", reason="CI runs it on 4.3")
@pytest.mark.parametrize("whose", ["del kit", "de la solución"])
def test_the_kit_and_the_solution_get_ten_yeses_beside_queues_that_stay(kit, tmp_path, whose):
    kit.declare()
    kit.publish_event()
    before = queues_of(kit.with_api())
    row = checked(kit.url, unpack_today(tmp_path / "kit") if whose == "del kit" else SOLUTION)
    assert row.list_reasons() == [f"copia sin cambios {whose}: {', '.join(SCRIPTS)}"]
    assert row.as_json()["síes"] == len(ITEMS)
    assert queues_of(kit.with_api()) == before and kit.depth("email_queue") == 1


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
@pytest.mark.slow
@pytest.mark.any_broker
def test_an_exchange_of_another_type_is_a_no_and_so_is_its_demo(kit, project):
    edit(project / SHARED, '"fanout"', '"direct"')
    row = checked(kit.url, project)
    assert row.cells["fanout"].mark == row.cells["demo"].mark == NO
    assert "otro tipo" in reason_of(row.cells["fanout"])


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
@pytest.mark.slow
@pytest.mark.any_broker
def test_a_missing_file_is_a_no_and_a_missing_package_is_not(kit, project, teachers_port):
    (project / SETUP).unlink()
    edit(project / READER, "import rabbit", "import paquete_que_falta")
    (project / "scripts").mkdir()
    (project / SIMULATOR).rename(project / "scripts" / SIMULATOR)
    fixed = f'URL = "amqp://ana:luna-7@rabbitmq:{teachers_port}/tienda" or'
    edit(project / SHARED, "URL = os.", f"{fixed} os.")
    row = checked(kit.url, project)
    assert failing(row) == {"archivos": NO, "durables": NO, "DLQ": UNCHECKED}
    reasons = row.as_json()["motivos"]
    for words in f"falta {SETUP}", "paquete_que_falta", f"scripts: {SIMULATOR}", "dirección fija":
        assert words in reasons
    assert f"en {SIMULATOR}, el programa importa events_publisher_levels de una carpeta" in reasons
    assert "luna-7" not in reasons and reasons.count("carpeta superior") == 1


@pytest.mark.slow
@pytest.mark.any_broker
def test_projects_that_run_at_once_get_their_own_cells_in_order_beside_queues_that_stay(
    kit, tmp_path
):
    kit.declare()
    kit.publish_event()
    before = queues_of(kit.with_api())
    folder = tmp_path / "entregas"
    edit(shutil.copytree(SOLUTION, folder / "ana") / SHARED, '"fanout"', '"direct"')
    renamed = shutil.copytree(SOLUTION, folder / "eva") / SETUP
    renamed.rename(renamed.with_name("setup_queues (1).py"))
    write(folder, {"leo/informe.pdf": "", f"sol/{SETUP}": ""})
    rows, counts = [], []
    with open_download(Path(shutil.make_archive(str(folder), "zip", folder))) as top:
        batch.check_class(kit.url, find_projects(top, ""), rows.append, counts.append, print)
    ana, eva, leo, sol = rows
    assert [row.student for row in rows] == ["ana", "eva", "leo", "sol"] and counts == [1, 2, 3]
    assert ana.cells["fanout"].mark == sol.cells["archivos"].mark == NO
    after_setup = "archivos", "ack", "durables", "reintentos", "DLQ"
    assert failing(eva) == dict.fromkeys(after_setup, UNCHECKED), eva.list_reasons()
    assert "setup_queues (1).py" in reason_of(eva.cells["durables"])
    assert failing(leo) == dict.fromkeys(ITEMS, UNCHECKED)
    assert queues_of(kit.with_api()) == before and kit.depth("email_queue") == 1


@pytest.mark.slow
@pytest.mark.any_broker
@pytest.mark.heavy(reason="it waits for consumers that never rest")
def test_a_consumer_that_fills_its_record_before_the_simulator_runs_keeps_its_ack(
    kit, project, monkeypatch
):
    monkeypatch.setattr("tools.judge.checklist.runs.MAX_KEPT", 101)
    requeue = "    return channel.basic_reject(method.delivery_tag, requeue=True)\n    try:"
    for name in EMAIL, LOYALTY, ANALYTICS:
        edit(project / name, "    try:", requeue)
    row = checked(kit.url, project)
    assert [row.cells[item].mark for item in ("ack", "reintentos", "DLQ")] == [YES, NO, NO], row


# In course_project.py only the reader declares it, and here the reader starts last.
BINDS_DLQ_TOO = """\
    channel.queue_bind(queue, EXCHANGE)
    channel.exchange_declare(DEAD_LETTER_EXCHANGE, "fanout", durable=True)
    channel.queue_declare(DEAD_LETTER_QUEUE, durable=True)
    channel.queue_bind(DEAD_LETTER_QUEUE, DEAD_LETTER_EXCHANGE)
"""
DELAYS_MS = "5000", "30000", "120000"


def course_script(*arguments: str) -> str:
    return f"import sys, curso\nsys.argv[1:] = {[*arguments]}\ncurso.main()"


@pytest.mark.slow
@pytest.mark.any_broker
@pytest.mark.heavy(reason="CI has other projects of its kind")
@pytest.mark.parametrize(
    "fails, change, cells",
    [
        ("always", ("", ""), {}),
        ("3", ("", ""), {"DLQ": NO}),
        ("always", ("requeue=False", "requeue=True"), {"reintentos": NO, "DLQ": NO}),
        ("0", ("channel.basic_ack(method.delivery_tag)\n            print", "print"), {"ack": NO}),
    ],
    ids=["a rejection", "the last attempt succeeds", "for ever", "auto_ack"],
)
def test_a_project_that_copies_on_another_connection_and_rejects_is_ticked_too(
    kit, tmp_path, fails, change, cells
):
    source = Path(course_project.__file__).read_text("utf-8").replace(*change)
    source = source.replace("    channel.queue_bind(queue, EXCHANGE)\n", BINDS_DLQ_TOO)
    if fails == "0":
        source = source.replace("(queue, on_event)", "(queue, on_event, auto_ack=True)")
        cells = cells | {"reintentos": NO, "DLQ": NO}
    files = {"curso.py": source, READER: course_script("dead_letters")}
    files |= {
        PUBLISHER: course_script("publish", "Juan"),
        SIMULATOR: course_script("publish", *"ABC"),
    }
    for name in EMAIL, LOYALTY:
        files[name] = course_script("consume", name, "--fails", fails, "--delays", *DELAYS_MS)
    write(tmp_path / "leo", files)
    of_what_it_lacks = dict.fromkeys(("archivos", "demo", "durables", "nivel 3", "reenvío"), NO)
    row = checked(kit.url, tmp_path / "leo")
    assert failing(row) == of_what_it_lacks | cells, row.list_reasons()


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
@pytest.mark.slow
@pytest.mark.any_broker
def test_on_a_busy_machine_what_did_not_happen_is_unchecked(kit, tmp_path, monkeypatch):
    connects = "import os, pika; pika.Connection(pika.URLParameters(os.getenv('RABBITMQ_URL')))"
    write(tmp_path / "leo", {PUBLISHER: f"{connects}.close()"})
    assert grading.check_project(kit.url, tmp_path / "leo").cells["nivel 2"].mark == NO
    monkeypatch.setattr("tools.judge.harness.load.MAX_PAUSE_S", -1)
    assert grading.check_project(kit.url, tmp_path / "leo").cells["nivel 2"].mark == UNCHECKED


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
@pytest.mark.slow
@pytest.mark.any_broker
def test_on_a_busy_machine_a_script_that_has_crashed_keeps_its_own_words(
    kit, tmp_path, monkeypatch
):
    monkeypatch.setattr("tools.judge.harness.load.MAX_PAUSE_S", -1)
    write(tmp_path / "leo", {PUBLISHER: "1 / 0"})
    cell = grading.check_project(kit.url, tmp_path / "leo").cells["nivel 2"]
    assert cell.mark == UNCHECKED and "ZeroDivisionError" in reason_of(cell)


@pytest.mark.slow
@pytest.mark.any_broker
def test_the_judge_supplies_no_script_that_a_project_imports_and_lacks(kit, tmp_path):
    write(tmp_path / "leo", {PUBLISHER: "import setup_queues"})
    assert "No module named" in reason_of(checked(kit.url, tmp_path / "leo").cells["nivel 2"])


@pytest.mark.slow
@pytest.mark.any_broker
def test_a_script_is_logged_in_with_a_password_that_the_broker_refuses(kit, tmp_path):
    script = (
        "import os, pika\n"
        "parameters = pika.URLParameters(os.environ['RABBITMQ_URL'])\n"
        "pika.BlockingConnection(parameters).channel()\n"
        "exit(f'entró con <{parameters.credentials.password}>')"
    )
    write(tmp_path / "leo", {PUBLISHER: script})
    [password] = {
        *re.findall("entró con <(.*?)>", checked(kit.url, tmp_path / "leo").as_json()["motivos"])
    }
    broker = BrokerUrl(kit.url)
    with pytest.raises(pika.exceptions.ProbableAuthenticationError):
        pika.Connection(pika.URLParameters(broker.with_login(broker.user, password)))


def test_the_guide_has_a_row_for_each_column():
    guide = (ROOT / "docs" / "docentes" / "guia-docente.md").read_text("utf-8")
    table = guide.partition("| Columna | Puntos |")[2].partition("\n\n")[0]
    assert tuple(re.findall(r"^\| `(.+?)` \|", table, re.MULTILINE)) == ITEMS


@pytest.mark.slow
def test_without_the_judges_broker_nothing_is_marked(project):
    for name in set(SCRIPTS) - {SETUP}:
        (project / name).unlink()
    row = grading.check_project("amqp://127.0.0.1:9", project)
    assert failing(row) == dict.fromkeys(ITEMS, UNCHECKED)


# ---------------------------------------------------------------- the command


@pytest.fixture
def checklist(tmp_path, monkeypatch):
    """Return a function that runs the command on a class whose folders need no broker."""
    monkeypatch.setattr(brokers, "open_broker", lambda *_: nullcontext("amqp://127.0.0.1:9"))
    monkeypatch.setattr(grade, "RESULTS_FOLDER", tmp_path / ".state")
    monkeypatch.setattr(kit_py.environment, "enter", lambda *_, **__: None)
    monkeypatch.setattr("terminal.console._output._json_mode", False)
    write(tmp_path / "entregas", {"=eva/consumidor.py": "", "leo.zip": ""})

    def checklist(*flags: str, table: str = "notas.csv", download: str = "entregas") -> int:
        words = "grade", str(tmp_path / download), "--checklist", f"--csv={tmp_path / table}"
        monkeypatch.setattr(sys, "argv", ["kit.py", *words, *flags])
        with pytest.raises(SystemExit) as ended:
            kit_py.cli.run(kit_py.main)
        return ended.value.code or 0

    return checklist


def table_in(file: Path) -> list[dict[str, str]]:
    with file.open(encoding="utf-8-sig", newline="") as stream:
        return [*csv.DictReader(stream, delimiter=";")]


def test_the_table_and_the_json_have_a_row_for_everybody(checklist, tmp_path, capsys):
    assert checklist("--json") == 0
    eva, leo = map(json.loads, capsys.readouterr().out.splitlines())
    assert (*eva,) == COLUMNS and (eva["síes"], eva[UNCHECKED]) == (0, len(ITEMS))
    assert "con grade, sin --checklist" in eva["motivos"] and "dañado" in leo["motivos"]
    as_text = [{name: str(cell) for name, cell in row.items()} for row in (eva, leo)]
    assert table_in(tmp_path / "notas.csv") == [as_text[0] | {"estudiante": "'=eva"}, as_text[1]]


def test_the_screen_fits_100_columns_and_cuts_no_name(checklist, tmp_path, capsys):
    names = "a" * 54, "b" * 55, "c" * 120
    write(tmp_path / "entregas", {f"{name}/informe.pdf": "" for name in names})
    assert checklist() == 0
    table = capsys.readouterr().out.partition("archivos")[2].partition("La tabla está")[0]
    assert max(map(len, table.splitlines())) <= 100
    assert all(name in table.replace("\n", "").partition("motivos de")[0] for name in names)
    assert re.search(r"^leo\.zip +(\? +){10}0$", table, re.MULTILINE)


@pytest.mark.parametrize(
    "name, words", [("a.zip", "dañado"), ("a.rar", "extráelo"), ("a.py", "da su carpeta")]
)
def test_a_download_that_cannot_be_read_is_refused_with_its_cause(
    checklist, tmp_path, capsys, name, words
):
    write(tmp_path, {name: "x"})
    assert checklist(download=name) == 2 and not (tmp_path / "notas.csv").exists()
    assert words in capsys.readouterr().err


def test_a_mistyped_download_is_said_to_be_missing(checklist, capsys):
    assert checklist(download="entegas.zip") == 2
    assert "no se encuentra" in capsys.readouterr().err


def test_a_table_with_a_teachers_mark_stays_also_after_a_move(checklist, tmp_path):
    assert checklist() == checklist() == 0
    shutil.copy(tmp_path / "notas.csv", tmp_path / "movida.csv")
    assert checklist(table="movida.csv") == 0 and (tmp_path / "movida.csv.orig").exists()
    marked = (tmp_path / "notas.csv").read_bytes().replace(b"eva;sin comprobar", b"eva;no")
    for name in "notas.csv", "otra.csv":
        (tmp_path / name).write_bytes(marked)
        assert checklist(table=name) == 2 and (tmp_path / name).read_bytes() == marked


def test_reports_replace_no_file_and_are_refused_before_a_row_is_made(checklist, tmp_path, capsys):
    write(tmp_path, {"informes.zip": "míos"})
    for name in "informes.zip", "entregas", "notas.csv":
        assert checklist(f"--reports={tmp_path / name}") == 2
    assert checklist(f"--reports={tmp_path / 'falta' / 'informes.zip'}") == 78
    assert (tmp_path / "informes.zip").read_text("utf-8") == "míos"
    assert not (tmp_path / "notas.csv").exists() and "motivos" not in capsys.readouterr().out


def test_without_any_report_no_zip_is_left(checklist, tmp_path, capsys):
    assert checklist(f"--reports={tmp_path / 'informes.zip'}") == 0
    assert "No hay informes" in capsys.readouterr().out and not (tmp_path / "informes.zip").exists()


def test_with_several_rows_the_screen_says_how_to_get_a_report(checklist, tmp_path, capsys):
    assert checklist() == 0 and "sin copias antiguas" in " ".join(capsys.readouterr().out.split())
    assert not (tmp_path / ".state" / "informe.txt").exists()


@pytest.mark.slow
@pytest.mark.any_broker
def test_each_student_gets_her_own_output_and_nothing_of_the_class(
    checklist, kit, tmp_path, monkeypatch, capsys
):
    monkeypatch.setattr(brokers, "open_broker", lambda *_: nullcontext(kit.url))
    monkeypatch.setenv("CLAVE_DEL_PROFE", "luna-7")
    monkeypatch.setenv("PATH", "/opt/profe/bin", prepend=os.pathsep)
    script = (
        "import os\n"
        + "print('sí', os.listdir(), __file__)\n" * 8
        + "for each in os.environ.items(): print(each)"
    )
    names = "Íñigo_5_assignsubmission_file", "Zoë_2_assignsubmission_file"
    write(tmp_path / "entregas", {f"{name}/{SETUP}": script for name in names} | {SETUP: script})
    assert checklist(f"--reports={tmp_path / 'informes.zip'}") == 0
    with zipfile.ZipFile(tmp_path / "informes.zip") as archive:
        assert archive.namelist() == [f"{name}_informe.txt" for name in names]
        report = archive.read(f"{names[0]}_informe.txt").decode("utf-8-sig")
    assert f"$ python {SETUP}\n│ sí ['{SETUP}'] .{os.sep}{SETUP}\n" in report
    assert "[terminó con el código 0]" in report and "igual que en" in (
        tmp_path / "notas.csv"
    ).read_text("utf-8")
    for words in "Zoë", "igual que", "luna-7", "guest:guest", "kit-judge-", "/opt/profe":
        assert words not in report
    without = capsys.readouterr().out.partition("Sin informe")[2]
    assert re.findall("«(.*)»", without) == [".", "=eva", "leo.zip"]


@pytest.mark.slow
@pytest.mark.any_broker
def test_one_project_has_its_cause_on_the_screen_and_its_report_in_a_file(
    checklist, kit, tmp_path, monkeypatch, capsys
):
    monkeypatch.setattr(brokers, "open_broker", lambda *_: nullcontext(kit.url))
    asks = "try: input('Elige: ')\nexcept EOFError: print('nadie'); print('adiós', end='')"
    write(tmp_path, {f"ana/{PUBLISHER}": asks, f"ana/{SETUP}": "", ".state/informe.txt": "mío"})
    assert checklist(download="ana") == 0
    screen = capsys.readouterr().out
    assert (
        screen.count("│ Elige: nadie\n    │ adiós\n") == 1
        and str(tmp_path / ".state" / "informe.txt") in screen
    )
    report = (tmp_path / ".state" / "informe.txt").read_text("utf-8-sig")
    assert f"$ python {SETUP}\n[no imprimió nada]\n" in report and "--nombre Marta" in report
    assert (tmp_path / ".state" / "informe.txt.orig").read_text("utf-8") == "mío"


@pytest.mark.parametrize("flag", ["--course", "--no-course", "--challenge=1", "--command=node"])
def test_a_flag_of_the_challenges_is_refused(checklist, tmp_path, flag):
    assert checklist(flag) == 2 and not (tmp_path / "notas.csv").exists()


@pytest.mark.slow
def test_ctrl_c_leaves_the_rows_so_far_and_no_process_or_temporary_file(server, project, tmp_path):
    write(project.parent, {"alba/informe.md": "", "zoe/informe.md": ""})
    pid_file = tmp_path / "pid"
    note_pid = f"import os; open({str(pid_file)!r}, 'w').write(str(os.getpid()))"
    edit(project / EMAIL, "import rabbit", f"import rabbit; {note_pid}")
    download = shutil.make_archive(str(project.parent), "zip", project.parent)
    words = "grade", download, "--checklist", f"--csv={tmp_path / 'notas.csv'}"
    words += (f"--reports={tmp_path / 'informes.zip'}",)
    with tempfile.TemporaryDirectory() as temporary:
        environment = os.environ | {"TMPDIR": temporary}
        running = Running(
            [sys.executable, "-c", KIT_PY, *words], environment, unpack_today(tmp_path / "kit")
        )
        try:
            wait_until(
                lambda: pid_file.exists() and pid_file.read_text(), "a consumer", running.text, 120
            )
            assert running.interrupt() == 130
        finally:
            running.kill()
        assert os.listdir(temporary) == []
    rows = table_in(tmp_path / "notas.parcial.csv")
    assert [row["estudiante"] for row in rows] == ["alba", "zoe"]
    assert re.search(r"El juez usa RabbitMQ \d", running.text())
    assert "motivos de alba" in running.text() and not (tmp_path / "notas.csv").exists()
    assert not (tmp_path / "informes.zip").exists()
    assert not Path("/proc", pid_file.read_text()).exists()
