"""A hand-in gets only its own files and a short environment, and cannot reach another broker."""

import os
import select
import shutil
import socket
import subprocess
import venv

import pytest

from terminal import config
from tests.support.grading import judged, rows
from tests.support.paths import ROOT
from tests.support.student_programs import changed, solution
from tools.judge import _hand_in_files, batch, isolation
from tools.judge.results import ungraded_result
from tools.judge.submission import Origin, build_run_command
from tools.judge.table import ResultsCsvWriter

VARIABLES = {"RABBITMQ_URL": "amqp://127.0.0.1:1", "SERVICE_URL": "http://127.0.0.1:2"}
CONNECT = "import socket; socket.socket().connect(('127.0.0.1', PORT))"


def write(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text, encoding="utf-8")


@pytest.fixture
def run(tmp_path):
    """Return a function that runs the first of some files alone, and returns what happened."""

    def run(files, has_own_folder=False):
        write(tmp_path / "entregas", files)
        file = tmp_path / "entregas" / next(iter(files))
        (work := tmp_path / "work").mkdir()
        copy = isolation.IsolatedCopy(
            build_run_command(file), file, has_own_folder, work, VARIABLES
        )
        done = subprocess.run(
            copy.command, cwd=copy.folder, env=copy.environment, capture_output=True, text=True
        )
        return copy, done.stdout + done.stderr

    return run


