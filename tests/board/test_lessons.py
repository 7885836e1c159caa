"""The files of the lessons, and when a step counts as done."""

import re

import pytest

from terminal.config import ROOT, KitError
from tools.lessons import page, parser
from tools.lessons.player import Playing
from tools.lessons.progress import Progress
from tools.trace.entries import DONE, QUEUED, Program, Snapshot, Step

[EXAMPLE] = re.findall(r"```ini\n(.*?)```", (ROOT / "docs/lecciones.md").read_text("utf-8"), re.S)


def lesson_of(tmp_path, text, encoding="utf-8"):
    (tmp_path / "mía.ini").write_text(text, encoding=encoding)
    return parser.read(tmp_path / "mía.ini")


def playing(name, *consumers):
    programs = tuple(Program(who, who, "consumer", f"{who}_queue") for who in consumers)
    return Playing(parser.read(parser.FOLDER / name), 0, Snapshot(0, 0, "up", "", (), programs))


def test_the_laboratory_has_the_words_of_the_lessons():
    """python -m tools.lessons.page writes them there."""
    text = page.PAGE.read_text(encoding="utf-8")
    assert page.with_words(text.replace("**Predice.** ", "**Predice.** Otra cosa. ")) == text


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_the_example_of_the_page_is_read_as_editors_save_it(tmp_path, encoding):
    [step] = lesson_of(tmp_path, EXAMPLE, encoding).steps
    assert [task.order["do"] for task in step.tasks] == ["publish", "cut"]


@pytest.mark.parametrize(
    "text, words",
    [
        ("", "ningún paso"),
        ("hola", "línea 1"),
        ("[a]\nhola", "línea 2"),
        ("[a]\n[a]", "línea 2"),
        ("[a]\nidae = x", "«idae»"),
        ("[a]\nhaz = bailar", "«bailar»"),
        ("[a]\nhaz = matar", "«matar»"),
        ("[a]\nhaz = publicar -> email: baila", "«email: baila»"),
        ("[a]\ncon = correo", "«correo»"),
        ('[a]\nhaz = publicar nombre="Ana', "nombre="),
        ("[lección]", "UTF-8"),
    ],
)
def test_a_wrong_file_gets_a_sentence_that_says_where(tmp_path, text, words):
    with pytest.raises(KitError, match=f"mía.ini.*{words}"):
        lesson_of(tmp_path, text, "cp1252")


@pytest.mark.parametrize("messages, is_done", [("aaa", True), ("aba", False)])
def test_the_ways_of_a_step_are_those_of_one_event(messages, is_done):
    played = playing("01-dos-consumidores.ini", "email", "loyalty")
    for who, message in zip(("email", "loyalty", "analytics"), messages):
        for state in QUEUED, DONE:
            played.handle(Step(0, 0, who, message, message, "", state, f"queue:{who}_queue", ""))
    played.look()
    assert played.is_done == is_done


@pytest.mark.parametrize(
    "consumers, words",
    [(["email"], "necesita a loyalty"), (["email", "loyalty", "analytics"], "es sin analytics")],
)
def test_a_consumer_too_few_or_too_many_is_named(consumers, words):
    assert words in playing("01-dos-consumidores.ini", *consumers).as_json()["detour"]


@pytest.mark.parametrize(
    "changed, words",
    [({"consumer": "all"}, "para todos; repítelo solo para email"), ({"count": 2}, "«Cuántos»")],
)
def test_a_changed_field_is_named_until_it_is_done_right(changed, words):
    played = playing("05-reintento.ini", "email", "loyalty")
    played.pressed(played.task.order | changed)
    assert words in played.as_json()["detour"]
    played.pressed(played.task.order)
    assert not played.as_json()["detour"]


def test_progress_outlives_the_board_and_a_damaged_file(tmp_path):
    lesson = parser.read(parser.FOLDER / "12-demasiados.ini")
    (tmp_path / "lecciones.json").write_text("[1")
    Progress(tmp_path).note(lesson, 1)
    assert Progress(tmp_path).of(lesson) == [False, True, False]
