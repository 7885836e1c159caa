"""Which files of a class's folder are run, which are marked, and which rows the table has."""

import os
import shutil
import venv

import pytest

from tests.support import handout_project
from tests.support.grading import rows, write
from tests.support.pages import read
from tests.support.paths import ROOT
from tests.support.student_programs import solution
from tools.commands import grade
from tools.judge.gradebook import batch, jobs
from tools.judge.gradebook.rows import RowChooser
from tools.judge.hand_in import launches
from tools.judge.harness.program import find_last_words
from tools.judge.results import ALL_CHECKED_PASSED, ungraded_result

pytestmark = pytest.mark.any_broker

BIND = 'channel.queue_bind("avisos", "user_events")'
CONNECTION = f"""\
import json, os, pika

def open_channel():
    channel = pika.BlockingConnection(pika.URLParameters(os.environ["RABBITMQ_URL"])).channel()
    channel.queue_declare("avisos_dlq", durable=True)
    to_dlq = {{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "avisos_dlq"}}
    channel.queue_declare("avisos", durable=True, arguments=to_dlq)
    {BIND}
    return channel

def listen(queue, work):
    def on_message(channel, method, properties, body):
        try:
            work(json.loads(body))
        except Exception:
            return channel.basic_nack(method.delivery_tag, requeue=False)
        channel.basic_ack(method.delivery_tag)

    channel = open_channel()
    channel.basic_consume(queue, on_message)
    channel.start_consuming()
"""
PROJECT = {
    "ana/conexion.py": CONNECTION,
    "ana/avisos.py": 'from conexion import *\nlisten("avisos", print)',
    "ana/fallidos.py": 'from conexion import *\nlisten("avisos_dlq", print)',
    "ana/alta.py": 'from conexion import *\nopen_channel().basic_publish("user_events", "", "{}")',
    "ana/colas.py": "from conexion import *\nopen_channel()",
    "ana/informe.pdf": "%PDF",
    **{f"ana/notas/semana{number}.md": "# Notas" for number in range(9)},
}


def found(folder, files, challenges=None):
    """Return the folder's jobs, by the path of their file, without those that can have no row."""
    write(folder, files)
    every = jobs.find_jobs(folder, challenges)
    chooser, skipped = RowChooser(every), ungraded_result(0, 0, "")
    return {
        job.file.relative_to(folder).as_posix(): job
        for job in every
        if not job.skip_reason or chooser.choose(job, skipped) != "none"
    }


def verdicts(table):
    return {name: row["veredicto"] for name, row in table.items()}


def edited(name, old="", new=""):
    return read(ROOT / name).replace(old, new) + "\n# Cambiado en el taller.\n"


# ---------------------------------------------------------------- without running anything


@pytest.mark.parametrize(
    "path, folder",
    [
        ("reto1_ana.py", None),
        ("Reto 1/ana.py", None),
        ("ana/src/reto1.py", "ana"),
        ("ana/reto1/mio.py", "ana"),
        ("reto1/ana/ecomarket/consumer.py", "reto1/ana"),
        ("reto1-ana/src/mio.py", "reto1-ana"),
        ("_ana/reto1.py", "_ana"),
    ],
)
@pytest.mark.parametrize("beside", ["reto1_luis.py", "reto1.json"])
def test_a_hand_in_is_the_first_folder_that_is_not_only_called_like_a_challenge(
    tmp_path, path, folder, beside
):
    job = found(tmp_path, {path: "", f"{os.path.dirname(path) or '.'}/{beside}": ""})[path]
    assert (job.number, job.skip_reason, job.hand_in) == (1, "", folder and tmp_path / folder)