@pytest.fixture
def teachers_port(monkeypatch):
    """Listen where the teacher's settings have a broker, and check that nobody has connected."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
        monkeypatch.setenv("RABBITMQ_URL", f"amqp://127.0.0.1:{port}")
        yield str(port)
        assert not select.select([listener], [], [], 0)[0]


@pytest.mark.parametrize(
    "text",
    [
        CONNECT,
        "import socket; socket.socket().connect_ex(('localhost', PORT))",
        "import socket; socket.create_connection(('::ffff:127.0.0.1', 'PORT'))",
        "import asyncio; asyncio.run(asyncio.open_connection('localhost', PORT))",
        "import subprocess, sys; subprocess.run([sys.executable, '-I', 'hijo.py'])",
        "import os, dotenv; dotenv.load_dotenv(override=True); os.system('python hijo.py')",
    ],
)
@pytest.mark.windows(reason="a virtual environment has another layout there")
def test_neither_a_program_nor_its_children_reach_the_teachers_broker(run, teachers_port, text):
    files = {"ana.py": text, "hijo.py": CONNECT, "sitecustomize.py": "", ".env": "PYTHONPATH=."}
    copy, said = run(
        {name: text.replace("PORT", teachers_port) for name, text in files.items()}, True
    )
    assert copy.first_refused_address().endswith(f":{teachers_port}"), said


@pytest.mark.parametrize("port", [5672, 5671, 15672])
def test_the_usual_ports_are_closed_whatever_the_settings_say(run, teachers_port, port):
    """The program only raises the event that precedes a connection."""
    copy, _ = run({"ana.py": f"import sys; sys.audit('socket.connect', None, ('::1', {port}))"})
    assert copy.first_refused_address() == f"[::1]:{port}"


@pytest.mark.skipif(not shutil.which("node"), reason="no Node on this machine")
def test_a_program_for_node_does_not_reach_the_teachers_broker(run, teachers_port):
    text = f"require('./red'); require('net').connect({teachers_port}, '127.0.0.1')"
    copy, said = run({"ana.js": text, "red.js": ""})
    assert copy.first_refused_address() == f"127.0.0.1:{teachers_port}", said


@pytest.mark.any_broker
def test_the_row_says_what_a_program_tried_and_which_line_to_change(
    shared_node, teachers_port, tmp_path
):
    url = f'RABBITMQ_URL = "amqp://ana:luna-7@127.0.0.1:{teachers_port}"\n'
    text = changed(solution(1), (("STATE =", f"{url}URL = RABBITMQ_URL\nSTATE ="),))
    result = judged(shared_node, text, 1, tmp_path)
    assert result.verdict == "ungraded" and "luna" not in result.reason
    assert f"127.0.0.1:{teachers_port} (cambia la línea 13)" in result.reason


def test_a_program_for_java_that_ignores_the_judges_address_is_not_run(tmp_path, monkeypatch):
    monkeypatch.setattr(shutil, "which", lambda name: name)
    write(tmp_path, {"Ana.java": 'class Ana { String RABBITMQ_URL = "", file = "EFFECTS_FILE"; }'})
    [job] = batch.find_jobs(tmp_path, None)
    assert batch.run_job("", job, 1).reason == batch.NO_URL_REASON


def test_a_program_gets_its_own_files_and_none_of_a_classmates(run):
    own = {
        "ana.py": '"""Como leo.py."""\nimport queue, util.texto  # eva.py\nprint("hecho")',
        "util/texto.py": "import ajustes\nn = 1\nopen(f'datos/{n}.txt')",
        "ajustes.py": "open('ajustes.json')",
        **dict.fromkeys(("ajustes.json", "datos/1.txt", "lib/cliente.jar"), ""),
    }
    copy, said = run(own | dict.fromkeys(("leo.py", "eva.py", "queue.py", "sol/a.py", ".env"), ""))
    files = {path for path in copy.folder.rglob("*") if path.is_file() and path.suffix != ".pyc"}
    assert said == "hecho\n" and files == {copy.folder / name for name in own}


def test_a_program_sees_neither_the_teachers_variables_nor_the_kit_itself(run, monkeypatch):
    monkeypatch.setenv("TOKEN", "luna-7")
    text = "import os\nfrom terminal import config\nprint(config.ROOT.name, config.dotenv())\n"
    _, said = run({"ana.py": text + "print(os.getenv('TOKEN'))"})
    assert said == "kit {}\nNone\n"


@pytest.mark.parametrize("beside", [[], ["ecomarket/desktop.ini", "ecomarket/__init__.py.orig"]])
def test_a_topology_that_is_handed_in_alone_runs_with_the_rest_of_the_kit(run, beside):
    topology = (ROOT / "ecomarket" / "__init__.py").read_text("utf-8") + 'CONSUMERS["sms"] = "q"'
    text = "from ecomarket.consumer import Consumer\nfrom ecomarket import CONSUMERS\n"
    files = {"ana.py": text + "print(CONSUMERS['sms'])", "ecomarket/__init__.py": topology}
    _, said = run(files | dict.fromkeys(beside, ""))
    assert said == "q\n"


def test_the_kits_env_file_is_not_copied_for_a_program_beside_it(tmp_path, monkeypatch):
    monkeypatch.setattr(_hand_in_files, "ROOT", tmp_path)
    write(
        tmp_path,
        {"ana.py": "import dotenv; open('.env'); open('.state/a')", ".env": "", ".state/a": ""},
    )
    assert _hand_in_files.find_own_files(tmp_path / "ana.py", True) == [tmp_path / "ana.py"]


def test_the_broker_of_the_env_file_is_closed_although_a_variable_hides_it(run, monkeypatch):
    monkeypatch.setenv("RABBITMQ_URL", "amqp://127.0.0.1:7001")
    monkeypatch.setattr(config, "dotenv", lambda: {"RABBITMQ_URL": "amqp://127.0.0.1:7002"})
    copy, _ = run({"ana.py": "import sys; sys.audit('socket.connect', None, ('127.0.0.1', 7002))"})
    assert copy.first_refused_address() == "127.0.0.1:7002"


def test_only_programs_get_a_row_and_a_student_gets_their_whole_folder(tmp_path):
    for name in "common", "terminal", "ecomarket":
        shutil.copytree(ROOT / name, tmp_path / "luz" / name)
    write(tmp_path, {"luz/sms.py": "import terminal, textos", "luz/textos.py": ""})
    write(tmp_path, {"b/reto2.py": "import reto1, ayuda", "b/reto1.py": "", "b/ayuda.py": ""})
    assert {job.file.name: job.origin for job in batch.find_jobs(tmp_path, None)} == {
        "sms.py": Origin.OWN_FOLDER,
        "reto1.py": Origin.OWN_FOLDER,
        "reto2.py": Origin.OWN_FOLDER,
    }


def test_work_in_the_folders_of_a_virtual_environment_gets_a_row(tmp_path):
    venv.create(tmp_path / "eva", symlinks=os.name != "nt")
    names = "bin/consumer.js", "lib/main.go", "Scripts/mio.ipynb", "share/reto1.pdf"
    write(tmp_path / "eva", dict.fromkeys(names, ""))
    assert {job.file for job in batch.find_jobs(tmp_path, None)} == {
        tmp_path / "eva" / name for name in names
    }


def test_an_interrupted_grading_leaves_the_finished_table_and_its_own_rows_beside_it(tmp_path):
    def grade(*names):
        with ResultsCsvWriter(tmp_path / "notas.csv", tmp_path / ".state") as table:
            for name in names:
                if not name:
                    raise KeyboardInterrupt
                table.write_result(name, ungraded_result(1, 1, ""), "")

    grade("ana", "leo")
    with pytest.raises(KeyboardInterrupt):
        grade("eva", "")
    assert [*rows(tmp_path / "notas.csv")] == ["ana", "leo"]
    assert [*rows(tmp_path / "notas.parcial.csv")] == ["eva"]
    grade("sol")
    assert [*rows(tmp_path / "notas.csv")] == ["sol"]
    assert sorted(os.listdir(tmp_path)) == [".state", "notas.csv"]
