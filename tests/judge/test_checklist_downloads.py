"""`grade --checklist`: the rows that a download gets, and what each says of its files."""

import hashlib
import re

import pytest

from tests.judge.downloads import copy_of_the_kit, counts_of, program, rows_of, scripts, zipped
from tests.support.checklist import SOLUTION, reason_of
from tests.support.paths import ROOT
from tools.judge.checklist import columns, download, originals, room
from tools.judge.checklist.causes import list_causes
from tools.judge.checklist.cells import UNCHECKED
from tools.judge.checklist.demos import Observed
from tools.judge.checklist.division import NO_SCRIPTS, find_projects
from tools.judge.checklist.projects import EMAIL, PUBLISHER, READER, SCRIPTS, SETUP, SIMULATOR

__all__ = ["rows_of"]  # a fixture

ANA, LEO = "Ana Gil_1_assignsubmission_file", "Leo Paz_2_assignsubmission_file"


# ---------------------------------------------------------------- which rows

LAYOUTS = {
    "a project with a subfolder": (
        scripts(names=[PUBLISHER]) | scripts("scripts/", [SIMULATOR]) | {"docs/a.md": ""},
        {"entregas": 2},
    ),
    "a project in two folders": (
        scripts("publicar/", [PUBLISHER]) | scripts("consumir/", [EMAIL]) | {"mq.py": ""},
        {"entregas": 2},
    ),
    "one student": (scripts("ana/", [PUBLISHER]), {"ana": 1}),
    "students without scripts": (
        {
            "ana/a.py": "",
            "leo.zip": "",
            "eva/": "",
            "notas.txt": "",
            "__MACOSX/a": "",
            ".git/a": "",
        },
        {".": 0, "ana": 0, "eva": 0, "leo.zip": 0},
    ),
    "only one has scripts": (
        scripts("tarea/ana/src/") | {"tarea/leo/informe.pdf": "", "tarea/eva.pdf": ""},
        {"tarea/ana": 7, "tarea/eva.pdf": 0, "tarea/leo": 0},
    ),
    "gh classroom": (
        scripts("p-submissions/p-ana/", SCRIPTS[1:]) | scripts("p-submissions/p-leo/"),
        {"p-submissions/p-ana": 6, "p-submissions/p-leo": 7},
    ),
    "one loose script beside students": (
        scripts(names=[SETUP]) | scripts("ana/", [EMAIL]) | scripts("leo/src/", [EMAIL]),
        {".": 1, "ana": 1, "leo": 1},
    ),
    "a loose project beside a student": (
        scripts(names=SCRIPTS[1:]) | scripts("scripts/", SCRIPTS[:1]) | scripts("ana/"),
        {".": 7, "ana": 7},
    ),
    "copies beside the only script": (
        {f"{folder}{PUBLISHER}": "" for folder in ("", "antes/", "copia/")},
        {".": 1, "antes": 1, "copia": 1},
    ),
    "two versions": (
        scripts("ana/entrega1/") | scripts("ana/entrega2/") | {"ana/README.md": "", "leo/": ""},
        {"ana": 0, "ana/entrega1": 7, "ana/entrega2": 7, "leo": 0},
    ),
    "two unchanged copies of the kit in a group": (
        copy_of_the_kit("A/ana/") | copy_of_the_kit("A/leo/") | {"B/": ""},
        {"A/ana": 7, "A/leo": 7, "B": 0},
    ),
    "a virtual environment": (
        scripts("ana/")
        | scripts("leo/")
        | {"v/pyvenv.cfg": "", f"v/lib/site-packages/{SETUP}": ""},
        {"ana": 7, "leo": 7},
    ),
    "Moodle": (
        zipped(
            {f"{ANA}/p.zip": zipped(scripts("p/") | {f"__MACOSX/p/._{SETUP}": ""})}
            | scripts(f"{LEO}/")
            | {"Eva/informe.pdf": "", "Sol/.git/HEAD": ""}
        ),
        {ANA: 7, "Eva": 0, LEO: 7, "Sol": 0},
    ),
    "Teams": (
        zipped(scripts("Work/Ana/p/Version 1/") | scripts("Work/Leo/p/Version 1/")),
        {"Work/Ana": 7, "Work/Leo": 7},
    ),
    "a student's own ZIP": (zipped(scripts()), {"entregas.zip": 7}),
}


