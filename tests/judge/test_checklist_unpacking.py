"""`grade --checklist`: a member of a ZIP that is bad, large or repeated costs no other its row."""

import zipfile

import pytest

from tests.judge.downloads import counts_of, program, rows_of, scripts, zipped
from tests.support.checklist import reason_of
from tools.judge.checklist import columns, download, room
from tools.judge.checklist.cells import UNCHECKED
from tools.judge.checklist.demos import Observed
from tools.judge.checklist.division import MAX_NAMED, find_projects
from tools.judge.checklist.projects import SCRIPTS, SETUP
from tools.judge.checklist.unpacking import DAMAGED_MEMBER, NO_ROOM, REPEATED, TOO_LARGE
from tools.judge.hand_in import launches

__all__ = ["rows_of"]  # a fixture

CLASS = scripts("ana/") | scripts("leo/")
LARGE = "x" * 30_000
LONG = "a" * 300


def stored(*groups: dict) -> bytes:
    return zipped(*groups, method=zipfile.ZIP_STORED)


def damaged(files: dict) -> bytes:
    """Return a ZIP in which the members that say BAD have a wrong checksum."""
    return stored(files).replace(b"BAD", b"BAT")


def with_header(content: bytes, name: str, offset: int, value: int) -> bytes:
    """Change one byte of what the ZIP's directory says of a member."""
    position = content.rindex(name.encode()) - 46 + offset
    return content[:position] + bytes([value]) + content[position + 1 :]


def refused(rows: dict) -> list[str]:
    return [name for name, row in rows.items() if NO_ROOM in row.text]


@pytest.fixture
def small_limits(monkeypatch):
    """A member is large above 20 kB, and there is room for 100 kB in 100 files."""
    monkeypatch.setattr(launches, "MAX_BYTES", 20_000)
    monkeypatch.setattr(room, "MAX_UNPACKED_GB", 100_000 / 10**9)
    monkeypatch.setattr(room, "MAX_UNPACKED_FILES", 100)


# ---------------------------------------------------------------- bad members

WITH_PHOTO = stored({"ana/foto.png": "x"} | CLASS)
BAD_MEMBERS = {
    "checksum": (damaged({"ana/foto.png": "BAD"} | CLASS), f"foto.png {DAMAGED_MEMBER}"),
    "unlisted file": (damaged({"ana/.env": "BAD"} | CLASS), f".env {DAMAGED_MEMBER}"),
    "ZIP": (damaged({"ana/p.zip": "BAD"} | CLASS), f"p.zip {DAMAGED_MEMBER}"),
    "long name": (zipped({f"ana/{LONG}.pdf": ""} | CLASS), f"{LONG}.pdf no se pudo abrir"),
    "long folder": (zipped({f"ana/{LONG}/a/b.md": ""} | CLASS), f"{LONG} no se pudo abrir"),
    "file and folder": (zipped({"ana/src": "", "ana/src/a.md": ""} | CLASS), f"src {REPEATED}"),
    "password": (with_header(WITH_PHOTO, "ana/foto.png", 8, 1), "foto.png tiene contraseña"),
    "method": (with_header(WITH_PHOTO, "ana/foto.png", 10, 9), "Python no sabe abrir"),
}


@pytest.mark.parametrize("content, words", BAD_MEMBERS.values(), ids=BAD_MEMBERS)
def test_a_bad_member_is_named_once_in_its_row_and_costs_no_script(rows_of, content, words):
    rows = rows_of(content)
    assert counts_of(rows) == {"ana": 7, "leo": 7} and rows["leo"].remarks == []
    assert [words in remark for remark in rows["ana"].remarks] == [True]


def test_a_student_whose_folder_cannot_be_created_has_a_row_with_the_cause(rows_of):
    rows = rows_of(zipped(scripts(f"{LONG}/") | CLASS))
    assert counts_of(rows) == {LONG: 0, "ana": 7, "leo": 7}
    assert rows[LONG].problem.count("no se pudo abrir") == 1


def test_a_damaged_script_is_not_missing_and_no_older_one_runs_for_it(rows_of):
    ana = rows_of(damaged(CLASS | {f"ana/{SETUP}": "BAD"} | scripts("ana/antes/", [SETUP])))["ana"]
    assert {*ana.scripts} == {*SCRIPTS} - {SETUP}
    cells = [each.judge(ana, Observed()) for each in columns.COLUMNS if SETUP in each.scripts]
    assert {(cell.mark, "está dañado dentro de su ZIP" in reason_of(cell)) for cell in cells} == {
        (UNCHECKED, True)
    }


def test_a_student_whose_only_script_is_damaged_is_not_said_to_have_none(rows_of):
    rows = rows_of(damaged(CLASS | {f"eva/{SETUP}": "BAD"}))
    assert rows["eva"].problem == f"{SETUP} {DAMAGED_MEMBER}"


def test_no_part_of_a_damaged_member_reaches_a_run(tmp_path):
    (file := tmp_path / "p.zip").write_bytes(damaged(scripts() | {"mq.py": "#" * 10**6 + "BAD"}))
    with download.open_download(file) as top:
        (project,) = find_projects(top, file.name)
        assert {path.name for path in project.scripts[SETUP].root.iterdir()} == {*SCRIPTS}


def test_a_row_counts_the_members_that_are_too_many_to_name(rows_of):
    photos = {f"ana/{number}.png": "BAD" for number in range(MAX_NAMED + 3)}
    assert rows_of(damaged(CLASS | photos))["ana"].remarks[MAX_NAMED:] == [
        "pasa lo mismo con 3 más"
    ]


