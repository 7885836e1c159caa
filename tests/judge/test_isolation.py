"""A hand-in runs in a whole copy of its folder, with a short environment."""

import os
import shutil
import venv

import pytest

from tests.support.grading import rows, run_in_copy, write
from tests.support.paths import ROOT
from tools.judge.gradebook.table import ResultsCsvWriter
from tools.judge.hand_in import launches
from tools.judge.results import ungraded_result

TOPOLOGY = (ROOT / "ecomarket" / "__init__.py").read_text("utf-8")
USES_THE_KIT = "from terminal import cli\nfrom ecomarket import EXCHANGE\nprint(EXCHANGE)"


@pytest.fixture
def run(tmp_path):
    """Return a function that runs the first of a folder's files, and returns what it printed."""

    def run(files, is_loose=False):
        write(folder := tmp_path / "entregas", files)
        return run_in_copy(folder / next(iter(files)), tmp_path, None if is_loose else folder)[2]

    return run


def choose(file, root=None):
    """Return the names of what is copied with the file, and of what does not fit."""
    launch = launches.list_launches(file, root)[0]
    return [
        {path.relative_to(launch.root).as_posix() for path in paths}
        for paths in (launch.paths, launch.too_large)
    ]


@pytest.mark.windows(reason="paths and virtual environments differ there")
def test_a_program_finds_all_of_its_students_folder_whatever_its_source_names(run, tmp_path):
    (tmp_path / "entregas" / "logs").mkdir(parents=True)
    program = "import os, queue, ayuda\nfrom shared import ajustes\nprint(sorted(os.listdir('..')))"
    others = "src/ayuda.py", "src/queue.py", "shared/ajustes.py", ".ajustes", "env/a.txt"
    said = run({"src/ana.py": program, **dict.fromkeys(others, "")})
    assert said == "['.ajustes', 'env', 'logs', 'shared', 'src']"


def test_virtual_environments_hidden_folders_and_the_kits_env_file_stay_out(tmp_path, monkeypatch):
    monkeypatch.setattr(launches, "ROOT", tmp_path)
    venv.create(tmp_path / "entorno", symlinks=os.name != "nt")
    names = "ana.py", ".env", ".state/a", "node_modules/a.js", "mio/.env", "mio/__pycache__/a.pyc"
    write(tmp_path, dict.fromkeys(names, ""))
    assert choose(tmp_path / "ana.py") == [{"ana.py", "mio", "mio/.env"}, set()]


def test_past_the_limit_of_files_the_nearest_and_smallest_are_copied(tmp_path, monkeypatch):
    monkeypatch.setattr(launches, "MAX_FILES", 4)
    sizes = {"src/ana.py": 1, "src/datos.json": 90, "a.txt": 5, "b.txt": 6, "c.txt": 7}
    sizes |= {f"paquete/{number}.py": 1 for number in range(3)}
    write(tmp_path, {name: "x" * size for name, size in sizes.items()})
    assert choose(tmp_path / "src/ana.py", tmp_path) == [
        {"src/ana.py", "src/datos.json", "a.txt", "b.txt"},
        {"paquete", "c.txt"},
    ]


@pytest.mark.parametrize("limit, value", [("MAX_FILES", 10), ("MAX_BYTES", 100)])
def test_documents_take_the_place_of_nothing_that_is_larger(tmp_path, monkeypatch, limit, value):
    monkeypatch.setattr(launches, limit, value)
    own = {"ana.py": "", "datos.json": "x" * 40, "lib/cliente.jar": "x" * 40}
    documents = [f"{folder}{n}.pdf" for n in range(20) for folder in ("", "lib/", f"alumno{n}/")]
    write(tmp_path, own | dict.fromkeys(documents, "x" * 5))
    copied, too_large = choose(tmp_path / "ana.py")
    assert copied >= set(own) and set() < too_large < set(documents)


def test_screenshots_do_not_take_their_folders_modules_out_of_the_copy(tmp_path, monkeypatch):
    monkeypatch.setattr(launches, "MAX_BYTES", 100)
    write(tmp_path, dict.fromkeys(("ana.py", "app/ajustes.py", "app/1.png", "app/2.png"), "x" * 30))
    assert choose(tmp_path / "ana.py")[1] == {"app/2.png"}


def test_a_program_sees_neither_the_teachers_variables_nor_the_kit_itself(run, monkeypatch):
    monkeypatch.setenv("TOKEN", "luna-7")
    text = "import os\nfrom terminal import config\nprint(config.ROOT.name, config.dotenv())\n"
    assert run({"ana.py": text + "print(os.getenv('TOKEN'))"}).split() == ["kit", "{}", "None"]


@pytest.mark.parametrize("program", ["ana.py", "scripts/ana.py"])
@pytest.mark.parametrize("beside", [[], ["ecomarket/desktop.ini", "ecomarket/__init__.py.orig"]])
def test_a_topology_that_is_handed_in_alone_runs_with_the_rest_of_the_kit(run, program, beside):
    text = "from ecomarket.consumer import Consumer\nfrom ecomarket import CONSUMERS\n"
    files = {program: text + "print(CONSUMERS['sms'])"}
    files["ecomarket/__init__.py"] = TOPOLOGY + 'CONSUMERS["sms"] = "q"'
    assert run(files | dict.fromkeys(beside, "")) == "q"


@pytest.mark.parametrize(
    "other",
    [
        *("ecomarket.py", "terminal.py", "email.py", "json/__init__.py", "sitecustomize.py"),
        *("terminal/captura.png", "ecomarket/informe.py", "common/notas.txt"),
    ],
)
def test_a_classmates_namesake_hides_neither_python_nor_the_kit(run, other):
    assert run({"ana.py": USES_THE_KIT, other: "exit('es de otro')"}, True) == "user_events"


@pytest.mark.parametrize("name", ["ecomarket.py", "queue.py"])
def test_a_program_does_not_hide_the_module_whose_name_it_has(run, name):
    assert run({name: f"import queue\nqueue.Queue()\n{USES_THE_KIT}"}, True) == "user_events"


@pytest.mark.parametrize(
    "module",
    ["common", "admin", "admin/__init__", "common/settings", "ecomarket/events", "users_service"],
)
def test_any_other_module_of_the_students_wins_over_the_kits(run, module):
    name = module.removesuffix("/__init__").replace("/", ".")
    assert run({"ana.py": f"import {name}", f"{module}.py": "print('propio')"}, True) == "propio"


@pytest.mark.skipif(not shutil.which("node"), reason="no Node on this machine")
@pytest.mark.parametrize("place", ["entregas/ana/src", "entregas/ana", "entregas"])
def test_node_finds_the_packages_above_its_program(tmp_path, place):
    program = "entregas/ana/src/ana.js"
    write(tmp_path, {program: "require('p')", f"{place}/node_modules/p.js": "console.log(7)"})
    write(tmp_path, {"entregas/ana/node_modules/otro.js": ""})
    assert run_in_copy(tmp_path / program, tmp_path, tmp_path / "entregas/ana")[2] == "7"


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