@pytest.mark.parametrize("folder", ["", "ana/"])
@pytest.mark.parametrize(
    "files",
    [
        {"reto1.py": "from common import abrir", "common.py": "def abrir(): pass"},
        {"reto1.py": "import common; common.abrir()", "common.py": "def abrir(): pass"},
        {"reto1.py": "from admin import *", "admin/__init__.py": "def abrir(): pass"},
        {"reto1.py": "from admin.a import b", "admin/a.py": "import c", "c.py": ""},
        {"reto1.py": "import sys; sys.path.append('src'); import db", "src/db.py": ""},
        {"reto1.js": "require('./lib'); require('./a.json')", "lib/index.js": "", "a.json": ""},
        {"reto1.java": "Ayuda.abrir();", "Ayuda.java": "class Ayuda {}"},
    ],
)
def test_a_module_that_a_program_imports_has_no_row(tmp_path, folder, files):
    files = {folder + name: text for name, text in files.items()}
    assert [*found(tmp_path, files)] == [*files][:1]


@pytest.mark.parametrize(
    "files",
    [
        {"reto1.py": "from ecomarket import events", "ecomarket.py": "x = ("},
        {"reto1.py": "import ecomarket.events", "ecomarket.py": "from ecomarket import events"},
        {"reto1.py": "import queue", "queue.py": ""},
        {"reto1.py": "print('ver beto.py')", "beto.py": ""},
        {"reto2.py": "import reto1", "reto1.py": ""},
        {"a.py": "import b", "b.py": "import a"},
        {"Ana.java": 'print("Luis"); // como Luis', "Luis.java": ""},
    ],
)
def test_a_classmates_file_is_not_taken_for_a_module(tmp_path, files):
    assert set(found(tmp_path, files)) == set(files)


def test_the_packages_of_any_version_of_the_kit_have_no_rows(tmp_path):
    for name in "common", "terminal", "ecomarket":
        shutil.copytree(ROOT / name, tmp_path / "luz" / name)
    files = dict.fromkeys(("luz/common/_batch.py", "luz/ecomarket/web/_bad_json.py"), "consume()")
    files |= {"luz/reto1.py": "import terminal, textos", "luz/textos.py": ""}
    assert [*found(tmp_path, files)] == ["luz/reto1.py"]
    assert [*found(tmp_path / "luz", {})] == ["reto1.py"]


def test_a_copy_of_the_kit_from_windows_has_jobs_only_for_what_its_student_has_changed(tmp_path):
    names = "kit.py", "README.md", "docs/broker_retries.py", "analytics_consumer.py"
    files = {name: read(ROOT / name).replace("\n", "\r\n") for name in names}
    for student in "ana", "leo":
        write(tmp_path / student, files | {"ecomarket/__init__.py": "A = 1"})
    changed = {"leo/analytics_consumer.py": edited("analytics_consumer.py")}
    changed["leo/docs/coupon_consumer.py"] = edited("docs/coupon_consumer.py")
    assert [*found(tmp_path, changed)] == ["ana", *changed]


def test_a_student_may_check_a_script_that_is_also_in_the_kit_that_grades_it(tmp_path):
    name = "analytics_consumer.py"
    [job] = found(tmp_path, {f"ana/{name}": read(ROOT / name)}).values()
    assert job.course and not job.skip_reason


def test_work_in_the_folders_of_a_virtual_environment_is_found(tmp_path):
    venv.create(tmp_path / "eva", symlinks=os.name != "nt")
    names = {f"eva/{name}" for name in ("bin/a.js", "lib/a.go", "Scripts/a.ipynb", "share/a.pdf")}
    assert set(found(tmp_path, dict.fromkeys(names, ""))) >= names


@pytest.mark.parametrize(
    "output, cause",
    [
        ("Traceback:\n  File 'a.py'\n    import b\nImportError: b\n", "ImportError: b"),
        ("  throw e;\n  ^\n\nError: b\n    at a.js {\n  code: 1\n}\n\nNode.js v20.1.0", "Error: b"),
        ("Error: b\n    at a.js\nEmitted 'error' event on C instance at:\n    at c.js", "Error: b"),
        ("Error: no b\nRequire stack:\n- /a.js\n    at a.js\n\nNode.js v22.0.0", "Error: no b"),
        (
            "java.io.IOException: b\n\tat Ana.main(Ana.java:3)\n\t... 2 more",
            "java.io.IOException: b",
        ),
        ("  adiós\n", "adiós"),
        ("\n", ""),
    ],
)
def test_the_last_words_of_a_program_are_no_part_of_its_stack_trace(output, cause):
    assert find_last_words(output.splitlines()) == cause


