"""The files of the lessons, and when a step counts as done."""

import re

import pytest

from terminal.config import ROOT, KitError
from tools.lessons import page, parser
from tools.lessons.player import StepPlayer
from tools.lessons.progress import Progress
from tools.trace.entries import DONE, QUEUED, SURVIVED, Program, Snapshot, Step

[EXAMPLE] = re.findall(r"```ini\n(.*?)```", (ROOT / "docs/lecciones.md").read_text("utf-8"), re.S)


def lesson_of(tmp_path, text, encoding="utf-8"):
    (tmp_path / "mía.ini").write_text(text, encoding=encoding)
    return parser.read(tmp_path / "mía.ini")


def player_of(name, *consumers):
    programs = tuple(Program(who, who, "consumer", f"{who}_queue") for who in consumers)
    return StepPlayer(parser.read(parser.FOLDER / name), 0, Snapshot(0, 0, "up", "", (), programs))


def test_the_laboratory_has_the_words_of_the_lessons():
    """python -m tools.lessons.page writes them there."""
    text = page.PAGE.read_text(encoding="utf-8")
    assert page.update(text.replace("**Predice.** ", "**Predice.** Otra cosa. ")) == text


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_the_example_of_the_page_is_read_as_editors_save_it(tmp_path, encoding):
    [step] = lesson_of(tmp_path, EXAMPLE, encoding).steps
    assert [task.action["do"] for task in step.tasks] == ["publish", "cut"]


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
def test_the_paths_of_a_task_must_be_those_of_one_event(messages, is_done):
    player = player_of("01-dos-consumidores.ini", "email", "loyalty")
    for who, message in zip(("email", "loyalty", "analytics"), messages):
        for state in QUEUED, DONE:
            player.handle(Step(0, 0, who, message, message, "", state, f"queue:{who}_queue", ""))
    player.advance()
    assert player.is_done == is_done


@pytest.mark.parametrize("reason, is_done", [(SURVIVED, True), ("", False)])
def test_a_message_has_survived_a_restart_only_if_its_step_has_that_reason(
    tmp_path, reason, is_done
):
    lesson = lesson_of(tmp_path, "[a]\nhaz = reiniciar -> email: sigue")
    player = StepPlayer(lesson, 0, Snapshot(0, 0, "up", "", (), ()))
    player.handle(Step(0, 0, "c", "m", "m", "", QUEUED, "queue:email_queue", "", reason=reason))
    player.advance()
    assert player.is_done == is_done


@pytest.mark.parametrize(
    "consumers, words",
    [(["email"], "necesita a loyalty"), (["email", "loyalty", "analytics"], "es sin analytics")],
)
def test_a_consumer_too_few_or_too_many_is_named(consumers, words):
    assert words in player_of("01-dos-consumidores.ini", *consumers).status()["detour"]


@pytest.mark.parametrize(
    "changed, words",
    [({"consumer": "all"}, "para todos; repítelo solo para email"), ({"count": 2}, "«Cuántos»")],
)
def test_a_changed_field_is_named_until_it_is_done_right(changed, words):
    player = player_of("05-reintento.ini", "email", "loyalty")
    player.on_button(player.task.action | changed)
    assert words in player.status()["detour"]
    player.on_button(player.task.action)
    assert not player.status()["detour"]


def test_progress_outlives_the_board_and_a_damaged_file(tmp_path):
    lesson = parser.read(parser.FOLDER / "12-demasiados.ini")
    (tmp_path / "lecciones.json").write_text("[1")
    Progress(tmp_path).mark_completed(lesson, 1)
    assert Progress(tmp_path).completed(lesson) == [False, True, False]
