"""Which files of a class's folder go with a hand-in, and which belong to somebody else."""

import pytest

from tools.judge import batch
from tools.judge._hand_in_files import find_own_files
from tools.judge.results import ungraded_result
from tools.judge.submission import Origin


def write(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text, encoding="utf-8")


def copied(file):
    return {path.relative_to(file.parent).as_posix() for path in find_own_files(file)[1:]}


def rows(folder):
    return {job.file.name: job for job in batch.find_jobs(folder, None)}


@pytest.mark.parametrize(
    "others, origin",
    [
        (["reto1.json", "reto2.py"], Origin.OWN_FOLDER),
        (["prueba.py", "ver.py"], Origin.OWN_FOLDER),
        (["reto1_luis.py"], Origin.SHARED_FOLDER),
        (["luis/reto1_luis.py"], Origin.SHARED_FOLDER),
    ],
)
def test_a_subfolder_is_flat_only_with_two_programs_for_a_challenge(tmp_path, others, origin):
    write(tmp_path / "caro", dict.fromkeys(["reto1.py", *others], "print()"))
    assert rows(tmp_path)["reto1.py"].origin is origin


@pytest.mark.parametrize("theirs", ["print()", "from ecomarket import events", "x = ("])
@pytest.mark.parametrize(
    "program",
    ["from ecomarket import events", "import ecomarket.events", "import ecomarket as e; e.events"],
)
def test_a_classmates_namesake_of_a_kit_package_stays_out_and_has_a_row(tmp_path, program, theirs):
    write(tmp_path, {"reto1.py": program, "ecomarket.py": theirs})
    assert copied(tmp_path / "reto1.py") == set()
    assert "ecomarket.py" in rows(tmp_path)


@pytest.mark.parametrize(
    "program", ["from common import abrir", "import common; common.abrir()", "from common import *"]
)
def test_a_students_own_common_is_copied_and_has_no_row(tmp_path, program):
    write(tmp_path, {"reto1.py": program, "common.py": "def abrir(): pass"})
    assert copied(tmp_path / "reto1.py") == {"common.py"}
    assert [*rows(tmp_path)] == ["reto1.py"]


def test_a_module_on_sys_path_brings_its_imports_and_its_folder(tmp_path):
    own = {"src/db.py": "import ajustes", "src/tablas.sql": "", "ajustes.py": "A = 1"}
    write(tmp_path, {"reto1.py": "import sys; sys.path.insert(0, 'src'); import db", **own})
    assert copied(tmp_path / "reto1.py") == set(own)


@pytest.mark.parametrize("start", ["", "import subprocess"])
def test_a_mention_copies_no_other_hand_in(tmp_path, start):
    program = f"{start}\nprint('ver reto1_ana.py', 'beto', 'beto/reto1.py', 'datos')"
    others = ["reto1_ana.py", "beto/reto1.py", "beto/notas.txt", "datos/a.json"]
    write(tmp_path, {"reto1_gus.py": program, **dict.fromkeys(others, "1")})
    assert copied(tmp_path / "reto1_gus.py") == {"datos/a.json"}


@pytest.mark.parametrize(
    "code, reads",
    [
        ('// System.getenv("RABBITMQ_URL");', False),
        ('/* a\n System.getenv("RABBITMQ_URL"); */', False),
        ('print("RABBITMQ_URL"); System.getenv("EFFECTS_FILE");', False),
        ('print("Luis"); // como Luis', False),
        ('a = "amqp://x"; b = System.getenv("RABBITMQ_URL");', True),
        ('System.getenv().getOrDefault("RABBITMQ_URL", "");', True),
        ('name = "RABBITMQ_URL"; System.getenv(name);', True),
    ],
)
def test_a_java_program_runs_only_if_its_code_reads_the_url(tmp_path, code, reads):
    write(tmp_path, {"Ana.java": code, "Luis.java": 'System.getenv("RABBITMQ_URL");'})
    assert batch._reads_url_variable(tmp_path / "Ana.java") is reads


def test_the_row_of_a_failure_names_a_module_that_a_standard_one_hides(tmp_path, monkeypatch):
    write(tmp_path / "fran", {"reto1.py": "from secrets import CLAVE", "secrets.py": "CLAVE = 1"})
    monkeypatch.setattr(batch, "_grade_or_skip", lambda *_: ungraded_result(1, 0, "falló"))
    result = batch.run_job("", rows(tmp_path)["reto1.py"], 0)
    assert "secrets.py se llama como un módulo de Python: cámbiale el nombre" in result.reason


@pytest.mark.parametrize("module", ["admin.py", "admin/__init__.py"])
def test_a_students_own_admin_is_copied_and_has_no_row(tmp_path, module):
    write(tmp_path, {"reto1.py": "from admin import abrir", module: "def abrir(): pass"})
    assert copied(tmp_path / "reto1.py") == {module}
    assert [*rows(tmp_path)] == ["reto1.py"]


def test_the_packages_of_an_earlier_kit_have_no_rows(tmp_path):
    packages = (
        "common/__init__.py common/_batch.py terminal/__init__.py terminal/cli.py"
        " terminal/config.py ecomarket/__init__.py ecomarket/ledger.py ecomarket/_wal.py"
        " ecomarket/web/_bad_json.py queue_admin/status.py kit_compat/finder.py"
    )
    write(tmp_path, dict.fromkeys(packages.split(), "A = 1"))
    write(tmp_path, {"reto1.py": "from terminal import cli"})
    assert [*rows(tmp_path)] == ["reto1.py"]