# ---------------------------------------------------------------- the table


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
def test_a_project_has_a_row_for_its_consumer_and_one_for_all_else(table_of):
    table = table_of(PROJECT)
    assert verdicts(table) == {"ana/avisos.py": "DESCONOCIDO", "ana": "SIN CALIFICAR"}
    assert table["ana/avisos.py"]["frase"] == f"{ALL_CHECKED_PASSED}; sin comprobar: 4, 6, 7"
    assert set(table["ana"]["frase"].split(" | ")) == {
        f"informe.pdf, notas/: {jobs.OTHER_REASON}",
        f"alta.py: {batch.PUBLISHER_REASON}",
        f"fallidos.py: {batch.READER_REASON}",
        "colas.py: el programa terminó por su cuenta, con el código 0",
    }


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
@pytest.mark.parametrize(
    "old, new",
    [
        (BIND, "pass"),
        (BIND, BIND.replace("user_events", "amq.fanout")),
        (BIND, BIND.replace("user_events", "registros")),
        (BIND, f'channel.exchange_declare("user_events", "fanout"); {BIND}'),
        ('"avisos", durable=True', '"avisos", exclusive=True'),
    ],
    ids=["no exchange", "another exchange", "a missing one", "a transient one", "not durable"],
)
def test_a_mistake_in_a_shared_module_marks_only_the_consumer(table_of, old, new):
    table = table_of(PROJECT | {"ana/conexion.py": CONNECTION.replace(old, new)})
    assert verdicts(table) == {"ana/avisos.py": "NO VÁLIDO", "ana": "SIN CALIFICAR"}


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
def test_a_consumer_that_binds_a_missing_exchange_is_marked_and_a_reader_is_not(table_of):
    consumer = CONNECTION.replace('"user_events"', '"registros"') + 'listen("avisos", print)'
    reader = f"{CONNECTION.partition('    channel.queue_declare')[0]}    return channel\n"
    reader += 'open_channel().basic_consume("dead_letter_queue", print)'
    consumer = consumer.replace(
        "    to_dlq =", '    channel.basic_publish("", "", "")\n    to_dlq ='
    )
    files = {"ana/a.py": consumer, "leo/a.py": reader}
    files["eva/a.py"] = reader.replace('"dead_letter_queue"', "input()")
    files["noa/a.py"] = reader.replace("return", 'channel.queue_declare("q", True); return')
    files["sol/a.py"] = "print('EFFECTS_FILE')"
    assert verdicts(table_of(files)) == {
        name: "NO VÁLIDO" if name == "ana/a.py" else "SIN CALIFICAR" for name in files
    }


def test_nobody_vanishes(table_of, tmp_path):
    (tmp_path / "entregas" / "eva").mkdir(parents=True)
    files = "ana/informe.pdf", "leo/requirements.txt", "sol/a.zip", "sol/b.txt", "luz.txt", "noa.md"
    table = table_of(dict.fromkeys(files, "") | {"gus/main.go": "ch.Consume(q)", "gus/a.txt": ""})
    assert [*table] == [".", "ana/informe.pdf", "eva", "gus/main.go", "gus/a.txt", "leo", "sol"]
    assert table["."]["frase"] == f"luz.txt, noa.md: {jobs.OTHER_REASON}"
    assert "a.zip: es un archivo comprimido" in table["sol"]["frase"]
    assert table["gus/main.go"]["frase"] == jobs.OTHER_LANGUAGE_REASON


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
def test_with_a_challenge_for_all_the_rest_of_a_folder_still_shares_one_row(table_of):
    files = {"ana/main.py": f"import ayuda, reto4_db\n{solution(4)}", "ana/reto4_db.py": ""}
    files["ana/ayuda.py"] = "# basic_consume(q)"
    table = table_of(files | {f"ana/util{number}.py": "" for number in range(2)}, [4])
    assert verdicts(table) == {"ana/main.py": "VÁLIDO", "ana": "SIN CALIFICAR"}
    assert "ayuda" not in table["ana"]["frase"] and "reto4_db" not in table["ana"]["frase"]