@pytest.mark.parametrize("files, expected", LAYOUTS.values(), ids=LAYOUTS)
def test_each_student_gets_a_row_with_the_scripts_of_one_folder(rows_of, files, expected):
    rows = rows_of(files)
    assert [*counts_of(rows).items()] == [*expected.items()]
    assert all(
        NO_SCRIPTS in row.text or "dañado" in row.text or row.scripts for row in rows.values()
    )
    for name, row in rows.items():
        if name not in (".", "entregas"):
            assert len(row.authors) <= 1


@pytest.mark.windows(reason="it has accents in paths")
def test_the_rows_are_in_the_order_of_spanish(rows_of):
    names = ["Álvaro", "ana López_9", "Ana López Gil_1", "Muzo", "Nuria", "N\u0303ico", "Óscar"]
    names[3:3] = "Munt", "Muñoz"
    assert [*rows_of({f"{name}/": "" for name in names})] == names


def test_a_folder_that_is_a_link_gets_a_row_and_is_not_followed(rows_of, tmp_path):
    (tmp_path / "entregas").mkdir()
    (tmp_path / "entregas" / "leo").symlink_to(SOLUTION)
    rows = rows_of(scripts("ana/"))
    assert counts_of(rows) == {"ana": 7, "leo": 0} and "es un enlace" in rows["leo"].problem


# ---------------------------------------------------------------- which scripts


def test_of_namesakes_that_of_the_fuller_folder_runs_and_the_other_is_named(rows_of):
    ana = rows_of(scripts("ana/", [SETUP]) | scripts("ana/v2/") | {"leo/": ""})["ana"]
    assert ana.authors == {"ana/v2/"} and f"no se ejecutó: {SETUP}" in ana.remarks


def test_of_namesakes_in_equal_folders_the_higher_one_runs(rows_of):
    files = scripts("ana/a/b/", SCRIPTS[:3]) | scripts("ana/z/", SCRIPTS[2:5]) | {"leo/": ""}
    assert rows_of(files)["ana"].remarks[2] == f"no se ejecutó: a/b/{SCRIPTS[2]}"


@pytest.mark.parametrize("is_changed", [True, False])
def test_the_exact_name_runs_before_one_with_capitals_unless_it_is_the_kits(
    rows_of, tmp_path, is_changed
):
    if (tmp_path / "TEMPORARY").exists():
        pytest.skip("this disk takes both names for one")
    exact = program("exact") if is_changed else (ROOT / SETUP).read_bytes()
    (row,) = rows_of(scripts() | {SETUP: exact, SETUP.capitalize(): program("capital")}).values()
    assert row.scripts[SETUP].file.name == (SETUP if is_changed else SETUP.capitalize())
    assert (f"no se ejecutó: {SETUP.capitalize()}" in row.remarks) == is_changed


def test_in_a_copy_of_the_kit_the_students_script_runs_before_the_kits(rows_of):
    (row,) = rows_of(
        copy_of_the_kit("") | scripts("mio/", [EMAIL]) | scripts("tests/", [READER])
    ).values()
    assert row.authors == {"mio/", "tests/", "kit"} and "no se ejecutó" not in row.text
    assert f"copia sin cambios del kit: {PUBLISHER}" in row.text


def test_the_scripts_of_an_older_kit_are_the_kits_too(rows_of, monkeypatch):
    older = scripts(author="older")
    digest = hashlib.sha256(" ".join(program("older").split()).encode()).hexdigest()[:16]
    monkeypatch.setattr(originals, "_list_digests", originals._list_digests.__wrapped__)
    monkeypatch.setitem(originals.RELEASED_DIGESTS, ROOT, digest)
    files = {f"{who}/{name}": older[name] for who in ("ana", "leo") for name in older}
    rows = rows_of(files | scripts("leo/mio/"))
    assert rows["leo"].authors == {"leo/mio/"} and "sin cambios del kit" in rows["ana"].text
    assert "igual" not in rows["ana"].text


def test_what_may_be_a_script_is_named_also_among_the_kits_code(rows_of):
    files = {"tests/setup_queues (1).py": "", "tools/p.zip": zipped(scripts(names=[EMAIL]))}
    (row,) = rows_of(copy_of_the_kit("") | files).values()
    assert "no se ejecutó: tests/setup_queues (1).py" in row.remarks
    assert f"en la subcarpeta tools/p.zip: {EMAIL}" in row.remarks


