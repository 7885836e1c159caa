"""A student whose name begins with a dot has her row, and what a tool has hidden has none."""

import pytest

from tests.judge.downloads import counts_of, rows_of, scripts, zipped
from tests.support.grading import write
from tools.judge.checklist import room
from tools.judge.checklist.projects import SCRIPTS, SETUP
from tools.judge.gradebook import jobs

__all__ = ["rows_of"]  # a fixture

SARI = ". Sari_2_assignsubmission_file"
CLASS = scripts("ana/") | scripts("leo/")
OF_TOOLS = {
    ".git/HEAD": "",
    ".vscode/settings.json": "",
    ".DS_Store": "",
    "._ana.zip": "",
    f"._{SETUP}": "",
    f".Trash-1000/files/{SETUP}": "",
    ".state/reto1_muerte.py": "",
    ".ipynb_checkpoints/reto1-checkpoint.py": "",
    ".mypy_cache/reto1.data.json": "",
    ".entorno/pyvenv.cfg": "",
    ".entorno/lib/site-packages/zonas.tar.gz": "",
    f".notas/copia de {SETUP}": "",
    ".fotos.zip": zipped({"a.png": "", f"__MACOSX/{SETUP}": ""}),
}
in_both_forms = pytest.mark.parametrize("pack", [dict, zipped], ids=["extracted", "ZIP"])

LAYOUTS = {
    "a folder": (CLASS | scripts(f"{SARI}/"), {"ana": 7, "leo": 7, SARI: 7}),
    "a ZIP": (CLASS | {f"{SARI}.zip": zipped(scripts())}, {"ana": 7, "leo": 7, f"{SARI}.zip": 7}),
    "a ZIP in a folder": (
        CLASS | {f"{SARI}/p.zip": zipped(scripts())},
        {"ana": 7, "leo": 7, SARI: 7},
    ),
    "one classmate": (scripts("t/ana/src/") | scripts("t/.sari/"), {"t/ana/src": 7, "t/.sari": 7}),
    "no classmate": (scripts(".sari/"), {".sari": 7}),
    "a group": (
        scripts(".NET/ana/") | scripts(".NET/leo/") | scripts(".NET/.sari/") | scripts("Z/"),
        {".NET/ana": 7, ".NET/leo": 7, ".NET/.sari": 7, "Z": 7},
    ),
    "beside loose scripts": (
        CLASS | scripts(names=SCRIPTS[:3]) | scripts(".sari/", SCRIPTS[-1:]),
        {".": 3, "ana": 7, "leo": 7, ".sari": 1},
    ),
    "a ZIP and its extracted copy": (
        CLASS | scripts(".sari/", author="s") | {".sari.zip": zipped(scripts(author="s"))},
        {"ana": 7, "leo": 7, ".sari": 7},
    ),
    "the folders of tools": (CLASS | OF_TOOLS, {"ana": 7, "leo": 7}),
}


@in_both_forms
@pytest.mark.parametrize("files, expected", LAYOUTS.values(), ids=LAYOUTS)
def test_a_hidden_hand_in_beside_the_students_adds_a_row(rows_of, pack, files, expected):
    assert counts_of(rows_of(pack(files))) == expected


@in_both_forms
@pytest.mark.parametrize(
    "name, words",
    [
        (f"{SARI}/p.rar", "no es un ZIP"),
        (f"{SARI}_p.zip", "dañado"),
        (f"{SARI}_{SETUP}", "no se ejecutó"),
        (f"{SARI}/reto1_muerte.py", "sin --checklist"),
    ],
)
def test_a_hidden_hand_in_that_cannot_be_run_is_told_why(rows_of, pack, name, words):
    rows = rows_of(pack(CLASS | {name: "x"}))
    (other,) = rows.keys() - {"ana", "leo"}
    assert SARI in other + rows[other].text and words in rows[other].text


@in_both_forms
@pytest.mark.parametrize("folder", ["", "ana/"])
def test_inside_a_hand_in_nothing_hidden_is_read(rows_of, monkeypatch, pack, folder):
    monkeypatch.setattr(room, "MAX_UNPACKED_FILES", 25)
    backups = {".antes.zip": zipped(scripts())}
    backups |= {f".antes/{number}/{SETUP}": "" for number in range(30)}
    files = {folder + name: text for name, text in (scripts(author="ana") | backups).items()}
    first, *others = rows_of(pack(files | (scripts("leo/") if folder else {}))).values()
    assert (first.authors, first.remarks, len(others)) == ({"ana"}, [], bool(folder))


def test_a_zip_that_is_extracted_without_its_hidden_student_keeps_her_row(rows_of):
    assert "c.zip/.sari" in rows_of(CLASS | {"c.zip": zipped(CLASS | scripts(".sari/"))})


# ---------------------------------------------------------------- without --checklist


def files_of_jobs(folder, files):
    write(folder, dict.fromkeys(files, ""))
    for name, content in files.items():
        if isinstance(content, bytes):
            (folder / name).write_bytes(content)
    return {job.file.relative_to(folder).as_posix() for job in jobs.find_jobs(folder, None)}


@pytest.mark.parametrize(
    "name, content",
    [
        (f"{SARI}/reto1_muerte.py", ""),
        (f"{SARI}/src/reto1_sari.js", ""),
        (f"{SARI}/{SETUP}", ""),
        (f"reto1/{SARI}/main.py", ""),
        (f"{SARI}_reto1.py", ""),
        (f"{SARI}/p.zip", zipped({"p\\reto1.py": ""})),
        (f"{SARI}.zip", zipped(scripts())),
        (f"{SARI}.rar", ""),
    ],
    ids=lambda value: value if isinstance(value, str) else "ZIP",
)
def test_plain_grade_finds_a_hidden_hand_in(tmp_path, name, content):
    assert files_of_jobs(tmp_path, {"ana/reto1.py": "", name: content}) == {"ana/reto1.py", name}


def test_plain_grade_reads_nothing_that_a_tool_or_a_student_has_hidden(tmp_path):
    files = OF_TOOLS | dict.fromkeys(("ana/reto1.py", "ana/.antes/reto1.py", "ana/.reto1.py"), "")
    assert files_of_jobs(tmp_path, files) == {"ana/reto1.py"}