def test_ctrl_c_leaves_the_shared_rows_in_the_partial_table(table_of, tmp_path, monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    monkeypatch.setattr(batch, "_try_each_launch", interrupt)
    with pytest.raises(KeyboardInterrupt):
        table_of(dict.fromkeys(("ana/a.md", "ana/b.md", "leo/a_reto1.py", "leo/z.md"), ""))
    assert [*rows(tmp_path / "notas.parcial.csv")] == ["ana", os.path.join("leo", "z.md")]


@pytest.mark.parametrize("exchange_type", ["fanout", "topic"])
def test_the_workshops_hand_in_is_judged_without_a_flag(table_of, exchange_type):
    topology = edited("ecomarket/__init__.py", '= "fanout"', f'= "{exchange_type}"')
    topology += 'CONSUMERS["coupon"] = QueueName("coupon_queue", key="usuario.*")\n'
    files = {"ines/ecomarket/__init__.py": topology, "ines/terminal/captura.png": ""}
    files["ines/coupon_consumer.py"] = edited("docs/coupon_consumer.py")
    files |= {f"ines/{name}": edited(name) for name in ("users_service.py", "setup_queues.py")}
    table = table_of(files)
    assert verdicts(table) == {"ines/coupon_consumer.py": "DESCONOCIDO", "ines": "SIN CALIFICAR"}
    row = table["ines/coupon_consumer.py"]
    assert (row["etapa"], "sin comprobar" in row["warnings"]) == ("5", exchange_type == "topic")


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
def test_with_course_the_kits_service_publisher_and_reader_get_no_mark(table_of):
    names = "users_service.py", "events_publisher_levels.py", "dead_letter_consumer.py"
    files = {f"ines/{name}": edited(name, "8000)", "0)") for name in names}
    assert verdicts(table_of(files, course=True)) == {"ines": "SIN CALIFICAR"}


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
def test_one_consumer_of_the_workshop_goes_by_stages_unless_it_reads_the_challenges_queue(
    shared_node, table_of, tmp_path, capsys
):
    loyalty = edited("loyalty_consumer_simple.py", '"loyalty_queue"', '"loyalty" + "_queue"')
    coupon = edited("docs/coupon_consumer.py") + '# Antes era "loyalty_queue".'
    write(tmp_path, {"lealtad.py": loyalty, "cupones.py": coupon})
    assert batch.reads_queue_of_challenges(shared_node, tmp_path / "lealtad.py")
    assert grade.main(tmp_path / "cupones.py", None, None, 1, yes=False) == 3
    assert f"DESCONOCIDO: {ALL_CHECKED_PASSED}" in capsys.readouterr().out


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
@pytest.mark.parametrize(
    "files",
    [
        {"ana/app/reto4.py": "from .ajustes import A\n", "ana/app/ajustes.py": "A = 1"},
        {"ana/v2.0/email/reto4.py": "open('datos/a.txt')\n", "ana/v2.0/datos/a.txt": ""},
        {"ana/reto4.py": "from ecomarket import A\n", "ana/ecomarket.py": "A = 1"},
        {"reto4.py": "from common import PermanentError\n", "common.py": "", "leo.py": ""},
    ],
    ids=["as a module", "from above", "its own ecomarket.py", "a classmate's common.py"],
)
def test_a_program_that_runs_by_hand_runs_under_the_judge(table_of, files):
    program = next(iter(files))
    table = table_of(files | {program: files[program] + solution(4)})
    assert table[program]["veredicto"] == "VÁLIDO", table


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
def test_a_consumer_that_opens_a_file_from_above_for_each_event_is_not_failed_for_it(table_of):
    program = CONNECTION + 'listen("avisos", lambda event: open("plantilla.txt"))'
    table = table_of({"ana/src/avisos.py": program, "ana/plantilla.txt": ""})
    assert table["ana/src/avisos.py"]["etapa"] == "5"


@pytest.mark.parametrize("folder", ["", "ana/"])
def test_a_students_broken_package_is_not_replaced_by_the_kits(table_of, folder):
    files = {"reto4.py": f"import common\n{solution(4)}", "common/__init__.py": "1 / 0"}
    table = table_of({folder + name: text for name, text in files.items()})
    assert "ZeroDivisionError" in table[f"{folder}reto4.py"]["frase"]


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
def test_a_classmates_loose_topology_costs_no_verdict(table_of):
    files = {"ecomarket/__init__.py": edited("ecomarket/__init__.py", '"user_events"', '"de_leo"')}
    table = table_of(files | {"ana.py": edited("docs/coupon_consumer.py"), "reto1_leo.py": ""})
    assert table["ana.py"]["etapa"] == "5"
    assert "solo funciona sin ecomarket," in table["ana.py"]["warnings"]


@pytest.mark.skipif(not shutil.which("node"), reason="no Node on this machine")
def test_a_classmates_loose_package_json_does_not_stop_a_program(table_of):
    files = {"reto1_ana.js": "require('fs'); console.log('arranco')", "reto1_leo.js": ""}
    table = table_of(files | {"package.json": '{"type": "module"}'})
    assert "«arranco»" in table["reto1_ana.js"]["frase"]


def test_a_program_that_fails_is_told_what_did_not_fit_into_its_copy(table_of, monkeypatch):
    monkeypatch.setattr(launches, "MAX_BYTES", 3000)
    files = {"reto1.py": "open('datos.json')", "datos.json": "x" * 4000, "reto4.py": solution(4)}
    table = table_of(files | {f"{number}.pdf": "x" * 2500 for number in range(9)})
    assert "en la copia faltaba datos.json, " in table["reto1.py"]["frase"]
    assert (table["reto4.py"]["veredicto"], table["reto4.py"]["frase"]) == ("VÁLIDO", "")


@pytest.mark.skipif(not shutil.which("node"), reason="no Node on this machine")
def test_the_row_of_a_program_that_ends_has_the_line_that_says_why(table_of):
    table = table_of(
        {
            "ana/correo.py": f"import plantillas\n{handout_project.CONSUMER}",
            "eva/reto1.js": "require('./plantillas')",
            "leo/mio.js": "process.env.EFFECTS_FILE; require('fs').readFileSync('plantillas')",
        }
    )
    assert [row["frase"].partition("«")[2] for row in table.values()] == [
        "ModuleNotFoundError: No module named 'plantillas'»)",
        "Error: Cannot find module './plantillas'»)",
        "Error: ENOENT: no such file or directory, open 'plantillas'»)",
    ]


def test_a_challenge_that_only_its_test_calls_keeps_its_row(table_of):
    files = {"ana/reto4.py": "def main(): channel.basic_consume()", "ana/prueba.py": "import reto4"}
    assert table_of(files)["ana/reto4.py"]["veredicto"] == "DESCONOCIDO"


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
def test_a_consumer_that_another_file_imports_keeps_its_row(table_of):
    consumer = CONNECTION.replace(BIND, "pass") + 'listen("avisos", print)'
    table = table_of({"ana/avisos.py": consumer, "ana/main.py": "import avisos"})
    assert verdicts(table) == {"ana/avisos.py": "NO VÁLIDO", "ana/main.py": "NO VÁLIDO"}


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
@pytest.mark.parametrize("also", ["", "import conexion"], ids=["is not run", "is run"])
def test_a_program_that_only_ungraded_files_import_is_named_in_its_folders_row(table_of, also):
    files = {"ana/publicador.py": "def publicar(): pass", "ana/textos.py": ""}
    files |= {"ana/simular.py": f"import publicador, textos\n{also}", "ana/informe.md": ""}
    files["ana/conexion.py"] = CONNECTION
    files["ana/avisos.py"] = f"import textos\n{PROJECT['ana/avisos.py']}"
    sentence = table_of(files)["ana"]["frase"]
    assert "publicador.py" in sentence and "textos" not in sentence and "conexion" not in sentence


@pytest.mark.parametrize("folder", ["", "ana/"])
def test_a_consumer_that_fails_at_its_start_keeps_its_row_if_its_test_imports_it(table_of, folder):
    consumer = f'{CONNECTION}if __name__ == "__main__": print("Error: falta un ajuste")'
    table = table_of({f"{folder}avisos.py": consumer, f"{folder}test_avisos.py": "import avisos"})
    assert "«Error: falta un ajuste»" in table[f"{folder}avisos.py"]["frase"]


def test_a_consumer_keeps_its_row_beside_a_test_that_gets_one(table_of):
    consumer = f'{CONNECTION}def consume(): pass\nif __name__ == "__main__": print("Falta algo")'
    test = "import avisos\navisos.consume()\nprint('OK')"
    table = table_of({"ana/avisos.py": consumer, "ana/test_avisos.py": test})
    assert "«Falta algo»" in table["ana/avisos.py"]["frase"]


def test_a_script_of_the_courses_project_that_cannot_be_graded_points_to_the_checklist(tmp_path):
    write(tmp_path, {"ana/analytics_consumer.py": 'consume(event["data"])'})
    assert "--checklist" in found(tmp_path, {})["ana/analytics_consumer.py"].skip_reason


def test_a_notebook_or_a_document_with_a_challenges_name_has_its_own_row(table_of):
    names = "reto1_eva.ipynb", "reto1_teo.pdf", "reto1.png", "reto1.json", "reto1.db", "informe.pdf"
    table = table_of({f"grupo/{name}": "" for name in names})
    assert [*table] == ["grupo/reto1_eva.ipynb", "grupo/reto1_teo.pdf", "grupo"]
    assert "cuaderno" in table["grupo/reto1_eva.ipynb"]["frase"]
    assert "documento" in table["grupo/reto1_teo.pdf"]["frase"]
    assert table["grupo"]["frase"] == f"informe.pdf, reto1.json, reto1.png: {jobs.OTHER_REASON}"


def test_of_the_solutions_folder_only_what_the_kit_puts_there_is_left_out(tmp_path):
    of_the_kit, own = "soluciones/proyecto/email_consumer_simple.py", "soluciones/reto1_ana.py"
    write(tmp_path / "ana", {of_the_kit: CONNECTION, own: "", "kit.py": ""})
    write(tmp_path / "leo", {of_the_kit: CONNECTION, own: ""})
    assert [*found(tmp_path, {})] == [f"ana/{own}", f"leo/{of_the_kit}", f"leo/{own}"]


def test_the_solution_is_graded_if_its_own_folder_is_named():
    files = {job.file.name for job in jobs.find_jobs(ROOT / jobs.SOLVED_PROJECT, None)}
    assert "email_consumer_simple.py" in files


def test_the_judge_knows_each_file_that_the_kit_has_among_its_solutions():
    files = (file for file in (ROOT / "soluciones").rglob("*") if file.suffix in (".py", ".md"))
    assert {file.relative_to(ROOT).as_posix() for file in files} <= jobs.SOLUTION_FILES


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
def test_a_row_says_why_the_last_stage_is_unchecked_and_that_reconnecting_is_untried(table_of):
    losing = CONNECTION.replace('"x-dead-letter-exchange": ""', '"x-dead-letter-exchange": "no"')
    programs = {"ana": CONNECTION, "leo": losing, "sol": CONNECTION.replace(BIND, "pass")}
    table = table_of(
        {f"{n}/a.py": f'{text}listen("avisos", print)' for n, text in programs.items()}
    )
    assert "en la 8, el mensaje va a una cola que este programa no" in table["leo/a.py"]["frase"]
    assert "no vuelve a consumir" in table["ana/a.py"]["warnings"]
    untried = [name for name, row in table.items() if batch.RECONNECTION_UNTRIED in row["warnings"]]
    assert untried == ["leo/a.py", "sol/a.py"]


@pytest.mark.skipif(not shutil.which("node"), reason="no Node on this machine")
def test_a_program_in_node_gets_advice_for_node(table_of):
    refused = 'process.env.EFFECTS_FILE; require("tls").connect({host: "localhost", port: 5671})'
    without_package = 'process.env.EFFECTS_FILE; require("amqplib/callback_api")'
    table = table_of({"ana/a.js": refused, "leo/a.js": without_package})
    assert "process.env.RABBITMQ_URL" in table["ana/a.js"]["frase"]
    assert "pika" not in table["ana/a.js"]["frase"] and "npm install" in table["leo/a.js"]["frase"]