def test_the_folders_beside_the_only_project_are_named(rows_of):
    (row,) = rows_of(
        scripts() | {"mq.py": "", "leo/informe.pdf": "", "sol.zip": zipped({})}
    ).values()
    assert row.remarks == ["sin scripts: leo, sol.zip"]


def test_the_loose_files_of_a_class_are_named_also_beside_loose_scripts(rows_of):
    rows = rows_of(scripts() | scripts("ana/") | {"rosa_7_main.py": ""})
    assert rows["."].remarks == ["sin scripts: rosa_7_main.py"]


def test_the_solution_in_a_copy_of_the_kit_never_runs_and_is_named_if_it_differs(rows_of):
    changed = f"soluciones/proyecto/{SETUP}"
    (row,) = rows_of(copy_of_the_kit("") | {changed: program("ana")}).values()
    assert row.authors == {"kit"} and f"no se ejecutó: {changed}" in row.remarks


def test_the_solution_runs_if_its_own_folder_is_named():
    with download.open_download(SOLUTION) as top:
        assert [len(project.scripts) for project in find_projects(top, "proyecto")] == [7]


def test_who_has_no_script_in_a_group_with_one_project_is_named(rows_of):
    rows = rows_of(scripts("A/ana/") | scripts("B/mañana/sol/") | {"B/mañana/luz/a.pdf": ""})
    assert "sin scripts: mañana/luz" in rows["B"].remarks and "sin scripts" not in rows["A"].text


def test_the_loose_scripts_of_a_flat_download_are_named_and_not_run(rows_of):
    files = scripts(f"{ANA}_") | scripts(f"{LEO}_")
    (row,) = rows_of(zipped(files)).values()
    assert not row.scripts and "nombre exacto" in row.problem
    assert all(name in row.text for name in files)


@pytest.mark.parametrize("other", ["email_consumer_simple (1).py", f"{EMAIL}.txt", f"test_{EMAIL}"])
def test_a_script_under_another_name_is_not_run_and_its_cells_name_the_file(rows_of, other):
    present = {*SCRIPTS} - {EMAIL, READER}
    (row,) = rows_of(scripts(names=present) | {other: ""}).values()
    assert {*row.scripts} == present and f"no se ejecutó: {other}" in row.remarks
    of_email = [column for column in columns.COLUMNS if EMAIL in column.scripts]
    cells = {column.name: column.judge(row, Observed()) for column in of_email}
    [cause] = list_causes({name: cells.pop(name) for name in ("archivos", "DLQ")})
    assert cause.describe() == f"archivos, DLQ (no): falta {READER} (punto 7)"
    assert all(cell.mark == UNCHECKED and other in reason_of(cell) for cell in cells.values())


# ---------------------------------------------------------------- ZIP


@pytest.mark.parametrize("folder", ["", "p/"])
def test_a_zip_that_is_extracted_beside_itself_is_only_named(rows_of, folder):
    files = {"ana/p.zip": zipped(scripts(author="ana")), "leo/": ""}
    rows = rows_of(files | scripts(f"ana/{folder}", author="ana"))
    assert counts_of(rows) == {"ana": 7, "leo": 0} and "aparte: p.zip" in rows["ana"].text


def test_a_zip_whose_extracted_script_has_changed_keeps_its_row(rows_of):
    files = {"ana.zip": zipped(scripts(author="ana"))} | scripts("ana/", author="ana")
    assert counts_of(rows_of(files | scripts("ana/", [SETUP]))) == {"ana": 7, "ana.zip": 7}


@pytest.mark.parametrize("file", ["eva/informe.pdf", "eva.pdf", "eva.rar", "eva.zip"])
def test_a_zip_that_is_extracted_without_one_student_keeps_its_rows(rows_of, file):
    files = scripts("ana/") | scripts("leo/")
    extracted = {f"c/{name}": content for name, content in files.items()}
    rows = rows_of(extracted | {"c.zip": zipped(files | {file: ""})})
    assert f"c.zip/{file.partition('/')[0]}" in rows