# ---------------------------------------------------------------- repeated members


@pytest.mark.parametrize("again", [f"ana/{SETUP}", f"./ana//{SETUP}", f"ana\\{SETUP}"])
def test_of_two_members_with_one_path_the_last_runs_and_the_row_says_so(rows_of, again):
    rows = rows_of(zipped(CLASS, {again: program("last")}))
    assert rows["ana"].authors == {"ana/", "last"}
    assert [row.remarks for row in rows.values()] == [[f"{SETUP} {REPEATED}"], []]


def test_a_repeated_zip_is_named_in_its_own_row(rows_of):
    first, last = ({"ana.zip": zipped(scripts(author=author))} for author in "ab")
    rows = rows_of(zipped(first, last, scripts("leo/")))
    assert {name: REPEATED in row.text for name, row in rows.items()} == {
        "ana.zip": True,
        "leo": False,
    }
    assert f"ana.zip {REPEATED}" in rows["ana.zip"].remarks


def test_a_repeated_path_is_named_also_if_its_zip_is_extracted_beside_it(rows_of):
    rows = rows_of(CLASS | {"c.zip": zipped({f"leo/{SETUP}": "first"}, CLASS)})
    assert counts_of(rows) == {"ana": 7, "leo": 7} and REPEATED not in rows["ana"].text
    assert rows["leo"].remarks == [f"../c.zip/leo/{SETUP} {REPEATED}"]


def test_equal_members_with_one_path_get_no_remark(rows_of):
    assert [row.remarks for row in rows_of(zipped(CLASS, CLASS)).values()] == [[], []]


# ---------------------------------------------------------------- large members


@pytest.mark.parametrize("name", ["datos.csv", "datos/todo.json", "video.mp4"])
def test_a_large_member_stays_packed_takes_no_room_and_is_named(rows_of, small_limits, name):
    rows = rows_of(zipped({"eva/p.zip": zipped(scripts() | {name: LARGE * 9})} | CLASS))
    assert counts_of(rows) == {"ana": 7, "eva": 7, "leo": 7}
    assert f"p.zip/{name} {TOO_LARGE}" in rows["eva"].remarks


def test_a_large_rar_keeps_its_advice(rows_of, small_limits):
    rows = rows_of(zipped({"eva/p.rar": LARGE} | CLASS))
    assert rows["eva"].problem == "p.rar no es un ZIP, y el juez no lo abre: extráelo"


def test_a_large_file_beside_the_only_project_adds_no_row(rows_of, small_limits):
    rows = rows_of(zipped(scripts("p/") | {"datos.csv": LARGE}))
    assert counts_of(rows) == {"p": 7} and rows["p"].remarks == [f"../datos.csv {TOO_LARGE}"]


@pytest.mark.parametrize("name", ["datos.csv", "video.mp4", "analytics_consumer.log"])
def test_a_zip_with_a_large_file_is_still_known_to_be_extracted(rows_of, small_limits, name):
    files = scripts(author="ana") | {name: LARGE}
    extracted = {f"ana/{name}": content for name, content in files.items()}
    rows = rows_of(extracted | {"ana.zip": zipped(files)} | scripts("leo/"))
    assert counts_of(rows) == {"ana": 7, "leo": 7} and TOO_LARGE not in rows["ana"].text


def test_a_students_large_zip_is_opened(rows_of, small_limits):
    rows = rows_of(zipped({"eva.zip": stored(scripts() | {"video.mp4": LARGE})} | CLASS))
    assert counts_of(rows) == {"ana": 7, "eva.zip": 7, "leo": 7}
    assert rows["eva.zip"].remarks == [f"video.mp4 {TOO_LARGE}"]


# ---------------------------------------------------------------- the room

GREEDY = {
    "bytes": zipped({f"{number}.txt": "x" * 19_000 for number in range(5)}),
    "files": zipped({f"{number}.txt": "" for number in range(90)}),
    "folders": zipped({f"{number}/{'a/' * 40}": "" for number in range(3)}),
    "its own size": stored({"video.mp4": "x" * 97_000}),
    "many small ZIP files": zipped({f"{n}.zip": zipped({"a": "x" * 5000}) for n in range(25)}),
}


@pytest.mark.parametrize("is_extracted", [False, True], ids=["ZIP", "extracted"])
@pytest.mark.parametrize("kind", GREEDY)
def test_if_the_room_runs_out_only_the_largest_hand_in_is_refused(
    rows_of, small_limits, kind, is_extracted
):
    names = "eva", "leo", "sol"
    inner = {name: zipped(scripts(author=name) | {"a.md": "x" * 6000}) for name in names}
    files = {"abel/p.zip": GREEDY[kind]} | {f"{name}/p.zip": inner[name] for name in names}
    files["sol/p.zip"] = zipped({"dentro.zip": inner["sol"]})
    rows = rows_of(files if is_extracted else zipped(files))
    assert counts_of(rows) == {"abel": 0, "eva": 7, "leo": 7, "sol": 7}
    assert refused(rows) == ([] if kind == "its own size" and is_extracted else ["abel"])


def test_a_download_that_does_not_fit_is_refused_before_anything_is_written(tmp_path, small_limits):
    (file := tmp_path / "p.zip").write_bytes(zipped({str(n): "x" * 19_000 for n in range(6)}))
    with download.open_download(file) as top:
        assert (top.problem, top.path) == (NO_ROOM, file)