def test_a_zip_with_a_classmates_scripts_keeps_its_row(rows_of):
    files = {"leo.zip": zipped(scripts(author="ana"))} | scripts("ana/", author="ana")
    assert "igual que en ana: los siete scripts" in rows_of(files)["leo.zip"].remarks


@pytest.mark.windows(reason="it has other separators")
def test_no_member_lands_outside_and_a_backslash_divides_a_name(rows_of):
    outside = {f"{start}{SETUP}": "" for start in ("../../../fuera/", "/fuera/", "..\\..\\fuera\\")}
    assert counts_of(rows_of(zipped(scripts("ana\\") | scripts("leo\\") | outside))) == {
        "ana": 7,
        "fuera": 1,
        "leo": 7,
    }


def test_a_name_that_windows_has_packed_keeps_its_accents(rows_of):
    content = zipped(scripts("Mu#oz/") | scripts("leo/")).replace(
        b"Mu#oz/", "Muñoz/".encode("cp850")
    )
    assert [*rows_of(content)] == ["leo", "Muñoz"]


@pytest.mark.parametrize(
    "name, content, words",
    [
        ("p.zip", zipped(scripts())[:-100], "dañado"),
        ("p.zip", zipped({SETUP: program("a")}).replace(b".py+", b".py\xff", 1), "dañado"),
        (
            "p.zip",
            re.sub(rb"(?s)(PK\x01\x02....)\x00", b"\\1\x01", zipped(scripts())),
            "contraseña",
        ),
        ("p.zip", b"%PDF-1.7", "no es un ZIP, o está dañado"),
        ("p.rar", b"Rar!", "extráelo"),
        ("p.7z", b"7z", "extráelo"),
        ("p.zip", zipped({"a.zip": zipped({"b.zip": zipped({"c.zip": zipped({})})})}), "3 ZIP"),
        ("p.zip", zipped({"a/" * 60 + SETUP: ""}), "50 carpetas"),
    ],
    ids=["cut", "changed", "encrypted", "pdf", "rar", "7z", "nested archives", "nested folders"],
)
def test_what_cannot_be_read_gets_its_cause_and_stops_no_other_row(rows_of, name, content, words):
    rows = rows_of({f"ana/{name}": content, f"leo/{name}": content} | scripts("leo/"))
    assert counts_of(rows) == {"ana": 0, "leo": 7}
    assert all(name in row.text and words in row.text for row in rows.values())


@pytest.mark.parametrize("limit, value", [("MAX_UNPACKED_FILES", 20), ("MAX_UNPACKED_GB", 1e-5)])
def test_the_limit_is_for_all_archives_and_a_virtual_environment_does_not_count(
    rows_of, monkeypatch, limit, value
):
    monkeypatch.setattr(room, limit, value)
    environment = {f".venv/{number}": "x" * 1000 for number in range(30)}
    large = {f"datos/{number}": "x" * 500 for number in range(10)}
    archives = {"ana.zip": scripts() | environment, "eva.zip": large, "leo.zip": large}
    rows = rows_of({name: zipped(files) for name, files in archives.items()})
    assert len(rows["ana.zip"].scripts) == 7
    assert ["demasiado grande" in row.text for row in rows.values()] == [False, False, True]


# ---------------------------------------------------------------- who shares a script


def test_both_rows_name_a_shared_script_whatever_its_layout_and_docstrings(rows_of):
    disguised = '"""Mío."""\r\n# Mío.\r\n' + program("ana/").replace("(", "( ").replace("'", '"')
    rows = rows_of(
        scripts("ana/") | scripts("eva/") | scripts("leo/") | {f"leo/{EMAIL}": disguised}
    )
    assert [row.remarks for row in rows.values()] == [
        [f"igual que en leo: {EMAIL}"],
        [],
        [f"igual que en ana: {EMAIL}"],
    ]


def test_a_script_that_is_tiny_or_broken_or_given_by_the_kit_is_nobodys_twin(rows_of):
    shared = {SETUP: "import mq\nmq.main()", READER: program("a") + "("}
    shared |= {EMAIL: (ROOT / EMAIL).read_bytes(), PUBLISHER: (SOLUTION / PUBLISHER).read_bytes()}
    rows = rows_of({f"{who}/{name}": shared[name] for who in ("ana", "leo") for name in shared})
    assert counts_of(rows) == {"ana": 4, "leo": 4} and "igual" not in rows["ana"].text
